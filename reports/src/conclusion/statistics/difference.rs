//! Confidence intervals of ratios, computed from the logarithms of the measurements.
//!
//! With a number of trials fixed in advance, Student's interval has 95 % coverage. A rule that checks after every trial
//! and stops at a suitable interval loses that coverage. [`sequential95`] keeps 95 % over all checks together. See
//! `docs/method/trials.md`.

/// Both ends of an interval of a difference of logarithms.
pub(super) type Interval = [f64; 2];

/// The significance level.
const ALPHA: f64 = 0.05;
/// Prior variance of a difference, in variances of one trial. Systems differ by more than their trials do.
const EFFECT: f64 = 10.0;

/// Student's interval of the mean. `differences` holds at least two.
pub(super) fn fixed95(differences: &[f64]) -> Interval {
    let (n, mean, variance) = moments(differences);
    around(mean, student(ALPHA, n - 1.0) * (variance / n).sqrt())
}

/// A confidence sequence for the mean, valid at all checks together; unbounded while there is too little data.
///
/// It contains every mean against which the Bayes factor of a normal prior stays below `1 / ALPHA`. Under the true mean
/// that factor is a martingale, so the probability that it ever exceeds this bound is at most `ALPHA`.
pub(super) fn sequential95(differences: &[f64]) -> Interval {
    let (n, mean, variance) = moments(differences);
    let spread = 1.0 + n * EFFECT;
    let bound = (spread.sqrt() / ALPHA).powf(2.0 / n);
    if bound >= spread {
        return [f64::NEG_INFINITY, f64::INFINITY];
    }
    let t_squared = (n - 1.0) * (bound - 1.0) / (1.0 - bound / spread);
    around(mean, (t_squared * variance / n).sqrt())
}

/// Welch's interval of the difference of two means, second minus first. Each slice has at least two values.
pub(crate) fn unpaired95(first: &[f64], second: &[f64]) -> Interval {
    let ((n1, mean1, variance1), (n2, mean2, variance2)) = (moments(first), moments(second));
    let (share1, share2) = (variance1 / n1, variance2 / n2);
    let both = share1 + share2;
    if both <= 0.0 {
        return around(mean2 - mean1, 0.0);
    }
    let freedom = both.powi(2) / (share1.powi(2) / (n1 - 1.0) + share2.powi(2) / (n2 - 1.0));
    around(mean2 - mean1, student(ALPHA, freedom) * both.sqrt())
}

/// Widens the interval to include `value`: the reported median may lie outside the interval of the mean.
pub(crate) fn widened_to([low, high]: Interval, value: f64) -> Interval {
    [low.min(value), high.max(value)]
}

fn around(middle: f64, half_width: f64) -> Interval {
    [middle - half_width, middle + half_width]
}

/// Count, mean and variance.
fn moments(values: &[f64]) -> (f64, f64, f64) {
    let n = values.len() as f64;
    let mean = values.iter().sum::<f64>() / n;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (n, mean, squares / (n - 1.0))
}

/// Tests whether two segments differ, and returns the t statistic if so. The level is 0.001, because many split points
/// are tried. For the local test on few values, t must be larger by the factor `margin`. Each segment has at least two
/// values.
pub(super) fn significant_difference(first: &[f64], second: &[f64], margin: f64) -> Option<f64> {
    let ((n1, mean1, variance1), (n2, mean2, variance2)) = (moments(first), moments(second));
    let freedom = n1 + n2 - 2.0;
    let pooled = ((n1 - 1.0) * variance1 + (n2 - 1.0) * variance2) / freedom;
    let difference = (mean2 - mean1).abs();
    let t = difference / (pooled * (1.0 / n1 + 1.0 / n2)).sqrt().max(f64::MIN_POSITIVE);
    (difference > 0.0 && t > margin * student(0.001, freedom)).then_some(t)
}

/// The two-sided critical value of Student's t at the significance level `alpha`.
fn student(alpha: f64, freedom: f64) -> f64 {
    // Rounding can take Welch's degrees of freedom just below 1.
    distrs::StudentsT::ppf(1.0 - alpha / 2.0, freedom.max(1.0))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand_pcg::Pcg64;

    use super::*;
    use crate::sample::normal;

    #[test]
    fn student_t_quantiles_match_the_tables() {
        for (freedom, point) in [(2.0, 4.303), (11.0, 2.201), (25.0, 2.060), (50.0, 2.009), (1e9, 1.960)] {
            assert!((student(ALPHA, freedom) - point).abs() < 2e-3, "{freedom}: {}", student(ALPHA, freedom));
        }
    }

    #[test]
    fn intervals_miss_the_truth_in_about_five_of_a_hundred_cases() {
        let mut rng = Pcg64::seed_from_u64(1);
        let mut missed = [0, 0];
        for _ in 0..4_000 {
            let mut draw =
                |spread: f64| -> Vec<f64> { (0..4).map(|_| 0.3 + spread * normal(&mut rng)).collect() };
            let (first, second) = (draw(0.1), draw(0.2));
            let misses = |[low, high]: Interval, truth: f64| usize::from(truth < low || truth > high);
            missed[0] += misses(fixed95(&first), 0.3);
            missed[1] += misses(unpaired95(&first, &second), 0.0);
        }
        assert!(missed.iter().all(|missed| (100..=260).contains(missed)), "{missed:?} of 4,000");
    }
}
