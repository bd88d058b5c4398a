//! The stored forms of a subject, a trial, a phase and a fault.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::Resources;
use crate::{
    Backlog, Delivery, Durability, Failover, Latency, LoadVerdict, Model, PhaseSummary, Provisioner, Series,
    Settings,
};

/// One system under comparison with its settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Subject {
    /// Unique in the run.
    pub name: String,
    /// Kind of queue or store.
    pub backend: String,
    /// As the server states it.
    pub version: String,
    /// How it was started.
    pub provisioner: Provisioner,
    /// What its acknowledgement survives.
    pub durability: Durability,
    /// Effective settings; those under `server.` are quoted from the server.
    pub settings: Settings,
    /// In the order of rounds.
    pub trials: Vec<Trial>,
    /// Per measured phase, over trials.
    #[serde(default)]
    pub summary: IndexMap<String, PhaseSummary>,
}

/// One pass of the profile over one subject, in a process of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The round, from 0; comparisons pair equal indices.
    pub index: u32,
    /// Place in the order of the round, from 0.
    pub position: u32,
    /// In order of time.
    pub phases: Vec<Phase>,
    /// The ledger's counts and verdict.
    pub delivery: Delivery,
    /// Resource usage.
    pub resources: Resources,
    /// The injected faults.
    #[serde(default)]
    pub faults: Vec<Fault>,
    /// The time series.
    #[serde(default)]
    pub series: Series,
    /// Backlog phases only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Backlog>,
    /// Cluster nodes that were killed, and how the others reacted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deaths: Vec<Failover>,
}

/// A stretch of a trial with one load model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Phase {
    /// From the profile.
    pub name: String,
    /// Open or closed.
    pub model: Model,
    /// Whether its figures count (a warm-up's do not).
    pub measured: bool,
    /// Seconds since the trial's start.
    pub start_s: f64,
    /// Seconds since the trial's start.
    pub end_s: f64,
    /// The planned rate, averaged over the phase; null in a closed phase.
    pub offered_per_s: Option<f64>,
    /// Acknowledged messages per second: those of this phase, or with a backlog those that were acknowledged within it.
    pub achieved_per_s: f64,
    /// The same for the messages that consumers were done with, summed over the groups.
    pub received_per_s: f64,
    /// Messages of this phase rejected by the subject or refused by its client.
    pub errors: u64,
    /// Messages of this phase whose outcome is unknown.
    #[serde(default)]
    pub unknown: u64,
    /// Whether the planned load was offered.
    pub load_verdict: LoadVerdict,
    /// Bound on messages in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
    /// Due time to acknowledgement, or to the timeout of a request that got none.
    pub response_us: Latency,
    /// Actual send to acknowledgement.
    pub service_us: Latency,
    /// Due time to actual send.
    pub schedule_lag_us: Latency,
    /// Due time to receipt by the consumer.
    pub end_to_end_us: Latency,
    /// Figures only some phases have (backlog build, drain, parity).
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub extra: Settings,
}

/// An injected fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// `kill`, `pause`, `restart`, …
    pub kind: String,
    /// What the fault was applied to.
    pub target: String,
    /// Seconds since the trial's start.
    pub start_s: f64,
    /// When the fault ended, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_s: Option<f64>,
}
