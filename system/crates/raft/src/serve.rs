//! A node's HTTP ports, with their limits and timeouts.
//!
//! Beyond the connection limit, a few more connections are accepted and marked as over the limit. On those, the handler
//! answers peers and probes and refuses everything else. Any further connection evicts the oldest one that has sent no
//! request, or is closed if there is none. Upgraded connections do not count.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use hyper_util::server::conn::auto;
use queuebench_service::{
    listen::listen_at,
    server::{self, ConnectionLimits, ConnectionSlots, Handler, IdleTimeouts, Settings, Timeouts},
};
use rustix::process::{Resource, getrlimit};
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::sync::CancellationToken;

use crate::{
    host::{self, Port},
    tls::{HANDSHAKE_TIMEOUT, HANDSHAKES_MAX, Tls},
};

/// Connections of clients, where the process may have as many files open.
const CONNECTIONS_MAX: usize = 10_000;
/// Connections that are accepted beyond the limit.
const RESERVE: usize = 64;
/// Connections on a dedicated peer port that are not upgraded yet.
const PEERS_CONNECTING_MAX: usize = 256;

const IDLE: IdleTimeouts = IdleTimeouts {
    first_request: Duration::from_secs(30),
    // Clients keep idle connections for 90 s and must close first, or a request may race with the close.
    between_requests: Duration::from_secs(120),
    over_limit: Duration::from_secs(5),
};

/// An open port.
#[derive(Debug)]
pub enum Listener {
    /// One of the operating system.
    Tcp(TcpListener),
    /// One of a simulated [`host`].
    Simulated(Box<dyn Port>),
}

impl Listener {
    /// Listens on an address whose host is optional: `:8080` means every interface.
    ///
    /// # Errors
    /// When the address is invalid or taken.
    pub async fn bind(address: &str) -> io::Result<Self> {
        let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
        if let Some(listening) = port.and_then(|port| host::with(|host| host.listen(port))) {
            return listening.map(Self::Simulated);
        }
        listen_at(address).await.map(Self::Tcp)
    }

    /// Where it listens.
    ///
    /// # Errors
    /// When the operating system does not tell.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr(),
            Self::Simulated(port) => Ok(port.local_addr()),
        }
    }

    /// Serves HTTP as [`server::serve`] does.
    pub async fn serve(
        self,
        slots: Arc<ConnectionSlots>,
        settings: Settings,
        handler: impl Handler,
        stop: CancellationToken,
    ) {
        match self {
            Self::Tcp(listener) => server::serve(listener, slots, settings, handler, stop).await,
            Self::Simulated(port) => port.serve(host::boxed(handler), stop).await,
        }
    }
}

/// Slots for the ports of clients. The default limit leaves file descriptors for logs, snapshots and peers.
pub fn client_slots(limit: Option<usize>) -> Arc<ConnectionSlots> {
    let files = getrlimit(Resource::Nofile).current;
    let files = files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
    slots(limit.unwrap_or((files / 4 * 3).min(CONNECTIONS_MAX)))
}

/// Separate slots for a peer-only port, so that clients cannot use them up.
pub fn peer_slots() -> Arc<ConnectionSlots> {
    slots(PEERS_CONNECTING_MAX)
}

fn slots(total: usize) -> Arc<ConnectionSlots> {
    ConnectionSlots::new(ConnectionLimits {
        total,
        reserve: RESERVE,
        evict_silent: true,
        ..Default::default()
    })
}

/// The settings of one port.
pub fn settings(tls: Option<&Tls>) -> Settings {
    Settings {
        tls: tls.map(|tls| tls.server.clone()),
        handshakes: Some(Semaphore::new(HANDSHAKES_MAX)),
        // gRPC needs HTTP/2 on plain ports too.
        http2: true,
        upgrades_keep_slot: false,
        timeouts: Timeouts {
            handshake: HANDSHAKE_TIMEOUT,
            preface: IDLE.first_request,
            write: None,
            idle: Some(IDLE),
        },
        http: auto::Builder::default(),
    }
}
