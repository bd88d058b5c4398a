//! End-to-end latency between shards whose clocks differ.
//!
//! A message carries its due time on the sender's clock, and the receiver converts it by the offsets that the runner
//! measured. A shard's own messages need no conversion. They are also recorded apart, in case the offsets turn out to
//! be too uncertain.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use queuebench_model::Trial;
use queuebench_model::histograms::{Histograms, Key, Kind, RangeError, Span, new_histogram};

use crate::clock::Nanos;
use crate::envelope::Envelope;
use crate::plan::Shard;

/// What one shard knows of the others' clocks.
#[derive(Debug)]
#[doc(hidden)]
pub struct ShardClocks {
    index: usize,
    /// By shard: how far its clock is behind ours.
    behind_ns: Vec<AtomicI64>,
    /// By consumer and phase: the latencies of this shard's own messages.
    own: Mutex<Vec<Vec<Histogram<u64>>>>,
}

impl ShardClocks {
    pub fn new(shard: Shard) -> Self {
        let behind_ns = (0..shard.of).map(|_| AtomicI64::new(0)).collect();
        Self { index: shard.index.into(), behind_ns, own: Mutex::default() }
    }

    /// Takes each shard's offset from one common clock.
    pub fn set(&self, offsets_ns: &[i64]) {
        let Some(ours) = offsets_ns.get(self.index) else { return };
        for (behind, theirs) in self.behind_ns.iter().zip(offsets_ns) {
            behind.store(ours.saturating_sub(*theirs), Ordering::Relaxed);
        }
    }

    /// The end-to-end latencies of the messages that this shard both sent and received in `trial`.
    pub fn own_latencies(&self, subject: &str, trial: &Trial) -> Result<Histograms, RangeError> {
        let mut all = Histograms::default();
        for (histogram, phase) in self.own.lock().iter().flat_map(|phases| phases.iter().zip(&trial.phases)) {
            let span = Span { start_s: phase.start_s, length_s: phase.end_s - phase.start_s };
            all.add(Key::new(subject, trial.index, &phase.name, Kind::EndToEnd), span, histogram)?;
        }
        Ok(all)
    }
}

/// One consumer's use of the clocks.
pub(super) struct ConsumerClock {
    clocks: Arc<ShardClocks>,
    producers_per_shard: u16,
    own: Vec<Histogram<u64>>,
}

impl ConsumerClock {
    pub(super) fn new(clocks: &Arc<ShardClocks>, producers_per_shard: u16, phases: usize) -> Self {
        Self { clocks: Arc::clone(clocks), producers_per_shard, own: vec![new_histogram(); phases] }
    }

    /// Notes a message that arrived at `now`, and returns its due time on this machine's clock.
    #[inline]
    pub(super) fn receive(&mut self, message: &Envelope, now: Nanos) -> Nanos {
        let sender = usize::from(message.producer / self.producers_per_shard);
        if sender == self.clocks.index
            && let Some(own) = self.own.get_mut(usize::from(message.phase))
        {
            own.saturating_record(now.saturating_sub(message.due).max(1));
        }
        self.due(message)
    }

    /// A message's due time on this machine's clock.
    #[inline]
    pub(super) fn due(&self, message: &Envelope) -> Nanos {
        let sender = usize::from(message.producer / self.producers_per_shard);
        let behind = self.clocks.behind_ns.get(sender).map_or(0, |behind| behind.load(Ordering::Relaxed));
        message.due.saturating_add_signed(behind)
    }

    pub(super) fn finish(self) {
        self.clocks.own.lock().push(self.own);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_move_to_the_receivers_clock_and_only_own_messages_are_kept_apart() {
        let clocks = Arc::new(ShardClocks::new(Shard { index: 1, of: 3 }));
        clocks.set(&[-4_000, 1_000, 6_000]);
        let mut clock = ConsumerClock::new(&clocks, 2, 1);
        for (producer, due) in [(1, 5_000), (2, 10_000), (3, 10_000), (4, 15_000)] {
            let message = Envelope { trial_id: 1, sequence: 0, due, key: 0, producer, phase: 0 };
            assert_eq!(clock.receive(&message, 10_300), 10_000);
        }
        assert_eq!((clock.own[0].len(), clock.own[0].max()), (2, 300));
    }
}
