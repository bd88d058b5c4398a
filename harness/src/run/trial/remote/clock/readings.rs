//! What pings prove about the shards' clocks: the offsets to use, and how far these may be from the truth.
//!
//! The bounds rest on one assumption: between two readings, which are seconds apart, a clock drifts in one direction.

use std::collections::VecDeque;

use queuebench_harness::clock::Nanos;

use crate::run::trial::remote::protocol::clock::Offset;

/// The shards use a reading's offsets until those of the next reach them, which is before the reading after that.
const READINGS_PER_USE: usize = 3;
/// A busy moment or a lost packet makes a reading vague. So many in a row may be skipped.
const SKIPPED_MAX: u32 = 4;
/// A reading with twice this error costs no more than the drift in the time until the next.
const SHARP_NS: Nanos = 50_000;

/// The bounds on one shard's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) to_runner: Offset,
    /// `None` if it did not reach the first shard.
    pub(super) to_first: Option<Offset>,
}

impl Bounds {
    /// Returns bounds on this shard's clock minus the `other` shard's. They come from the runner's pings, and are
    /// narrowed by the pings of the first shard if both shards reached it.
    fn minus(self, other: Self) -> Offset {
        let through_runner = self.to_runner.minus(other.to_runner);
        let direct = self.to_first.zip(other.to_first).map(|(own, other)| own.minus(other));
        direct.map_or(through_runner, |direct| through_runner.narrowed(direct))
    }

    /// Returns bounds that cover both `self` and `other`, two readings of the same shard's clock.
    fn spanning(self, other: Self) -> Self {
        Self {
            to_runner: self.to_runner.spanning(other.to_runner),
            to_first: self.to_first.zip(other.to_first).map(|(own, other)| own.spanning(other)),
        }
    }
}

/// The bounds on each shard's clock at about one time, in the order of the shards.
#[derive(Clone, Debug)]
pub(crate) struct Reading(pub(super) Vec<Bounds>);

impl Reading {
    /// Estimates how far each shard's clock is ahead of the runner's. All estimates build on the first shard's, so the
    /// difference of two may be far more exact than either one.
    pub(crate) fn offsets_ns(&self) -> Vec<i64> {
        let Some(first) = self.0.first() else { return Vec::new() };
        let of_first = first.to_runner.estimate_ns();
        self.0.iter().map(|shard| of_first.saturating_add(shard.minus(*first).estimate_ns())).collect()
    }

    /// The round trip to the shard that is farthest from the runner.
    pub(crate) fn round_trip_ns(&self) -> Nanos {
        self.0.iter().map(|shard| shard.to_runner.round_trip_ns()).max().unwrap_or(0)
    }

    /// Whether any shard did not reach the first one, so that only the runner's pings bound its clock.
    fn is_through_runner(&self) -> bool {
        self.0.iter().any(|shard| shard.to_first.is_none())
    }

    /// Returns the largest error that a latency between any two shards can have, if the shards correct their clocks by
    /// `offsets_ns` and the true offsets lie within this reading's bounds.
    fn error_ns(&self, offsets_ns: &[i64]) -> Nanos {
        let Some(&first) = self.0.first() else { return 0 };
        let mut largest = 0;
        for (index, (&a, offset_of_a)) in self.0.iter().zip(offsets_ns).enumerate() {
            for (&b, offset_of_b) in self.0.iter().zip(offsets_ns).take(index) {
                // Two bounds hold for the difference of the clocks: by way of the first shard, and between the two.
                let through_first = a.minus(first).minus(b.minus(first));
                let true_difference = through_first.narrowed(a.minus(b));
                largest = largest.max(true_difference.error_ns(offset_of_a.saturating_sub(*offset_of_b)));
            }
        }
        largest
    }

    /// The largest error of a latency between two shards that use this reading's own offsets.
    fn own_error_ns(&self) -> Nanos {
        self.error_ns(&self.offsets_ns())
    }
}

/// By how much any latency of a trial may be off.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uncertainty {
    pub(crate) ns: Nanos,
    /// Whether a shard did not reach the first.
    pub(crate) is_through_runner: bool,
}

/// The readings of a trial whose offsets the shards used.
#[derive(Default)]
pub(super) struct Readings {
    /// The newest first.
    latest: VecDeque<Reading>,
    skipped: u32,
    pub(super) uncertainty: Uncertainty,
}

impl Readings {
    /// Adds a reading that the shards will use. The uncertainty rises to the largest error that the offsets of any
    /// recent reading can have had from then until now.
    pub(super) fn push(&mut self, reading: Reading) {
        self.uncertainty.is_through_runner |= reading.is_through_runner();
        let mut bounds_since = reading.clone();
        self.latest.push_front(reading);
        self.latest.truncate(READINGS_PER_USE);
        self.skipped = 0;
        // Going back in time, widen the bounds to cover each reading, and test that reading's offsets against them.
        for earlier in &self.latest {
            for (bounds, then) in bounds_since.0.iter_mut().zip(&earlier.0) {
                *bounds = bounds.spanning(*then);
            }
            self.uncertainty.ns = self.uncertainty.ns.max(bounds_since.error_ns(&earlier.offsets_ns()));
        }
    }

    /// Whether a reading's error is more than twice that of the last one, and large enough to matter.
    pub(super) fn is_vague(&self, reading: &Reading) -> bool {
        self.latest.front().is_some_and(|last| reading.own_error_ns() / 2 > last.own_error_ns().max(SHARP_NS))
    }

    /// Adds the reading and returns true, or skips a vague one and returns false. At most `SKIPPED_MAX` are skipped in
    /// a row. Skipping is safe, since the next reading that is added also bounds the drift in the skipped time.
    pub(super) fn push_unless_vague(&mut self, reading: &Reading) -> bool {
        if self.skipped < SKIPPED_MAX && self.is_vague(reading) {
            self.skipped += 1;
            return false;
        }
        self.push(reading.clone());
        true
    }

    /// Whether the next reading may depend on the runner's pings: there is no reading yet, the last one was skipped, or
    /// a shard did not reach the first shard in it.
    pub(super) fn needs_runner(&self) -> bool {
        self.skipped > 0 || self.latest.front().is_none_or(Reading::is_through_runner)
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_pcg::Pcg64;

    use super::*;

    const MS: i64 = 1_000_000;
    const SECOND: i64 = 1_000 * MS;

    /// A shard whose clock drifts, and whose ways out and back are unequal.
    struct Machine {
        ahead_ns: i64,
        drift_ppm: i64,
        to_runner_ns: [i64; 2],
        to_first_ns: Option<[i64; 2]>,
    }

    impl Machine {
        fn drawn(random: &mut Pcg64, reaches_first: bool) -> Self {
            let out = random.random_range(0..100 * MS);
            Self {
                ahead_ns: random.random_range(-9 * SECOND..9 * SECOND),
                drift_ppm: random.random_range(-20..=20),
                to_runner_ns: [out, 100 * MS - out],
                to_first_ns: reaches_first.then(|| [(); 2].map(|()| random.random_range(5_000..150_000))),
            }
        }

        fn offset_ns(&self, at: i64) -> i64 {
            self.ahead_ns + at * self.drift_ppm / 1_000_000
        }
    }

    fn read(machines: &[Machine], at: i64) -> Reading {
        let around =
            |truth: i64, [out, back]: [i64; 2]| Offset { low_ns: truth - back, high_ns: truth + out };
        let bounds = |machine: &Machine| Bounds {
            to_runner: around(machine.offset_ns(at), machine.to_runner_ns),
            to_first: machine
                .to_first_ns
                .map(|ways| around(machine.offset_ns(at) - machines[0].offset_ns(at), ways)),
        };
        let mut reading = Reading(machines.iter().map(bounds).collect());
        reading.0[0].to_first = Some(Offset::default());
        reading
    }

    #[test]
    fn the_fastest_way_out_and_the_fastest_way_back_bound_the_offset() {
        let ping = |out: u64, back: u64| Offset::of_ping(9_000, 9_000 + out - 5_000, 9_000 + out + back);
        let offset = ping(10, 900).narrowed(ping(700, 30));
        assert_eq!(offset, Offset { low_ns: -5_030, high_ns: -4_990 });
    }

    #[test]
    fn no_latency_is_off_by_more_than_the_uncertainty_which_a_far_runner_does_not_widen() {
        for seed in 0..200 {
            let (mut random, all_reach) = (Pcg64::seed_from_u64(seed), seed % 2 == 0);
            let machines = [true, true, true, all_reach].map(|reaches| Machine::drawn(&mut random, reaches));
            let (mut readings, mut used, mut worst_ns) = (Readings::default(), Vec::<i64>::new(), 0);
            for at in (0..60).map(|turn| turn * 2 * SECOND) {
                let reading = read(&machines, at);
                readings.push(reading.clone());
                // The new offsets take a second to reach the shards.
                for (offsets_ns, at) in [(&used, at + SECOND), (&reading.offsets_ns(), at)] {
                    let errors = machines.iter().zip(offsets_ns).map(|(it, ns)| ns - it.offset_ns(at));
                    worst_ns = worst_ns.max(errors.clone().max().unwrap_or(0) - errors.min().unwrap_or(0));
                }
                used = reading.offsets_ns();
            }
            let Uncertainty { ns, is_through_runner } = readings.uncertainty;
            let most_ns = if all_reach { MS / 2 } else { 101 * MS };
            assert!((worst_ns..most_ns).contains(&ns.cast_signed()), "seed {seed}: {worst_ns} and {ns} ns");
            assert_eq!(is_through_runner, !all_reach);
        }
    }

    #[test]
    fn a_few_lost_pings_cost_nothing_but_a_lasting_loss_and_a_jump_count() {
        let mut random = Pcg64::seed_from_u64(1);
        let mut machines = [(); 2].map(|()| Machine::drawn(&mut random, true));
        let mut readings = Readings::default();
        readings.push(read(&machines, 0));
        let ways = machines[1].to_first_ns.take();
        assert!((0..SKIPPED_MAX).all(|_| !readings.push_unless_vague(&read(&machines, 0))));
        assert!(readings.uncertainty.ns < 150_000 && !readings.uncertainty.is_through_runner);
        assert!(readings.push_unless_vague(&read(&machines, 0)));
        assert!(readings.uncertainty.ns >= 100_000_000 && readings.uncertainty.is_through_runner);
        machines[1].to_first_ns = ways;
        machines[1].ahead_ns += SECOND;
        assert!(readings.push_unless_vague(&read(&machines, 0)));
        assert!(readings.uncertainty.ns >= 1_000_000_000);
    }
}
