//! Judges each subject of a comparison by the objective that `--slo` gave it.

use queuebench_model::{Interval, Metric, StoredObjective, Subject, Verdict};

use crate::{
    conclusion::{
        VerdictTable,
        figures::Reading,
        gate::{Slo, left_out},
        limit::{Judge, LimitOutcome},
        summarize,
    },
    run::Run,
    text::and,
};

pub(super) mod hold;
mod judge;

use judge::Check;

/// The folder, within the run's, of the search for headroom.
pub const HEADROOM_FOLDER: &str = "headroom";

/// What every subject of a run should meet.
#[derive(Clone, Debug, PartialEq)]
pub struct Objective {
    /// All must hold.
    pub conditions: Vec<Slo>,
    /// The open phase that cost, headroom and hold refer to. The conditions apply to the other open phases too.
    pub phase: String,
    pub rate_per_s: f64,
    /// The rate that keeps all workers busy, if consumers work.
    pub worker_limit_per_s: Option<f64>,
}

/// A verdict with its causes.
#[derive(Debug)]
pub struct ObjectiveVerdict {
    pub verdict: Verdict,
    /// Why the objective is not met.
    pub reasons: Vec<String>,
    pub miss: Miss,
}

/// What a subject missed first, and where.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Miss {
    /// Like `in burst` or `in its hold`; `None` if there is only one place.
    pub(crate) place: Option<String>,
    /// In words. Empty if they all held.
    pub conditions: Vec<String>,
    /// The first reason there.
    pub(crate) reason: String,
}

/// How one subject did.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ObjectiveResult {
    pub(crate) verdict: Verdict,
    /// Why the objective is not met.
    pub(crate) reasons: Vec<String>,
    pub(crate) miss: Miss,
    /// The highest rate that it may claim, if it meets the objective and the run searched.
    pub(crate) highest_per_s: Option<f64>,
    /// The trials in which all conditions held, and all that count.
    pub(crate) trials: [usize; 2],
    /// For each condition, its figure in the phase in which that is worst.
    pub(crate) worst: Vec<Option<Worst>>,
    /// Says which failed messages or trials a condition does not hold against it.
    pub(crate) left_out: Option<String>,
    /// Whether a trial was set aside, and another in its place may decide the objective.
    pub(crate) wants_repeat: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Worst {
    pub(crate) phase: String,
    /// The median of the trials, as they measured it.
    pub(crate) measured: Option<Interval>,
    /// The figure of the trial or part that did not meet the limit, if that is another one.
    pub(crate) judged: Option<Reading>,
}

impl Worst {
    fn among_checks(subject: &Subject, checks: &[Check<'_>], condition: &Slo) -> Option<Self> {
        let own =
            checks.iter().filter(|check| check.condition == condition && check.verdict.reading.is_known());
        let Check { phase, metric, verdict, .. } =
            own.max_by(|a, b| a.verdict.reading.range[0].total_cmp(&b.verdict.reading.range[0]))?;
        let measured = subject.figure(phase, *metric);
        let reading = &verdict.reading;
        let is_other = verdict.outcome != LimitOutcome::Passed
            && (reading.has_failed() || reading.value != measured.map(|figure| figure.median));
        Some(Self { phase: (*phase).clone(), measured, judged: is_other.then(|| reading.clone()) })
    }
}

fn what_is_left_out(run: &Run, subject: &Subject, checks: &[Check<'_>]) -> Option<String> {
    let with_failures = checks.iter().max_by_key(|check| check.verdict.reading.left_out)?;
    let unit = Some(with_failures.metric.unit());
    let (check, note) = match left_out(run, unit, with_failures.verdict.reading.left_out) {
        Some(note) => (with_failures, note),
        None => checks.iter().find_map(|check| Some((check, check.verdict.set_aside.clone()?)))?,
    };
    Some(format!("`{}` judges {}, {note}", check.condition.words(), subject.name))
}

/// The trials in which all conditions held, and all that count.
fn trials_held(judge: &Judge<'_>, checks: &[Check<'_>], phase: &str) -> [usize; 2] {
    let mut rounds =
        Vec::from_iter(judge.rounds(phase, Metric::Throughput).into_iter().map(|(round, _)| round));
    let all = rounds.len();
    for Check { condition, phase, metric, .. } in checks {
        for (round, reading) in judge.rounds(phase, *metric) {
            if !condition.operator().must_hold(reading.range, condition.limit()) {
                rounds.retain(|other| *other != round);
            }
        }
    }
    [rounds.len(), all]
}

impl Objective {
    /// The objective of a run, if it has one and all its conditions parse.
    pub(super) fn from_run(run: &Run) -> Option<Self> {
        let StoredObjective { conditions, phase, rate_per_s, worker_limit_per_s } =
            run.subjects.first()?.objective.clone()?;
        let conditions = conditions.iter().map(|text| text.parse().ok()).collect::<Option<_>>()?;
        Some(Self { conditions, phase, rate_per_s, worker_limit_per_s })
    }

    /// Records it for a subject.
    pub fn describe(&self, subject: &mut Subject) {
        let Self { conditions, phase, rate_per_s, worker_limit_per_s } = self.clone();
        let conditions = conditions.iter().map(ToString::to_string).collect();
        subject.objective = Some(StoredObjective { conditions, phase, rate_per_s, worker_limit_per_s });
    }

    pub(super) fn judge(&self, run: &Run, table: &VerdictTable, subject: &Subject) -> ObjectiveResult {
        let phases = self.phases(run);
        let ObjectiveVerdict { verdict, reasons, miss } = self.verdict(run, table, subject, &phases);
        let highest_per_s = subject
            .headroom
            .and_then(|(highest, _)| highest)
            .filter(|highest| verdict == Verdict::Met && *highest >= self.rate_per_s);
        let judge = self.judge_of(run, table, subject);
        let checks = self.checks(run, subject, &judge, &phases);
        ObjectiveResult {
            verdict,
            reasons,
            miss,
            highest_per_s,
            trials: trials_held(&judge, &checks, &self.phase),
            left_out: what_is_left_out(run, subject, &checks),
            wants_repeat: verdict == Verdict::NotJudged
                && checks.iter().any(|check| check.verdict.wants_repeat),
            worst: self
                .conditions
                .iter()
                .map(|condition| Worst::among_checks(subject, &checks, condition))
                .collect(),
        }
    }

    /// Judges a probe or a hold by the rules of any run. `alone` has one subject with that one trial.
    pub fn judge_trial(&self, mut alone: Run) -> ObjectiveVerdict {
        let table = summarize(&mut alone);
        self.verdict_of_trials(&alone, &table, &alone.subjects[0], &self.phases(&alone))
    }

    /// The names of the subjects that meet it.
    pub fn met_by<'r>(&self, run: &'r Run, table: &VerdictTable) -> Vec<&'r str> {
        let met =
            run.subjects.iter().filter(|subject| self.judge(run, table, subject).verdict == Verdict::Met);
        met.map(|subject| subject.name.as_str()).collect()
    }

    pub(crate) fn words(&self) -> String {
        and(&self.conditions.iter().map(Slo::words).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests;
