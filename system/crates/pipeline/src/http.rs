//! What the three HTTP services share: listening, reading bodies, answering, counting.
//!
//! Handlers run on hyper's connection without a router: a request costs one task wake-up and no boxed future.

use std::net::SocketAddr;
use std::sync::Arc;

use queuebench_service::telemetry::metrics::Registry;
use queuebench_service::telemetry::process;
use queuebench_service::telemetry::requests::RequestMetrics;

pub(crate) mod abandoned;
pub(crate) mod body;
pub(crate) mod listener;
pub(crate) mod respond;
pub(crate) mod tls;

pub(crate) use queuebench_service::telemetry::requests as metrics;

/// Adds the address to the error of a failed bind.
pub(crate) fn cannot_listen(address: SocketAddr) -> impl Fn(std::io::Error) -> std::io::Error {
    move |error| std::io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
}

/// Creates the metrics that every service exports: process figures, health and HTTP requests.
pub(crate) fn service_metrics() -> (Arc<Registry>, RequestMetrics) {
    let registry = Arc::new(Registry::default());
    process::register(&registry);
    registry.gauge_fn("system_health_status", "1 while the service answers.", &[], || Some(1.0));
    let requests =
        RequestMetrics::new(Arc::clone(&registry), "http_requests_total", "http_request_duration_seconds");
    (registry, requests)
}
