//! The limits and timeouts of a node's HTTP ports.
//!
//! Beyond the connection limit, a few more connections are accepted and marked as over the limit. On those, the handler
//! answers peers and probes and refuses everything else. Any further connection evicts the oldest one that has sent no
//! request, or is closed if there is none. Upgraded connections do not count.

use std::{sync::Arc, time::Duration};

use hyper_util::server::conn::auto;
use queuebench_service::server::{ConnectionLimits, ConnectionSlots, IdleTimeouts, Settings, Timeouts};
use rustix::process::{Resource, getrlimit};
use tokio::sync::Semaphore;

use crate::tls::{HANDSHAKE_TIMEOUT, HANDSHAKES_MAX, Tls};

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
