//! The gateway's ingest API: builds request bodies and maps responses to outcomes. Our own client and the simulated
//! users' client both use it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use queuebench_queue::{Outcome, RejectReason, UnknownReason};

use super::ids::Ids;
use super::response;

/// The path that records are posted to.
pub(crate) const PATH: &str = "/api/v1/ingest";

const BEFORE: &[u8] = b"{\"source\":\"queuebench\",\"data\":\"";
const AFTER: &[u8] = b"\"}";

/// The length of the body that carries a message of `payload_len` bytes.
pub(super) fn body_len(payload_len: usize) -> usize {
    BEFORE.len() + payload_len.div_ceil(3) * 4 + AFTER.len()
}

/// Appends the body that carries `payload`.
pub(super) fn write_body(into: &mut Vec<u8>, payload: &[u8]) {
    let text = payload.len().div_ceil(3) * 4;
    into.extend_from_slice(BEFORE);
    let at = into.len();
    into.resize(at + text, 0);
    let encoded = STANDARD.encode_slice(payload, &mut into[at..]);
    debug_assert_eq!(encoded, Ok(text));
    into.extend_from_slice(AFTER);
}

/// The parts of a response that determine the outcome.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GatewayResponse<'b> {
    pub(crate) status: u16,
    /// The response has `Retry-After`, which the server sends only if it certainly did not accept the request.
    pub(crate) refused: bool,
    pub(crate) body: &'b [u8],
}

/// Maps a response to the outcome of the message with this payload hash. Records an accepted message's id in `ids`.
pub(super) fn outcome(answer: GatewayResponse<'_>, hash: u64, ids: &Ids) -> Outcome {
    match answer.status {
        200 | 202 => {
            if let Some(id) = response::message_id(answer.body) {
                ids.accepted(id, hash);
            }
            Outcome::Acknowledged
        }
        413 => Outcome::Rejected(RejectReason::TooLarge),
        // A service that timed out on a slow client or on its upstream cannot know the request's outcome.
        408 => Outcome::Unknown(UnknownReason::TimedOut),
        400..=499 => Outcome::Rejected(RejectReason::Refused),
        // The queue may be full or its broker away. Only the body tells which.
        _ if answer.refused => Outcome::Rejected(RejectReason::Refused),
        _ => Outcome::Unknown(UnknownReason::TimedOut),
    }
}

/// Gateway access for a third-party HTTP client.
#[cfg(feature = "journeys")]
#[derive(Clone, Debug)]
pub(crate) struct GatewayAccess {
    /// The gateway's base URL, with `http://`.
    pub(crate) url: String,
    /// The response timeout.
    pub(crate) timeout: std::time::Duration,
    pub(super) ids: std::sync::Arc<Ids>,
}

#[cfg(feature = "journeys")]
impl GatewayAccess {
    /// The body that carries `payload`.
    pub(crate) fn body(payload: &[u8]) -> Vec<u8> {
        let mut body = Vec::with_capacity(body_len(payload.len()));
        write_body(&mut body, payload);
        body
    }

    /// Maps the response for `payload` to an outcome.
    pub(crate) fn outcome(&self, payload: &[u8], answer: GatewayResponse<'_>) -> Outcome {
        outcome(answer, xxhash_rust::xxh3::xxh3_64(payload), &self.ids)
    }
}
