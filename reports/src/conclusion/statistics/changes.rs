//! Change-point detection over a series of runs.
//!
//! Binary segmentation: split the series where the two sides differ most, if the difference is significant and larger
//! than noise, then repeat on both sides.

use queuebench_model::NOISE_THRESHOLD;

use super::median;

/// Fewest runs on either side of a change.
const STRETCH_MIN: usize = 2;
/// Fewest runs that can show a change.
pub(crate) const RUNS_FOR_CHANGE: usize = 2 * STRETCH_MIN;

/// Runs on either side of a candidate that the local test uses.
const NEIGHBOURS: usize = 6;

/// A lasting change of a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Change {
    /// Index of the first run after the change.
    pub at: usize,
    /// The median after the change divided by the median before it, each taken up to the neighbouring change.
    pub ratio: f64,
}

/// The changes in the figures of a series of runs, in order. `values` must be positive.
pub(crate) fn changes(values: &[f64]) -> Vec<Change> {
    let places = places(values);
    let bounds: Vec<usize> = [0].into_iter().chain(places.iter().copied()).chain([values.len()]).collect();
    let middle = |stretch: usize| median(&values[bounds[stretch]..bounds[stretch + 1]]).unwrap_or(1.0);
    let change = |(before, at): (usize, usize)| Change { at, ratio: middle(before + 1) / middle(before) };
    places.into_iter().enumerate().map(change).collect()
}

/// Index of the first run after each change.
fn places(values: &[f64]) -> Vec<usize> {
    let logarithms: Vec<f64> = values.iter().map(|value| value.ln()).collect();
    let mut found = Vec::new();
    cut(&logarithms, 0, &mut found);
    found
}

/// Appends the change points of `values` in ascending order. `from` is the index of the first value in the series.
fn cut(values: &[f64], from: usize, found: &mut Vec<usize>) {
    if values.len() < RUNS_FOR_CHANGE {
        return;
    }
    let strength = |(at, (reach, margin)): (usize, (usize, f64))| -> Option<(f64, usize)> {
        let (before, after) =
            (&values[at.saturating_sub(reach)..at], &values[at..values.len().min(at + reach)]);
        let matters = (mean(after) - mean(before)).abs() > NOISE_THRESHOLD.ln_1p();
        significant_difference(before, after, margin).filter(|_| matters).map(|strength| (strength, at))
    };
    let places = STRETCH_MIN..=values.len() - STRETCH_MIN;
    // Test both locally and over the whole series: a rise followed by a fall shows only locally.
    let looks = places.flat_map(|at| [(NEIGHBOURS, 1.5), (values.len(), 1.0)].map(|look| (at, look)));
    if let Some((_, at)) = looks.filter_map(strength).max_by(|a, b| a.0.total_cmp(&b.0)) {
        cut(&values[..at], from, found);
        found.push(from + at);
        cut(&values[at..], from + at, found);
    }
}

/// Student's t of two stretches, if they differ. The level is 0.001, because many split points are tried. For the local test
/// on few values, t must be larger by the factor `margin`. Each stretch has at least two values.
fn significant_difference(first: &[f64], second: &[f64], margin: f64) -> Option<f64> {
    let squares = |values: &[f64]| {
        let mean = mean(values);
        values.iter().map(|value| (value - mean).powi(2)).sum::<f64>()
    };
    let [n1, n2] = [first, second].map(|values| values.len() as f64);
    let freedom = n1 + n2 - 2.0;
    let pooled = (squares(first) + squares(second)) / freedom;
    let difference = (mean(second) - mean(first)).abs();
    let t = difference / (pooled * (1.0 / n1 + 1.0 / n2)).sqrt().max(f64::MIN_POSITIVE);
    (difference > 0.0 && t > margin * distrs::StudentsT::ppf(1.0 - 0.001 / 2.0, freedom)).then_some(t)
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_pcg::Pcg64;

    use super::*;

    /// Random values around each level, within the relative `spread`.
    fn row(levels: &[(usize, f64)], spread: f64, seed: u64) -> Vec<f64> {
        let mut rng = Pcg64::seed_from_u64(seed);
        let all = levels.iter().flat_map(|(count, level)| std::iter::repeat_n(*level, *count));
        all.map(|level| level * (1.0 + spread * (rng.random::<f64>() * 2.0 - 1.0))).collect()
    }

    #[test]
    fn a_change_point_is_marked_and_noise_is_not() {
        assert_eq!(places(&row(&[(12, 100.0), (10, 130.0)], 0.08, 1)), [12]);
        assert_eq!(places(&row(&[(8, 100.0), (8, 200.0), (8, 100.0)], 0.05, 2)), [8, 16]);
        assert_eq!(places(&[25.0, 29.0, 189.0, 187.0, 187.0, 182.0]), [2]);
        assert_eq!(places(&[100.0; 20]), Vec::<usize>::new());
        let alarms = (0..300).filter(|seed| !places(&row(&[(30, 100.0)], 0.2, *seed)).is_empty()).count();
        assert!(alarms <= 9, "{alarms} of 300 rows of noise");
    }
}
