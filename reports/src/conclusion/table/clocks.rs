//! How far a latency may be off, because its messages began on one machine's clock and ended on another's.

use queuebench_model::{Metric, NOISE_THRESHOLD, Subject};

use crate::conclusion::statistics::{by_round, median};

/// The doubt in one figure. If no message is off by more than the uncertainty, no percentile is.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ClockDoubt {
    measured_us: f64,
    /// Where the true figure lies.
    pub(crate) range: [f64; 2],
}

impl ClockDoubt {
    /// `None` if one clock timed the figure.
    pub(super) fn for_figure(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let crosses_shards =
            metric.is_end_to_end() || matches!(metric, Metric::WaitingP50 | Metric::WaitingP99);
        if !crosses_shards || subject.counted(phase).all(|(_, phase)| phase.clocks.error_us() == 0.0) {
            return None;
        }
        let values = by_round(subject, phase, metric);
        let (mut lowest, mut highest) = (Vec::new(), Vec::new());
        for (trial, phase) in subject.counted(phase) {
            let Some(value) = values.get(&trial.index) else { continue };
            // A corrected latency below zero was recorded as zero. That only raises the upper end.
            lowest.push((value - phase.clocks.error_us()).max(0.0));
            highest.push((value + phase.clocks.error_us()).min(f64::MAX));
        }
        let highest_us = median(&highest)?;
        let is_unbounded = highest_us >= f64::MAX / 2.0;
        Some(Self {
            measured_us: median(&Vec::from_iter(values.into_values()))?,
            range: [median(&lowest)?, if is_unbounded { f64::INFINITY } else { highest_us }],
        })
    }

    /// Whether it exceeds the noise that any figure has, so that the bare figure would mislead.
    pub(crate) fn is_large(self) -> bool {
        self.error_us() > NOISE_THRESHOLD * self.measured_us
    }

    /// Infinite for a stored run that timed only a sample.
    pub(crate) fn error_us(self) -> f64 {
        self.range[1] - self.measured_us
    }

    /// The ends of the range as multiples of the figure. They stay finite and above zero, for a ratio in a record.
    pub(super) fn factors(self) -> [f64; 2] {
        const MOST: f64 = 1e9;
        self.range.map(|us| (us / self.measured_us.max(1e-3)).clamp(1.0 / MOST, MOST))
    }
}
