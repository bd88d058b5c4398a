//! How far a latency may be off, because its messages began on one machine's clock and ended on another's.

use queuebench_model::{Metric, NOISE_THRESHOLD, Subject};

use crate::conclusion::{
    figures::{Reading, clock_error_us},
    statistics::median,
};

/// The part of a figure's range that comes from the clocks. More trials do not narrow it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ClockDoubt {
    measured_us: f64,
    error_us: f64,
}

impl ClockDoubt {
    /// `figure` is the median of the trials. `None` if one clock timed it.
    pub(super) fn in_figure(
        subject: &Subject,
        phase: &str,
        metric: Metric,
        figure: &Reading,
    ) -> Option<Self> {
        let errors_us =
            Vec::from_iter(subject.counted(phase).map(|(_, phase)| clock_error_us(phase, metric)));
        if errors_us.iter().all(|us| *us == 0.0) {
            return None;
        }
        Some(Self { measured_us: figure.value?, error_us: median(&errors_us)? })
    }

    /// What other clocks might have measured.
    pub(crate) fn range(self) -> [f64; 2] {
        [(self.measured_us - self.error_us).max(0.0), self.measured_us + self.error_us]
    }

    /// Whether it exceeds the noise that any figure has, so that the bare figure would mislead.
    pub(crate) fn is_large(self) -> bool {
        self.error_us() > NOISE_THRESHOLD * self.measured_us
    }

    /// Infinite for a stored run that timed only a sample.
    pub(crate) fn error_us(self) -> f64 {
        self.error_us
    }

    /// The ends of the range as multiples of the figure. They stay finite and above zero, for a ratio in a record.
    pub(in crate::conclusion) fn factors(self) -> [f64; 2] {
        const MOST: f64 = 1e9;
        self.range().map(|us| (us / self.measured_us.max(1e-3)).clamp(1.0 / MOST, MOST))
    }
}
