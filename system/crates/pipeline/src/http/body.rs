//! Reads or discards a request body within size and time limits.

use std::net::IpAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http::header::{CONNECTION, HeaderValue};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};

use super::respond::{self, HttpResponse, Reply};
use crate::admission::Permit;

/// How many bytes of a body are discarded after its response, and for how long. Beyond that the connection closes.
const DISCARDED_BYTES: usize = 16 << 20;
const DISCARDING: Duration = Duration::from_secs(2);

/// Why a body could not be read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyError {
    TooLarge,
    TimedOut,
    Incomplete,
    /// Too many requests or bytes are in flight.
    Overloaded,
}

impl BodyError {
    /// The error response. It closes the connection, because the rest of the body may still be arriving.
    pub(crate) fn answer(self) -> HttpResponse {
        let mut answer = match self {
            Self::TooLarge => Reply::too_large().into_http(),
            Self::TimedOut => respond::plain(StatusCode::REQUEST_TIMEOUT, "Request body timed out"),
            Self::Incomplete => Reply::invalid().into_http(),
            Self::Overloaded => Reply::overloaded().into_http(),
        };
        answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        answer
    }
}

/// Reads the whole body, at most `max_bytes`, within `timeout`. Charges its bytes to `permit`, and also to `client`
/// while the body is incomplete.
pub(crate) async fn read(
    body: &mut Incoming,
    client: IpAddr,
    max_bytes: usize,
    timeout: Duration,
    permit: &mut Permit,
) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(BodyError::TooLarge);
    }
    let reading = async {
        let mut first = Bytes::new();
        let mut rest = BytesMut::new();
        let mut arriving = None;
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|_| BodyError::Incomplete)?.into_data() else { continue };
            if first.len() + rest.len() + data.len() > max_bytes {
                return Err(BodyError::TooLarge);
            }
            let in_share = body.is_end_stream()
                || arriving.get_or_insert_with(|| permit.arriving(client)).grow(data.len());
            if !in_share || !permit.grow(data.len()) {
                return Err(BodyError::Overloaded);
            }
            // A body that came in one piece, as nearly all do, is not copied.
            if first.is_empty() && rest.is_empty() {
                first = data;
            } else {
                if rest.is_empty() {
                    rest.extend_from_slice(&std::mem::take(&mut first));
                }
                rest.extend_from_slice(&data);
            }
        }
        Ok(if rest.is_empty() { first } else { rest.freeze() })
    };
    tokio::time::timeout(timeout, reading).await.unwrap_or(Err(BodyError::TimedOut))
}

/// Discards the rest of a body after the response. Closing a connection with unread bytes resets it, and many clients
/// then never see the response.
pub(crate) async fn discard(mut body: Incoming) {
    let reading = async {
        let mut seen = 0;
        while let Some(Ok(frame)) = body.frame().await
            && seen < DISCARDED_BYTES
        {
            seen += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    // Nothing depends on whether the body ended in time.
    let _ = tokio::time::timeout(DISCARDING, reading).await;
}
