//! The admin port: serves metrics and probes to operators without a token.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Request;
use hyper::body::Incoming;

use super::Inner;
use crate::config::ServerConfig;
use crate::http::listener::HttpApi;
use crate::http::respond::{self, HttpResponse};

/// Scrapers and probes are few.
const MAX_CONNECTIONS: usize = 64;

#[derive(Debug)]
pub(super) struct AdminPort(pub(super) Arc<Inner>);

/// The gateway's server settings with the admin port and its lower connection limit.
pub(super) fn server(port: u16, gateway: &ServerConfig) -> ServerConfig {
    ServerConfig { port, max_connections: MAX_CONNECTIONS, ..gateway.clone() }
}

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
