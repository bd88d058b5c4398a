//! The listen address of an HTTP service and the limits that it enforces on clients.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use serde::Deserialize;

use super::{ConfigError, Env};

/// A listener and its limits.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServerConfig {
    /// Address to bind. The default is 127.0.0.1; `::` is all IPv6 and IPv4 interfaces.
    pub host: IpAddr,
    /// Port to bind; 0 takes a free one.
    pub port: u16,
    /// Most open connections. A further one gets a 503 and is closed.
    pub max_connections: usize,
    /// Most open connections from one address; 0 means no limit.
    pub max_connections_per_client: usize,
    /// Most requests in flight. A further one gets a 503.
    pub max_in_flight: usize,
    /// Most bytes of request bodies in flight. A request that exceeds them gets a 503.
    pub max_in_flight_bytes: usize,
    /// Largest request body in bytes. A larger one gets a 413.
    pub max_body_bytes: usize,
    /// Largest request head in bytes. A larger one gets a 431, but a head of up to twice this size may pass, because a
    /// read can overshoot the limit. A head may have 100 header lines.
    pub max_head_bytes: usize,
    /// How long a client may take to send a request head. Also the idle timeout of HTTP/1.1 connections.
    pub header_timeout_ms: u64,
    /// How long an HTTP/2 connection, or a stream from another service, may stay open without a request. An HTTP/2
    /// connection closes up to a sixteenth of this time later.
    pub idle_timeout_ms: u64,
    /// How long a client may take to send a request body before it gets a 408.
    pub body_timeout_ms: u64,
    /// How long a write may stall because the client does not read.
    pub write_timeout_ms: u64,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            host: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: 0,
            max_connections: 4_096,
            max_connections_per_client: 0,
            max_in_flight: 4_096,
            max_in_flight_bytes: 64 << 20,
            max_body_bytes: 1 << 20,
            max_head_bytes: 64 << 10,
            header_timeout_ms: 10_000,
            idle_timeout_ms: 300_000,
            body_timeout_ms: 10_000,
            write_timeout_ms: 10_000,
        }
    }
}

impl ServerConfig {
    /// A free port on the loopback interface, for tests and embedding.
    pub fn loopback() -> Self {
        Self::default()
    }

    pub(super) fn apply(&mut self, env: &Env, port: &'static str) -> Result<(), ConfigError> {
        env.port(port, &mut self.port)?;
        if let Some(host) = env.get("BIND_HOST") {
            self.host = resolve_host(host).ok_or_else(|| ConfigError::Value {
                name: "BIND_HOST",
                value: host.to_owned(),
                wanted: "an address such as 127.0.0.1, or a host name that resolves",
            })?;
        }
        env.number("MAX_CONNECTIONS", &mut self.max_connections)?;
        env.number("MAX_CONNECTIONS_PER_CLIENT", &mut self.max_connections_per_client)?;
        env.number("MAX_IN_FLIGHT", &mut self.max_in_flight)?;
        env.number("MAX_IN_FLIGHT_BYTES", &mut self.max_in_flight_bytes)?;
        env.number("MAX_BODY_BYTES", &mut self.max_body_bytes)?;
        Ok(())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.port)
    }

    pub(crate) fn header_timeout(&self) -> Duration {
        Duration::from_millis(self.header_timeout_ms)
    }

    pub(crate) fn idle_timeout(&self) -> Duration {
        Duration::from_millis(self.idle_timeout_ms)
    }

    pub(crate) fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.body_timeout_ms)
    }

    pub(crate) fn write_timeout(&self) -> Duration {
        Duration::from_millis(self.write_timeout_ms)
    }
}

/// Resolves a host to one address, preferring IPv4.
fn resolve_host(host: &str) -> Option<IpAddr> {
    if let Ok(address) = host.parse() {
        return Some(address);
    }
    let addresses: Vec<_> = (host, 0).to_socket_addrs().ok()?.map(|address| address.ip()).collect();
    addresses.iter().find(|address| address.is_ipv4()).or(addresses.first()).copied()
}
