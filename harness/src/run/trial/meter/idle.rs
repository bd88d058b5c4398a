//! Measures how much of the time the cores were idle.
//!
//! Idle time is sampled more often than the meter's other signals. Their samples may lie a second apart, which would
//! mix a phase with its neighbours.

use queuebench_harness::clock::{self, Nanos};
use queuebench_os::cpu::Cores;

/// The times of the samples, each with the idle seconds of one core until then.
#[derive(Default)]
pub(super) struct IdleTimes(Vec<(Nanos, f64)>);

impl IdleTimes {
    /// Takes a sample, unless the last one is younger than `interval_ns`.
    pub(super) fn sample(&mut self, cores: &mut Cores, interval_ns: Nanos) {
        let last_at = self.0.last().map(|(at, _)| *at);
        if last_at.is_some_and(|at| clock::now() < at + interval_ns) {
            return;
        }
        let Some(times) = cores.times() else { return };
        if last_at.is_none_or(|at| times.at > at) {
            self.0.push((times.at, times.idle_s));
        }
    }

    /// Returns the share of the time in which the cores were idle, from the first to the last sample between `from` and
    /// `to`. Returns `None` if there are fewer than two such samples.
    pub(super) fn share(&self, from: Nanos, to: Nanos) -> Option<f64> {
        let mut within = self.0.iter().filter(|(at, _)| (from..=to).contains(at));
        let (first_at, first_s) = within.next()?;
        let (last_at, last_s) = within.next_back()?;
        Some((last_s - first_s) / clock::seconds((last_at - first_at).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    #[test]
    fn the_busy_time_after_a_phase_does_not_count_in_it() {
        let idle = IdleTimes(vec![(0, 5.0), (SECOND, 5.5), (2 * SECOND, 5.5)]);
        assert_eq!(idle.share(0, SECOND * 3 / 2), Some(0.5));
        assert_eq!(idle.share(SECOND, 2 * SECOND), Some(0.0));
        assert_eq!(idle.share(1, SECOND), None);
    }
}
