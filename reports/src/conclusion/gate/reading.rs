//! The value that a gate judges, and how well it is known.

use queuebench_model::{KeptUp, Metric, Stage, Subject, condition::LedgerCount};

use super::total;
use crate::{
    conclusion::statistics::{by_round, is_lower_bound, keeping_up, median, unsent_share},
    run::Run,
};

/// Whether a trial failed or ended early, so that every count is only a lower bound.
fn lacks_trials(subject: &Subject) -> bool {
    subject.stages.failed_trials > 0 || subject.cut_short().is_some()
}

/// Whether half of the trials of a phase ended early.
fn is_cut_short(subject: &Subject, phase: &str) -> bool {
    let cut = subject.counted(phase).filter(|(trial, _)| trial.cut_short.is_some()).count();
    cut * 2 >= subject.counted(phase).count().max(1)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) value: f64,
    /// Whether the true value may be any amount higher.
    pub(super) is_lower_bound: bool,
}

impl Reading {
    /// A count of the ledger, over all stages; `None` if the subject was not measured.
    pub(super) fn of_ledger(subject: &Subject, count: LedgerCount) -> Option<Self> {
        subject.trials.first()?;
        let is_unread = || {
            subject.not_verified_elsewhere.is_some() || subject.trials.iter().any(|it| it.lacks_messages())
        };
        let is_open = match count {
            // These are known whatever the consumers get.
            LedgerCount::Rejected | LedgerCount::Unknown | LedgerCount::ConsumerRestarts => false,
            LedgerCount::Lost => {
                is_unread() || subject.trials.iter().any(|trial| trial.outcome().cause().is_some())
            }
            _ => is_unread(),
        };
        Some(Self { value: total(subject, count) as f64, is_lower_bound: is_open || lacks_trials(subject) })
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
        Some(Self { value, is_lower_bound: lacks_trials(subject) })
    }

    /// 1 or 0; `None` if it is not decided, or the phase is closed.
    pub(super) fn of_keeping_up(run: &Run, subject: &Subject, phase: &str) -> Option<Self> {
        let value = match keeping_up(run, subject, phase)?.kept_up {
            KeptUp::Yes if !is_cut_short(subject, phase) => 1.0,
            KeptUp::No => 0.0,
            KeptUp::Yes | KeptUp::NotDecided => return None,
        };
        Some(Self { value, is_lower_bound: false })
    }

    /// The median over the rounds; `None` unless most of them ran to their end.
    pub(super) fn of_phase(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let trials = || subject.counted(phase).map(|(trial, _)| trial);
        let is_half = |count: usize| count * 2 >= trials().count().max(1);
        if is_cut_short(subject, phase) {
            return None;
        }
        // The messages that were never sent or never arrived would have been the slowest.
        let ends_at_consumer =
            metric.is_end_to_end() || matches!(metric, Metric::WaitingP50 | Metric::WaitingP99);
        let lacks_unsent =
            (ends_at_consumer || metric.is_response_time()) && unsent_share(subject, phase).is_some();
        let lacks_undelivered =
            ends_at_consumer && is_half(trials().filter(|trial| trial.lacks_messages()).count());
        let lacks_slowest = lacks_unsent || lacks_undelivered;
        // The summary in a stored record lacks the metrics that came with later releases.
        let of_trials = || median(&Vec::from_iter(by_round(subject, phase, metric).into_values()));
        let value = subject.median(phase, metric).or_else(of_trials)?;
        Some(Self { value, is_lower_bound: lacks_slowest || is_lower_bound(subject, phase, metric) })
    }
}
