//! Runs a service on the shared HTTP server, with the limits of its configuration.
//!
//! A connection over a limit gets a 503 and is closed. Plain ports speak only HTTP/1.1; TLS ports also speak HTTP/2.
//! Draining closes the listening socket, lets requests in flight finish, and aborts the rest at the deadline.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http::header::{CONNECTION, EXPECT, HeaderValue};
use http_body_util::Full;
use hyper::body::{Body as _, Incoming};
use hyper_util::rt::TokioTimer;
use hyper_util::server::conn::auto;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::body;
use super::respond::HttpResponse;
use crate::config::ServerConfig;
use queuebench_service::server::{
    self, ConnectionLimits, ConnectionSlots, Handler, IdleTimeouts, Peer, Settings, Timeouts,
};
use queuebench_service::telemetry::metrics::Registry;

const TOO_MANY_CONNECTIONS: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 1\r\nconnection: close\r\n\
    content-type: text/plain; charset=utf-8\r\nx-content-type-options: nosniff\r\n\
    content-length: 21\r\n\r\nToo many connections\n";

/// The HTTP routes of a service. A route need not read the request body.
pub(crate) trait HttpApi: Send + Sync + 'static {
    fn respond(
        self: Arc<Self>,
        request: Request<&mut Incoming>,
        client: SocketAddr,
    ) -> impl Future<Output = HttpResponse> + Send;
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

/// Starts accepting connections and returns the bound address.
pub(crate) async fn listen<S: HttpApi>(
    config: &ServerConfig,
    tls: Option<Arc<rustls::ServerConfig>>,
    service: &Arc<S>,
    registry: &Registry,
    lifecycle: &Lifecycle,
) -> io::Result<SocketAddr> {
    let listener = queuebench_service::listen::listen(config.address()).await?;
    let address = listener.local_addr()?;
    let slots = ConnectionSlots::new(ConnectionLimits {
        refusal: TOO_MANY_CONNECTIONS,
        refused: Some(registry.counter(
            "http_connections_refused_total",
            "Connections refused at a limit.",
            &[],
        )),
        ..limits(config)
    });
    let counted = Arc::clone(&slots);
    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    registry.gauge_fn(
        "http_connections",
        "Connections open.",
        &[("tls", if tls.is_some() { "true" } else { "false" })],
        move || Some(counted.taken() as f64),
    );
    let port = Port { service: Arc::clone(service), tls: tls.is_some() };
    let serving = server::serve(listener, slots, settings(config, tls), port, lifecycle.drain.clone());
    lifecycle.tasks.spawn(lifecycle.abort.clone().run_until_cancelled_owned(serving));
    Ok(address)
}

pub(crate) fn limits(config: &ServerConfig) -> ConnectionLimits {
    ConnectionLimits {
        total: config.max_connections,
        per_client: config.max_connections_per_client,
        ..Default::default()
    }
}

pub(crate) fn settings(config: &ServerConfig, tls: Option<Arc<rustls::ServerConfig>>) -> Settings {
    let (header, idle, http2) = (config.header_timeout(), config.idle_timeout(), tls.is_some());
    let mut http = auto::Builder::default();
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(header)
        .max_buf_size(config.max_head_bytes.max(8_192));
    http.http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(256)
        // A client that opens and resets streams without pause is cut off instead of served.
        .max_pending_accept_reset_streams(Some(32))
        .max_local_error_reset_streams(Some(256))
        .max_header_list_size(u32::try_from(config.max_head_bytes).unwrap_or(u32::MAX))
        .keep_alive_interval(header)
        .keep_alive_timeout(header);
    // The header timeout already closes idle HTTP/1.1 connections.
    let idle =
        http2.then_some(IdleTimeouts { first_request: idle, between_requests: idle, over_limit: idle });
    let timeouts = Timeouts { handshake: header, preface: header, write: Some(config.write_timeout()), idle };
    Settings { tls, handshakes: None, http2, upgrades_keep_slot: true, timeouts, http }
}

/// A service on one port.
struct Port<S> {
    service: Arc<S>,
    tls: bool,
}

impl<S> Clone for Port<S> {
    fn clone(&self) -> Self {
        Self { service: Arc::clone(&self.service), tls: self.tls }
    }
}

impl<S: HttpApi> Handler for Port<S> {
    type Body = Full<Bytes>;

    /// Calls the service. A separate task discards any unread body, so that the connection can be reused.
    async fn respond(self, peer: Peer, request: Request<Incoming>) -> HttpResponse {
        let (mut head, mut body) = request.into_parts();
        if self.tls {
            head.extensions.insert(OverTls);
        }
        let expects_continue = head.headers.contains_key(EXPECT);
        let mut response =
            self.service.respond(Request::from_parts(head, &mut body), peer.remote.address).await;
        if !body.is_end_stream() {
            if expects_continue {
                // After `Expect` the client may never send the body, and its next request would be read as the body.
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            // The task ends with the connection at the latest, and draining waits for that.
            tokio::spawn(body::discard(body));
        }
        response
    }
}
