//! The gRPC way in: `diplom.v1.IngestService`, with reflection and the standard health service.
//!
//! Does what the ingest service does and hands messages to the processor itself. As open to the world as the gateway,
//! it asks for the same token, keeps the same rates and has a second port for TLS. Bounds: connections in all and per
//! client address, messages in work and their bytes (more is refused; a large one counts as it comes), 4 MiB and a time
//! to arrive for each, concurrent streams per connection, each call's deadline, and resets that a client may send
//! ahead. A stream may stay open without a message. Metrics, health and readiness are served over HTTP on a port of
//! their own. On shutdown the health service says `NOT_SERVING`, calls in work are answered, and connections end.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use hyper::body::Incoming;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tower::util::MapRequestLayer;

use super::admission::Admission;
use super::config::GrpcConfig;
use super::guard::Guard;
use super::http::listener::{self, Handler, Lifecycle};
use super::http::metrics::{RequestMetrics, UNMATCHED};
use super::http::respond::{self, Answer};
use super::http::{service_metrics, tls};
use super::upstream::Upstream;
use queuebench_service::arriving::REFLECTION_BYTES_MAX;
use queuebench_service::listen::listen;
use queuebench_service::telemetry::metrics::Registry;

mod arriving;
mod auth;
mod incoming;
mod metrics;
mod service;

/// The generated messages, client and server of `diplom.v1`.
pub mod proto {
    #![allow(missing_docs, missing_debug_implementations, unreachable_pub, clippy::all, reason = "generated")]
    #![allow(
        unused_qualifications,
        clippy::unwrap_used,
        clippy::needless_pass_by_value,
        reason = "generated"
    )]
    include!("generated/diplom.v1.rs");

    /// What the reflection service tells.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/diplom.v1.bin");
}

use auth::Authenticator;
use metrics::CallMetrics;
use proto::ingest_service_server::IngestServiceServer;
use service::Calls;

/// The largest message that is read.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Bytes that a client may send ahead on one stream.
const STREAM_WINDOW: u32 = 64 << 10;
/// The same on one connection. The HTTP/2 library breaks a connection off when its small frames, each of which takes
/// more memory than it carries, need more than half of this. What one stream may send ahead never does, however small
/// its messages are, and with messages of 30 bytes ten streams may at once.
const CONNECTION_WINDOW: u32 = 8 << 20;

/// A running gRPC server.
#[derive(Debug)]
pub struct GrpcServer {
    address: SocketAddr,
    tls_address: Option<SocketAddr>,
    http_address: SocketAddr,
    asks_for_token: bool,
    inner: Arc<Inner>,
    health: tonic_health::server::HealthReporter,
}

#[derive(Debug)]
struct Inner {
    processor: Arc<Upstream>,
    registry: Arc<Registry>,
    http: RequestMetrics,
    lifecycle: Lifecycle,
}

/// The gRPC server could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address could not be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// Certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(io::Error),
    /// The descriptors of the reflection service do not fit the program.
    #[error("reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// Starts the server; it is ready for clients when this returns.
///
/// # Errors
/// When an address cannot be bound or the certificate cannot be used.
pub async fn start(config: GrpcConfig) -> Result<GrpcServer, StartError> {
    let (registry, http) = service_metrics();
    let tls = match &config.tls {
        Some(tls) => Some((tls.port, tls::server_config(tls, &["h2"], &registry).map_err(StartError::Tls)?)),
        None => None,
    };
    let inner = Arc::new(Inner {
        processor: Upstream::new("processor", &config.processor, &registry),
        http,
        lifecycle: Lifecycle::default(),
        registry,
    });
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // Older clients know only v1alpha.
    let reflection_v1 = reflection().build_v1()?.max_decoding_message_size(REFLECTION_BYTES_MAX);
    let reflection_v1alpha = reflection().build_v1alpha()?.max_decoding_message_size(REFLECTION_BYTES_MAX);
    let (health, health_service) = tonic_health::server::health_reporter();
    let guard = Arc::new(Guard::new(&config.guard()));
    let asks_for_token = guard.asks_for_token();
    let door = Authenticator::new(&guard, &inner.registry);
    let admission = Admission::new(config.http.max_in_flight, config.http.max_in_flight_bytes);
    admission.show(&inner.registry);
    let bounded = arriving::bounded(Arc::clone(&guard), Arc::clone(&admission), config.http.body_timeout());
    let calls = Calls {
        guard,
        processor: Arc::clone(&inner.processor),
        admission,
        metrics: CallMetrics::new(Arc::clone(&inner.registry)),
        validate: config.validate,
    };
    health.set_serving::<IngestServiceServer<Calls>>().await;

    let failed = |address| move |source| StartError::Listen { address, source };
    let listener = listen(config.address).await.map_err(failed(config.address))?;
    let address = listener.local_addr().map_err(failed(config.address))?;
    let (tls, tls_address) = match tls {
        Some((port, tls)) => {
            let wanted = SocketAddr::new(config.address.ip(), port);
            let listener = listen(wanted).await.map_err(failed(wanted))?;
            let address = listener.local_addr().map_err(failed(wanted))?;
            (Some((listener, tls)), Some(address))
        }
        None => (None, None),
    };
    let http_address =
        listener::listen(&config.http, None, Arc::clone(&inner), &inner.registry, inner.lifecycle.clone())
            .await
            .map_err(failed(config.http.address()))?;

    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(config.max_concurrent_streams)
        .concurrency_limit_per_connection(
            usize::try_from(config.max_concurrent_streams).unwrap_or(usize::MAX),
        )
        .http2_max_pending_accept_reset_streams(Some(32))
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
        .layer(MapRequestLayer::new(bounded))
        .add_service(health_service)
        .add_service(InterceptedService::new(reflection_v1, door.clone()))
        .add_service(InterceptedService::new(reflection_v1alpha, door.clone()))
        .add_service(InterceptedService::new(
            IngestServiceServer::new(calls).max_decoding_message_size(MAX_MESSAGE_BYTES),
            door,
        ));
    let lifecycle = inner.lifecycle.clone();
    let incoming = incoming::accept(listener, tls, &config.http, &inner.registry);
    inner.lifecycle.tasks.spawn(async move {
        let serving = server.serve_with_incoming_shutdown(incoming, lifecycle.drain.cancelled());
        tokio::select! {
            served = serving => {
                if let Err(error) = served {
                    tracing::error!(%error, "gRPC server ended");
                }
            }
            () = lifecycle.abort.cancelled() => {}
        }
    });
    Ok(GrpcServer { address, tls_address, http_address, asks_for_token, inner, health })
}

impl GrpcServer {
    /// Where it listens for gRPC.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where it listens for gRPC over TLS, if it does.
    pub fn tls_address(&self) -> Option<SocketAddr> {
        self.tls_address
    }

    /// Where metrics, health and readiness are served.
    pub fn http_address(&self) -> SocketAddr {
        self.http_address
    }

    /// Whether clients must carry a token.
    pub(crate) fn asks_for_token(&self) -> bool {
        self.asks_for_token
    }

    /// Takes no new calls, answers those in work, and ends; at most `deadline` long. Says whether all were
    /// answered.
    pub async fn shutdown(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        self.health.set_not_serving::<IngestServiceServer<Calls>>().await;
        let drained = self.inner.lifecycle.finish(until).await;
        self.inner.processor.close(until).await;
        drained
    }
}

impl Handler for Inner {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, _client: SocketAddr) -> Answer {
        let started = Instant::now();
        let (route, answer) = match request.uri().path() {
            "/health" => ("/health", respond::healthy()),
            // As with the gateway: a front door stays open when what lies behind is away.
            "/ready" => ("/ready", respond::readiness(self.processor.met(Duration::from_secs(1)).await)),
            "/metrics" => ("/metrics", respond::metrics(self.registry.render())),
            _ => (UNMATCHED, respond::not_found()),
        };
        self.http.record(request.method(), route, answer.status(), started.elapsed());
        answer
    }
}

/// A body for the processor.
fn wire(message: &crate::wire::DataMessage) -> Bytes {
    let mut body = Vec::with_capacity(message.payload.len() * 2 + 256);
    message.write(&mut body);
    body.into()
}
