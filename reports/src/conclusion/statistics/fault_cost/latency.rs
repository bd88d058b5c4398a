//! Measures the latency within a fault that only slows, and whether a backlog kept growing meanwhile.

use queuebench_model::{BacklogSlice, MessageTimes, SlowedLatency, backlog_grows};

use super::{Effect, Period, length};

/// The backlog is counted at so many moments of the fault.
const SLICES: u32 = 12;

impl Effect<'_> {
    /// `None` if the fault was too short to tell, or if none of its messages was served.
    pub(super) fn latency(&self, times: &MessageTimes) -> Option<SlowedLatency> {
        let load_end_s = self.load.bins.last()?.last_s;
        let end_s = if self.episode.has_ended { self.episode.end_s.min(load_end_s) } else { load_end_s };
        let fault = [self.episode.start_s, end_s];
        let is_read = [fault, self.usual.calm]
            .into_iter()
            .all(|period| self.load.due_within(period).iter().all(|bin| bin.deliveries.is_some()));
        let within = |[from_s, to_s]: Period| {
            let latencies = times.latencies_within(nanoseconds(from_s), nanoseconds(to_s));
            if is_read { latencies.deliveries } else { latencies.responses }
        };
        let slowed = within(fault);
        Some(SlowedLatency {
            p50_us: slowed.percentile_us(50)?,
            p95_us: slowed.percentile_us(95)?,
            usual_p95_us: self.usual.unbroken_calm.and_then(|calm| within(calm).percentile_us(95)),
            longest_gap_s: self.load.gaps.longest_s([fault[0], self.felt_until_s.min(self.episode.next_s)]),
            fell_behind: self.fell_behind(fault),
        })
    }

    fn fell_behind(&self, fault: Period) -> bool {
        let bins = self.load.due_within(fault);
        let Some(first) = bins.first() else { return false };
        let slice_s = length(&fault) / f64::from(SLICES);
        let mut slices = Vec::new();
        for number in 1..=SLICES {
            let end_s = f64::from(number) * slice_s;
            let at_s = fault[0] + end_s;
            let (mut due, mut waited_s, mut backlog) = (0, 0.0, 0.0);
            for bin in bins.iter().filter(|bin| bin.first_s < at_s) {
                if bin.first_s >= at_s - slice_s {
                    due += bin.counts.sent;
                    waited_s += bin.counts.sent as f64 * bin.longest_delay_s();
                }
                if bin.last_s + bin.longest_delay_s() > at_s {
                    backlog += bin.counts.sent as f64;
                }
            }
            slices.push(BacklogSlice { end_s, due, mean_wait_s: waited_s / due.max(1) as f64, backlog });
        }
        // The first messages of the fault meet no backlog yet, so their wait is the fault's own delay.
        backlog_grows(&slices, first.longest_delay_s())
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a time within a trial")]
fn nanoseconds(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}
