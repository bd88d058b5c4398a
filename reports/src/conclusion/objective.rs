//! Judges each subject of a comparison by the objective that `--slo` gave it.

use queuebench_model::{Direction, Interval, StoredObjective, Subject, Verdict};

use crate::{
    conclusion::{Table, gate::Slo, summarize},
    run::Run,
    text::and,
};

pub(super) mod hold;
mod judge;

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

impl Objective {
    /// The objective of a run, if it has one and all its conditions parse.
    pub(super) fn of(run: &Run) -> Option<Self> {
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

    /// The run's statistics must be filled in.
    pub(super) fn judge(&self, run: &Run, table: &Table, subject: &Subject) -> Judgement {
        let phases = self.phases(run);
        let Assessment { verdict, reasons, miss } = self.verdict(run, table, subject, &phases);
        let highest_per_s = subject
            .headroom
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
        self.verdict_of_trials(&alone, &Table::of(&alone), &alone.subjects[0], &self.phases(&alone))
    }

    /// The names of the subjects that meet it.
    pub fn met_by<'r>(&self, run: &'r Run) -> Vec<&'r str> {
        let table = Table::of(run);
        let met =
            run.subjects.iter().filter(|subject| self.judge(run, &table, subject).verdict == Verdict::Met);
        met.map(|subject| subject.name.as_str()).collect()
    }

    pub(crate) fn words(&self) -> String {
        and(&self.conditions.iter().map(Slo::words).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests;
