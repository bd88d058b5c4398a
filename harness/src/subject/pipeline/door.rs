//! The front door: what a request to the gateway says, and what its answer means. Shared by our own client and by
//! whoever brings another.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use queuebench_system::queue::{Outcome, RejectReason, UnknownReason};

use super::ids::Ids;
use super::response;

/// Where records go.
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

/// An answer, as far as it matters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer<'b> {
    pub(crate) status: u16,
    /// The server says when to come back, which it does only if it certainly did not take the request.
    pub(crate) refused: bool,
    pub(crate) body: &'b [u8],
}

/// What an answer means for the message whose bytes have this hash; its id is held against the one under which
/// they are processed.
pub(super) fn outcome(answer: Answer<'_>, hash: u64, ids: &Ids) -> Outcome {
    match answer.status {
        200 | 202 => {
            if let Some(id) = response::message_id(answer.body) {
                ids.accepted(id, hash);
            }
            Outcome::Acknowledged
        }
        413 => Outcome::Rejected(RejectReason::TooLarge),
        // A service that gave up on a slow client, or on the service behind it, cannot say what became of it.
        408 => Outcome::Unknown(UnknownReason::TimedOut),
        400..=499 => Outcome::Rejected(RejectReason::Refused),
        _ if answer.refused => Outcome::Rejected(RejectReason::Full),
        _ => Outcome::Unknown(UnknownReason::TimedOut),
    }
}

/// The way in for an HTTP client that is not ours.
#[cfg(feature = "journeys")]
#[derive(Clone, Debug)]
pub(crate) struct GatewayAccess {
    /// `http://` and where the gateway listens.
    pub(crate) url: String,
    /// How long an answer may take.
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

    /// What an answer to `payload` means.
    pub(crate) fn outcome(&self, payload: &[u8], answer: Answer<'_>) -> Outcome {
        outcome(answer, xxhash_rust::xxh3::xxh3_64(payload), &self.ids)
    }
}
