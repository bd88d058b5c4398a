//! The server side of a stream: reads requests in batches and writes responses as they become ready.
//!
//! All complete frames of one read go to the service together. The next read waits until the service has taken them, so
//! a slow service applies back-pressure to its callers. An oversized request gets a 413 and is discarded as it arrives,
//! without affecting the other requests on the stream. On `drain` the server sends the farewell and still answers
//! requests already sent; the client then closes.
//!
//! Limits: a stream keeps its connection's slot. A request must arrive in time, and a large one counts toward the bytes
//! in flight while it arrives. An idle stream gets the farewell. A peer that does not read its responses is
//! disconnected.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use http::Request;
use http::header::UPGRADE;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::Instant;

use super::frame::{self, FAREWELL, NextFrame, RequestFrame};
use super::outbox::Outbox;
use super::{KEEP_BUFFER_BYTES, PROTOCOL};
use crate::admission::Admission;
use crate::config::ServerConfig;
use crate::http::listener::Lifecycle;
use crate::http::respond::{self, HttpResponse, Reply};

/// Most bytes of responses that a peer may leave unread. The responses to all its pending calls need less.
const MAX_UNREAD_BYTES: usize = 16 << 20;
/// An incomplete request up to this size does not count toward the bytes in flight.
const FREE_BYTES: usize = 64 * 1024;
/// How often a stream's timeouts are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Answers the requests of a stream.
pub(crate) trait StreamService: Send + Sync + 'static {
    /// The service's in-flight limits.
    fn admission(&self) -> &Arc<Admission>;

    /// Takes all of `requests`; each is answered through `answers`, now or later.
    fn take(
        self: &Arc<Self>,
        requests: &mut Vec<RequestFrame>,
        answers: &ResponseSender,
    ) -> impl Future<Output = ()> + Send;
}

/// Where answers go.
#[derive(Clone, Debug)]
pub(crate) struct ResponseSender(Arc<Outbox>);

impl ResponseSender {
    /// Sends the response to one request, or drops it if the connection has closed.
    pub(crate) fn send(&self, id: u64, reply: &Reply) {
        self.0.push_within(MAX_UNREAD_BYTES, |into| {
            frame::write_answer(into, id, reply.status.as_u16(), reply.retry_after_s, &reply.body);
        });
    }
}

/// Limits of one stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamLimits {
    max_body_bytes: usize,
    /// How long a request may take to arrive.
    body_timeout: Duration,
    /// How long the stream may be without a request.
    idle_timeout: Duration,
    write_timeout: Duration,
}

impl StreamLimits {
    /// The timeouts of `server`, with a separate body size limit.
    pub(crate) fn from_server(server: &ServerConfig, max_body_bytes: usize) -> Self {
        Self {
            max_body_bytes,
            body_timeout: server.body_timeout(),
            idle_timeout: server.idle_timeout(),
            write_timeout: server.write_timeout(),
        }
    }
}

/// Answers an upgrade request and serves the stream it begins.
pub(crate) fn upgrade<S: StreamService>(
    request: Request<&mut Incoming>,
    service: Arc<S>,
    limits: StreamLimits,
    lifecycle: &Lifecycle,
) -> HttpResponse {
    let wanted = request.headers().get(UPGRADE).is_some_and(|value| value == PROTOCOL);
    if !wanted || lifecycle.drain.is_cancelled() {
        return respond::not_found();
    }
    let of_task = lifecycle.clone();
    let upgraded = hyper::upgrade::on(request);
    lifecycle.tasks.spawn(async move {
        let upgraded = tokio::select! {
            upgraded = upgraded => upgraded,
            () = of_task.abort.cancelled() => return,
        };
        let Ok(upgraded) = upgraded else { return };
        let (mut reader, mut writer) = tokio::io::split(TokioIo::new(upgraded));
        let outbox = Arc::new(Outbox::default());
        let reading = async {
            let ended =
                read(&mut reader, &service, &ResponseSender(Arc::clone(&outbox)), limits, &of_task).await;
            outbox.close();
            ended
        };
        let writing = outbox.write_to(&mut writer, limits.write_timeout);
        let ended = tokio::select! {
            ended = async { tokio::try_join!(reading, writing) } => ended.map(|_| ()),
            () = of_task.abort.cancelled() => Ok(()),
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "stream from the previous service ended");
        }
    });
    respond::switching_protocols(PROTOCOL)
}

async fn read<S: StreamService>(
    reader: &mut (impl AsyncRead + Unpin),
    service: &Arc<S>,
    answers: &ResponseSender,
    limits: StreamLimits,
    lifecycle: &Lifecycle,
) -> io::Result<()> {
    let mut buffer = BytesMut::with_capacity(64 * 1024);
    let mut requests = Vec::new();
    let mut farewell_sent = false;
    let mut to_discard = 0;
    // The admission permit of a large, incomplete request.
    let mut arriving = None;
    // When the last complete request arrived, or the first bytes of the incomplete one.
    let mut since = Instant::now();
    let mut check = tokio::time::interval(CHECK_INTERVAL);
    check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let is_idle = buffer.is_empty() && to_discard == 0;
        buffer.reserve(16 * 1024);
        let read = tokio::select! {
            read = reader.read_buf(&mut buffer) => read?,
            () = lifecycle.drain.cancelled(), if !farewell_sent => {
                farewell_sent = true;
                answers.0.push(|into| frame::write_answer(into, FAREWELL, 0, 0, &[]));
                continue;
            }
            _ = check.tick() => {
                let limit = if is_idle { limits.idle_timeout } else { limits.body_timeout };
                if since.elapsed() <= limit {
                    continue;
                }
                if !is_idle || farewell_sent {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                // The client reconnects when needed. A dead peer never closes, so time out once more.
                farewell_sent = true;
                since = Instant::now();
                answers.0.push(|into| frame::write_answer(into, FAREWELL, 0, 0, &[]));
                continue;
            }
        };
        if read == 0 {
            return Ok(());
        }
        if answers.0.is_closed() {
            return Err(io::Error::other("the peer does not read responses"));
        }
        let mut is_new = is_idle;
        loop {
            let discarded = buffer.len().min(to_discard);
            buffer.advance(discarded);
            to_discard -= discarded;
            match frame::next_request(&mut buffer, limits.max_body_bytes).map_err(io::Error::other)? {
                NextFrame::Request(request) => {
                    arriving = None;
                    is_new = true;
                    requests.push(request);
                }
                NextFrame::TooLarge { id, rest } => {
                    answers.send(id, &Reply::too_large());
                    to_discard = rest;
                }
                NextFrame::Part => break,
            }
        }
        if arriving.is_none()
            && let Some((id, length)) = frame::announced(&buffer)
            && length > FREE_BYTES
        {
            arriving = service.admission().admit(length);
            if arriving.is_none() {
                answers.send(id, &Reply::overloaded());
                to_discard = length - buffer.len();
                buffer.clear();
            }
        }
        if !requests.is_empty() {
            service.take(&mut requests, answers).await;
            requests.clear();
        }
        if is_new {
            since = Instant::now();
        }
        if buffer.is_empty() && buffer.capacity() > KEEP_BUFFER_BYTES {
            buffer = BytesMut::with_capacity(64 * 1024);
        }
    }
}
