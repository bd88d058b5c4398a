//! Compares the trials of two figures: subjects, runs, points of a sweep, and rates of a curve.
//!
//! The result is an interval for the ratio of the two. Noise on a shared machine only adds time, and one trial may take
//! twenty times as long as the others. A mean and a variance would let that trial hide any difference. So the interval
//! uses only the order of the trials.
//!
//! Its lower end is the highest of the four bounds in `Costs::gap_at_least`. Its upper end is the same with the sides
//! swapped. None of the bounds falls when a trial of the slower side gets slower, so a slow trial never helps its side.
//!
//! For example, A's trials took 109, 110 and 114 ms, and B's took 514, 708 and 5,008 ms. Then B is at least
//! 514 / 114 = 4.5 times slower. If A's last trial had taken 2,000 ms, `by_best_trial` would still give 3.6.
//!
//! This has a price: three trials a side cannot reach a confidence of 95 %. `docs/figures.md` says how often they err.

use queuebench_model::{Direction, NOISE_THRESHOLD};
use queuebench_numerics::ranks;

use crate::{record::ComparisonVerdict, run::Run};

/// Figures that differ by no more than this factor are alike.
const ALIKE: f64 = 1.1;
/// A bound that rests on too few trials for a test of ranks is lowered by this factor. It covers trials that vary by 10 %.
const ALLOWANCE: f64 = 1.3;
/// Zero has no logarithm, so it counts as this value.
const LEAST: f64 = 1e-3;
/// Bound on log ratios, because JSON has no infinity.
const BOUND: f64 = 20.0;

/// How often somebody looks at a comparison. Each look is a chance to find a difference that is not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Once, after a given number of trials.
    Fixed,
    /// After each round, until it is decided.
    Sequential,
}

impl Rule {
    pub(crate) fn for_run(run: &Run) -> Self {
        if run.profile.is_sequential { Self::Sequential } else { Self::Fixed }
    }

    /// The level of a test of ranks, as a quantile of the normal distribution. The sequential one rises with the number of
    /// looks. Its constant makes all looks together err in under 5 % of the simulated comparisons.
    fn z(self, trials: usize) -> f64 {
        match self {
            Self::Fixed => 1.96,
            Self::Sequential => (6.0 + (trials as f64).ln()).sqrt(),
        }
    }

    /// What a bound from few trials loses, as a logarithm. A sequential run can wait for more trials.
    fn patience(self) -> f64 {
        match self {
            Self::Fixed => 0.0,
            Self::Sequential => ALLOWANCE.ln(),
        }
    }

    /// How far from 1 an interval must be for a verdict, with so many trials on each side.
    ///
    /// Too few trials for a test of ranks need the widest margin. A sequential interval is wider already, so it only has to
    /// exclude 1. An interval of 1.01 to 1.04 thus names a winner under `--trials auto`, and is a tie otherwise.
    pub(crate) fn threshold(self, [own, other]: [usize; 2]) -> f64 {
        match self {
            _ if ranks::rank_of_shift(own, other, self.z(own.min(other))).is_none() => ALIKE - 1.0,
            Self::Fixed => NOISE_THRESHOLD,
            Self::Sequential => 0.0,
        }
    }
}

/// A value as a logarithm that is higher if the value is worse.
pub(crate) fn cost(value: f64, better: Direction) -> f64 {
    let logarithm = value.max(LEAST).ln();
    if better == Direction::Lower { logarithm } else { -logarithm }
}

/// The [`cost`] of each trial of two sides, of which one is suspected to be the slower.
#[derive(Debug, Default)]
pub(crate) struct Costs {
    pub(crate) slower: Vec<f64>,
    pub(crate) faster: Vec<f64>,
    /// Slower minus faster, for each round that they shared.
    pub(crate) in_rounds: Vec<f64>,
}

impl Costs {
    /// The least by which the slower side is slower. It is negative if that side may be the faster one.
    pub(crate) fn gap_at_least(&self, rule: Rule) -> f64 {
        let bounds =
            [self.by_ranks(rule), self.by_best_trial(rule), self.by_most_trials(rule), self.by_rounds(rule)];
        bounds.into_iter().flatten().fold(f64::NEG_INFINITY, f64::max)
    }

    /// With too few trials for the test, it is the best of the slower side against the worst of the faster one.
    fn by_ranks(&self, rule: Rule) -> Option<f64> {
        let without_overlap =
            lowest(&self.slower)? - self.faster.iter().copied().reduce(f64::max)? - rule.patience();
        let z = rule.z(self.slower.len().min(self.faster.len()));
        Some(ranks::shift_at_least(&self.slower, &self.faster, z).unwrap_or(without_overlap))
    }

    /// The best of the slower side against the median of the faster one. It still shows a large gap if a trial of the faster
    /// side was disturbed. Of two middle trials it takes the worse, so that most of that side must be faster.
    fn by_best_trial(&self, rule: Rule) -> Option<f64> {
        Some(lowest(&self.slower)? - ranks::upper_median(&self.faster)? - ALLOWANCE.ln() - rule.patience())
    }

    /// Most of the slower side against the worst of the faster one. It still shows a large gap if a few trials of the slower
    /// side were fast, as the first ones of a service with a leak are.
    fn by_most_trials(&self, rule: Rule) -> Option<f64> {
        Some(ranks::most_exceed_by(&self.slower, &self.faster)? - ALLOWANCE.ln() - rule.patience())
    }

    /// It shows a gap that a drift of the machine hides from the others. With too few rounds for the test, it is the round with
    /// the smallest gap.
    fn by_rounds(&self, rule: Rule) -> Option<f64> {
        let in_each = lowest(&self.in_rounds)? - ALLOWANCE.ln() - rule.patience();
        let tested = ranks::middle_at_least(&self.in_rounds, rule.z(self.in_rounds.len()));
        Some(tested.map_or(in_each, |tested| tested.max(in_each)))
    }
}

fn lowest(values: &[f64]) -> Option<f64> {
    values.iter().copied().reduce(f64::min)
}

/// The interval of one figure over another, from the least by which each is worse than the other. It contains `ratio`.
pub(crate) fn interval_of(ratio: f64, [own_worse, other_worse]: [f64; 2], better: Direction) -> [f64; 2] {
    let ends = if better == Direction::Lower { [own_worse, -other_worse] } else { [other_worse, -own_worse] };
    let [low, high] = ends.map(|end| end.clamp(-BOUND, BOUND).exp());
    [low.min(ratio), high.max(ratio)]
}

/// Whether more trials are unnecessary: the subjects differ, or are too close for a difference to matter.
pub(crate) fn is_decided(ci95: Option<[f64; 2]>, verdict: ComparisonVerdict) -> bool {
    match (verdict, ci95) {
        (ComparisonVerdict::Better | ComparisonVerdict::Worse, _) => true,
        // A figure is only a bound, and would be one again.
        (ComparisonVerdict::NotEnoughData, Some(_)) => true,
        (ComparisonVerdict::Same, Some([low, high])) => low >= 1.0 / ALIKE && high <= ALIKE,
        _ => false,
    }
}

/// The verdict for an interval of ratios.
pub(crate) fn verdict([low, high]: [f64; 2], better: Direction, threshold: f64) -> ComparisonVerdict {
    let more = low > 1.0 + threshold;
    let less = high < 1.0 / (1.0 + threshold);
    match (better, more, less) {
        (Direction::Higher, true, _) | (Direction::Lower, _, true) => ComparisonVerdict::Better,
        (Direction::Higher, _, true) | (Direction::Lower, true, _) => ComparisonVerdict::Worse,
        _ => ComparisonVerdict::Same,
    }
}
