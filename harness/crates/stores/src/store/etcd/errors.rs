//! What etcd's errors say about a request.
//!
//! A gRPC code does not tell whether a write was applied. For example, "too many requests" and "database space
//! exceeded" share one, and etcd's maintenance guide says that a put with the second may have succeeded. So a write
//! counts as refused only with an error that is listed here.

use std::error::Error;

use tonic::{Code, Status};

use crate::store::response::StoreError;

/// etcd's own client logs in and repeats any request, also a write, after these (`client/v3/retry_interceptor.go`).
const LOGIN_ERRORS: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

/// The beginnings of the other errors that come before a write.
const REFUSALS: [&str; 4] = [
    // etcd checks both before it proposes to Raft (`server/etcdserver/v3_server.go`).
    "etcdserver: too many requests",
    "etcdserver: request is too large",
    // Each member checks the rights before it applies a write (`server/etcdserver/apply/auth.go`).
    "etcdserver: permission denied",
    // The server's gRPC library did not read the request.
    "grpc: received message larger than max",
];

/// kine's answer to a transaction of a shape that Kubernetes does not send (`pkg/server/limited.go`).
const UNSUPPORTED_TRANSACTION: &str = "etcdserver: unsupported operations in txn request";

/// Classifies a failed call by whether it may have taken effect.
pub(super) fn failure(status: &Status, is_write: bool) -> StoreError {
    let was_never_sent = causes(status).any(<dyn Error>::is::<tonic::ConnectError>);
    let is_refusal = REFUSALS.iter().any(|refusal| status.message().starts_with(refusal));
    if !is_write || was_never_sent || is_refusal || wants_login(status) || is_unsupported(status) {
        StoreError::Refused(describe(status))
    } else {
        StoreError::Unknown(describe(status))
    }
}

pub(super) fn wants_login(status: &Status) -> bool {
    LOGIN_ERRORS.contains(&status.message())
}

/// Whether the database has reached its quota.
pub(super) fn says_full(status: &Status) -> bool {
    status.message().ends_with("database space exceeded")
}

/// Whether the server lacks this call, or this form of it.
pub(super) fn is_unsupported(status: &Status) -> bool {
    status.code() == Code::Unimplemented || status.message() == UNSUPPORTED_TRANSACTION
}

/// Whether the user lacks a right. The maintenance calls of some releases say so without the code.
pub(super) fn is_forbidden(status: &Status) -> bool {
    status.message().ends_with("permission denied")
}

/// Whether a maintenance call is not there for this user. kine says so without the code.
pub(super) fn is_withheld(status: &Status) -> bool {
    is_unsupported(status) || is_forbidden(status) || status.message().ends_with("is not supported")
}

/// Whether the connection failed, as opposed to the server answering with an error.
pub(super) fn is_of_connection(status: &Status) -> bool {
    status.source().is_some()
}

/// The server's message, or the first cause of a failed connection.
pub(super) fn describe(status: &Status) -> String {
    match causes(status).last() {
        Some(cause) => cause.to_string(),
        None if status.message().is_empty() => status.code().to_string(),
        None => status.message().to_owned(),
    }
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_refused_only_by_an_error_that_comes_before_it() {
        for (code, message, is_refused) in [
            (Code::ResourceExhausted, "etcdserver: too many requests", true),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", false),
            (Code::InvalidArgument, "etcdserver: request is too large", true),
            (Code::InvalidArgument, "etcdserver: duplicate key given in txn request", false),
            (Code::Unauthenticated, "etcdserver: invalid auth token", true),
            (Code::FailedPrecondition, "etcdserver: not leader", false),
            (Code::Unavailable, "etcdserver: no leader", false),
            (Code::Unavailable, "upstream not connected", false),
            (Code::OutOfRange, "decoded message length too large", false),
        ] {
            let status = Status::new(code, message);
            assert_eq!(matches!(failure(&status, true), StoreError::Refused(_)), is_refused, "{message}");
            assert_eq!(failure(&status, false), StoreError::Refused(message.to_owned()));
        }
    }
}
