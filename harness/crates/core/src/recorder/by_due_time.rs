//! What a thread records by the due time of each message, in a trial with faults and in one that looks for outages.
//!
//! The ordinary time series counts by arrival, so a message that a fault held up for half a minute shows there half a
//! minute too late, or after the load. By its due time, it shows at the fault.

use std::collections::BTreeMap;

use queuebench_model::MessageTimes;

use super::outage_watch::ThreadTimes;
use super::{WindowClock, WindowSeries, window_histogram};
use crate::clock::Nanos;

/// Latencies keep so many leading bits, which is the precision of a window's histogram.
const LATENCY_BITS: u32 = 8;
/// So many of the latest windows stay unpacked. A message that is later still adds a packed part to its window.
const OPEN_WINDOWS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct ByDueTime {
    clock: WindowClock,
    times: Times,
    /// Only the percentiles of an upgrade need them.
    latencies: Option<Latencies>,
}

/// Latencies by the window of their due time.
#[derive(Debug, Default)]
struct Latencies {
    /// How often each latency occurred in each of the latest windows.
    open: BTreeMap<u64, BTreeMap<Nanos, u64>>,
    packed: WindowSeries,
}

impl Latencies {
    fn count(&mut self, window: u64, latency: Nanos) {
        // Room is made first, so that the late messages of an old window gather before it is packed again.
        if !self.open.contains_key(&window) {
            self.pack_all_but(OPEN_WINDOWS_MAX - 1);
        }
        *self.open.entry(window).or_default().entry(latency).or_default() += 1;
    }

    /// Packs the oldest windows until at most `left` are open.
    fn pack_all_but(&mut self, left: usize) {
        while self.open.len() > left
            && let Some((window, counts)) = self.open.pop_first()
        {
            let mut histogram = window_histogram();
            for (latency, count) in counts {
                histogram.saturating_record_n(latency, count);
            }
            self.packed.add(window, &histogram, 0);
        }
    }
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
            Detail::TimesAndLatencies => Some(Latencies::default()),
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
        latencies.count(window, rounded_down);
    }

    /// Adds this thread's record to the `times` and `latencies` of all threads.
    pub(crate) fn merge_into(self, times: &mut MessageTimes, latencies: &mut WindowSeries) {
        match self.times {
            Times::OfFaults(own) => times.absorb(*own),
            // This kind of record goes to the shard's shared times as it is made. Only its last bin is left to add.
            Times::OfOutages(mut own) => own.hand_over(),
        }
        if let Some(mut own) = self.latencies {
            own.pack_all_but(0);
            latencies.absorb(own.packed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_counts_in_its_window_after_that_was_packed() {
        let mut recorded = ByDueTime::new(WindowClock::new(100), Detail::TimesAndLatencies);
        for due in (0..300).map(|window| window * 100) {
            recorded.deliver(due, due + 10);
        }
        recorded.deliver(50, 30_050);
        assert_eq!(recorded.latencies.as_ref().unwrap().open.len(), OPEN_WINDOWS_MAX);
        let mut series = WindowSeries::default();
        recorded.merge_into(&mut MessageTimes::default(), &mut series);
        assert_eq!([0..1, 1..2, 0..300].map(|windows| series.latency(windows).len()), [2, 1, 301]);
    }
}
