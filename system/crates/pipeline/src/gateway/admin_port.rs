//! The admin port: serves metrics and probes to operators without a token.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Request;
use hyper::body::Incoming;

use super::Inner;
use crate::http::listener::HttpApi;
use crate::http::respond::{self, HttpResponse};

/// Scrapers and probes are few.
pub(super) const MAX_CONNECTIONS: usize = 64;

#[derive(Debug)]
pub(super) struct AdminPort(pub(super) Arc<Inner>);

impl HttpApi for AdminPort {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, _client: SocketAddr) -> HttpResponse {
        match request.uri().path() {
            "/metrics" => respond::metrics(self.0.registry.render()),
            "/health" => respond::healthy(),
            "/ready" => respond::readiness(self.0.ready().await),
            _ => respond::not_found(),
        }
    }
}
