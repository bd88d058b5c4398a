//! The HTTP server of the pipeline's services and the Raft nodes, with limits on connections and timeouts.
//!
//! A connection gets a slot when it is accepted (`slots`), completes its TLS handshake (`socket`), and is then served
//! (`connection`) until it is idle for too long (`idle`) or the server stops. The server boxes no future and no body.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body, Incoming};
use hyper_util::{rt::TokioExecutor, server::conn::auto};
use tokio::{net::TcpListener, sync::Semaphore, task::JoinSet};
use tokio_util::sync::CancellationToken;

pub use idle::IdleTimeouts;
pub use slots::{Accepted, ConnectionLimits, ConnectionSlots};
pub use socket::Socket;

mod connection;
mod idle;
mod slots;
mod socket;
#[cfg(test)]
mod tests;

/// Responds to requests. The server clones it for each one.
pub trait Handler: Clone + Send + Sync + 'static {
    type Body: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + 'static;

    fn respond(
        self,
        peer: Peer,
        request: Request<Incoming>,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    pub remote: Remote,
    /// Whether the connection has a reserve slot. The handler decides which requests it still serves there.
    pub over_limit: bool,
}

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Its address.
    pub address: SocketAddr,
    /// Whether it presented a certificate that the server verified.
    pub certified: bool,
}

/// How one port treats its connections.
#[derive(Debug)]
pub struct Settings {
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Limits concurrent TLS handshakes. A handshake takes its permit only when the first byte has arrived.
    pub handshakes: Option<Semaphore>,
    /// If false, a connection that begins with the HTTP/2 preface is closed.
    pub http2: bool,
    /// Whether a connection still counts towards the limits after an upgrade.
    pub upgrades_keep_slot: bool,
    pub timeouts: Timeouts,
    /// The limits that hyper enforces: size and timeout of a request head, HTTP/2 streams and pings.
    pub http: auto::Builder<TokioExecutor>,
}

/// When a connection that makes no progress is closed.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// From accepting a connection to the end of its TLS handshake.
    pub handshake: Duration,
    /// For the first bytes, which identify the protocol.
    pub preface: Duration,
    /// For a write that stalls because the client does not read. It also applies after an upgrade.
    pub write: Option<Duration>,
    /// Without these, the server does not track requests.
    pub idle: Option<IdleTimeouts>,
}

/// Serves `listener` until `stop`, then closes it and finishes the requests in flight. Dropping the future closes all
/// connections except upgraded ones.
pub async fn serve(
    listener: TcpListener,
    slots: Arc<ConnectionSlots>,
    settings: Settings,
    handler: impl Handler,
    stop: CancellationToken,
) {
    let (settings, mut connections) = (Arc::new(settings), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = slots.accept(&listener) => accepted,
        };
        connections.spawn(connection::serve(accepted, settings.clone(), handler.clone(), stop.clone()));
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}
