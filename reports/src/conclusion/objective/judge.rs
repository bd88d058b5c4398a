//! The rules of an objective, for rounds, probes and holds alike.
//!
//! Each condition is a [limit](crate::conclusion::limit) on every measured open phase. A subject must also carry the whole
//! load and keep its promise.

use queuebench_model::{HoldResult, Metric, Model, Shortfall, Subject, Trial, Unit};

use super::{Miss, Objective, ObjectiveVerdict, Verdict};
use crate::{
    conclusion::{
        consumers,
        figures::Figures,
        gate::Slo,
        how_cut,
        limit::{Judge, LimitOutcome, LimitVerdict, Measure, applies},
        statistics::{acknowledged_per_s, measured_as},
        table::{Row, VerdictTable},
    },
    run::{Run, SubjectKind, WarningCode},
    text::{Scale, rate, span},
};

/// One condition in one phase.
pub(super) struct Check<'o> {
    pub(super) condition: &'o Slo,
    pub(super) phase: &'o String,
    /// What the condition's metric means for the subject.
    pub(super) metric: Metric,
    pub(super) verdict: LimitVerdict,
}

impl Check<'_> {
    /// Why it did not pass.
    fn reason(&self) -> String {
        let figure = format!("{} is {}", self.metric.title(), self.verdict.figure(Some(self.metric.unit())));
        self.verdict.reason().into_iter().fold(figure, |figure, reason| format!("{figure}: {reason}"))
    }
}

impl ObjectiveVerdict {
    fn with_reason(verdict: Verdict, reason: String) -> Self {
        Self { verdict, reasons: vec![reason.clone()], miss: Miss { reason, ..Miss::default() } }
    }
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
        table: &VerdictTable,
        subject: &Subject,
        phases: &[String],
    ) -> ObjectiveVerdict {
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
                return ObjectiveVerdict::with_reason(
                    verdict,
                    format!("it passed short trials, but its {}", how_cut(&last)),
                );
            }
            // Only 0.1.2 ended on such a hold, when it was interrupted.
            _ if last.rate_per_s > Some(self.rate_per_s) && run.partial => {
                return ObjectiveVerdict::with_reason(
                    Verdict::CutShort,
                    "the run ended before its soak test at this rate".to_owned(),
                );
            }
            Verdict::Missed => format!("not a soak test of {length}"),
            Verdict::NotJudged => format!("its soak test of {length} proves nothing"),
        };
        let reason = last.reasons.first().cloned().unwrap_or_default();
        // The reason of a figure may end with a general one.
        let mut reasons = last.reasons.clone();
        reasons.retain(|one| !last.reasons.iter().any(|other| other.ends_with(&format!(": {one}"))));
        ObjectiveVerdict {
            verdict,
            reasons: [vec![format!("it passed short trials, but {but}")], reasons].concat(),
            miss: Miss { place: Some("in its soak test".to_owned()), conditions: last.missed, reason },
        }
    }

    pub(super) fn judge_of<'r>(
        &self,
        run: &'r Run,
        table: &'r VerdictTable,
        subject: &'r Subject,
    ) -> Judge<'r> {
        let mut judge =
            Judge::new(run, table, subject, &Vec::from_iter(self.conditions.iter().map(Slo::to_string)));
        judge.worker_limit_per_s = self.worker_limit_per_s;
        judge.counts_hold = false;
        judge
    }

    /// Each condition in each phase that it applies to. A lighter phase than the first cannot reach a least rate.
    pub(super) fn checks<'o>(
        &'o self,
        run: &Run,
        subject: &Subject,
        judge: &Judge<'_>,
        phases: &'o [String],
    ) -> Vec<Check<'o>> {
        let mut all = Vec::new();
        for condition in &self.conditions {
            let metric = judge.figures.meaning(condition.metric());
            let measure = Measure::Metric(metric);
            let phases = if metric.unit() == Unit::PerSecond { &phases[..1] } else { phases };
            for phase in phases.iter().filter(|phase| applies(run, subject, phase, measure)) {
                let verdict = judge.rule(phase, measure, condition.operator(), condition.limit());
                all.push(Check { condition, phase, metric, verdict });
            }
        }
        all
    }

    pub(super) fn verdict_of_trials(
        &self,
        run: &Run,
        table: &VerdictTable,
        subject: &Subject,
        phases: &[String],
    ) -> ObjectiveVerdict {
        if let Some((verdict, reason)) = self.verdict_before_figures(run, subject) {
            return ObjectiveVerdict::with_reason(verdict, reason);
        }
        let judge = self.judge_of(run, table, subject);
        let checks = self.checks(run, subject, &judge, phases);
        let mut reasons = Vec::new();
        let mut miss = None;
        for phase in phases {
            let row = table.row(subject, phase);
            let with = |is_wanted: fn(LimitOutcome) -> bool| {
                checks.iter().filter(move |check| check.phase == phase && is_wanted(check.verdict.outcome))
            };
            let failed = with(|outcome| outcome == LimitOutcome::Failed);
            let conditions = Vec::from_iter(failed.clone().map(|check| check.condition.words()));
            let mut found = Vec::from_iter(failed.map(Check::reason));
            found.extend(self.shortfalls(run, subject, &judge.figures, row, phase));
            if let Some(reason) = found.first().cloned() {
                let cause = consumers::consumer_limit(run, table, subject)
                    .or_else(|| self.where_time_goes(subject, phase));
                found.extend(cause.filter(|cause| !reasons.contains(cause)));
                match judge.excuse(phase, row.doubt) {
                    Some(excuse) if conditions.is_empty() => found.push(excuse.to_owned()),
                    _ => {
                        miss = miss.or(Some(Miss {
                            place: (phases.len() > 1).then(|| format!("in {phase}")),
                            conditions,
                            reason,
                        }))
                    }
                }
            }
            let inconclusive =
                with(|outcome| matches!(outcome, LimitOutcome::Tolerated | LimitOutcome::Inconclusive));
            found.extend(inconclusive.map(Check::reason).filter(|_| subject.cut_round().is_none()));
            if phases.len() > 1
                && let Some(first) = found.first_mut()
            {
                first.insert_str(0, &format!("in {phase}, "));
            }
            reasons.extend(found);
        }
        // Only whole trials show that it does not carry the load.
        let has_whole_trial = subject.trials.iter().any(|trial| trial.cut_short.is_none());
        if let Some(cause) = subject.cut_round()
            && (miss.is_none() || !has_whole_trial)
        {
            reasons.insert(0, cause);
            return ObjectiveVerdict { verdict: Verdict::CutShort, reasons, miss: Miss::default() };
        }
        reasons.extend(subject.not_verified().map(|cause| format!("it is not verified ({cause})")));
        let verdict = match miss {
            Some(_) => Verdict::Missed,
            None if reasons.is_empty() => Verdict::Met,
            None => Verdict::NotJudged,
        };
        ObjectiveVerdict { verdict, reasons, miss: miss.unwrap_or_default() }
    }

    fn verdict_before_figures(&self, run: &Run, subject: &Subject) -> Option<(Verdict, String)> {
        let is_spared = run.has_warning(WarningCode::FaultNotApplied, subject);
        let planned = run.profile.phases.len();
        let is_cut_short = run.partial && subject.trials.iter().all(|trial| trial.phases.len() < planned);
        // A trial that is cut short does not wait for the messages on their way.
        let has_lost = |trial: &Trial| trial.delivery.lost > 0 && trial.cut_short.is_none();
        let kind = SubjectKind::from_subject(subject);
        Some(
            if subject.broke_promise()
                && subject.trials.iter().any(has_lost)
                && let Some(clause) = kind.terms.some_lost
            {
                (Verdict::Missed, clause.to_owned())
            } else if subject.broke_promise() {
                let is_above = run.has_warning(WarningCode::BrokenAboveTheLoad, subject);
                let place = if is_above { " at a higher rate" } else { "" };
                (Verdict::Missed, format!("it broke its {}{place}", run.counted().promise()))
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

    /// The ways in which the subject did not carry the whole load of a phase.
    fn shortfalls(
        &self,
        run: &Run,
        subject: &Subject,
        figures: &Figures<'_>,
        row: &Row,
        phase: &str,
    ) -> Vec<String> {
        let mut found = Vec::new();
        let (mut refused, mut unanswered, mut ended) = (0, 0, 0);
        for (trial, measured) in measured_as(subject, phase) {
            let (refused_here, unanswered_here) = figures.requests_not_carried(trial, measured);
            refused += refused_here;
            unanswered += unanswered_here;
            ended += measured.ended();
        }
        let share = |count: u64| Scale::alone(Unit::Share, count as f64 / ended as f64);
        if refused > 0 {
            found.push(format!("it did not accept {} of the requests", share(refused)));
        } else if unanswered > 0 {
            // A status like 500 leaves a request's fate unknown too.
            let got = if SubjectKind::from_subject(subject).has_url {
                "an error or no answer"
            } else {
                "no answer"
            };
            found.push(format!("{} of the requests got {got}", share(unanswered)));
        }
        // A burst may leave a backlog. A limit on the end-to-end latency says how much.
        let may_queue = run.rate_varies(phase)
            && self.conditions.iter().any(|condition| condition.metric().is_end_to_end());
        if row.lasting_backlog == Some(Shortfall::Producers) {
            found.push(format!(
                "it acknowledged only {}/s",
                rate(acknowledged_per_s(subject, phase).unwrap_or_default())
            ));
        } else if !may_queue && row.lasting_backlog.is_some() {
            let who = SubjectKind::from_subject(subject).terms.finished;
            found.push(match subject.median(phase, Metric::Received) {
                Some(all_per_s) => {
                    let each = all_per_s / run.profile.consumer_groups as f64;
                    format!("{who} only {}/s, so the backlog grew", rate(each))
                }
                None => "the backlog grew".to_owned(),
            });
        }
        found
    }

    /// For a missed end-to-end latency, tells a slow publish from a slow delivery and from the wait for a worker.
    fn where_time_goes(&self, subject: &Subject, phase: &str) -> Option<String> {
        if SubjectKind::from_subject(subject).is_service {
            return None;
        }
        self.conditions.iter().find_map(|condition| {
            let response = condition.metric().until_acknowledged()?;
            let whole = subject
                .median(phase, condition.metric())
                .filter(|us| !condition.operator().holds(*us, condition.limit()))?;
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
                "most of the latency arises {side} the acknowledgement ({} is {part})",
                response.title()
            ))
        })
    }
}
