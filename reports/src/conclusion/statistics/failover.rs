//! Figures of nodes that were killed, over all trials of a subject.

use queuebench_model::{Failover, Interval, Subject};

use super::{bootstrap, interval};
use crate::run::Run;

/// A figure of one node failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailoverFigure {
    /// Time until the first other node detected it.
    Detected,
    /// Time until all other nodes agreed.
    Agreed,
    /// From the restart until all agreed.
    Returned,
    /// Partitions whose nodes changed.
    Moved,
}

impl FailoverFigure {
    /// In chronological order.
    pub(crate) const ALL: [Self; 4] = [Self::Detected, Self::Agreed, Self::Returned, Self::Moved];

    /// The name used in chart ids and seeds.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Detected => "detected",
            Self::Agreed => "agreed",
            Self::Returned => "returned",
            Self::Moved => "moved",
        }
    }

    /// In seconds, or a count; `None` if the event did not happen.
    pub(crate) fn in_failover(self, failover: &Failover) -> Option<f64> {
        match self {
            Self::Detected => failover.detected_s,
            Self::Agreed => failover.agreed_s,
            Self::Returned => failover.returned_s,
            Self::Moved => failover.agreed_s.map(|_| f64::from(failover.partitions_moved)),
        }
    }
}

/// Every death of a subject's nodes with its round, in order.
pub(crate) fn failovers(subject: &Subject) -> impl Iterator<Item = (u32, &Failover)> {
    subject.trials.iter().flat_map(|trial| trial.deaths.iter().map(|failover| (trial.index, failover)))
}

/// A figure's median over all deaths of a subject, those of followers and of leaders alike.
pub(crate) fn failover_median(run: &Run, subject: &Subject, figure: FailoverFigure) -> Option<Interval> {
    let values: Vec<f64> =
        failovers(subject).filter_map(|(_, failover)| figure.in_failover(failover)).collect();
    interval(&values, bootstrap::seed_of(run.seed, &[&subject.name, "deaths", figure.key()]))
}
