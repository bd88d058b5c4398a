//! Makes up for workers that the machine woke late. Otherwise each late wake-up would lower the rate of a busy consumer,
//! and the subject would get the blame.

use crate::clock::Nanos;

/// The most that a worker makes up. A longer stall shows in the figures, and causes no burst afterwards.
const OWED_MAX: Nanos = 20_000_000;

/// The time that one consumer's workers have worked beyond their plan.
pub(super) struct Overrun {
    owed: Nanos,
    most: Nanos,
}

impl Overrun {
    pub(super) fn new(workers: u32) -> Self {
        Self { owed: 0, most: OWED_MAX * u64::from(workers) }
    }

    /// Notes that a worker was woken `late` nanoseconds after its work should have ended.
    pub(super) fn add(&mut self, late: Nanos) {
        self.owed = self.most.min(self.owed + late);
    }

    /// Returns how long to work on a message: `work`, less up to half of it to make up for late wake-ups.
    ///
    /// Only the work on a backlog is shortened, that is, on a message that has `waited` at least ten times `work`. So
    /// this never hides the latency of a queue that keeps up.
    pub(super) fn shorten(&mut self, work: Nanos, waited: Nanos) -> Nanos {
        let is_of_backlog = waited / 10 >= work;
        let saved = if is_of_backlog { self.owed.min(work / 2) } else { 0 };
        self.owed -= saved;
        work - saved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_makes_up_for_a_stall_and_only_for_its_beginning() {
        let (mut overrun, ms) = (Overrun::new(1), 1_000_000);
        overrun.add(500 * ms);
        let times = [100, 500, 500, 500].map(|waited| overrun.shorten(30 * ms, waited * ms) / ms);
        assert_eq!(times, [30, 15, 25, 30]);
    }
}
