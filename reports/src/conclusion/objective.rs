//! Judges each subject of a comparison by the objective that `--slo` gave it.
//!
//! The objective and the result of the search for headroom are keys of `Subject::settings`.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    conclusion::{gate::Slo, summarize},
    record::{Capacity, CapacityLimit, Interval, Run, Subject},
    statistics::{Direction, Metric},
    text::and,
};

mod hold;
mod judge;

pub use crate::facts::Verdict;

const CONDITIONS: &str = "objective.slo";
const PHASE: &str = "objective.phase";
const RATE: &str = "objective.rate_per_s";
const WORKER_LIMIT: &str = "objective.worker_limit_per_s";
const HIGHEST: &str = "objective.highest_per_s";
const LIMITED_BY: &str = "objective.limited_by";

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
pub struct Assessment {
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
pub(crate) struct Judgement {
    pub(crate) verdict: Verdict,
    /// Why the objective is not met.
    pub(crate) reasons: Vec<String>,
    pub(crate) miss: Miss,
    /// The highest rate that it may claim, if it meets the objective and the run searched.
    pub(crate) highest_per_s: Option<f64>,
    /// The trials in which all conditions held, and all that count.
    pub(crate) trials: [usize; 2],
    /// For each condition, the phase in which its metric is worst, with that figure.
    pub(crate) worst: Vec<Option<(String, Interval)>>,
}

/// Of the `judged` phases, the one in which a condition's metric is worst, with its figure.
fn worst(subject: &Subject, condition: &Slo, judged: &[String]) -> Option<(String, Interval)> {
    let figure = |phase: &String| Some((phase.clone(), subject.figure(phase, condition.metric())?));
    phases_of(condition, judged).iter().filter_map(figure).max_by(|a, b| a.1.median.total_cmp(&b.1.median))
}

/// Those of the judged phases that a condition applies to. A lighter phase cannot reach a least rate.
fn phases_of<'p>(condition: &Slo, judged: &'p [String]) -> &'p [String] {
    if condition.metric().better() == Direction::Higher { &judged[..1] } else { judged }
}

/// Records what the search for headroom found.
pub fn set_headroom(subject: &mut Subject, found: &Capacity) {
    subject.settings.insert(HIGHEST.to_owned(), json!(found.highest_per_s));
    subject.settings.insert(LIMITED_BY.to_owned(), json!(found.limited_by));
}

/// The highest rate that met the objective, and what ended the search; `None` without a search.
pub(crate) fn headroom(subject: &Subject) -> Option<(Option<f64>, CapacityLimit)> {
    let limited_by = CapacityLimit::deserialize(subject.settings.get(LIMITED_BY)?).ok()?;
    Some((subject.settings.get(HIGHEST).and_then(Value::as_f64), limited_by))
}

impl Objective {
    /// The objective of a run, if it has one.
    pub(super) fn of(run: &Run) -> Option<Self> {
        let settings = &run.subjects.first()?.settings;
        let conditions = settings.get(CONDITIONS)?.as_array()?.iter().map(|text| text.as_str()?.parse().ok());
        Some(Self {
            conditions: conditions.collect::<Option<_>>()?,
            phase: settings.get(PHASE)?.as_str()?.to_owned(),
            rate_per_s: settings.get(RATE)?.as_f64()?,
            worker_limit_per_s: settings.get(WORKER_LIMIT).and_then(Value::as_f64),
        })
    }

    /// Whether the run has an objective that does not decode.
    pub(super) fn is_unreadable(run: &Run) -> bool {
        let is_stored = run.subjects.first().is_some_and(|subject| subject.settings.contains_key(CONDITIONS));
        is_stored && Self::of(run).is_none()
    }

    /// Records it for a subject.
    pub fn describe(&self, subject: &mut Subject) {
        let conditions: Value = self.conditions.iter().map(ToString::to_string).collect();
        let facts = [(CONDITIONS, conditions), (PHASE, json!(self.phase)), (RATE, json!(self.rate_per_s))];
        let limit = self.worker_limit_per_s.map(|limit| (WORKER_LIMIT, json!(limit)));
        subject.settings.extend(facts.into_iter().chain(limit).map(|(key, value)| (key.to_owned(), value)));
    }

    /// The run's statistics must be filled in.
    pub(super) fn judge(&self, run: &Run, subject: &Subject) -> Judgement {
        let phases = self.phases(run);
        let Assessment { verdict, reasons, miss } = self.verdict(run, subject, &phases);
        let highest_per_s = headroom(subject)
            .and_then(|(highest, _)| highest)
            .filter(|highest| verdict == Verdict::Met && *highest >= self.rate_per_s);
        Judgement {
            verdict,
            reasons,
            miss,
            highest_per_s,
            trials: self.trials_held(subject, &phases),
            worst: self.conditions.iter().map(|condition| worst(subject, condition, &phases)).collect(),
        }
    }

    /// Judges a probe or a hold by the rules of any run. `alone` has one subject with that one trial.
    pub fn judge_trial(&self, mut alone: Run) -> Assessment {
        summarize(&mut alone);
        self.verdict_of_trials(&alone, &alone.subjects[0], &self.phases(&alone))
    }

    /// The names of the subjects that meet it.
    pub fn met_by<'r>(&self, run: &'r Run) -> Vec<&'r str> {
        let met = run.subjects.iter().filter(|subject| self.judge(run, subject).verdict == Verdict::Met);
        met.map(|subject| subject.name.as_str()).collect()
    }

    pub(crate) fn words(&self) -> String {
        and(&self.conditions.iter().map(Slo::words).collect::<Vec<_>>())
    }

    pub(crate) fn median(&self, subject: &Subject, metric: Metric) -> Option<f64> {
        Some(subject.figure(&self.phase, metric)?.median)
    }
}

#[cfg(test)]
mod tests;
