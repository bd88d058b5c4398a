//! Errors as HTTP responses: status, code, message, and the headers a client acts on.

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::{HeaderValue, StatusCode, Uri, header};
use serde_json::{Value, json};

use super::Api;
use crate::{command::Refusal, members::ChangeError, service::KvError};
use queuebench_raft::node::{Leader, MembershipError, WriteError, reads::ReadError};

/// An error response.
#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    body: Value,
    headers: Vec<(header::HeaderName, String)>,
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(self.body)).into_response();
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::from_str(&value) {
                response.headers_mut().insert(name, value);
            }
        }
        response
    }
}

impl ApiError {
    pub(super) fn new(status: StatusCode, code: &str, message: impl std::fmt::Display) -> Self {
        let body = json!({ "error": code, "message": message.to_string() });
        Self { status, body, headers: Vec::new() }
    }

    fn retry_later(mut self) -> Self {
        self.headers.push((header::RETRY_AFTER, "1".into()));
        self
    }

    pub(super) fn bad_request(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    pub(super) fn not_found(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    pub(super) fn method_not_allowed(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message)
    }

    pub(super) fn forbidden(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(super) fn no_leader(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "no_leader", message).retry_later()
    }

    fn unknown(message: impl std::fmt::Display) -> Self {
        let mut failure = Self::new(StatusCode::GATEWAY_TIMEOUT, "timeout", message);
        failure.body["outcome"] = "unknown".into();
        failure
    }

    fn busy(message: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", message).retry_later()
    }

    pub(super) fn too_many_connections() -> Self {
        let message = "this node has as many connections as it can serve";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "too_many_connections", message).retry_later()
    }

    /// Sends the client to the leader with the same method, path, query and body.
    fn redirect(api: &Api, leader: Option<&Leader>, uri: &Uri) -> Self {
        let Some(leader) = leader else { return Self::no_leader("there is no leader at the moment") };
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let mut failure = Self::new(StatusCode::TEMPORARY_REDIRECT, "not_leader", "this node does not lead");
        failure.headers.push((header::LOCATION, format!("{}{path}", leader.url)));
        let name = api.kv.node().identity().name_of(leader.node).unwrap_or_else(|| leader.node.to_string());
        failure.headers.push((header::HeaderName::from_static("x-raft-leader"), name));
        failure
    }

    pub(super) fn from_write_error(api: &Api, error: &KvError, uri: &Uri) -> Self {
        match error {
            KvError::TooLarge(_) => Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", error),
            KvError::NoSpace => {
                Self::new(StatusCode::INSUFFICIENT_STORAGE, "no_space", api.kv.no_space_message())
            }
            KvError::IdReused => Self::new(StatusCode::UNPROCESSABLE_ENTITY, "idempotency_key_reused", error),
            KvError::Refused(Refusal::Corrupt) => {
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", ReadError::Corrupt)
            }
            KvError::Refused(_) => Self::bad_request(error),
            KvError::Write(WriteError::NotLeader(leader)) => Self::redirect(api, leader.as_ref(), uri),
            KvError::Write(WriteError::Busy) => Self::busy(error),
            KvError::Write(WriteError::Unknown(_)) => Self::unknown(error),
            KvError::Write(WriteError::Stopped(_)) => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", error)
            }
        }
    }

    pub(super) fn from_read_error(api: &Api, error: &ReadError, uri: &Uri) -> Self {
        match error {
            ReadError::Busy => Self::busy(error),
            ReadError::Behind => Self::no_leader(error),
            ReadError::Corrupt => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", error),
            ReadError::NoLeader(_) => match api.kv.node().leader() {
                // This node could not reach the leader, but the client might.
                Some(leader) if leader.node != api.kv.node().identity().node() => {
                    Self::redirect(api, Some(&leader), uri)
                }
                _ => Self::no_leader(error),
            },
        }
    }

    pub(super) fn from_change_error(api: &Api, error: &ChangeError, uri: &Uri) -> Self {
        let error = match error {
            ChangeError::Request(_) => return Self::bad_request(error),
            ChangeError::Membership(error) => error,
        };
        match error {
            MembershipError::NotLeader(leader) => Self::redirect(api, leader.as_ref(), uri),
            MembershipError::InProgress => Self::new(StatusCode::CONFLICT, "change_in_progress", error),
            MembershipError::NotFound(_) => Self::new(StatusCode::NOT_FOUND, "member_not_found", error),
            MembershipError::Invalid(_) => Self::new(StatusCode::CONFLICT, "invalid_change", error),
            MembershipError::Unreachable(_) => Self::new(StatusCode::CONFLICT, "member_unreachable", error),
            MembershipError::Unknown(_) => Self::unknown(error),
        }
    }
}
