//! The gRPC entry point: `diplom.v1.IngestService`, with reflection and the standard health service.
//!
//! It does the ingest service's job and sends messages directly to the processor. It is public like the gateway, so it
//! checks the same token, enforces the same rate limits and has a second port for TLS. A separate HTTP port serves
//! metrics, health and readiness.
//!
//! It limits connections (in total and per client address), messages in flight and their bytes, concurrent streams per
//! connection, and pending stream resets. A large message is charged as it arrives, and one over a limit is refused.
//! Each message has a size limit of 4 MiB and a timeout to arrive, and each call has a deadline. A stream may stay open
//! without a message.
//!
//! On shutdown the health service reports `NOT_SERVING`, calls in flight finish, and connections close.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tower::util::MapRequestLayer;

use super::admission::Admission;
use super::config::GrpcConfig;
use super::guard::Guard;
use super::http::listener::{self, HttpApi, Lifecycle};
use super::http::metrics::{RequestMetrics, UNMATCHED};
use super::http::respond::{self, HttpResponse};
use super::http::{service_metrics, tls};
use super::upstream::Upstream;
use queuebench_service::arriving::REFLECTION_BYTES_MAX;
use queuebench_service::listen::listen;
use queuebench_service::telemetry::metrics::Registry;

mod arriving;
mod auth;
mod incoming;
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

    /// The file descriptors that the reflection service serves.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/diplom.v1.bin");
}

use auth::Authenticator;
use proto::ingest_service_server::IngestServiceServer;
use service::IngestHandler;

/// The largest message that is read.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// HTTP/2 flow-control window of one stream.
const STREAM_WINDOW: u32 = 64 << 10;
/// HTTP/2 flow-control window of one connection. A small frame takes more memory than its payload, and the HTTP/2
/// library closes a connection whose small frames need more than half of this window. One stream's window never needs
/// that much, however small its messages are. With messages of 30 bytes, ten streams can fill their windows at once.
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
        /// The I/O error.
        source: io::Error,
    },
    /// Certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(io::Error),
    /// The reflection service cannot decode its file descriptors.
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
    let guard = Arc::new(Guard::new(config.guard()));
    let asks_for_token = guard.asks_for_token();
    let authenticator = Authenticator::new(&guard, &inner.registry);
    let admission = Admission::new(&config.http, &inner.registry);
    let bounded = arriving::bounded(Arc::clone(&guard), Arc::clone(&admission), config.http.body_timeout());
    let calls = IngestHandler {
        guard,
        processor: Arc::clone(&inner.processor),
        admission,
        registry: Arc::clone(&inner.registry),
        validate: config.validate,
    };
    health.set_serving::<IngestServiceServer<IngestHandler>>().await;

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
    let http_address = listener::listen(&config.http, None, &inner, &inner.registry, &inner.lifecycle)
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
        .add_service(InterceptedService::new(reflection_v1, authenticator.clone()))
        .add_service(InterceptedService::new(reflection_v1alpha, authenticator.clone()))
        .add_service(InterceptedService::new(
            IngestServiceServer::new(calls).max_decoding_message_size(MAX_MESSAGE_BYTES),
            authenticator,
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

    /// Stops accepting calls and waits up to `deadline` for those in flight. Returns whether all of them finished.
    pub async fn shutdown(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        self.health.set_not_serving::<IngestServiceServer<IngestHandler>>().await;
        let drained = self.inner.lifecycle.finish(until).await;
        self.inner.processor.close(until).await;
        drained
    }
}

impl HttpApi for Inner {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, _client: SocketAddr) -> HttpResponse {
        let started = Instant::now();
        let (route, answer) = match request.uri().path() {
            "/health" => ("/health", respond::healthy()),
            // Like the gateway, this server stays ready through outages once its upstream has responded.
            "/ready" => (
                "/ready",
                respond::readiness(self.processor.has_ever_responded(Duration::from_secs(1)).await),
            ),
            "/metrics" => ("/metrics", respond::metrics(self.registry.render())),
            _ => (UNMATCHED, respond::not_found()),
        };
        self.http.record(request.method(), route, answer.status(), started.elapsed());
        answer
    }
}
