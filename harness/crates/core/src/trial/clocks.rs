//! End-to-end latency between shards whose clocks differ.
//!
//! A message carries its due time on the sender's clock, and the receiver converts it by the offsets that the runner
//! sent last.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use crate::clock::Nanos;
use crate::envelope::Envelope;
use crate::plan::Shard;

/// What one shard knows of the others' clocks.
#[derive(Debug)]
pub struct ShardClocks {
    index: usize,
    /// By shard: how far its clock is behind ours.
    behind_ns: Vec<AtomicI64>,
}

impl ShardClocks {
    pub fn new(shard: Shard) -> Self {
        Self { index: shard.index.into(), behind_ns: (0..shard.of).map(|_| AtomicI64::new(0)).collect() }
    }

    /// Updates how far each shard's clock is behind ours. `offsets_ns` has each shard's offset from one common clock.
    pub fn set(&self, offsets_ns: &[i64]) {
        let Some(ours) = offsets_ns.get(self.index) else { return };
        for (behind, theirs) in self.behind_ns.iter().zip(offsets_ns) {
            behind.store(ours.saturating_sub(*theirs), Ordering::Relaxed);
        }
    }
}

/// One consumer's use of the clocks.
pub(super) struct ConsumerClock {
    clocks: Arc<ShardClocks>,
    producers_per_shard: u16,
}

impl ConsumerClock {
    pub(super) fn new(clocks: &Arc<ShardClocks>, producers_per_shard: u16) -> Self {
        Self { clocks: Arc::clone(clocks), producers_per_shard }
    }

    /// Returns a message's due time on this machine's clock.
    #[inline]
    pub(super) fn due(&self, message: &Envelope) -> Nanos {
        // Producers are numbered shard by shard, so the number tells which shard sent the message.
        let shard = usize::from(message.producer / self.producers_per_shard);
        let behind = self.clocks.behind_ns.get(shard).map_or(0, |behind| behind.load(Ordering::Relaxed));
        message.due.saturating_add_signed(behind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_move_to_the_receivers_clock() {
        let clocks = Arc::new(ShardClocks::new(Shard { index: 1, of: 3 }));
        clocks.set(&[-4_000, 1_000, 6_000]);
        let clock = ConsumerClock::new(&clocks, 2);
        for (producer, due) in [(1, 5_000), (2, 10_000), (3, 10_000), (4, 15_000)] {
            let message =
                Envelope { trial_id: 1, sequence: 0, due, key: 0, producer, phase: 0, payload_bytes: 48 };
            assert_eq!(clock.due(&message), 10_000);
        }
    }
}
