//! The rules of an objective, for rounds, probes and holds alike.
//!
//! In every measured open phase the median over the trials decides, as it does for a gate. A subject must also carry the
//! whole load and keep its promise.

use queuebench_model::{
    HoldResult, Metric, Model, Phase, Shortfall, Subject, Trial, Unit, recovery::may_hide_outage,
};

use super::{Assessment, Miss, Objective, Verdict, phases_of};
use crate::{
    conclusion::{
        consumers,
        gate::Slo,
        gate::explained::why_not_measured,
        how_cut,
        statistics::{Vote, by_round, peak_per_s},
        table::{ClockDoubt, Omission, Row, Table},
    },
    run::{Run, SubjectKind, WarningCode},
    text::{Scale, range_of_times, rate, span},
};

impl Assessment {
    fn of(verdict: Verdict, reason: String) -> Self {
        Self { verdict, reasons: vec![reason.clone()], miss: Miss { reason, ..Miss::default() } }
    }
}

/// Why the clocks leave a `figure` open, and what to do.
fn because_of_clocks(subject: &Subject, phase: &str, doubt: ClockDoubt, figure: &str) -> String {
    if doubt.error_us().is_infinite() {
        return format!(
            "only the messages that came back to their shard were timed, so {figure}; run it again"
        );
    }
    let advice = if subject.counted(phase).any(|(_, phase)| phase.clocks.is_through_runner) {
        "let the shards reach each other over UDP"
    } else {
        "place the shards closer to each other"
    };
    let error = Scale::alone(Unit::Microseconds, doubt.error_us());
    format!("the shards' clocks are known only within ±{error}, so {figure}; {advice}, or use one shard")
}

impl Objective {
    /// The measured open phases, its own first.
    pub(crate) fn phases(&self, run: &Run) -> Vec<String> {
        let mut phases = run.measured_phases();
        phases.retain(|name| *name != self.phase && run.phases_named(name).all(|it| it.model == Model::Open));
        phases.insert(0, self.phase.clone());
        phases
    }

    /// The verdict of the short trials. If they met the objective, the last hold decides.
    pub(super) fn verdict(
        &self,
        run: &Run,
        table: &Table,
        subject: &Subject,
        phases: &[String],
    ) -> Assessment {
        let short = self.verdict_of_trials(run, table, subject, phases);
        // A hold that missed has shown enough, even if its delivery is not verified.
        let decides = |last: &HoldResult| {
            short.verdict == Verdict::Met
                || (short.verdict, last.verdict) == (Verdict::NotJudged, Some(Verdict::Missed))
        };
        let Some(last) = subject.stages.holds.last().cloned().filter(decides) else {
            return short;
        };
        let (verdict, length) = (last.verdict.unwrap_or(Verdict::Met), span(last.length_s));
        let but = match verdict {
            Verdict::Met => return short,
            Verdict::CutShort => {
                return Assessment::of(
                    verdict,
                    format!("it passed short trials, but its {}", how_cut(&last)),
                );
            }
            // Only 0.1.2 ended on such a hold, when it was interrupted.
            _ if last.rate_per_s > Some(self.rate_per_s) && run.partial => {
                return Assessment::of(
                    Verdict::CutShort,
                    "the run ended before its hold at this rate".to_owned(),
                );
            }
            Verdict::Missed => format!("not a hold of {length}"),
            Verdict::NotJudged => format!("its hold of {length} proves nothing"),
        };
        let reason = last.reasons.first().cloned().unwrap_or_default();
        Assessment {
            verdict,
            reasons: [vec![format!("it passed short trials, but {but}")], last.reasons].concat(),
            miss: Miss { place: Some("in its hold".to_owned()), conditions: last.missed, reason },
        }
    }

    pub(super) fn verdict_of_trials(
        &self,
        run: &Run,
        table: &Table,
        subject: &Subject,
        phases: &[String],
    ) -> Assessment {
        if let Some((verdict, reason)) = self.verdict_before_figures(run, subject) {
            return Assessment::of(verdict, reason);
        }
        let (mut reasons, mut miss) = (Vec::new(), None);
        for phase in phases {
            let row = table.row(subject, phase);
            let (conditions, mut misses) = self.misses(run, subject, row, phase, phases);
            let Some(first) = misses.first_mut() else { continue };
            let place = (phases.len() > 1).then(|| format!("in {phase}"));
            let here = Miss { place, conditions, reason: first.clone() };
            if phases.len() > 1 {
                first.insert_str(0, &format!("in {phase}, "));
            }
            let cause = consumers::consumer_limit(run, table, subject)
                .or_else(|| self.where_time_goes(subject, phase));
            misses.extend(cause.filter(|cause| !reasons.contains(cause)));
            match self.excuse(run, subject, row, phase) {
                Some(excuse) => misses.push(excuse.to_owned()),
                None => miss = miss.or(Some(here)),
            }
            reasons.extend(misses);
        }
        if let Some(cause) = subject.cut_round() {
            // Whole trials show a miss, if they are enough to decide the median.
            if miss.is_none() || !Vote::of(&subject.trials, |trial| trial.cut_short.is_none()).is_most() {
                reasons.insert(0, cause);
                return Assessment { verdict: Verdict::CutShort, reasons, miss: Miss::default() };
            }
        }
        if reasons.is_empty() {
            // A time to recover exists only in the phase of the fault.
            let is_unknown =
                |metric: &Metric| phases.iter().all(|phase| subject.median(phase, *metric).is_none());
            let unknown = self.conditions.iter().map(Slo::metric).filter(is_unknown);
            reasons.extend(unknown.map(|metric| match why_not_measured(subject, &self.phase, metric) {
                Some(why) => format!("{} was not measured, as {why}", metric.title()),
                None => format!("{} was not measured", metric.title()),
            }));
            reasons.extend(self.left_open(table, subject, phases));
            let is_too_fine = |condition: &&Slo| {
                condition.metric() == Metric::Unavailable
                    && !is_unknown(&Metric::Unavailable)
                    && may_hide_outage(subject, &self.phase, condition.limit())
            };
            let too_fine = self.conditions.iter().filter(is_too_fine);
            reasons.extend(too_fine.map(|it| format!("{} is finer than this load can show", it.words())));
        }
        reasons.extend(subject.not_verified().map(|cause| format!("it is not verified ({cause})")));
        let verdict = match miss {
            Some(_) => Verdict::Missed,
            None if reasons.is_empty() => Verdict::Met,
            None => Verdict::NotJudged,
        };
        Assessment { verdict, reasons, miss: miss.unwrap_or_default() }
    }

    /// The conditions whose limit lies within the bounds of a latency.
    fn left_open(&self, table: &Table, subject: &Subject, phases: &[String]) -> Vec<String> {
        let words = |condition: &Slo| {
            let metric = condition.metric();
            let (phase, row, bounds) = phases.iter().find_map(|phase| {
                let row = table.row(subject, phase);
                Some((phase, row, row.bounds(metric).filter(|bounds| condition.is_open(*bounds))?))
            })?;
            let figure = format!("{} is {}", metric.title(), range_of_times(bounds));
            if row.range_of_service(metric).is_none() {
                return Some(because_of_clocks(subject, phase, row.clock_doubt(metric)?, &figure));
            }
            let source =
                if subject.trials.iter().any(Trial::has_results) { "first results" } else { "broker" };
            Some(format!("from its {source} alone, {figure}"))
        };
        self.conditions.iter().filter_map(words).collect()
    }

    fn verdict_before_figures(&self, run: &Run, subject: &Subject) -> Option<(Verdict, String)> {
        let is_spared = run.has_warning(WarningCode::FaultNotApplied, subject);
        let planned = run.profile.phases.len();
        let is_cut_short = run.partial && subject.trials.iter().all(|trial| trial.phases.len() < planned);
        // A trial that is cut short does not wait for the messages on their way.
        let has_lost = |trial: &Trial| trial.delivery.lost > 0 && trial.cut_short.is_none();
        let kind = SubjectKind::of(subject);
        Some(
            if subject.broke_promise()
                && subject.trials.iter().any(has_lost)
                && let Some(clause) = kind.terms.some_lost
            {
                (Verdict::Missed, clause.to_owned())
            } else if subject.broke_promise() {
                (Verdict::Missed, format!("it broke its {}", run.counted().promise()))
            } else if subject.trials.iter().any(has_lost) && kind.has_promise {
                (Verdict::Missed, "it lost acknowledged messages, as its settings allow".to_owned())
            } else if is_cut_short || !subject.summary.contains_key(&self.phase) {
                let has_failed = subject.trials.is_empty() && subject.not_verified().is_some();
                let is_cut = subject.cut_round().is_some() || run.partial && !has_failed;
                let verdict = if is_cut { Verdict::CutShort } else { Verdict::NotJudged };
                (verdict, subject.cut_round().unwrap_or_else(|| "it completed no trial".to_owned()))
            } else if is_spared {
                (Verdict::NotJudged, "it was spared a fault of this load".to_owned())
            } else {
                return None;
            },
        )
    }

    /// The conditions that fail in a phase, and the reasons: their figures, and the ways in which the subject did not
    /// carry its whole load.
    fn misses(
        &self,
        run: &Run,
        subject: &Subject,
        row: &Row,
        phase: &String,
        judged: &[String],
    ) -> (Vec<String>, Vec<String>) {
        let (mut conditions, mut found) = (Vec::new(), Vec::new());
        for condition in self.conditions.iter().filter(|it| phases_of(it, judged).contains(phase)) {
            let metric = condition.metric();
            let range = row.range(metric);
            let is_open = row.bounds(metric).is_some_and(|bounds| condition.is_open(bounds));
            let value = subject.median(phase, metric).filter(|value| !is_open && !condition.holds(*value));
            conditions.extend(value.map(|_| condition.words()));
            if row.omission(metric) == Some(Omission::AfterLoad) {
                let what = if metric == Metric::DrainTime { "backlog" } else { "outage" };
                found.push(format!("its {what} outlasted the phase"));
            } else if let Some(value) = value {
                let figure = range.map_or_else(|| Scale::alone(metric.unit(), value), range_of_times);
                found.push(format!("{} is {figure}", metric.title()));
            }
        }
        let median = |metric| subject.median(phase, metric).unwrap_or_default();
        let limits = |metrics: &[Metric]| self.conditions.iter().any(|it| metrics.contains(&it.metric()));
        let failed = row.failed;
        // `errors` counts only rejections, so a limit on it allows no request to go without an answer.
        let (rejected, others) = match (limits(&[Metric::ErrorShare]), limits(&[Metric::Errors])) {
            (true, _) => (0.0, 0.0),
            (false, true) => (0.0, failed.unanswered),
            (false, false) => (failed.rejected, failed.all),
        };
        if rejected > 0.0 {
            found.push(format!("it did not accept {} of the requests", Scale::alone(Unit::Share, rejected)));
        } else if others > 0.0 {
            found.push(format!("{} of the requests got no answer", Scale::alone(Unit::Share, others)));
        }
        // A burst may leave a backlog. A limit on the end-to-end latency says how much.
        let may_queue = run.rate_varies(phase)
            && self.conditions.iter().any(|condition| condition.metric().is_end_to_end());
        if row.lasting_backlog == Some(Shortfall::Producers) {
            found.push(format!("it acknowledged only {}/s", rate(median(Metric::Throughput))));
        } else if !may_queue && row.lasting_backlog.is_some() {
            let each = median(Metric::Received) / run.profile.consumer_groups as f64;
            let who = SubjectKind::of(subject).terms.finished;
            found.push(format!("{who} only {}/s, so the backlog grew", rate(each)));
        }
        (conditions, found)
    }

    /// Why a miss may not be the subject's. Every latency includes the delays of harness and machine, so these can cause
    /// a miss, but never a pass. They excuse no time that is missed by more than they may have added.
    fn excuse(&self, run: &Run, subject: &Subject, row: &Row, phase: &str) -> Option<&'static str> {
        let is_beyond_workers = |_: &Trial, phase: &Phase| {
            phase.offered_per_s.zip(self.worker_limit_per_s).is_some_and(|(offered, limit)| offered > limit)
        };
        // The workers explain the backlog of a peak that is beyond them.
        let has_too_high_peak = self.worker_limit_per_s.is_some_and(|limit| peak_per_s(run, phase) > limit);
        let delay_us = if has_too_high_peak { row.doubt.stood_still_us } else { row.doubt.delay_us };
        let is_missed_by_more = |condition: &Slo| {
            let metric = condition.metric();
            let time_us = subject
                .median(phase, metric)
                .filter(|_| metric.unit() == Unit::Microseconds && !metric.is_cost());
            let clocks_us = row.clock_doubt(metric).map_or(0.0, ClockDoubt::error_us);
            let without_delay_us = |us: f64| (us - delay_us).max(row.doubt.fastest_us.min(us)) - clocks_us;
            time_us.is_some_and(|us| !condition.holds(us) && without_delay_us(us) > condition.limit())
        };
        if Vote::in_phase(subject, phase, is_beyond_workers).is_most()
            || self.conditions.iter().any(is_missed_by_more)
        {
            None
        } else if row.doubt.is_limited {
            Some("the harness was the limit")
        } else if row.doubt.is_disturbed && SubjectKind::of(subject).sees_its_work {
            // Otherwise that work may be the subject's own.
            Some("the machine was busy with other work")
        } else {
            row.doubt.sent_late.then_some("the harness sent late")
        }
    }

    /// For a missed end-to-end latency, tells a slow publish from a slow delivery and from the wait for a worker.
    fn where_time_goes(&self, subject: &Subject, phase: &str) -> Option<String> {
        if SubjectKind::of(subject).is_behind_broker {
            return None;
        }
        self.conditions.iter().find_map(|condition| {
            let response = condition.metric().until_acknowledged()?;
            let whole = subject.median(phase, condition.metric()).filter(|us| !condition.holds(*us))?;
            let part = subject.median(phase, response)?;
            let waiting =
                if response == Metric::ResponseP50 { Metric::WaitingP50 } else { Metric::WaitingP99 };
            if let Some(waited) = subject.median(phase, waiting).filter(|us| (us - part) * 2.0 > whole)
                && let Some(why) = consumers::why_waiting(subject, phase)
            {
                return Some(format!(
                    "{} is {}: {why}",
                    waiting.title(),
                    Scale::alone(Unit::Microseconds, waited)
                ));
            }
            let side = if part * 2.0 > whole { "before" } else { "after" };
            let part = Scale::alone(Unit::Microseconds, part);
            Some(format!(
                "most of the time passes {side} the acknowledgement ({} is {part})",
                response.title()
            ))
        })
    }

    /// The trials in which all conditions held, and all that count.
    pub(super) fn trials_held(&self, subject: &Subject, judged: &[String]) -> [usize; 2] {
        let mut rounds = by_round(subject, &self.phase, Metric::Throughput);
        let all = rounds.len();
        for condition in &self.conditions {
            let values: Vec<_> = phases_of(condition, judged)
                .iter()
                .map(|phase| by_round(subject, phase, condition.metric()))
                .collect();
            rounds.retain(|round, _| {
                let of_round = values.iter().filter_map(|values| values.get(round));
                of_round.map(|value| condition.holds(*value)).min() == Some(true)
            });
        }
        [rounds.len(), all]
    }
}
