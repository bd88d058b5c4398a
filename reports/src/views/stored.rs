//! What the lists of stored runs keep of each: its answer and its medians, without its trials.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use queuebench_model::{Durability, Metric, PhaseSummary};
use serde::{Deserialize, Serialize};

use crate::{
    conclusion::{
        Concluded, Ending, Mark, Subject,
        sweep::{self, Sweep},
    },
    record::{self, Environment, FORMAT, Verdicts},
    run::Skipped,
    text::{and, distinct, plural},
    words::answer::Answer,
};

/// A stored run without its trials.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredRun {
    #[serde(default)]
    format: String,
    /// Name of its folder.
    pub id: String,
    /// What `--name` called it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// UTC, RFC 3339.
    pub started_at: String,
    /// Ended early.
    #[serde(default)]
    pub partial: bool,
    /// `queues`, `kv`, …
    #[serde(default)]
    pub compared: String,
    /// Only the profile's name.
    profile: ProfileName,
    /// The machine.
    pub environment: Environment,
    /// In the order of the command.
    pub subjects: Vec<StoredSubject>,
    /// Subjects that could not be started.
    #[serde(default)]
    pub skipped: Vec<record::Skipped>,
    /// The run's verdicts.
    #[serde(default)]
    pub verdicts: Verdicts,
    /// The answer's headline.
    #[serde(default)]
    pub headline: String,
    /// Whether there is a report to open.
    #[serde(default)]
    pub has_report: bool,
    conclusion: Ending,
    /// The run itself, or each point of a sweep.
    #[serde(default)]
    pub(crate) points: Vec<StoredPoint>,
}

/// The conditions under which figures were measured. A history joins only equal ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredPoint {
    /// A digest of the load.
    pub(crate) load: String,
    /// The swept values and the faults, in words.
    pub(crate) label: String,
    /// By subject.
    pub(crate) durability: BTreeMap<String, Durability>,
    /// By phase, the key of the p95 that the answer gives.
    #[serde(default)]
    latency_metrics: BTreeMap<String, String>,
    #[serde(default)]
    limits: Vec<StoredLimit>,
    /// In a sweep, its folder below the sweep's and its figures.
    pub(crate) own: Option<(String, Vec<StoredSubject>)>,
}

/// A subject's strictest limit on a metric of a phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredLimit {
    subject: String,
    phase: String,
    /// Its key.
    metric: String,
    pub(crate) value: f64,
    /// Whether the median missed it.
    pub(crate) is_missed: bool,
}

fn limits_of(run: &Concluded) -> Vec<StoredLimit> {
    let mut all = Vec::new();
    for (metric, phase) in run.limited_metrics() {
        for subject in &run.subjects {
            let Some(value) = run.strictest_limit(subject, &phase, metric) else { continue };
            all.push(StoredLimit {
                subject: subject.name.clone(),
                phase: phase.clone(),
                metric: metric.key().into_owned(),
                value,
                is_missed: run.mark(subject, &phase, metric) == Mark::Missed,
            });
        }
    }
    all
}

impl StoredPoint {
    fn from_run(run: &Concluded, values: Option<String>) -> Self {
        let faults = distinct(run.trials().flat_map(|trial| &trial.faults).map(|fault| fault.name()));
        let faults = (!faults.is_empty()).then(|| format!("with {}", and(&faults)));
        let with_metric = |phase: String| {
            let key = run.latency_metric(&phase).key().into_owned();
            (phase, key)
        };
        Self {
            latency_metrics: run.measured_phases().into_iter().map(with_metric).collect(),
            load: run.load_id(),
            label: values.into_iter().chain(faults).collect::<Vec<_>>().join(", "),
            durability: run.subjects.iter().map(|it| (it.name.clone(), it.durability)).collect(),
            limits: limits_of(run),
            own: None,
        }
    }

    pub(crate) fn limit(&self, subject: &str, phase: &str, metric: Metric) -> Option<&StoredLimit> {
        self.limits
            .iter()
            .find(|limit| limit.subject == subject && limit.phase == phase && limit.metric == metric.key())
    }

    /// The p95 that the answer gives for a phase. A run that a caller has deserialized from a record has only its `summary`.
    pub(crate) fn latency_metric(&self, phase: &str, summary: &PhaseSummary) -> Metric {
        match self.latency_metrics.get(phase).and_then(|key| key.parse().ok()) {
            Some(metric) => metric,
            None if summary.contains_key(&*Metric::EndToEndP95.key()) => Metric::EndToEndP95,
            None => Metric::ResponseP95,
        }
    }
}

fn subjects_of(run: &Concluded) -> Vec<StoredSubject> {
    let stored = |it: &Subject| StoredSubject {
        name: it.name.clone(),
        version: it.version.clone(),
        summary: it.summary.clone(),
    };
    run.subjects.iter().map(stored).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct ProfileName {
    #[serde(default)]
    name: String,
}

/// A subject of a stored run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredSubject {
    /// Its name.
    pub name: String,
    /// As the server stated it.
    pub version: String,
    /// Per measured phase.
    #[serde(default)]
    pub summary: IndexMap<String, PhaseSummary>,
}

impl StoredRun {
    pub(crate) fn from_run(run: &Concluded, sweep: Option<&Sweep>) -> Self {
        let points = sweep.map(|sweep| {
            let stored = |point: &sweep::Point| StoredPoint {
                own: Some((point.folder.clone(), subjects_of(&point.run))),
                ..StoredPoint::from_run(&point.run, Some(sweep::label(&sweep.axes, &point.values)))
            };
            sweep.points.iter().map(stored).collect()
        });
        let (ending, answer) = match sweep {
            Some(sweep) => (sweep.conclusion().ending, sweep.answer()),
            None => (run.conclusion().ending, Answer::from_run(run)),
        };
        let skipped =
            |one: &Skipped| record::Skipped { subject: one.subject.clone(), reason: one.reason.clone() };
        Self {
            points: points.unwrap_or_else(|| vec![StoredPoint::from_run(run, None)]),
            conclusion: ending,
            headline: answer.headline,
            subjects: subjects_of(run),
            profile: ProfileName { name: run.profile.name.clone() },
            format: FORMAT.to_owned(),
            id: run.id.clone(),
            name: run.name.clone(),
            started_at: run.started_at.clone(),
            partial: run.partial,
            compared: run.compared.clone(),
            environment: run.environment.clone(),
            skipped: run.skipped.iter().map(skipped).collect(),
            verdicts: run.verdicts.clone(),
            has_report: false,
        }
    }

    /// How it ended, in a word or two.
    pub(crate) fn state(&self) -> &'static str {
        self.conclusion.label()
    }

    /// The names of its subjects, also those of a sweep's points.
    pub(crate) fn subject_names(&self) -> Vec<&str> {
        let of_points = self.points.iter().flat_map(|point| &point.own).flat_map(|(_, subjects)| subjects);
        distinct(self.subjects.iter().chain(of_points).map(|subject| &subject.name))
    }

    /// The profile's name.
    pub fn profile(&self) -> &str {
        &self.profile.name
    }

    /// The machine in a few words, the same for every run on it.
    pub fn machine(&self) -> String {
        let Environment { cpu_model, cores, .. } = &self.environment;
        format!("{cpu_model}, {}", plural(*cores as usize, "core"))
    }
}

/// Conditions on stored runs; an empty filter matches every run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Filter {
    /// Name of the profile.
    pub profile: Option<String>,
    /// Name of a subject that was measured.
    pub subject: Option<String>,
    /// Part of the machine's name.
    pub machine: Option<String>,
    /// The earliest start, as a prefix of an RFC 3339 timestamp.
    pub since: Option<String>,
}

impl Filter {
    /// Whether a run meets all conditions.
    pub fn matches(&self, run: &StoredRun) -> bool {
        let is = |wanted: &Option<String>, of: &dyn Fn(&str) -> bool| wanted.as_deref().is_none_or(of);
        is(&self.profile, &|name| run.profile() == name)
            && is(&self.subject, &|name| run.subject_names().contains(&name))
            && is(&self.machine, &|part| run.machine().contains(part))
            && is(&self.since, &|moment| run.started_at.as_str() >= moment)
    }
}
