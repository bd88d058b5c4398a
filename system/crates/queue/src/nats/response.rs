//! Parses the server's response to a JetStream publish. The usual response is recognised by its first and last bytes,
//! without parsing JSON or allocating. Errors are classified by code, never by text.

use async_nats::StatusCode;
use serde::Deserialize;

use crate::RejectReason;

/// The server's response to one publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PublishResponse {
    /// Stored.
    Stored,
    /// The stream already had a message with this id.
    Duplicate,
    /// Not stored, and a retry would not help.
    Rejected(RejectReason),
    /// Not stored because the stream is temporarily unavailable (start-up, election). Worth a retry.
    Unavailable,
    /// The response could not be parsed.
    Malformed,
}

const INBOUND_QUEUE_FULL: u64 = 10167;

/// The codes with which a server says that the account or the server itself is full.
pub(super) const SERVER_FULL: [u64; 4] = [10002, 10023, 10028, 10047];
/// The answer of a full stream with `discard: new`, and of a store that cannot write.
const STORE_FAILED: u64 = 10077;

const PLAIN_START: &[u8] = b"{\"stream\":";

#[derive(Deserialize)]
struct Ack {
    #[serde(default)]
    duplicate: bool,
    error: Option<ApiError>,
    stream: Option<String>,
}

#[derive(Deserialize)]
struct ApiError {
    #[serde(default)]
    err_code: u64,
    #[serde(default)]
    code: u64,
    description: Option<String>,
}

/// Why the server did not store a message. It answers without a payload if no stream takes the subject.
pub(super) fn description(payload: &[u8]) -> String {
    match serde_json::from_slice::<Ack>(payload).ok().and_then(|ack| ack.error) {
        // The server says only "too many requests".
        Some(ApiError { err_code: INBOUND_QUEUE_FULL, .. }) => {
            "more is in flight than the stream's inbound queue holds: see the server's `max_buffered_msgs` \
             (10,000 in NATS 2.11) and `max_buffered_size`"
                .to_owned()
        }
        Some(ApiError { description: Some(description), .. }) => description,
        _ if payload.is_empty() => "no responders".to_owned(),
        _ => "no reason given".to_owned(),
    }
}

/// Whether a refusal says that the server has no room. With `limits_own_stream`, a full stream is what the user asked for.
pub(super) fn says_server_full(payload: &[u8], limits_own_stream: bool) -> bool {
    let Ok(Ack { error: Some(error), .. }) = serde_json::from_slice(payload) else { return false };
    SERVER_FULL.contains(&error.err_code) || (error.err_code == STORE_FAILED && !limits_own_stream)
}

/// The sequence number in the stream of a message that is stored.
pub(super) fn sequence(payload: &[u8]) -> Option<u64> {
    #[derive(Deserialize)]
    struct Stored {
        seq: u64,
    }
    serde_json::from_slice::<Stored>(payload).ok().map(|stored| stored.seq)
}

/// Where a message is stored.
#[cold]
pub(super) fn stream_and_sequence(payload: &[u8]) -> (String, u64) {
    let stream = serde_json::from_slice::<Ack>(payload).ok().and_then(|ack| ack.stream);
    (stream.unwrap_or_default(), sequence(payload).unwrap_or(0))
}

impl PublishResponse {
    /// Classifies one response.
    pub(super) fn read(payload: &[u8], status: Option<StatusCode>) -> Self {
        // `{"stream":"S","seq":17}`: a sequence number last means neither duplicate nor error.
        if payload.starts_with(PLAIN_START)
            && let [.., digit, b'}'] = payload
            && digit.is_ascii_digit()
        {
            return Self::Stored;
        }
        Self::parse_slow(payload, status)
    }

    #[cold]
    fn parse_slow(payload: &[u8], status: Option<StatusCode>) -> Self {
        if status == Some(StatusCode::NO_RESPONDERS) {
            return Self::Unavailable;
        }
        match serde_json::from_slice::<Ack>(payload) {
            Ok(Ack { error: Some(error), .. }) => Self::of_error(&error),
            Ok(Ack { duplicate: true, stream: Some(_), .. }) => Self::Duplicate,
            Ok(Ack { stream: Some(_), .. }) => Self::Stored,
            Ok(_) | Err(_) => Self::Malformed,
        }
    }

    /// Error codes as in the server's `errors.json`.
    fn of_error(error: &ApiError) -> Self {
        match error.err_code {
            code if SERVER_FULL.contains(&code) => Self::Rejected(RejectReason::Full),
            STORE_FAILED | 10122 | INBOUND_QUEUE_FULL => Self::Rejected(RejectReason::Full),
            // Payload or headers over the stream's limit.
            10054 | 10097 => Self::Rejected(RejectReason::TooLarge),
            // The cluster has no leader or is not ready; the same id is being stored right now; the stream is offline.
            10004..=10009 | 10118 | 10158 => Self::Unavailable,
            0 if error.code == 503 => Self::Unavailable,
            _ => Self::Rejected(RejectReason::Refused),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_responses_are_classified() {
        let read = |text: &str| PublishResponse::read(text.as_bytes(), None);
        assert_eq!(read(r#"{"stream":"S","seq":17}"#), PublishResponse::Stored);
        assert_eq!(read(r#"{"stream":"S","seq":17,"domain":"hub"}"#), PublishResponse::Stored);
        assert_eq!(read(r#"{"stream":"S","seq":17,"duplicate":true}"#), PublishResponse::Duplicate);
        assert_eq!(
            read(r#"{"stream":"S","seq":17,"domain":"hub","duplicate": true}"#),
            PublishResponse::Duplicate
        );
    }

    #[test]
    fn errors_are_judged_by_code() {
        let error = |code: u32, err_code: u32| {
            let text = format!(
                r#"{{"error":{{"code":{code},"err_code":{err_code},"description":"maximum messages exceeded"}},"stream":"S","seq":0}}"#
            );
            PublishResponse::read(text.as_bytes(), None)
        };
        assert_eq!(error(503, 10077), PublishResponse::Rejected(RejectReason::Full));
        assert_eq!(error(500, 10047), PublishResponse::Rejected(RejectReason::Full));
        assert_eq!(error(400, 10054), PublishResponse::Rejected(RejectReason::TooLarge));
        assert_eq!(error(503, 10008), PublishResponse::Unavailable);
        assert_eq!(error(400, 10060), PublishResponse::Rejected(RejectReason::Refused));
    }

    #[test]
    fn a_full_inbound_queue_is_named_with_its_setting() {
        let answer = br#"{"error":{"code":429,"err_code":10167,"description":"too many requests"},"seq":0}"#;
        assert_eq!(PublishResponse::read(answer, None), PublishResponse::Rejected(RejectReason::Full));
        assert!(description(answer).contains("max_buffered_msgs"));
        assert!(!says_server_full(answer, false));
    }

    #[test]
    fn a_stream_at_the_limit_that_we_gave_it_is_no_full_server() {
        let answer =
            br#"{"error":{"code":503,"err_code":10077,"description":"maximum bytes exceeded"},"seq":0}"#;
        assert!(says_server_full(answer, false) && !says_server_full(answer, true));
    }

    #[test]
    fn no_responders_is_retried_and_other_payloads_are_malformed() {
        assert_eq!(PublishResponse::read(b"", Some(StatusCode::NO_RESPONDERS)), PublishResponse::Unavailable);
        assert_eq!(PublishResponse::read(b"", None), PublishResponse::Malformed);
        assert_eq!(PublishResponse::read(b"{\"stream\":", None), PublishResponse::Malformed);
        assert_eq!(PublishResponse::read(b"+OK", None), PublishResponse::Malformed);
    }
}
