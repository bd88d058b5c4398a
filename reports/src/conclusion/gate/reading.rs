//! The value that a gate judges, and how well it is known.

use queuebench_model::{KeptUp, Metric, Stage, Subject, condition::LedgerCount};

use super::{explained::why_not_measured, total};
use crate::{
    conclusion::{
        statistics::{by_round, median},
        table::Row,
    },
    run::{Proof, SubjectKind},
};

/// Whether a trial failed or ended early, so that every count is only a lower bound.
fn lacks_trials(subject: &Subject) -> bool {
    subject.stages.failed_trials > 0 || subject.cut_short().is_some()
}

/// Whether a figure may be taken as a multiple of the baseline's. The interval of that ratio includes the clocks' doubt.
pub(super) fn has_ratio(row: &Row, metric: Metric) -> bool {
    !row.is_lower_bound(metric) && row.range_of_service(metric).is_none()
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) value: f64,
    /// Where the true value lies; `None` if it is known.
    pub(super) range: Option<[f64; 2]>,
}

impl Reading {
    /// With `is_lower_bound`, the true value may be any amount higher.
    fn new(value: f64, is_lower_bound: bool) -> Self {
        Self { value, range: is_lower_bound.then_some([value, f64::INFINITY]) }
    }

    /// A count of the ledger, over all stages; `None` if the subject was not measured.
    pub(super) fn of_ledger(subject: &Subject, count: LedgerCount) -> Option<Self> {
        subject.trials.first()?;
        let is_unread = || {
            subject.not_verified_elsewhere.is_some() || subject.trials.iter().any(|it| it.lacks_messages())
        };
        let is_open = match count {
            // These are known whatever the consumers get.
            LedgerCount::Rejected | LedgerCount::Unknown | LedgerCount::ConsumerRestarts => false,
            _ if SubjectKind::of(subject).proof == Proof::GroupOnly => true,
            LedgerCount::Lost => {
                is_unread() || subject.trials.iter().any(|trial| trial.outcome().cause().is_some())
            }
            _ => is_unread(),
        };
        Some(Self::new(total(subject, count) as f64, is_open || lacks_trials(subject)))
    }

    /// The errors of the worst trial, the hold included. A median would hide those of a single trial.
    pub(super) fn of_errors(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let counts = subject.ledgers().iter().any(|it| it.stage == Stage::Holds && !it.overload);
        let held = subject
            .hold
            .as_ref()
            .filter(|hold| counts && hold.trend.phase == phase)
            .and_then(|it| it.figure(metric));
        let value = by_round(subject, phase, metric).into_values().chain(held).reduce(f64::max)?;
        Some(Self::new(value, lacks_trials(subject)))
    }

    /// 1 or 0; `None` if it is not decided, or the phase is closed.
    pub(super) fn of_keeping_up(row: &Row) -> Option<Self> {
        let value = match row.keeping_up?.kept_up {
            KeptUp::Yes if !row.is_cut_short => 1.0,
            KeptUp::No => 0.0,
            KeptUp::Yes | KeptUp::NotDecided => return None,
        };
        Some(Self::new(value, false))
    }

    /// The median over the rounds; `None` unless most of them ran to their end.
    pub(super) fn of_phase(subject: &Subject, row: &Row, phase: &str, metric: Metric) -> Option<Self> {
        // The stored summary of an earlier version has 0 for a cost that was not measured.
        if row.is_cut_short || why_not_measured(subject, phase, metric).is_some() {
            return None;
        }
        // The summary in a stored record lacks the metrics that came with later releases.
        let of_trials = || median(&Vec::from_iter(by_round(subject, phase, metric).into_values()));
        let value = subject.median(phase, metric).or_else(of_trials)?;
        let is_lower_bound = row.is_lower_bound(metric);
        Some(match row.bounds(metric) {
            Some([lowest, highest]) if !is_lower_bound => Self { value, range: Some([lowest, highest]) },
            Some([lowest, _]) => Self { value, range: Some([lowest, f64::INFINITY]) },
            None => Self::new(value, is_lower_bound),
        })
    }
}
