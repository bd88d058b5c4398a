//! The client side of a stream: sends requests and passes each response to its caller.
//!
//! At most [`MAX_PENDING`] calls are pending, all with the same timeout. A call fails when it times out. If the peer
//! sent nothing in all that time, the client also closes the connection, which detects a dead peer. When the connection
//! closes, every pending call fails at once.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::frame::{self, AnswerFrame, FAREWELL};
use super::outbox::Outbox;
use super::pending::Pending;
use crate::call_error::CallError;
use crate::context::RequestContext;

/// Calls without an answer on one connection.
const MAX_PENDING: usize = 65_536;
/// How late an overdue call may be noticed.
const SWEEP: Duration = Duration::from_millis(50);
/// Answers are small; a larger one is a broken peer.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// Callback for the outcome of one call.
pub(crate) type Callback = Box<dyn FnOnce(Result<AnswerFrame, CallError>) + Send>;

/// The client of one stream.
pub(crate) struct StreamClient {
    outbox: Outbox,
    pending: Mutex<Pending<Callback>>,
    timeout: Duration,
    /// Cancelled once no new call may start: the peer sent its farewell, or the connection closed.
    closed: CancellationToken,
}

impl std::fmt::Debug for StreamClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamClient").field("pending", &self.pending.lock().len()).finish_non_exhaustive()
    }
}

impl StreamClient {
    pub(crate) fn new(timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            outbox: Outbox::default(),
            pending: Mutex::new(Pending::new(MAX_PENDING)),
            timeout,
            closed: CancellationToken::new(),
        })
    }

    /// Whether calls may begin.
    pub(crate) fn is_open(&self) -> bool {
        !self.closed.is_cancelled()
    }

    /// Sends one request; `callback` is called exactly once, possibly before this returns.
    pub(crate) fn call(&self, context: &RequestContext, body: impl FnOnce(&mut Vec<u8>), callback: Callback) {
        let number = self.pending.lock().insert(Instant::now() + self.timeout, callback);
        let number = match number {
            Ok(number) => number,
            Err(callback) => return callback(Err(CallError::Busy)),
        };
        let sent =
            self.is_open() && self.outbox.push(|into| frame::write_request(into, number, context, body));
        if !sent && let Some(callback) = self.take(number) {
            callback(Err(CallError::Unreachable(
                "the connection closed before the request was sent".to_owned(),
            )));
        }
    }

    /// Drives the connection until it closes, or until `stop` is cancelled and no call is pending.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut reader: impl AsyncRead + Unpin + Send,
        mut writer: impl AsyncWrite + Unpin + Send,
        write_limit: Duration,
        stop: CancellationToken,
    ) {
        let reading = self.read(&mut reader, stop);
        let writing = self.outbox.write_to(&mut writer, write_limit);
        let ended = tokio::select! {
            ended = reading => ended,
            ended = async { writing.await?; std::future::pending().await } => ended,
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "stream to the next service ended");
        }
        self.closed.cancel();
        self.outbox.abandon();
        let waiting = self.pending.lock().clear();
        for callback in waiting {
            callback(Err(connection_lost()));
        }
    }

    async fn read(&self, reader: &mut (impl AsyncRead + Unpin), stop: CancellationToken) -> io::Result<()> {
        let mut buffer = BytesMut::with_capacity(16 * 1024);
        let mut sweep = tokio::time::interval(SWEEP);
        sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_response = Instant::now();
        loop {
            tokio::select! {
                read = reader.read_buf(&mut buffer) => {
                    if read? == 0 {
                        return Ok(());
                    }
                    while let Some(answer) = frame::next_answer(&mut buffer, MAX_ANSWER_BYTES)
                        .map_err(io::Error::other)?
                    {
                        self.answered(answer);
                    }
                    last_response = Instant::now();
                }
                _ = sweep.tick() => {
                    let now = Instant::now();
                    let expired = self.pending.lock().expire(now);
                    let silent = !expired.is_empty() && now - last_response >= self.timeout;
                    for callback in expired {
                        callback(Err(CallError::TimedOut));
                    }
                    if silent {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
            }
            let leaving = stop.is_cancelled() || !self.is_open();
            if leaving && self.pending.lock().len() == 0 {
                return Ok(());
            }
        }
    }

    fn answered(&self, answer: AnswerFrame) {
        if answer.id == FAREWELL {
            self.closed.cancel();
        } else if let Some(callback) = self.take(answer.id) {
            callback(Ok(answer));
        }
    }

    fn take(&self, number: u64) -> Option<Callback> {
        self.pending.lock().take(number)
    }
}

/// The failure of a call that was pending when its connection closed.
pub(crate) fn connection_lost() -> CallError {
    CallError::Lost("connection lost".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_that_finds_the_connection_closed_may_be_retried() {
        let client = StreamClient::new(Duration::from_secs(1));
        client.closed.cancel();
        let (sender, outcome) = tokio::sync::oneshot::channel();
        let context = RequestContext::of_headers(&http::HeaderMap::new());
        client.call(&context, |_| {}, Box::new(|result| sender.send(result.err()).unwrap()));
        assert!(outcome.await.unwrap().unwrap().is_unsent());
    }
}
