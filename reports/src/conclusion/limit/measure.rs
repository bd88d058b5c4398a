//! What a limit can be about, and how its trials count.

use queuebench_model::{
    Direction, Metric,
    condition::{KEPT_UP, LedgerCount, Operator},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    Metric(Metric),
    /// 1 if the subject kept up with the phase, and 0 if it did not.
    KeptUp,
    /// The sum over all stages.
    Count(LedgerCount),
}

impl Measure {
    pub(crate) fn key(self) -> String {
        match self {
            Self::Metric(metric) => metric.key().into_owned(),
            Self::KeptUp => KEPT_UP.to_owned(),
            Self::Count(count) => count.key().to_owned(),
        }
    }

    pub(super) fn better(self) -> Direction {
        match self {
            Self::Metric(metric) => metric.better(),
            Self::KeptUp => Direction::Higher,
            Self::Count(_) => Direction::Lower,
        }
    }

    /// Whether it counts failures, which no noise of the machine explains.
    pub(super) fn is_count(self) -> bool {
        matches!(
            self,
            Self::Count(_) | Self::Metric(Metric::Errors | Metric::ErrorShare | Metric::MissingShare)
        )
    }

    /// The metric whose trials and failures count for it. Keeping up is about the backlog.
    pub(super) fn metric(self) -> Metric {
        match self {
            Self::Metric(metric) => metric,
            Self::KeptUp => Metric::Lag,
            Self::Count(_) => Metric::Errors,
        }
    }

    /// Whether the figure of a whole run is the largest of its trials, in place of their median.
    pub(super) fn is_largest(self) -> bool {
        let is_extreme = |metric: Metric| metric.quantile() == Some(1.0);
        self.is_count()
            || matches!(self, Self::Metric(metric) if is_extreme(metric) || matches!(metric, Metric::Lag | Metric::Unavailable))
    }

    /// The best figure that there can be, and the worst.
    pub(crate) fn extremes(self) -> [f64; 2] {
        match self.better() {
            _ if self == Self::KeptUp => [1.0, 0.0],
            Direction::Lower => [0.0, f64::INFINITY],
            Direction::Higher => [f64::INFINITY, 0.0],
        }
    }

    /// Whether a condition asks for a good figure. `errors > 0` asks for a bad one, to check that a fault had an effect.
    pub(super) fn is_limited_by(self, operator: Operator, limit: f64) -> bool {
        self.extremes().map(|figure| operator.holds(figure, limit)) == [true, false]
    }
}
