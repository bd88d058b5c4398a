//! The record of a run, `result.json`, format `queuebench.run/1`.
//!
//! Every duration has its unit in the key. Keys that every record has are null when there is no value; keys that only
//! some runs, phases or windows have are omitted. New keys are optional for readers, so a record of an earlier minor
//! version always loads. A record of another major version is rejected with an error that names both versions.
//! Latencies are recorded in nanoseconds (`histograms.hlog`) and stated in microseconds here.

use serde::{Deserialize, Serialize};

mod environment;
pub(crate) mod folder;
mod gate;

pub use environment::{ContainerEngine, Environment};
pub use gate::{AgainstBaseline, AskedGate, BaselineFigure, GateResult};
pub use queuebench_model::{
    Backlog, Capacity, CapacityLimit, CapacitySearch, Delivery, DeliveryVerdict, Durability, Failover,
    Interval, Latency, LoadVerdict, Model, Outcome, PhaseSummary, Probe, ProbeKind, Promise, Provisioner,
    Series, Settings, Window,
    format::{Fault, Phase, Resources, Subject, Trial, Usage},
};

/// The `format` of records that this version writes.
pub const FORMAT: &str = "queuebench.run/1";

/// One run: all trials of all subjects, one folder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// Always [`FORMAT`] when written by this version.
    pub format: String,
    /// The name of the run's folder.
    pub id: String,
    /// UTC, RFC 3339.
    pub started_at: String,
    /// UTC, RFC 3339; null while the run goes on or when it was killed.
    pub finished_at: Option<String>,
    /// The run ended early or partly failed; the record holds only what was measured.
    #[serde(default)]
    pub partial: bool,
    /// What was compared: `queues`, `pipeline`, `kv`, `cluster`.
    #[serde(default)]
    pub compared: String,
    /// The command line that repeats this run.
    pub command: String,
    /// Seed of payloads, keys, arrivals and trial order.
    pub seed: u64,
    /// The effective profile, as JSON of the TOML.
    pub profile: serde_json::Value,
    /// The machine.
    pub environment: Environment,
    /// One entry per subject, in the order of the command.
    pub subjects: Vec<Subject>,
    /// Paired comparisons between subjects.
    #[serde(default)]
    pub comparisons: Vec<Comparison>,
    /// Subjects that were asked for and could not be started.
    #[serde(default)]
    pub skipped: Vec<Skipped>,
    /// Reasons to doubt the figures.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The result of the capacity search, if the run was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<CapacitySearch>,
    /// The gates that the user gave. A record before 0.2.0 has only their results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<AskedGate>,
    /// The gate results, if gates were given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<GateResult>,
    /// The harness's own cost, measured against the null subject in this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration: Option<Calibration>,
    /// The run's overall verdicts.
    #[serde(default)]
    pub verdicts: Verdicts,
}

impl Run {
    /// The subject of that name.
    pub(crate) fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.name == name)
    }
}

/// Ratio of two subjects on one metric, paired by round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// A key of [`PhaseSummary`], for instance `response_p95_us`.
    pub metric: String,
    /// The phase's name.
    pub phase: String,
    /// Subject in the numerator.
    pub a: String,
    /// Subject in the denominator.
    pub b: String,
    /// `a / b`, the median over rounds.
    pub ratio: f64,
    /// Interval of the ratio, from the ranks of the trials; null with fewer than three rounds.
    pub ci95: Option<[f64; 2]>,
    /// How `a` compares with `b`.
    pub verdict: ComparisonVerdict,
}

/// How the first subject compares with the second, judged by the interval of their ratio.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComparisonVerdict {
    /// Better by more than the noise threshold.
    Better,
    /// Worse by more than the noise threshold.
    Worse,
    /// No difference could be shown.
    Same,
    /// Fewer than three rounds, the harness capped the lower of two rates, or a setting of the harness may explain the difference.
    NotEnoughData,
}

/// A reason to doubt a figure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// Stable, kebab-case: `durability-differs`, `generator-limited`, …
    pub code: String,
    /// The subject concerned, if the warning is about a single one.
    pub subject: Option<String>,
    /// One or two sentences for a person.
    pub text: String,
}

/// The verdicts of a run, over all subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdicts {
    /// `kept` or `violated`; null when nothing was measured, or a subject is [not verified](Run::outcome).
    pub delivery: Option<DeliveryVerdict>,
    /// For a recorded history: `linearizable`, `violated` or `undecided`; null without one.
    pub consistency: Option<String>,
    /// `passed` or `failed`; null when no gates were given.
    pub gate: Option<String>,
}

/// A subject that was asked for and could not be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// Its name.
    pub subject: String,
    /// What was tried, and why it failed.
    pub reason: String,
}

/// The harness's own cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Calibration {
    /// Rate offered to the null subject.
    pub offered_per_s: f64,
    /// Due to actual send.
    pub schedule_lag_p50_us: f64,
    /// Due to actual send.
    pub schedule_lag_p99_us: f64,
    /// CPU per message of pacer, producer, ledger, recorder and consumer at that rate. Up to 0.1.3 it was mostly
    /// that of a closed phase.
    pub cpu_us_per_message: f64,
    /// Closed model, messages per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_per_s: Option<f64>,
    /// The share of the cores that other processes used meanwhile. No server had any load of ours then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_share: Option<f64>,
}
