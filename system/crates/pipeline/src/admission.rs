//! Admission control: limits the requests in flight and the bytes of their bodies.
//!
//! At either limit the service refuses a request at once (503 with `Retry-After`). Bodies that are still arriving may
//! use only a share of the bytes per client address. Otherwise one slow sender could lock out all other clients.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::config::ServerConfig;
use queuebench_service::telemetry::metrics::Registry;

/// One client's incomplete bodies may use the byte limit divided by this.
const CLIENT_SHARE: usize = 2;

/// The in-flight limits of one service and their current use.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    max_requests: usize,
    max_bytes: usize,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    arriving: Mutex<HashMap<IpAddr, usize>>,
}

/// An admitted request. Dropping it releases its slot and its bytes.
#[derive(Debug)]
pub(crate) struct Permit {
    admission: Arc<Admission>,
    bytes: usize,
}

impl Admission {
    /// Takes the limits of `server`, and registers gauges for the requests and bytes in flight.
    pub(crate) fn new(server: &ServerConfig, registry: &Registry) -> Arc<Self> {
        let admission = Arc::new(Self {
            max_requests: server.max_in_flight,
            max_bytes: server.max_in_flight_bytes,
            ..Self::default()
        });
        for (name, help, bytes) in [
            ("requests_in_flight", "Requests in flight, limited by MAX_IN_FLIGHT.", false),
            ("requests_in_flight_bytes", "Body bytes in flight, limited by MAX_IN_FLIGHT_BYTES.", true),
        ] {
            let admission = Arc::clone(&admission);
            #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
            registry.gauge_fn(name, help, &[], move || {
                let count = if bytes { &admission.bytes } else { &admission.requests };
                Some(count.load(Ordering::Relaxed) as f64)
            });
        }
        admission
    }

    /// A permit for one request of `bytes`, if both bounds allow it.
    pub(crate) fn admit(self: &Arc<Self>, bytes: usize) -> Option<Permit> {
        if self.requests.fetch_add(1, Ordering::Relaxed) >= self.max_requests {
            self.requests.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        let mut permit = Permit { admission: Arc::clone(self), bytes: 0 };
        permit.grow(bytes).then_some(permit)
    }

    /// Requests in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

/// The bytes of an incomplete body, charged to its client until this is dropped.
#[derive(Debug)]
pub(crate) struct Arriving {
    admission: Arc<Admission>,
    client: IpAddr,
    bytes: usize,
}

impl Arriving {
    /// Reserves `more` bytes. Returns whether they fit into the client's share.
    pub(crate) fn grow(&mut self, more: usize) -> bool {
        let mut arriving = self.admission.arriving.lock();
        let of_client = arriving.entry(self.client).or_insert(0);
        let granted = of_client.saturating_add(more) <= self.admission.max_bytes / CLIENT_SHARE;
        if granted {
            *of_client += more;
            self.bytes += more;
        } else if *of_client == 0 {
            arriving.remove(&self.client);
        }
        granted
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut arriving = self.admission.arriving.lock();
        if let Some(of_client) = arriving.get_mut(&self.client) {
            *of_client -= self.bytes;
            if *of_client == 0 {
                arriving.remove(&self.client);
            }
        }
    }
}

impl Permit {
    /// Starts charging an incomplete body to `client`.
    pub(crate) fn arriving(&self, client: IpAddr) -> Arriving {
        Arriving { admission: Arc::clone(&self.admission), client, bytes: 0 }
    }

    /// Reserves `more` bytes. Returns whether they fit under the byte limit.
    pub(crate) fn grow(&mut self, more: usize) -> bool {
        let before = self.admission.bytes.fetch_add(more, Ordering::Relaxed);
        let granted = before.saturating_add(more) <= self.admission.max_bytes;
        if granted {
            self.bytes += more;
        } else {
            self.admission.bytes.fetch_sub(more, Ordering::Relaxed);
        }
        granted
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.admission.requests.fetch_sub(1, Ordering::Relaxed);
        self.admission.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_limits_hold_and_permits_are_released() {
        let admission = Arc::new(Admission { max_requests: 2, max_bytes: 100, ..Admission::default() });
        let first = admission.admit(60).unwrap();
        assert!(admission.admit(41).is_none());
        assert_eq!(admission.in_flight(), 1);
        let mut second = admission.admit(30).unwrap();
        assert!(admission.admit(0).is_none(), "two requests are the bound");
        assert!(second.grow(10));
        assert!(!second.grow(1));
        drop(first);
        assert!(second.grow(60));
        drop(second);
        assert_eq!(admission.bytes.load(Ordering::Relaxed), 0);
        assert_eq!(admission.in_flight(), 0);
    }

    #[test]
    fn incomplete_bodies_are_limited_to_a_share_per_client() {
        let admission = Arc::new(Admission { max_requests: 9, max_bytes: 100, ..Admission::default() });
        let permit = admission.admit(0).unwrap();
        let [one, two] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let (mut first, mut second) = (permit.arriving(one), permit.arriving(one));
        assert!(first.grow(20) && !second.grow(31) && second.grow(30));
        assert!(permit.arriving(two).grow(50), "others have a share of their own");
        drop(first);
        assert!(second.grow(20));
        drop(second);
        assert!(admission.arriving.lock().is_empty());
    }
}
