//! Accepts connections and serves their requests until the service drains.
//!
//! It limits connections in total and per client address (a further one gets a 503 and is closed) and the size of a
//! request head. It has timeouts for a request head, for idle connections and for stalled writes. After a response it
//! discards the unread rest of the body, also within limits. Draining closes the listening socket, lets requests in
//! flight finish, and aborts the rest at the deadline.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use http::header::{CONNECTION, EXPECT, HeaderValue};
use hyper::body::{Body as _, Incoming};
use hyper::rt::{Read, Write};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::activity::Activity;
use super::body;
use super::io::WriteTimeout;
use super::opening::PrefaceTimeout;
use super::places::{ConnectionSlot, ConnectionSlots};
use super::respond::Answer;
use crate::config::ServerConfig;
use queuebench_service::telemetry::metrics::{Counter, Registry};

/// Answers one request, whether it reads the body or not.
pub(crate) trait Handler: Send + Sync + 'static {
    fn respond(
        self: Arc<Self>,
        request: Request<&mut Incoming>,
        client: SocketAddr,
    ) -> impl Future<Output = Answer> + Send;
}

/// Marks a request that came encrypted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OverTls;

/// How tasks of one service end: first `drain`, then, at the deadline, `abort`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lifecycle {
    pub(crate) drain: CancellationToken,
    pub(crate) abort: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Lifecycle {
    /// Asks all tasks to stop, waits for them, and aborts the rest at `deadline`. Returns whether all stopped in time.
    pub(crate) async fn finish(&self, deadline: Instant) -> bool {
        self.drain.cancel();
        self.tasks.close();
        if tokio::time::timeout_at(deadline, self.tasks.wait()).await.is_ok() {
            return true;
        }
        self.abort.cancel();
        self.tasks.wait().await;
        false
    }
}

struct Shared {
    config: ServerConfig,
    slots: Arc<ConnectionSlots>,
    refused: Counter,
}

/// Starts accepting connections and returns the bound address.
pub(crate) async fn listen<S: Handler>(
    config: &ServerConfig,
    tls: Option<Arc<rustls::ServerConfig>>,
    service: Arc<S>,
    registry: &Registry,
    lifecycle: Lifecycle,
) -> io::Result<SocketAddr> {
    let listener = queuebench_service::listen::listen(config.address()).await?;
    let address = listener.local_addr()?;
    let shared = Arc::new(Shared {
        config: config.clone(),
        slots: ConnectionSlots::new(config.max_connections, config.max_connections_per_client),
        refused: registry.counter("http_connections_refused_total", "Connections refused at a limit.", &[]),
    });
    let slots = Arc::clone(&shared.slots);
    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    registry.gauge_fn(
        "http_connections",
        "Connections open.",
        &[("tls", if tls.is_some() { "true" } else { "false" })],
        move || Some(slots.taken() as f64),
    );
    let tasks = lifecycle.tasks.clone();
    tasks.spawn(accept(listener, tls, service, shared, lifecycle));
    Ok(address)
}

async fn accept<S: Handler>(
    listener: TcpListener,
    tls: Option<Arc<rustls::ServerConfig>>,
    service: Arc<S>,
    shared: Arc<Shared>,
    lifecycle: Lifecycle,
) {
    let acceptor = tls.map(tokio_rustls::TlsAcceptor::from);
    loop {
        let accepted = tokio::select! {
            biased;
            () = lifecycle.drain.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (stream, client) = match accepted {
            // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
            Ok((stream, client)) => (stream, SocketAddr::new(client.ip().to_canonical(), client.port())),
            Err(error) => {
                // Out of file descriptors, or the connection died early. Keep accepting.
                tracing::warn!(%error, "connection not accepted");
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            }
        };
        let Some(slot) = shared.slots.take(client.ip()) else {
            shared.refused.increment();
            refuse(stream);
            continue;
        };
        // Responses are small, so Nagle's algorithm would only add latency.
        let _ = stream.set_nodelay(true);
        let (service, lifecycle_of_task) = (Arc::clone(&service), lifecycle.clone());
        let config = shared.config.clone();
        match acceptor.clone() {
            None => {
                let io = WriteTimeout::new(TokioIo::new(stream), config.write_timeout());
                lifecycle.tasks.spawn(async move {
                    serve_http1(io, client, &slot, service, &config, &lifecycle_of_task).await;
                });
            }
            Some(acceptor) => {
                lifecycle.tasks.spawn(async move {
                    let handshake = tokio::time::timeout(config.header_timeout(), acceptor.accept(stream));
                    let log = |error: &_| queuebench_service::certificates::log_refusal(client.ip(), error);
                    if let Ok(Ok(stream)) = handshake.await.map(|ended| ended.inspect_err(log)) {
                        let stream = PrefaceTimeout::new(stream, slot, config.header_timeout());
                        let io = WriteTimeout::new(TokioIo::new(stream), config.write_timeout());
                        serve_any(io, client, service, &config, &lifecycle_of_task).await;
                    }
                });
            }
        }
    }
}

async fn serve_http1<S: Handler, I: Read + Write + Unpin + Send + 'static>(
    io: I,
    client: SocketAddr,
    slot: &Arc<ConnectionSlot>,
    service: Arc<S>,
    config: &ServerConfig,
    lifecycle: &Lifecycle,
) {
    let handler = service_fn(|mut request: Request<Incoming>| {
        let service = Arc::clone(&service);
        // An upgraded connection keeps its slot.
        if request.extensions().get::<OnUpgrade>().is_some() {
            request.extensions_mut().insert(Arc::clone(slot));
        }
        async move { Ok::<_, Infallible>(answer(service, request, client, &lifecycle.tasks).await) }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(config.header_timeout())
        .max_buf_size(config.max_head_bytes.max(8_192))
        .serve_connection(io, handler)
        .with_upgrades();
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = lifecycle.drain.cancelled() => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection => ended,
                () = lifecycle.abort.cancelled() => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, %client, "connection ended with an error");
    }
}

/// Calls the handler. A separate task discards any unread body, so that the connection can be reused.
async fn answer<S: Handler>(
    service: Arc<S>,
    request: Request<Incoming>,
    client: SocketAddr,
    tasks: &TaskTracker,
) -> Answer {
    let (head, mut body) = request.into_parts();
    let asks_first = head.headers.contains_key(EXPECT);
    let mut answer = service.respond(Request::from_parts(head, &mut body), client).await;
    if !body.is_end_stream() {
        if asks_first {
            // After `Expect` the client may never send the body, and its next request would be read as the body.
            answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        tasks.spawn(body::discard(body));
    }
    answer
}

/// HTTP/1.1 or HTTP/2, whichever the client begins with.
async fn serve_any<S: Handler, I: Read + Write + Unpin + Send + 'static>(
    io: I,
    client: SocketAddr,
    service: Arc<S>,
    config: &ServerConfig,
    lifecycle: &Lifecycle,
) {
    let activity = Activity::new();
    let handler = service_fn(|mut request: Request<Incoming>| {
        let (service, active, tasks) = (Arc::clone(&service), activity.begin(), lifecycle.tasks.clone());
        request.extensions_mut().insert(OverTls);
        async move {
            let answer = answer(service, request, client, &tasks).await;
            drop(active);
            Ok::<_, Infallible>(answer)
        }
    });
    let mut builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(config.header_timeout())
        .max_buf_size(config.max_head_bytes.max(8_192));
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(256)
        // A client that opens and resets streams without pause is cut off instead of served.
        .max_pending_accept_reset_streams(Some(32))
        .max_local_error_reset_streams(Some(256))
        .max_header_list_size(u32::try_from(config.max_head_bytes).unwrap_or(u32::MAX))
        .keep_alive_interval(config.header_timeout())
        .keep_alive_timeout(config.header_timeout());
    let connection = builder.serve_connection(io, handler);
    tokio::pin!(connection);
    let leaving = async {
        tokio::select! {
            () = lifecycle.drain.cancelled() => {}
            () = activity.idle(config.idle_timeout()) => {}
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = leaving => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection => ended,
                () = lifecycle.abort.cancelled() => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, %client, "connection ended with an error");
    }
}

/// Writes a 503 to a connection over the limit, without waiting for the client to read it.
fn refuse(stream: TcpStream) {
    const FULL: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 1\r\nconnection: close\r\n\
        content-type: text/plain; charset=utf-8\r\nx-content-type-options: nosniff\r\n\
        content-length: 21\r\n\r\nToo many connections\n";
    let mut stream = stream;
    // The send buffer of a new connection is empty, so one poll writes all of it or nothing will.
    let _ = futures_util::FutureExt::now_or_never(stream.write_all(FULL));
}
