//! Detects idle connections. Otherwise an HTTP/2 client that only answers pings would keep its slot forever.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// Checks per timeout. Sampling two counters spares each request a timer, a clock reading and a lock.
const CHECKS: u32 = 16;

/// How long a connection may have no request in flight. The server notices up to a sixteenth later.
#[derive(Clone, Copy, Debug)]
pub struct IdleTimeouts {
    pub first_request: Duration,
    pub between_requests: Duration,
    /// Replaces both for a connection over the limit.
    pub over_limit: Duration,
}

/// Counts the requests of one connection.
pub(super) struct IdleTracker {
    timeouts: IdleTimeouts,
    over_limit: bool,
    begun: AtomicU64,
    finished: AtomicU64,
}

/// Counts one request as in flight until it is dropped.
pub(super) struct InFlight(Arc<IdleTracker>);

impl IdleTracker {
    pub(super) fn new(timeouts: IdleTimeouts, over_limit: bool) -> Arc<Self> {
        Arc::new(Self { timeouts, over_limit, begun: AtomicU64::new(0), finished: AtomicU64::new(0) })
    }

    pub(super) fn begin(self: &Arc<Self>) -> InFlight {
        self.begun.fetch_add(1, Relaxed);
        InFlight(self.clone())
    }

    /// Returns when the connection has been idle for its timeout, counted from this call at the earliest.
    pub(super) async fn timed_out(&self) {
        let mut idle_checks = 0;
        while idle_checks < CHECKS {
            let finished = self.finished.load(Relaxed);
            let timeout = match self.begun.load(Relaxed) {
                _ if self.over_limit => self.timeouts.over_limit,
                0 => self.timeouts.first_request,
                _ => self.timeouts.between_requests,
            };
            tokio::time::sleep((timeout / CHECKS).max(Duration::from_millis(1))).await;
            idle_checks = if self.begun.load(Relaxed) == finished { idle_checks + 1 } else { 0 };
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.finished.fetch_add(1, Relaxed);
    }
}
