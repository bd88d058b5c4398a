//! The value that a gate judges, and how well it is known.

use super::Total;
use crate::{
    facts::{Incident, Stage},
    record::Subject,
    statistics::{Metric, by_round, is_lower_bound, unsent_share},
};

#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) value: f64,
    /// Whether the true value may be any amount higher.
    pub(super) is_lower_bound: bool,
}

impl Reading {
    /// A count of the ledger, over all stages; `None` if the subject was not measured.
    pub(super) fn of_ledger(subject: &Subject, key: &str, total: Total) -> Option<Self> {
        subject.trials.first()?;
        let is_unread = || {
            subject.incident(Incident::NotVerified).is_some()
                || subject.trials.iter().any(|it| it.not_received() > 0)
        };
        let is_open = match key {
            // These are known whatever the consumers get.
            "rejected" | "unknown" | "consumer_restarts" => false,
            "lost" => is_unread() || subject.trials.iter().any(|trial| trial.outcome().cause().is_some()),
            _ => is_unread(),
        };
        Some(Self { value: total(subject) as f64, is_lower_bound: is_open || subject.lacks_trials() })
    }

    /// The errors of the worst trial, the hold included. A median would hide those of a single trial.
    pub(super) fn of_errors(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let counts = subject.ledgers().iter().any(|it| it.stage == Stage::Holds && !it.overload);
        let held = subject
            .hold()
            .filter(|hold| counts && hold.trend.phase == phase)
            .and_then(|it| it.figure(metric));
        let value = by_round(subject, phase, metric).into_values().chain(held).reduce(f64::max)?;
        Some(Self { value, is_lower_bound: subject.lacks_trials() })
    }

    /// The median over the rounds; `None` unless most of them ran to their end.
    pub(super) fn of_phase(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let trials = || subject.counted(phase).map(|(trial, _)| trial);
        let is_half = |count: usize| count * 2 >= trials().count().max(1);
        if is_half(trials().filter(|trial| trial.cut_short().is_some()).count()) {
            return None;
        }
        // The messages that were never sent or never arrived would have been the slowest.
        let lacks_slowest = match metric {
            Metric::ResponseP50 | Metric::ResponseP95 | Metric::ResponseP99 | Metric::ResponseP999 => {
                unsent_share(subject, phase).is_some()
            }
            Metric::EndToEndP50
            | Metric::EndToEndP95
            | Metric::EndToEndP99
            | Metric::WaitingP50
            | Metric::WaitingP99 => {
                unsent_share(subject, phase).is_some()
                    || is_half(trials().filter(|it| it.not_received() > 0).count())
            }
            _ => false,
        };
        let value = subject.figure(phase, metric)?.median;
        Some(Self { value, is_lower_bound: lacks_slowest || is_lower_bound(subject, phase, metric) })
    }
}
