//! Results of a capacity search: at which rates the objective held, at which it failed, and why.

use serde::{Deserialize, Serialize};

use crate::{Latency, LoadVerdict};

/// A search for the highest rate that meets an objective, over all subjects of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CapacitySearch {
    /// The conditions, as given; all of them have to hold, and every message has to arrive.
    pub slo: Vec<String>,
    /// Lowest and highest rate that may be tried.
    pub bounds_per_s: [f64; 2],
    /// Target precision of the limit, as a fraction of the rate.
    pub precision: f64,
    /// Number of confirmation trials; a rate counts when most of them meet the objective.
    pub confirmations: u32,
    /// The result per subject, in the order of the command.
    pub subjects: Vec<Capacity>,
}

/// The search result for one subject.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Capacity {
    /// Its name.
    pub subject: String,
    /// The highest confirmed rate that met the objective; absent if none did. For an aborted search, the highest rate
    /// that met it, confirmed or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub highest_per_s: Option<f64>,
    /// 95 % confidence interval of the limit; absent if no rate passed, no rate failed, or the record is from an
    /// earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_ci95: Option<[f64; 2]>,
    /// What limited the rate.
    pub limited_by: CapacityLimit,
    /// Every trial of the search, in order of time.
    pub probes: Vec<Probe>,
}

/// What limited the rate that a search found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CapacityLimit {
    /// The objective failed at higher rates.
    Slo,
    /// The harness could not offer more; the subject may sustain more.
    Harness,
    /// The search reached its upper bound; the subject may sustain more.
    UpperBound,
    /// The search ran out of time; the subject may sustain more.
    Time,
}

/// One trial of a search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Probe {
    /// The search step that it belongs to.
    pub kind: ProbeKind,
    /// The planned rate.
    pub offered_per_s: f64,
    /// The acknowledged rate.
    pub achieved_per_s: f64,
    /// Whether the plan's load was offered.
    pub load_verdict: LoadVerdict,
    /// Due time to acknowledgement.
    pub response_us: Latency,
    /// Due time to receipt by the consumer.
    pub end_to_end_us: Latency,
    /// Acknowledged and never received.
    pub lost: u64,
    /// One sentence per violated guarantee.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<String>,
    /// Whether the objective held.
    pub holds: bool,
    /// Why the objective failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The step of a search that a trial belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeKind {
    /// Raising the rate until it fails.
    Growth,
    /// Between a rate that holds and one that fails.
    Bisection,
    /// Repeating the rate that was found.
    Confirmation,
}
