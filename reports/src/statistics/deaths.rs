//! Figures of nodes that were killed, over all trials of a subject.

use super::{bootstrap, interval};
use crate::record::{Death, Interval, Run, Subject};

/// A figure of one node failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeathFigure {
    /// Time until the first other node detected it.
    Detected,
    /// Time until all other nodes agreed.
    Agreed,
    /// From the restart until all agreed.
    Returned,
    /// Partitions whose nodes changed.
    Moved,
}

impl DeathFigure {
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
    pub(crate) fn of(self, death: &Death) -> Option<f64> {
        match self {
            Self::Detected => death.detected_s,
            Self::Agreed => death.agreed_s,
            Self::Returned => death.returned_s,
            Self::Moved => death.agreed_s.map(|_| f64::from(death.partitions_moved)),
        }
    }
}

/// Every death of a subject's nodes with its round, in order.
pub(crate) fn deaths(subject: &Subject) -> impl Iterator<Item = (u32, &Death)> {
    subject.trials.iter().flat_map(|trial| trial.deaths.iter().map(|death| (trial.index, death)))
}

/// A figure's median over all deaths of a subject, those of followers and of leaders alike.
pub(crate) fn over_deaths(run: &Run, subject: &Subject, figure: DeathFigure) -> Option<Interval> {
    let values: Vec<f64> = deaths(subject).filter_map(|(_, death)| figure.of(death)).collect();
    interval(&values, bootstrap::seed_of(run.seed, &[&subject.name, "deaths", figure.key()]))
}
