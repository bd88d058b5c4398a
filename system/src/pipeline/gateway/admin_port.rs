//! A port for those who run the gateway: metrics and probes, without the token that its clients need.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Request;
use hyper::body::Incoming;

use super::Inner;
use crate::config::ServerConfig;
use crate::http::listener::Handler;
use crate::http::respond::{self, Answer};

/// Scrapers and probes are few.
const MAX_CONNECTIONS: usize = 64;

#[derive(Debug)]
pub(super) struct AdminPort(pub(super) Arc<Inner>);

/// The gateway's own limits, on another port.
pub(super) fn server(port: u16, gateway: &ServerConfig) -> ServerConfig {
    ServerConfig { port, max_connections: MAX_CONNECTIONS, ..gateway.clone() }
}

impl Handler for AdminPort {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, _client: SocketAddr) -> Answer {
        match request.uri().path() {
            "/metrics" => respond::metrics(self.0.registry.render()),
            "/health" => respond::healthy(),
            "/ready" => respond::readiness(self.0.ready().await),
            _ => respond::not_found(),
        }
    }
}
