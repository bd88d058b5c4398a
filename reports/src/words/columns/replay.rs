//! What a replay adds to the table of the answer: the backlog, and which p95 is that of a subject that fell behind.

use queuebench_model::{KeepingUp, Metric};

use crate::{
    conclusion::{CatchUp, Concluded, Subject},
    text::{count, rate, span},
};

#[derive(Clone, Copy)]
pub(crate) enum BacklogColumn {
    Largest,
    CaughtUp,
}

impl BacklogColumn {
    /// None if no subject had a backlog.
    pub(crate) fn all(run: &Concluded) -> &'static [Self] {
        // The columns on the lag say the same.
        let has_backlog = run.replay.is_some()
            && !run.kind.leads_with_lag
            && run.carried().iter().any(|carried| carried.backlog.is_some());
        if has_backlog { &[Self::Largest, Self::CaughtUp] } else { &[] }
    }

    /// Its cells have their units.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Largest => "largest backlog",
            Self::CaughtUp => "caught up after",
        }
    }

    /// `None` if the subject had no backlog.
    pub(crate) fn cell(self, run: &Concluded, subject: &Subject) -> Option<String> {
        let backlog =
            run.carried().into_iter().find(|carried| carried.subject.name == subject.name)?.backlog?;
        match (self, backlog.catch_up) {
            (Self::Largest, _) => Some(count(backlog.messages)),
            (Self::CaughtUp, CatchUp::AfterSeconds(seconds)) => Some(span(seconds)),
            (Self::CaughtUp, CatchUp::NotYet) => Some("not yet".to_owned()),
            (Self::CaughtUp, CatchUp::NotKnown) => Some("not recorded".to_owned()),
        }
    }
}

/// Like `p95, sale`. `None` unless the table has this figure for several phases.
pub(crate) fn phase_heading(run: &Concluded, phase: &str, metric: Metric) -> Option<String> {
    let has_phases = run.replay.as_ref()?.shown.len() > 1;
    (has_phases && metric == run.latency_metric(phase)).then(|| format!("p95, {phase}"))
}

/// Like `fell behind: 2,300/s`, for the p95 of a replay's phase.
pub(crate) fn behind_note(run: &Concluded, subject: &Subject, phase: &str, metric: Metric) -> Option<String> {
    run.replay.as_ref().filter(|_| metric == run.latency_metric(phase))?;
    let found = subject.row(phase).keeping_up.filter(KeepingUp::fell_behind)?;
    // The mean over a phase says nothing of what was carried at its peak.
    Some(if found.is_only_at_peak || run.rate_varies(phase) {
        "fell behind".to_owned()
    } else {
        format!("fell behind: {}/s", rate(found.delivered_per_s))
    })
}
