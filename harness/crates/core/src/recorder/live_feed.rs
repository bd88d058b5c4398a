//! Adds a thread's finished windows to the counters of its trial, which can be read while the load runs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::waits::WaitRecorder;
use crate::counts::{Arrivals, Counters, PhaseCounters};

/// One thread's link to the counters of its trial.
#[derive(Debug)]
pub(crate) struct LiveFeed {
    counters: Arc<Counters>,
    /// Picks the counters that this thread adds to.
    arrivals: fn(&PhaseCounters) -> &Arrivals,
    /// By phase: the messages of earlier windows, and those that are left out.
    already_added: Vec<u64>,
}

impl LiveFeed {
    /// Creates a link that adds to each phase's counters of acknowledged messages.
    pub(crate) fn of_acknowledgements(counters: &Arc<Counters>) -> Self {
        Self {
            counters: Arc::clone(counters),
            arrivals: |phase| &phase.acknowledged,
            already_added: Vec::new(),
        }
    }

    /// Creates a link that adds to each phase's counters of delivered messages.
    pub(crate) fn of_deliveries(counters: &Arc<Counters>) -> Self {
        Self { counters: Arc::clone(counters), arrivals: |phase| &phase.delivered, already_added: Vec::new() }
    }

    pub(super) fn counters_of(&self, phase: usize) -> Option<&PhaseCounters> {
        self.counters.of_phase(phase)
    }

    /// Keeps one message of `phase` in the current window out of the counters, by treating it as already added.
    pub(super) fn leave_out(&mut self, phase: usize) {
        self.already_added.resize(self.already_added.len().max(phase + 1), 0);
        self.already_added[phase] += 1;
    }

    /// Adds a finished window to the counters of each phase. The window has `length` messages, and `values` has each
    /// latency with its count. `waits` has each phase's running total, whose growth is that phase's share of the
    /// window.
    ///
    /// A window does not know the phase of a latency. So a window with messages of two phases adds only their counts.
    /// Its latencies still reach the trial's final record.
    pub(super) fn add(&mut self, values: &[(u64, u64)], length: u64, waits: &WaitRecorder) {
        self.already_added.resize(waits.phases.len(), 0);
        for (index, (phase, already_added)) in waits.phases.iter().zip(&mut self.already_added).enumerate() {
            let count = phase.done - *already_added;
            *already_added = phase.done;
            if count == 0 {
                continue;
            }
            let Some(counters) = self.counters.of_phase(index) else { continue };
            let arrivals = (self.arrivals)(counters);
            arrivals.count.fetch_add(count, Ordering::Relaxed);
            if count == length {
                arrivals.add_latencies(values);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::Phase;
    use queuebench_model::histograms::{Histograms, Key, Kind, Span};
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::counts::{BOUNDS_NS, Counts};
    use crate::profile::Profile;
    use crate::recorder::{ReceiveRecorder, WindowClock, Windows};

    #[test]
    fn the_counters_have_every_message_in_its_phase_and_never_more_than_the_record() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let counters = Arc::new(Counters::new(2));
        let clock = WindowClock::for_profile(&profile, 0);
        let start = 1 << 40;
        clock.start(start);
        let windows = Windows::new(clock).with_live_feed(LiveFeed::of_deliveries(&counters));
        let mut recorder = ReceiveRecorder::new(2, windows);
        let mut random = rand_pcg::Pcg64::seed_from_u64(1);
        // Ten windows of 1,000 messages. The fifth has both phases, and the eighth a message that is left out.
        for number in 0..10_000 {
            let now = start + number * profile.window_ns() / 1_000;
            let latency = random.random_range(1..1_000_u64) << random.random_range(0..30);
            let phase = usize::from(number >= 4_500);
            if number == 7_500 {
                recorder.receive_uncounted(phase, now - latency, now);
            } else {
                recorder.receive(phase, now - latency, now);
            }
        }
        let live = counters.take();
        let sizes = Vec::from_iter(live.iter().map(|(_, live)| [live.delivered, live.end_to_end.count()]));
        assert_eq!(sizes, [[4_500, 4_000], [4_499, 3_000]], "the last window is not over");
        assert!(counters.take().is_empty());

        for (index, live) in live {
            let mut histograms = Histograms::default();
            let key = Key::new("a", 0, "", Kind::EndToEnd);
            histograms.add(key, Span::default(), &recorder.end_to_end[index]).unwrap();
            let record = Counts::of_record("a", 0, &Phase::default(), &histograms).end_to_end;
            let missing = record.count() - live.end_to_end.count();
            for bucket in 0..=BOUNDS_NS.len() {
                let behind = record.up_to(bucket).checked_sub(live.end_to_end.up_to(bucket));
                assert!(behind.is_some_and(|behind| behind <= missing + 20), "bucket {bucket}: {behind:?}");
            }
            assert!((record.sum_us() / 3..record.sum_us()).contains(&live.end_to_end.sum_us()));
        }
    }
}
