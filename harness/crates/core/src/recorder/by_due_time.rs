//! What a thread records by the due time of each message, in a trial with faults.
//!
//! The windows of the time series count by arrival. There, a message that a fault held up for half a minute shows half a
//! minute too late, or after the load.

use std::collections::BTreeMap;

use queuebench_model::MessageTimes;

use super::windows::{WindowClock, WindowSeries, counts_at};
use crate::clock::Nanos;

/// Latencies keep so many leading bits, which is the precision of a window's histogram.
const LATENCY_BITS: u32 = 8;

#[derive(Debug)]
pub(crate) struct ByDueTime {
    clock: WindowClock,
    times: MessageTimes,
    /// How often each latency occurred in each window. Only the percentiles of an upgrade need it.
    latencies: Option<BTreeMap<(u64, Nanos), u64>>,
}

/// What a trial records by due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    Times,
    TimesAndLatencies,
}

impl ByDueTime {
    pub(super) fn new(clock: WindowClock, detail: Detail) -> Self {
        let latencies = (detail == Detail::TimesAndLatencies).then(BTreeMap::new);
        Self { clock, times: MessageTimes::default(), latencies }
    }

    #[inline(never)]
    pub(super) fn send(&mut self, due: Nanos) {
        self.times.send(self.clock.since_origin(due));
    }

    #[inline(never)]
    pub(super) fn reject(&mut self, due: Nanos) {
        self.times.reject(self.clock.since_origin(due));
    }

    #[inline(never)]
    pub(super) fn acknowledge(&mut self, due: Nanos, now: Nanos) {
        self.times.acknowledge(self.clock.since_origin(due), self.clock.since_origin(now));
        self.count_latency(due, now);
    }

    #[inline(never)]
    pub(super) fn deliver(&mut self, due: Nanos, now: Nanos) {
        self.times.deliver(self.clock.since_origin(due), self.clock.since_origin(now));
        self.count_latency(due, now);
    }

    fn count_latency(&mut self, due: Nanos, now: Nanos) {
        let Some(latencies) = &mut self.latencies else { return };
        let latency = now.saturating_sub(due).max(1);
        let dropped_bits = (latency.ilog2() + 1).saturating_sub(LATENCY_BITS);
        let window = self.clock.since_origin(due) / self.clock.length_ns();
        *latencies.entry((window, latency >> dropped_bits << dropped_bits)).or_default() += 1;
    }

    /// Adds what this thread recorded to that of the others.
    pub(crate) fn merge_into(self, times: &mut MessageTimes, latencies: &mut WindowSeries) {
        times.absorb(self.times);
        for ((window, latency), count) in self.latencies.into_iter().flatten() {
            counts_at(latencies, window).latency.saturating_record_n(latency, count);
        }
    }
}
