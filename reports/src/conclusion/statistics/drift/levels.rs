//! The one detector of drift and growth: has a figure left its first level by more than noise explains?

use std::ops::Range;

use crate::conclusion::statistics::median;

/// The steps of a stretch that has enough windows.
pub(crate) const STEPS: usize = 30;
/// A change must exceed the median deviation of the changes between steps so many times.
const NOISE_FACTOR: f64 = 6.0;

/// Cuts so many windows into steps.
pub(crate) fn step_ranges(windows: usize) -> impl Iterator<Item = Range<usize>> {
    let count = windows.min(STEPS);
    (0..count).map(move |index| index * windows / count..(index + 1) * windows / count)
}

/// A figure over time, without its stalls and bursts.
pub(crate) struct Levels {
    /// The running median of the steps.
    pub(crate) levels: Vec<f64>,
    /// The least factor that matters and that noise does not explain.
    factor: f64,
    /// The least difference that matters.
    difference: f64,
}

impl Levels {
    /// Smooths the figure of each step over `span` steps; `None` if they are too few.
    pub(crate) fn from_steps(steps: &[f64], span: usize, (factor, difference): (f64, f64)) -> Option<Self> {
        let mut all = Self { levels: steps.windows(span).filter_map(median).collect(), factor, difference };
        all.levels.first()?;
        // Neighbouring windows are not independent, so the noise is taken from the changes between steps.
        let changes: Vec<f64> = steps.windows(2).map(|pair| all.log_ratio(pair[0], pair[1])).collect();
        let slope = median(&changes)?;
        let noise = median(&Vec::from_iter(changes.iter().map(|change| (change - slope).abs())))?;
        all.factor = factor.max((NOISE_FACTOR * noise).exp());
        Some(all)
    }

    /// Noise is relative, so changes are ratios. The floor keeps a ratio to zero finite.
    pub(crate) fn log_ratio(&self, from: f64, to: f64) -> f64 {
        let floor = self.difference / 100.0;
        (to.max(floor) / from.max(floor)).ln()
    }

    /// How far a level may lie above `lower` and still count as the same.
    pub(crate) fn tolerance(&self, lower: f64) -> f64 {
        (lower.max(self.difference / 100.0) * self.factor - lower).max(self.difference)
    }

    /// Whether the level at this index differs from the first.
    pub(crate) fn has_moved(&self, at: usize) -> bool {
        let (first, level) = (self.levels[0], self.levels[at]);
        (level - first).abs() > self.tolerance(first.min(level))
    }
}
