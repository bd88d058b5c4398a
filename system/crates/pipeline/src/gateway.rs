//! The API gateway: the public HTTP entry point.
//!
//! It forwards `/ingest` (under three paths) to the ingest service and `/enqueue` to the processor, and serves the
//! other paths itself. Its only state is counters and rate limits. Its deadline for a call (3 s) is longer than the
//! ingest service's (2.5 s), which is longer than the processor's (2 s), so the client sees the inner failure rather
//! than a gateway timeout. It rejects a request without a valid token or over a limit at once: 401, 413, 429 or 503,
//! the last two with `Retry-After`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use tokio::time::Instant;

use super::admission::Admission;
use super::config::{GatewayConfig, ServerConfig};
use super::guard::Guard;
use super::http::abandoned::{self, Abandoned};
use super::http::listener::{self, HttpApi, Lifecycle};
use super::http::metrics::RequestMetrics;
use super::http::respond::{self, HttpResponse};
use super::http::{cannot_listen, service_metrics, tls};
use super::upstream::Upstream;
use queuebench_service::telemetry::metrics::Registry;

mod admin_port;
mod counters;
mod guard;
mod headers;
mod merge_stats;
mod relay;
mod route;
mod status;

use admin_port::AdminPort;
use counters::Counters;
use route::Route;
use status::StatusQueries;

/// A running gateway.
#[derive(Debug)]
pub struct Gateway {
    address: SocketAddr,
    tls_address: Option<SocketAddr>,
    metrics_address: Option<SocketAddr>,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: GatewayConfig,
    ingest: Arc<Upstream>,
    processor: Arc<Upstream>,
    admission: Arc<Admission>,
    guard: Guard,
    registry: Arc<Registry>,
    http: RequestMetrics,
    gateway: RequestMetrics,
    counters: Counters,
    status_queries: StatusQueries,
    lifecycle: Lifecycle,
}

/// Starts the gateway; it is ready for clients when this returns.
///
/// # Errors
/// When an address cannot be bound or the certificate cannot be used.
pub async fn start(config: GatewayConfig) -> io::Result<Gateway> {
    let (registry, http) = service_metrics();
    let inner = Arc::new(Inner {
        ingest: Upstream::new("ingest", &config.ingest, &registry),
        processor: Upstream::new("processor", &config.processor, &registry),
        admission: Admission::new(&config.server, &registry),
        guard: Guard::new(config.guard()),
        http,
        gateway: RequestMetrics::new(
            Arc::clone(&registry),
            "gateway_requests_total",
            "gateway_request_duration_seconds",
        ),
        counters: Counters::new(&registry),
        status_queries: StatusQueries::default(),
        lifecycle: Lifecycle::default(),
        registry,
        config,
    });
    let tls = match &inner.config.tls {
        Some(config) => {
            Some((config.port, tls::server_config(config, &["h2", "http/1.1"], &inner.registry)?))
        }
        None => None,
    };
    let (registry, lifecycle) = (&inner.registry, &inner.lifecycle);
    let server = &inner.config.server;
    let listening = listener::listen(server, None, &inner, registry, lifecycle).await;
    let address = listening.map_err(cannot_listen(server.address()))?;
    let other_ports = async {
        let tls_address = match tls {
            Some((port, tls)) => {
                let server = ServerConfig { port, ..server.clone() };
                let listening = listener::listen(&server, Some(tls), &inner, registry, lifecycle).await;
                Some(listening.map_err(cannot_listen(server.address()))?)
            }
            None => None,
        };
        let metrics_address = match inner.config.metrics_port {
            Some(port) => {
                let server =
                    ServerConfig { port, max_connections: admin_port::MAX_CONNECTIONS, ..server.clone() };
                let service = Arc::new(AdminPort(Arc::clone(&inner)));
                // A separate registry keeps admin connections out of the gateway's connection count.
                let registry = Registry::default();
                let listening = listener::listen(&server, None, &service, &registry, lifecycle).await;
                Some(listening.map_err(cannot_listen(server.address()))?)
            }
            None => None,
        };
        Ok::<_, io::Error>((tls_address, metrics_address))
    };
    match other_ports.await {
        Ok((tls_address, metrics_address)) => Ok(Gateway { address, tls_address, metrics_address, inner }),
        Err(error) => {
            // The first listener has no clients yet.
            inner.lifecycle.finish(Instant::now()).await;
            Err(error)
        }
    }
}

impl Gateway {
    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where it listens for TLS, if it does.
    pub fn tls_address(&self) -> Option<SocketAddr> {
        self.tls_address
    }

    /// Where it serves metrics and probes without a token, if it does.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Whether clients must carry a token.
    pub(crate) fn asks_for_token(&self) -> bool {
        self.inner.guard.asks_for_token()
    }

    /// Stops accepting requests and waits up to `deadline` for those in flight. Returns whether all of them finished.
    pub async fn shutdown(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        let drained = self.inner.lifecycle.finish(until).await;
        self.inner.ingest.close(until).await;
        self.inner.processor.close(until).await;
        drained
    }
}

impl HttpApi for Inner {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, client: SocketAddr) -> HttpResponse {
        let started = Instant::now();
        let route = Route::from_path(request.uri().path());
        let method = request.method().clone();
        let record = |status| {
            let took = started.elapsed();
            self.http.record(&method, route.pattern(), status, took);
            if route.is_forwarded() || route == Route::Unmatched {
                self.gateway.record(&method, route.pattern(), status, took);
            }
        };
        let gone = Abandoned::new(|| record(abandoned::status()));
        let answer = self.answer(route, request, client).await;
        gone.disarm();
        record(answer.status());
        answer
    }
}

impl Inner {
    async fn answer(
        &self,
        route: Route,
        request: Request<&mut Incoming>,
        client: SocketAddr,
    ) -> HttpResponse {
        match route {
            Route::Health => return respond::healthy(),
            Route::Ready => return respond::readiness(self.ready().await),
            _ => {}
        }
        if let Some(refusal) = self.unauthorized(request.headers()) {
            return refusal;
        }
        match route {
            Route::Status { .. } => self.status().await,
            Route::Metrics => respond::metrics(self.registry.render()),
            Route::Ingest { .. } | Route::Enqueue => {
                let origin = self.guard.client(client.ip(), request.headers());
                match self.over_rate(origin) {
                    None => self.relay(route, request, client, origin).await,
                    Some(refusal) => refusal,
                }
            }
            Route::Unmatched | Route::Health | Route::Ready => respond::not_found(),
        }
    }

    async fn ready(&self) -> Result<(), String> {
        if self.lifecycle.drain.is_cancelled() {
            return Err("draining".into());
        }
        // Once ingest has responded, the gateway stays ready through outages behind it. Clients then get a 503 with
        // `Retry-After` instead of a refused connection.
        self.ingest.has_ever_responded(Duration::from_millis(1_500)).await
    }
}
