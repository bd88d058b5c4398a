//! What a thread records by the due time of each message, in a trial with faults and in one that looks for outages.
//!
//! The ordinary time series counts by arrival, so a message that a fault held up for half a minute shows there half a
//! minute too late, or after the load. By its due time, it shows at the fault.

use std::collections::BTreeMap;

use queuebench_model::MessageTimes;

use super::outage_watch::ThreadTimes;
use super::windows::{WindowClock, WindowSeries, counts_at};
use crate::clock::Nanos;

/// Latencies keep so many leading bits, which is the precision of a window's histogram.
const LATENCY_BITS: u32 = 8;

#[derive(Debug)]
pub(crate) struct ByDueTime {
    clock: WindowClock,
    times: Times,
    /// How often each latency occurred in each window. Only the percentiles of an upgrade need it.
    latencies: Option<BTreeMap<(u64, Nanos), u64>>,
}

#[derive(Debug)]
enum Times {
    /// In a trial that injects faults.
    OfFaults(Box<MessageTimes>),
    /// In a trial that only watches for outages that others cause. It leaves out the latencies, which cost more.
    OfOutages(ThreadTimes),
}

/// What a trial with faults records by due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    Times,
    TimesAndLatencies,
}

impl ByDueTime {
    /// Creates one thread's record for a trial with faults.
    pub(super) fn new(clock: WindowClock, detail: Detail) -> Self {
        let latencies = match detail {
            Detail::Times => None,
            Detail::TimesAndLatencies => Some(BTreeMap::new()),
        };
        Self { clock, times: Times::OfFaults(Box::default()), latencies }
    }

    /// Creates one thread's record for a trial without faults, which looks for outages.
    pub(super) fn of_outages(clock: WindowClock, times: ThreadTimes) -> Self {
        Self { clock, times: Times::OfOutages(times), latencies: None }
    }

    /// Records that a message that was due at `due` was sent at `now`. `blocked` is the number of messages that the
    /// system under test has held up so far. It tells a delay of that system from a pause of this process.
    #[inline(never)]
    pub(super) fn send(&mut self, due: Nanos, now: Nanos, blocked: u64) {
        let due = self.clock.since_origin(due);
        match &mut self.times {
            Times::OfFaults(times) => times.send(due),
            Times::OfOutages(times) => times.send(due, self.clock.since_origin(now), blocked),
        }
    }

    /// Records that a message that was due at `due` was refused.
    #[inline(never)]
    pub(super) fn reject(&mut self, due: Nanos) {
        let due = self.clock.since_origin(due);
        match &mut self.times {
            Times::OfFaults(times) => times.reject(due),
            Times::OfOutages(times) => times.bin(due).rejected += 1,
        }
    }

    /// Records that a message that was due at `due` was acknowledged at `now`.
    #[inline(never)]
    pub(super) fn acknowledge(&mut self, due: Nanos, now: Nanos) {
        let due_in_trial = self.clock.since_origin(due);
        match &mut self.times {
            Times::OfFaults(times) => times.acknowledge(due_in_trial, self.clock.since_origin(now)),
            Times::OfOutages(times) => times.bin(due_in_trial).responses.add(now.saturating_sub(due)),
        }
        self.count_latency(due, now);
    }

    /// Records that a message that was due at `due` was received at `now`.
    #[inline(never)]
    pub(super) fn deliver(&mut self, due: Nanos, now: Nanos) {
        let due_in_trial = self.clock.since_origin(due);
        match &mut self.times {
            Times::OfFaults(times) => times.deliver(due_in_trial, self.clock.since_origin(now)),
            Times::OfOutages(times) => times.bin(due_in_trial).deliveries.add(now.saturating_sub(due)),
        }
        self.count_latency(due, now);
    }

    /// Counts a latency in the window of its due time, rounded down to `LATENCY_BITS` bits. Only a trial with a rolling
    /// fault, such as an upgrade, keeps these latencies.
    fn count_latency(&mut self, due: Nanos, now: Nanos) {
        let Some(latencies) = &mut self.latencies else { return };
        let latency = now.saturating_sub(due).max(1);
        let dropped_bits = (latency.ilog2() + 1).saturating_sub(LATENCY_BITS);
        let window = self.clock.since_origin(due) / self.clock.length_ns();
        let rounded_down = (latency >> dropped_bits) << dropped_bits;
        *latencies.entry((window, rounded_down)).or_default() += 1;
    }

    /// Adds this thread's record to the `times` and `latencies` of all threads.
    pub(crate) fn merge_into(self, times: &mut MessageTimes, latencies: &mut WindowSeries) {
        match self.times {
            Times::OfFaults(own) => times.absorb(*own),
            // This kind of record goes to the shard's shared times as it is made. Only its last bin is left to add.
            Times::OfOutages(mut own) => own.hand_over(),
        }
        for ((window, latency), count) in self.latencies.into_iter().flatten() {
            counts_at(latencies, window).latency.saturating_record_n(latency, count);
        }
    }
}
