//! Measures the latency within a fault that only slows, and whether a backlog kept growing meanwhile.

use queuebench_model::{MessageTimes, SlowedLatency};

use super::{Effect, Period, length, median};

/// The backlog is counted at so many moments in each half of the fault.
const MOMENTS: u32 = 7;
/// From the first half of a fault to the second, a backlog that grows steadily triples. One that is only in flight stays.
const GROWTH: f64 = 2.0;
/// A backlog must also gain so many seconds of the load. Random arrivals and short stalls cause less.
const GAIN_LOAD_S: f64 = 0.25;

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

    /// The waits by due time cannot show this: the messages that are due last wait only until the fault ends.
    fn fell_behind(&self, fault: Period) -> bool {
        let bins = self.load.due_within(fault);
        let waiting_at = |at_s: f64| {
            let waiting =
                bins.iter().filter(|bin| bin.first_s <= at_s && bin.last_s + bin.longest_delay_s() > at_s);
            waiting.map(|bin| bin.counts.sent as f64).sum::<f64>()
        };
        let step_s = length(&fault) / f64::from(2 * MOMENTS);
        let [earlier, later] = [0..MOMENTS, MOMENTS..2 * MOMENTS].map(|half| {
            median(&Vec::from_iter(
                half.map(|moment| waiting_at(fault[0] + (f64::from(moment) + 0.5) * step_s)),
            ))
        });
        let due_per_s = bins.iter().map(|bin| bin.counts.sent as f64).sum::<f64>() / length(&fault);
        // A single message in flight is no backlog, however low the rate.
        let least_gain = (GAIN_LOAD_S * due_per_s).max(2.0);
        earlier
            .zip(later)
            .is_some_and(|(earlier, later)| later >= GROWTH * earlier && later - earlier >= least_gain)
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a time within a trial")]
fn nanoseconds(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}
