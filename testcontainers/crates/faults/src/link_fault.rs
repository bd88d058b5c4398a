//! Link faults, and the timing model of a degraded link.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;
use tokio::time::Instant;

/// The payload of a TCP packet on Ethernet.
const PACKET_BYTES: usize = 1_448;
/// Linux's shortest retransmission timeout. A proxy cannot drop packets, so a loss holds the stream up this long.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// A fault on the links between some members and the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkFault {
    /// Nothing arrives, in either direction.
    Cut,
    /// Traffic from these members is dropped; they still receive from the others.
    CutOneWay,
    /// Everything arrives, in order and late.
    Degraded(Degradation),
}

/// A slow link. Each figure holds for each direction of each connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Degradation {
    /// Added to every packet.
    pub latency: Duration,
    /// Up to this much more, at random.
    pub jitter: Duration,
    /// Packets per million that must be retransmitted.
    pub loss_ppm: u32,
    /// Bytes per second; unlimited if `None`.
    pub bandwidth: Option<u64>,
}

/// The timing of one direction of one connection.
pub(super) struct Wire {
    random: Pcg64Mcg,
    busy_until: Instant,
}

impl Wire {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Pcg64Mcg::seed_from_u64(seed), busy_until: Instant::now() }
    }

    /// When `bytes` that are sent at `now` arrive.
    pub(super) fn arrival(&mut self, now: Instant, bytes: usize, link: Degradation) -> Instant {
        let sending = link.bandwidth.map_or(0, |per_s| bytes as u64 * 1_000_000_000 / per_s.max(1));
        self.busy_until = self.busy_until.max(now) + Duration::from_nanos(sending);
        let is_lost =
            (0..bytes.div_ceil(PACKET_BYTES)).any(|_| self.random.random_range(0..1_000_000) < link.loss_ppm);
        self.busy_until
            + link.latency
            + link.jitter.mul_f64(self.random.random())
            + RETRANSMISSION * u32::from(is_lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bandwidth_queues_and_latency_does_not() {
        let (mut wire, now) = (Wire::new(1), Instant::now());
        let link = Degradation {
            latency: Duration::from_millis(30),
            bandwidth: Some(1_000),
            ..Degradation::default()
        };
        let after_ms = [100, 100].map(|bytes| (wire.arrival(now, bytes, link) - now).as_millis());
        assert_eq!(after_ms, [130, 230]);
    }

    #[test]
    fn the_stated_share_of_packets_is_lost() {
        let (mut wire, now) = (Wire::new(1), Instant::now());
        let link = Degradation { loss_ppm: 100_000, ..Degradation::default() };
        let lost = (0..10_000).filter(|_| wire.arrival(now, 100, link) == now + RETRANSMISSION).count();
        assert!((900..1_100).contains(&lost), "{lost}");
    }
}
