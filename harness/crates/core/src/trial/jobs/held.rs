//! Measures how long a message stayed in the prefetch of a busy consumer, once another of its group could have taken it.
//!
//! A client does not tell when a message reached it. But one that is there as soon as a worker asks was fetched ahead, at the
//! earliest when it became due, and after the consumer last had to wait for one.
//!
//! It is an upper bound: several messages may each count from the same free worker.

use std::collections::VecDeque;
use std::ops::Range;

use queuebench_model::ConsumerFigures;

use crate::clock::Nanos;

/// A message that a free worker gets within this time was in the consumer already. It leaves room for a thread that is preempted.
pub(super) const AT_ONCE_NS: Nanos = 1_000_000;
/// A group remembers so many idle periods. An older message is charged less than it waited.
const PERIODS_MAX: usize = 4_096;

/// When any consumer of a group had to wait for a message.
#[derive(Default)]
pub(super) struct IdleTime {
    waiting: u32,
    /// Since when one has been waiting.
    since: Nanos,
    /// The earlier periods, in order.
    periods: VecDeque<Range<Nanos>>,
}

impl IdleTime {
    /// Notes that a consumer of the group has a free worker, and begins to wait for a message.
    pub(super) fn begin(&mut self, now: Nanos) {
        self.waiting += 1;
        if self.waiting == 1 {
            self.since = now;
        }
    }

    /// Notes that a consumer has stopped waiting. If it was the last to wait, the group's idle period ends, and is kept
    /// unless it was shorter than `AT_ONCE_NS`.
    pub(super) fn end(&mut self, now: Nanos) {
        self.waiting = self.waiting.saturating_sub(1);
        if self.waiting == 0 && now > self.since + AT_ONCE_NS {
            if self.periods.len() == PERIODS_MAX {
                self.periods.pop_front();
            }
            self.periods.push_back(self.since..now);
        }
    }

    /// Returns how much of a message's `stay` in a prefetch was needless: the time from the first moment at which a
    /// consumer of the group was idle to the end of the stay. Returns 0 if no consumer was idle during the stay.
    pub(super) fn needless_part(&self, stay: Range<Nanos>) -> Nanos {
        let next = self.periods.get(self.periods.partition_point(|period| period.end <= stay.start));
        let first_idle = match next {
            Some(period) => period.start,
            // The current idle period is not in `periods` yet.
            None if self.waiting > 0 && stay.end > self.since + AT_ONCE_NS => self.since,
            None => return 0,
        };
        stay.end.saturating_sub(first_idle.max(stay.start))
    }
}

/// Whether the workers would fall behind without a prefetch, when each would wait a round trip between two jobs. If so,
/// the time that messages spend in the prefetch is not a needless wait.
pub(super) fn needs_prefetch(figures: &ConsumerFigures, round_trip_s: f64) -> bool {
    let busy = Vec::from_iter(figures.busy.iter().flatten().copied());
    let busy_share = busy.iter().sum::<f64>() / busy.len().max(1) as f64;
    let work_s = figures.work_s / figures.deliveries.saturating_sub(figures.cleared).max(1) as f64;
    // Round trips would stretch the busy share by `(work_s + round_trip_s) / work_s`. Would that reach 100 %?
    busy_share * (work_s + round_trip_s) >= work_s
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    #[test]
    fn a_stay_counts_from_the_first_consumer_that_really_waited() {
        let mut idle = IdleTime::default();
        idle.begin(10 * MS);
        idle.begin(15 * MS);
        idle.end(20 * MS);
        idle.end(30 * MS);
        // This one took a message from its own prefetch.
        idle.begin(40 * MS);
        idle.end(40 * MS + 1_000);
        idle.begin(70 * MS);
        let stays = [(0, 100), (25, 60), (30, 70), (30, 80), (90, 80)];
        assert_eq!(stays.map(|(from, to)| idle.needless_part(from * MS..to * MS) / MS), [90, 35, 0, 10, 0]);
    }

    #[test]
    fn a_distant_server_needs_the_prefetch() {
        let figures = ConsumerFigures {
            busy: vec![Some(0.6); 4],
            work_s: 5.0,
            deliveries: 100,
            ..ConsumerFigures::default()
        };
        assert_eq!([0.001, 0.15].map(|round_trip_s| needs_prefetch(&figures, round_trip_s)), [false, true]);
    }
}
