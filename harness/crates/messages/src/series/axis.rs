//! The time axis that the series of one phase share. It reaches from the first value of any to the last, in the shortest of
//! their steps.

use std::ops::Range;
use std::time::Duration;

use super::grid::{Grid, STEPS_MAX};
use crate::units::Span;

pub(super) struct Axis {
    start_ns: i128,
    pub(super) step: Duration,
    pub(super) steps: usize,
}

impl Axis {
    pub(super) fn covering(grids: &[Grid]) -> Result<Self, String> {
        let start_ns = grids.iter().map(|grid| grid.start_ns).min().unwrap_or(0);
        let end_ns = grids.iter().map(Grid::end_ns).max().unwrap_or(0);
        let step = grids.iter().map(|grid| grid.step).min().unwrap_or(Duration::MAX);
        match usize::try_from(end_ns.abs_diff(start_ns).div_ceil(step.as_nanos())) {
            Ok(steps @ ..=STEPS_MAX) => Ok(Self { start_ns, step, steps }),
            _ => Err(format!(
                "the series of its phase have more than {STEPS_MAX} steps of {} together; export a shorter time",
                Span(step)
            )),
        }
    }

    /// The time of these steps.
    pub(super) fn time_ns(&self, steps: Range<usize>) -> Range<i128> {
        let step_ns = self.step.as_nanos().cast_signed();
        self.start_ns + step_ns * steps.start as i128..self.start_ns + step_ns * steps.end as i128
    }

    /// The rate of `grid` in each step.
    pub(super) fn rates_per_s(&self, grid: &Grid) -> Vec<f64> {
        (0..self.steps).map(|step| grid.mean_per_s(&self.time_ns(step..step + 1))).collect()
    }

    /// The steps of the stretch of this length with the most messages, and their length. It has whole steps, or is a part
    /// of one. Without a length, it is all.
    pub(super) fn busiest(&self, rates: &[f64], length: Option<Duration>) -> (Range<usize>, Duration) {
        let wanted = length.map_or(u128::MAX, |length| length.as_nanos().div_ceil(self.step.as_nanos()));
        let count = usize::try_from(wanted).unwrap_or(usize::MAX).min(rates.len());
        let mut start = 0;
        // How many more messages a second the stretch has than the best one before it.
        let mut lead = 0.0;
        for end in count..rates.len() {
            lead += rates[end] - rates[end - count];
            if lead > 1e-9 {
                start = end + 1 - count;
                lead = 0.0;
            }
        }
        let real_time = match length {
            Some(length) if length < self.step => length,
            _ => self.step.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX)),
        };
        (start..start + count, real_time)
    }
}
