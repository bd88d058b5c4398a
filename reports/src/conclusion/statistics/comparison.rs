//! Paired comparisons: the ratio of one subject's figure to another's, round by round.
//!
//! Rounds are paired by index, because a disturbance of the machine affects the trials of one round alike. The ratio is
//! the median over rounds; its interval is that of the mean of the log ratios ([`difference`](super::difference)). With
//! a fixed number of trials, a verdict needs the whole interval to be more than [`NOISE_THRESHOLD`] away from 1. With
//! sequential trials the interval accounts for the stopping rule, and excluding 1 is enough.

use queuebench_model::{Direction, NOISE_THRESHOLD, TRIALS_MIN};

use super::{bootstrap, difference};
use crate::{record::ComparisonVerdict, run::Run};

/// The stopping rule for trials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Stop after a given number of trials.
    Fixed,
    /// Stop when the comparisons are decided.
    Sequential,
}

impl Rule {
    pub(crate) fn of(run: &Run) -> Self {
        if run.profile.is_sequential { Self::Sequential } else { Self::Fixed }
    }

    /// How far from 1 an interval must be for a verdict.
    pub(crate) fn threshold(self) -> f64 {
        match self {
            Self::Fixed => NOISE_THRESHOLD,
            Self::Sequential => 0.0,
        }
    }
}

/// Bound on log ratios, because JSON has no infinity.
const BOUND: f64 = 20.0;

/// Ratio, interval and verdict from the logarithms of paired ratios.
pub(crate) fn judge(
    log_ratios: &[f64],
    better: Direction,
    rule: Rule,
) -> Option<(f64, Option<[f64; 2]>, ComparisonVerdict)> {
    let middle = bootstrap::median(log_ratios)?;
    if log_ratios.len() < TRIALS_MIN {
        return Some((middle.exp(), None, ComparisonVerdict::NotEnoughData));
    }
    let interval = match rule {
        Rule::Fixed => difference::fixed95(log_ratios),
        Rule::Sequential => difference::sequential95(log_ratios),
    };
    let interval = difference::widened_to(interval, middle).map(|bound| bound.clamp(-BOUND, BOUND).exp());
    Some((middle.exp(), Some(interval), verdict(interval, better, rule.threshold())))
}

/// Subjects that differ by no more than this factor are alike.
const ALIKE: f64 = 1.1;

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

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand_pcg::Pcg64;

    use super::*;
    use crate::sample::normal;

    /// Outcomes of simulated sequential comparisons.
    #[derive(Default)]
    struct Tally {
        different: usize,
        alike: usize,
        open: usize,
        trials: usize,
    }

    /// Comparisons of two subjects whose trials vary by `spread` around a ratio, with at most `most` trials each.
    fn simulate(ratio: f64, spread: f64, most: usize) -> Tally {
        let mut tally = Tally::default();
        for seed in 0..RUNS {
            let mut rng = Pcg64::seed_from_u64(seed as u64);
            let mut log_ratios: Vec<f64> = Vec::new();
            let verdict = loop {
                log_ratios.push(ratio.ln() + spread * normal(&mut rng));
                let (_, ci95, verdict) = judge(&log_ratios, Direction::Lower, Rule::Sequential).unwrap();
                if is_decided(ci95, verdict) || log_ratios.len() == most {
                    break (is_decided(ci95, verdict), verdict);
                }
            };
            tally.trials += log_ratios.len();
            match verdict {
                (true, ComparisonVerdict::Same) => tally.alike += 1,
                (true, _) => tally.different += 1,
                (false, _) => tally.open += 1,
            }
        }
        tally
    }

    const RUNS: usize = 1_000;

    /// The figures of `docs/method/figures.md`.
    #[test]
    fn sequential_trials_rarely_err_and_detect_ten_percent() {
        let report = |what: &str, tally: &Tally| {
            println!(
                "{what}: {} different, {} alike, {} open of {RUNS}, {:.1} trials each",
                tally.different,
                tally.alike,
                tally.open,
                tally.trials as f64 / RUNS as f64
            );
        };
        for spread in [0.03, 0.1, 0.3] {
            let same = simulate(1.0, spread, 30);
            report(&format!("A against A, trials vary by {spread}"), &same);
            assert!(same.different * 100 < RUNS * 5, "{} false alarms of {RUNS}", same.different);
        }
        let planted = simulate(1.1, 0.05, 20);
        report("10 % planted, trials vary by 0.05", &planted);
        assert!(planted.different * 100 >= RUNS * 95, "{} found of {RUNS}", planted.different);
        let large = simulate(4.0, 0.15, 10);
        report("4 times, trials vary by 0.15", &large);
        assert_eq!(large.different, RUNS);
    }
}
