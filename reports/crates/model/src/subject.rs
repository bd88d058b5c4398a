//! One system under comparison: its settings, its trials, and what all stages of a run showed of it.

use indexmap::IndexMap;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{Fault, Metric, Outcome, Phase, Settings, Trial, format::Recorded};

mod capacity;
mod curve;
mod deployment;
mod hold;
mod setup;
mod stages;

pub use capacity::{Capacity, CapacityLimit, CapacitySearch, Probe, ProbeKind};
pub use curve::{CurveRecord, RateStep, StepLimit};
pub use deployment::Deployment;
pub use hold::{Drift, Hold, Quantity, Step, Trend};
pub use setup::{DurabilityFacts, Setup, When};
pub use stages::{HoldResult, Stage, StageLedger, Stages, Verdict};

/// [`format::Subject`](crate::format::Subject) explains the first fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Subject {
    pub name: String,
    pub backend: String,
    pub version: String,
    pub provisioner: Provisioner,
    pub durability: Durability,
    /// As the client and the server name them.
    pub settings: Settings,
    pub trials: Vec<Trial>,
    pub summary: IndexMap<String, PhaseSummary>,

    pub flushing: Option<When>,
    pub replication: Option<When>,
    pub replicas: Option<u64>,
    /// Whether the durability class is the user's word, because the server does not tell it.
    pub is_durability_stated: bool,
    /// How long a flush takes in the folder of its data.
    pub flush_time_us: Option<f64>,
    pub setup: Setup,
    pub deployment: Deployment,
    /// The other subjects that used its servers.
    pub shares_server_with: Vec<String>,
    /// Like `ssh`, if its load came from other machines.
    pub load_platform: Option<String>,
    /// How long it warmed up, and whether it had settled by then.
    pub warm_up: Option<(f64, bool)>,
    /// The swept keys that are settings of other subjects only.
    pub ignored_keys: Vec<String>,
    pub objective: Option<StoredObjective>,
    /// The rate that keeps all workers busy, if consumers work. A record before 0.1.9 has it only in an objective.
    pub worker_limit_per_s: Option<f64>,
    /// The highest rate that met the objective, and what ended the search; `None` without a search.
    pub headroom: Option<(Option<f64>, CapacityLimit)>,
    /// Empty if the run measured no curve.
    pub curve: CurveRecord,
    /// The figures of its last hold.
    pub hold: Option<Hold>,
    pub stages: Stages,
    /// Where and how a trial that gives it no figures broke the promise, like `at 200/s: 5 messages were corrupted`.
    pub broken_elsewhere: Option<String>,
    /// Why such a trial is not verified.
    pub not_verified_elsewhere: Option<String>,
    /// The gates and conditions that allow messages to fail, as far as the record does not have them otherwise.
    pub allowances: Vec<String>,
    pub recorded: Recorded,
}

/// An objective with its conditions as the user wrote them.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredObjective {
    pub conditions: Vec<String>,
    pub phase: String,
    pub rate_per_s: f64,
    pub worker_limit_per_s: Option<f64>,
}

/// Metric name (`throughput_per_s`, `response_p95_us`, …) to its median and interval.
pub type PhaseSummary = IndexMap<String, Interval>;

/// A median over trials. A percentile that reaches the failed messages is infinite, which a record has as null.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Interval {
    /// Over trials.
    #[serde(deserialize_with = "number_or_failed")]
    pub median: f64,
    /// Bootstrap, 95 %; null with fewer than three trials.
    #[serde(default, deserialize_with = "numbers_or_failed")]
    pub ci95: Option<[f64; 2]>,
    /// Number of trials behind it.
    pub trials: u32,
}

impl Interval {
    /// `None` if it has failed. It has no interval if some trials have.
    pub fn as_number(self) -> Option<Self> {
        let ci95 = self.ci95.filter(|[_, highest]| highest.is_finite());
        self.median.is_finite().then_some(Self { ci95, ..self })
    }
}

fn number_or_failed<'de, D: Deserializer<'de>>(source: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(source)?.unwrap_or(f64::INFINITY))
}

fn numbers_or_failed<'de, D: Deserializer<'de>>(source: D) -> Result<Option<[f64; 2]>, D::Error> {
    let ends = Option::<[Option<f64>; 2]>::deserialize(source)?;
    Ok(ends.map(|ends| ends.map(|end| end.unwrap_or(f64::INFINITY))))
}

/// How a subject was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Provisioner {
    /// Inside the harness's process.
    Embedded,
    /// In a container.
    Docker,
    /// As a child process.
    Native,
    /// Not by the harness; it runs at a given address.
    External,
}

/// What an acknowledgement survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Nothing.
    Volatile,
    /// A crash of the server process.
    ProcessCrash,
    /// The loss of power.
    PowerLoss,
    /// The loss of any one node with its disk.
    NodeLoss,
}

impl Subject {
    /// A subject of which nothing else is known so far.
    pub fn new(name: &str, backend: &str, provisioner: Provisioner, durability: Durability) -> Self {
        Self {
            name: name.to_owned(),
            backend: backend.to_owned(),
            version: String::new(),
            provisioner,
            durability,
            settings: Settings::new(),
            trials: Vec::new(),
            summary: IndexMap::new(),
            flushing: None,
            replication: None,
            replicas: None,
            is_durability_stated: false,
            flush_time_us: None,
            setup: Setup::default(),
            deployment: Deployment::default(),
            shares_server_with: Vec::new(),
            load_platform: None,
            warm_up: None,
            ignored_keys: Vec::new(),
            objective: None,
            worker_limit_per_s: None,
            headroom: None,
            curve: CurveRecord::default(),
            hold: None,
            stages: Stages::default(),
            broken_elsewhere: None,
            not_verified_elsewhere: None,
            allowances: Vec::new(),
            recorded: Recorded::default(),
        }
    }

    /// The phases of all its trials.
    pub fn phases(&self) -> impl Iterator<Item = &Phase> {
        self.trials.iter().flat_map(|trial| &trial.phases)
    }

    /// The phases of that name that are not left out, with their trials.
    pub fn counted(&self, name: &str) -> impl Iterator<Item = (&Trial, &Phase)> {
        let all = self.trials.iter().filter_map(move |trial| Some((trial, trial.phase(name)?)));
        all.filter(|(_, phase)| !phase.is_left_out)
    }

    /// The faults of all its trials.
    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.trials.iter().flat_map(|trial| &trial.faults)
    }

    /// A metric's summary in a phase; `None` if it was not measured, or has failed.
    pub fn figure(&self, phase: &str, metric: Metric) -> Option<Interval> {
        self.summarized(phase, metric)?.as_number()
    }

    /// Whether a percentile reaches the failed messages in the median trial.
    pub fn has_failed(&self, phase: &str, metric: Metric) -> bool {
        self.summarized(phase, metric).is_some_and(|figure| figure.median.is_infinite())
    }

    /// Whether it does so at the upper end of its interval.
    pub fn has_failed_trials(&self, phase: &str, metric: Metric) -> bool {
        let interval = self.summarized(phase, metric).and_then(|figure| figure.ci95);
        interval.is_some_and(|[_, highest]| highest.is_infinite())
    }

    fn summarized(&self, phase: &str, metric: Metric) -> Option<Interval> {
        self.summary.get(phase)?.get(&*metric.key()).copied()
    }

    pub fn median(&self, phase: &str, metric: Metric) -> Option<f64> {
        Some(self.figure(phase, metric)?.median)
    }

    pub fn is_embedded(&self) -> bool {
        self.provisioner == Provisioner::Embedded
    }

    /// Whether any signal of the machine's disturbance was measured during its trials.
    pub fn is_metered(&self) -> bool {
        self.phases()
            .flat_map(|phase| &phase.disturbance)
            .any(|found| found.disturbed || found.whole.shares().next().is_some())
    }

    /// The worst of all its trials; `None` if it had none. A trial that failed is not verified.
    pub fn outcome(&self) -> Option<Outcome> {
        if self.broke_promise() {
            return Some(Outcome::Broken);
        }
        let causes = self.not_verified_elsewhere.iter().chain(self.recorded.unreadable_proof.first());
        self.trials.iter().map(Trial::outcome).chain(causes.cloned().map(Outcome::NotVerified)).max()
    }

    /// Whether any trial violated a guarantee.
    pub fn broke_promise(&self) -> bool {
        self.broken_elsewhere.is_some() || self.trials.iter().any(Trial::is_broken)
    }

    /// Why it is not verified, if that is its outcome.
    pub fn not_verified(&self) -> Option<String> {
        self.outcome()?.cause().map(str::to_owned)
    }

    /// Keeps the first such text.
    pub fn add_broken_elsewhere(&mut self, text: &str) {
        self.broken_elsewhere.get_or_insert_with(|| first_line(text));
    }

    /// Keeps the first such text.
    pub fn add_not_verified_elsewhere(&mut self, text: &str) {
        self.not_verified_elsewhere.get_or_insert_with(|| first_line(text));
    }
}

/// Further lines quote a log.
fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}
