//! A series that plays in less than its real time keeps its rates, so each overload is shorter by that factor. So are the
//! backlog and the waits that it causes. A subject that had a backlog then proves no limit on a latency or a lag.

use queuebench_model::Subject;

use super::VerdictTable;
use crate::{
    run::Run,
    text::{count, significant, span},
};

const ADVICE: &str = "play the peak in real time, with `busiest` in place of `duration`";

/// A subject's largest backlog in a phase that shrinks the time, or that follows one.
pub(super) struct ShrunkenBacklog {
    messages: u64,
    real_s: f64,
    played_s: f64,
}

impl ShrunkenBacklog {
    /// `None` if no more messages waited than were on their way. A short one counts too: it may stand for many minutes.
    pub(super) fn in_phase(run: &Run, table: &VerdictTable, subject: &Subject, phase: &str) -> Option<Self> {
        let planned = &run.profile.phases;
        let index = planned.iter().position(|planned| planned.name == phase)?;
        let [real_s, played_s] = planned[..=index].iter().rev().find_map(|planned| planned.shrunken_s())?;
        let found = table.row(subject, phase).keeping_up?;
        let has_backlog = found.fell_behind() || found.catch_up_s != Some(0.0);
        if has_backlog { Some(Self { messages: found.largest_backlog, real_s, played_s }) } else { None }
    }

    /// Of all measured phases that shrink the time.
    pub(super) fn largest(run: &Run, table: &VerdictTable, subject: &Subject) -> Option<Self> {
        let shrunken =
            run.profile.phases.iter().filter(|phase| phase.is_measured && phase.shrunken_s().is_some());
        let all = shrunken.filter_map(|phase| Self::in_phase(run, table, subject, &phase.name));
        all.max_by(|a, b| a.in_real_time().total_cmp(&b.in_real_time()))
    }

    fn in_real_time(&self) -> f64 {
        self.messages as f64 * self.real_s / self.played_s
    }

    /// Why a limit that the figures meet is inconclusive, and what to do.
    pub(super) fn doubt(&self) -> String {
        format!("in real time, about {} messages could wait; {ADVICE}", significant(self.in_real_time(), 2))
    }

    pub(super) fn warning(&self, name: &str) -> String {
        format!(
            "The run plays {} in {}, which shrinks every backlog. {name} had one of {} messages. If the load caused it, about \
             {} would wait in real time, each {} times as long. To measure that, {ADVICE}.",
            span(self.real_s),
            span(self.played_s),
            count(self.messages),
            significant(self.in_real_time(), 2),
            significant(self.real_s / self.played_s, 3)
        )
    }
}
