//! A series that plays in less than its real time keeps its rates, so each overload is shorter by that factor. So are the
//! backlog and the waits that it causes. A subject with a backlog then proves no limit on a latency or a lag.

use queuebench_model::Subject;

use super::{VerdictTable, limit::worker_limit_per_s};
use crate::{
    run::{Run, ShrunkenSeries},
    text::{significant, span},
};

const ADVICE: &str = "play the peak in real time, with the key busiest in place of a duration";
/// The steps with at least this share of the highest rate are its peak.
const PEAK_SHARE: f64 = 0.9;
/// In a peak of fewer messages, an overload by a tenth leaves a backlog that passes for messages on their way.
const PEAK_MESSAGES_MIN: f64 = 200.0;
const OVERLOAD_SHARE: f64 = 0.1;

/// What a subject would have waiting in real time, in a phase that shrinks the time or that follows one.
pub(super) struct ShrunkenBacklog<'r> {
    series: &'r ShrunkenSeries,
    messages: f64,
}

impl<'r> ShrunkenBacklog<'r> {
    /// `None` if no more messages waited than were on their way, and the workers can finish every rate. A short backlog
    /// counts too: it may stand for many minutes.
    pub(super) fn in_phase(
        run: &'r Run,
        table: &VerdictTable,
        subject: &Subject,
        phase: &str,
    ) -> Option<Self> {
        let planned = &run.profile.phases;
        let index = planned.iter().position(|planned| planned.name == phase)?;
        let series = planned[..=index].iter().rev().find_map(|planned| planned.shrunken.as_ref())?;

        let mut messages = 0.0;
        if let Some(found) = table.row(subject, phase).keeping_up
            && (found.fell_behind()
                || found.catch_up_s != Some(0.0)
                || series.may_hide_overload(found.largest_backlog))
        {
            messages = found.largest_backlog as f64 * series.real_s / series.played_s;
        }
        if let Some(limit_per_s) = worker_limit_per_s(subject)
            && planned[index].shrunken.is_some()
        {
            messages = f64::max(messages, series.real_backlog(limit_per_s));
        }
        if messages >= 1.0 { Some(Self { series, messages }) } else { None }
    }

    /// Of all measured phases that shrink the time.
    pub(super) fn largest(run: &'r Run, table: &VerdictTable, subject: &Subject) -> Option<Self> {
        let shrunken =
            run.profile.phases.iter().filter(|phase| phase.is_measured && phase.shrunken.is_some());
        let all = shrunken.filter_map(|phase| Self::in_phase(run, table, subject, &phase.name));
        all.max_by(|a, b| a.messages.total_cmp(&b.messages))
    }

    /// Why a limit that the figures meet is inconclusive, and what to do.
    pub(super) fn doubt(&self) -> String {
        format!("in real time, about {} messages could wait; {ADVICE}", significant(self.messages, 2))
    }

    pub(super) fn warning(&self, name: &str) -> String {
        let ShrunkenSeries { real_s, played_s, .. } = *self.series;
        format!(
            "The run plays {} in {}, which makes each backlog {} times smaller and shorter. In real time, about {} messages \
             could wait for {name}. To measure that, {ADVICE}.",
            span(real_s),
            span(played_s),
            significant(real_s / played_s, 3),
            significant(self.messages, 2),
        )
    }
}

impl ShrunkenSeries {
    /// The largest backlog in real time, of workers that finish so many messages a second.
    fn real_backlog(&self, limit_per_s: f64) -> f64 {
        let step_s = self.real_s / self.steps_per_s.len() as f64;
        let mut backlog = 0.0;
        let mut largest = 0.0;
        for per_s in &self.steps_per_s {
            backlog = f64::max(0.0, backlog + (per_s - limit_per_s) * step_s);
            largest = f64::max(largest, backlog);
        }
        largest
    }

    /// Whether so small a backlog may be all that an overload leaves in a short peak. One message is always on its way.
    fn may_hide_overload(&self, backlog: u64) -> bool {
        let step_s = self.played_s / self.steps_per_s.len() as f64;
        let least_per_s = PEAK_SHARE * self.steps_per_s.iter().copied().fold(0.0, f64::max);
        let peaks = self.steps_per_s.split(|per_s| *per_s < least_per_s);
        let messages = peaks.map(|peak| peak.iter().sum::<f64>() * step_s).fold(0.0, f64::max);
        messages < PEAK_MESSAGES_MIN && backlog > 1 && backlog as f64 >= OVERLOAD_SHARE * messages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hourly(steps_per_s: &[f64], played_s: f64) -> ShrunkenSeries {
        ShrunkenSeries {
            steps_per_s: steps_per_s.to_vec(),
            real_s: 3_600.0 * steps_per_s.len() as f64,
            played_s,
        }
    }

    #[test]
    fn a_backlog_that_is_not_worked_off_carries_over_to_the_next_peak() {
        assert_eq!(hourly(&[50.0, 220.0, 190.0, 230.0, 0.0], 5.0).real_backlog(200.0), 144_000.0);
        assert_eq!(hourly(&[50.0, 200.0], 2.0).real_backlog(200.0), 0.0);
    }

    #[test]
    fn in_a_peak_of_few_messages_a_small_backlog_counts() {
        let steps_per_s = [50.0, 400.0, 50.0, 400.0];
        let of_100_messages = hourly(&steps_per_s, 1.0);
        assert!(of_100_messages.may_hide_overload(10) && !of_100_messages.may_hide_overload(9));
        assert!(!hourly(&steps_per_s, 2.0).may_hide_overload(20));
        assert!(!hourly(&steps_per_s, 0.02).may_hide_overload(1));
    }
}
