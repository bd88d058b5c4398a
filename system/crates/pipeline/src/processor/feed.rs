//! The result feed: streams processing results to listeners as they are produced.
//!
//! A listener upgrades `GET /internal/v1/results` to `queuebench-results/1` and then reads frames. A frame is a length
//! (u32, big-endian), then: success u8, length of the message id u8, message id, result. Each result goes to one
//! listener, round-robin; without a listener it is dropped. The feed exposes message contents, so it is off unless
//! `PROCESSOR_RESULT_FEED` is set.
//!
//! Limits: [`MAX_LISTENERS`], and [`MAX_BEHIND_BYTES`] of unread results per listener. The feed disconnects a listener
//! that falls further behind, because a listener would not notice skipped results.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BufMut as _;
use http::header::UPGRADE;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use parking_lot::RwLock;
use tokio::io::AsyncReadExt as _;

use super::processing::{ProcessingResult, ResultSink};
use crate::http::listener::Lifecycle;
use crate::http::respond::{self, HttpResponse};
use crate::stream::outbox::Outbox;

/// Where the feed is.
pub(super) const PATH: &str = "/internal/v1/results";
/// What a listener upgrades to.
pub(super) const PROTOCOL: &str = "queuebench-results/1";

/// Listeners at once; one more is refused with 503.
const MAX_LISTENERS: usize = 64;
/// Most bytes of unread results per listener.
const MAX_BEHIND_BYTES: usize = 64 << 20;
/// How long a listener may refuse to read.
const WRITE_LIMIT: Duration = Duration::from_secs(10);

/// The connected listeners.
#[derive(Default)]
pub(super) struct Feed {
    listeners: RwLock<Vec<Arc<Outbox>>>,
    next: AtomicUsize,
    /// The embedding program's sink, which also receives every result.
    sink: Option<Arc<dyn ResultSink>>,
}

impl ResultSink for Feed {
    fn result(&self, result: &ProcessingResult) {
        if let Some(sink) = &self.sink {
            sink.result(result);
        }
        let listeners = self.listeners.read();
        if listeners.is_empty() {
            return;
        }
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        // A closed listener refuses the result, and the next one gets it.
        let _ = (0..listeners.len()).any(|offset| {
            let listener = &listeners[(first + offset) % listeners.len()];
            listener.push_within(MAX_BEHIND_BYTES, |into| write(into, result))
        });
    }
}

impl Feed {
    pub(super) fn new(sink: Option<Arc<dyn ResultSink>>) -> Self {
        Self { sink, ..Self::default() }
    }

    /// Accepts an upgrade request and streams results to its client until either side closes.
    pub(super) fn listen(
        self: &Arc<Self>,
        request: Request<&mut Incoming>,
        lifecycle: &Lifecycle,
    ) -> HttpResponse {
        let wanted = request.headers().get(UPGRADE).is_some_and(|value| value == PROTOCOL);
        if !wanted || lifecycle.drain.is_cancelled() {
            return respond::not_found();
        }
        let outbox = Arc::new(Outbox::default());
        {
            let mut listeners = self.listeners.write();
            if listeners.len() >= MAX_LISTENERS {
                let refusal = respond::plain(StatusCode::SERVICE_UNAVAILABLE, "Too many listeners");
                return respond::retry_after(refusal, Duration::from_secs(1));
            }
            listeners.push(Arc::clone(&outbox));
        }
        let (feed, abort) = (Arc::clone(self), lifecycle.abort.clone());
        let upgraded = hyper::upgrade::on(request);
        // Shutdown does not wait for this task, because results keep coming until the queue is closed. The task ends
        // when its client disconnects, or with the process.
        tokio::spawn(async move {
            let streaming = async {
                let upgraded = upgraded.await?;
                let (mut reader, mut writer) = tokio::io::split(TokioIo::new(upgraded));
                let gone = async {
                    let mut nothing = [0; 16];
                    // A listener sends nothing. Reading only detects that it has disconnected.
                    while reader.read(&mut nothing).await.is_ok_and(|read| read > 0) {}
                };
                tokio::select! {
                    written = outbox.write_to(&mut writer, WRITE_LIMIT) => written?,
                    () = gone => {}
                }
                Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
            };
            if let Some(Err(error)) = abort.run_until_cancelled(streaming).await {
                tracing::debug!(%error, "result feed client disconnected");
            }
            feed.listeners.write().retain(|other| !Arc::ptr_eq(other, &outbox));
            outbox.close();
        });
        respond::switching_protocols(PROTOCOL)
    }
}

fn write(into: &mut Vec<u8>, result: &ProcessingResult) {
    // A foreign message's id may exceed the 255 bytes of a frame. The frame then has an empty id.
    let id = if result.message_id.len() <= 255 { result.message_id.as_bytes() } else { &[] };
    let length = 2 + id.len() + result.result.len();
    into.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    into.put_u8(u8::from(result.success));
    into.put_u8(u8::try_from(id.len()).unwrap_or(0));
    into.put_slice(id);
    into.put_slice(&result.result);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_share_the_results_and_a_closed_one_gets_none() {
        let feed = Feed::default();
        let (first, second) = (Arc::new(Outbox::default()), Arc::new(Outbox::default()));
        feed.listeners.write().extend([Arc::clone(&first), Arc::clone(&second)]);
        let result = ProcessingResult {
            message_id: "m-1".to_owned(),
            processed_at: 0,
            success: true,
            error: String::new(),
            result: b"PROCESSED_x".to_vec(),
        };
        feed.result(&result);
        feed.result(&result);
        let frame = b"\0\0\0\x10\x01\x03m-1PROCESSED_x";
        assert_eq!((first.waiting(), second.waiting()), (frame.to_vec(), frame.to_vec()));
        first.close();
        feed.result(&result);
        feed.result(&result);
        assert_eq!((first.waiting().len(), second.waiting().len()), (frame.len(), 3 * frame.len()));
    }
}
