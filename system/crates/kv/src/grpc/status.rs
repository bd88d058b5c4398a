//! Failures as gRPC codes.

use http::StatusCode;
use tonic::{Code, Status, metadata::MetadataValue};

use crate::{
    command::Refusal,
    members::ChangeError,
    service::{Kv, KvError},
    store::RevisionError,
};
use queuebench_raft::node::{Leader, MembershipError, WriteError, reads::ReadError};

/// The equivalent HTTP status, so that both APIs use the same metric labels.
pub(super) fn as_http(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::FailedPrecondition => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// An `UNAVAILABLE` status that names the leader, so that the client can retry there.
fn not_leader(kv: &Kv, leader: Option<&Leader>) -> Status {
    let Some(leader) = leader else { return Status::unavailable("there is no leader at the moment") };
    let mut status = Status::unavailable(format!("this node does not lead, {} does", leader.url));
    let name = kv.node().identity().name_of(leader.node).unwrap_or_else(|| leader.node.to_string());
    for (header, text) in [("x-raft-leader", &name), ("x-raft-leader-url", &leader.url)] {
        if let Ok(value) = MetadataValue::try_from(text) {
            status.metadata_mut().insert(header, value);
        }
    }
    status
}

pub(super) fn from_write_error(kv: &Kv, error: &KvError) -> Status {
    let text = error.to_string();
    match error {
        KvError::Refused(Refusal::Corrupt) => Status::data_loss(ReadError::Corrupt.to_string()),
        KvError::TooLarge(_) | KvError::IdReused | KvError::Refused(_) => Status::invalid_argument(text),
        KvError::NoSpace => Status::resource_exhausted(kv.no_space_message()),
        KvError::Write(WriteError::Busy) => Status::resource_exhausted(text),
        KvError::Write(WriteError::NotLeader(leader)) => not_leader(kv, leader.as_ref()),
        KvError::Write(WriteError::Unknown(_)) => Status::deadline_exceeded(text),
        KvError::Write(WriteError::Stopped(_)) => Status::unavailable(text),
    }
}

pub(super) fn from_read_error(kv: &Kv, error: &ReadError) -> Status {
    let other = kv.node().leader().filter(|leader| leader.node != kv.node().identity().node());
    match error {
        ReadError::Busy => Status::resource_exhausted(error.to_string()),
        ReadError::Corrupt => Status::data_loss(error.to_string()),
        // This node could not reach the leader, but the client might.
        ReadError::NoLeader(_) if other.is_some() => not_leader(kv, other.as_ref()),
        ReadError::Behind | ReadError::NoLeader(_) => Status::unavailable(error.to_string()),
    }
}

pub(super) fn of_revision(error: RevisionError) -> Status {
    Status::out_of_range(error.to_string())
}

pub(super) fn from_change_error(kv: &Kv, error: &ChangeError) -> Status {
    let text = error.to_string();
    match error {
        ChangeError::Request(_) => Status::invalid_argument(text),
        ChangeError::Membership(MembershipError::NotLeader(leader)) => not_leader(kv, leader.as_ref()),
        ChangeError::Membership(MembershipError::NotFound(_)) => Status::not_found(text),
        ChangeError::Membership(MembershipError::Unknown(_)) => Status::deadline_exceeded(text),
        ChangeError::Membership(_) => Status::failed_precondition(text),
    }
}
