//! `/raft/progress`: lets a client tell a slow write from a stalled one.

use axum::{Json, extract::State};
use bytes::Bytes;
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::{Api, error::ApiError, keys::idempotency_key};

/// How far the write with one idempotency key has come at this member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteProgress {
    /// The bytes of its body that have arrived, while more are due.
    pub(crate) received_bytes: usize,
    /// Whether it is pending at a leader that works.
    pub(crate) replicating: bool,
}

pub(super) async fn of_write(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<WriteProgress>, ApiError> {
    let missing = || ApiError::bad_request("name the write with the header idempotency-key");
    let id = idempotency_key(&headers)?.ok_or_else(missing)?;
    Ok(Json(WriteProgress {
        received_bytes: api.kv.uploads().received_bytes(id),
        replicating: api.kv.is_replicating(Bytes::copy_from_slice(id.as_bytes())),
    }))
}
