//! What the faults of a trial cost.

use serde::{Deserialize, Serialize};

/// What one fault cost, or several that overlap. Times are in seconds since the trial's start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FaultCost {
    /// Indices into the trial's faults.
    pub faults: Vec<usize>,
    /// From when until when the worst part of the load was away. In a record of 0.1.5, the whole load is one part.
    pub outages_s: Vec<[f64; 2]>,
    /// The outage until a message is acknowledged, or an operation answered. `None` in a record of 0.1.5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publishing: Option<Outage>,
    /// `None` also without consumers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivering: Option<Outage>,
    /// A part was never served again, so the outage is a lower bound.
    pub outlasts_load: bool,
    /// A shorter outage may not show.
    pub resolution_s: f64,
    pub hit: MessagesHit,
    /// A message counts as delayed if it took longer than this from its due time.
    pub delayed_after_s: f64,
    /// From a message's due time until it was acknowledged and delivered.
    pub longest_delay_s: Option<f64>,
    /// From when on the messages that became due were served as before; `None` if that was not seen.
    pub recovered_at_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_doubt: Option<RecoveryDoubt>,
    /// When a member of a store first told our client that it was the new leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_leader_at_s: Option<f64>,
    /// That of the store's members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_timeout_s: Option<f64>,
    /// Only for faults that only slow. `None` in an earlier record, and if the fault was too short to have a p95.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<SlowedLatency>,
}

/// The latency of the messages that became due within a fault: until their delivery, or their response if nobody reads them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowedLatency {
    pub p50_us: f64,
    pub p95_us: f64,
    /// That of the calm time before the fault, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usual_p95_us: Option<f64>,
    /// The longest time for which one shard waited for one part in vain. The outage joins those of several shards.
    pub longest_gap_s: f64,
    /// A backlog kept growing while the fault lasted, so a longer fault would give a higher latency.
    pub fell_behind: bool,
}

/// The outage of the worst part, in publishing or in delivering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outage {
    pub length_s: f64,
    /// `None` if the load has only one part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<PartKind>,
    /// Of the messages of all parts that became due meanwhile, the share that was hit.
    pub load_share: f64,
}

/// What tells the worst part of a load from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartKind {
    Topic,
    Partition,
    Group,
    Reads,
    Writes,
}

/// Why a recovery is not decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecoveryDoubt {
    /// The subject was never calm before the fault, so there is nothing to compare with.
    NoCalmTime,
    /// The load ended too soon after the fault, or after the last message that it hit.
    TooLittleLoad,
    /// The load built a backlog of its own, and nobody can tell the fault's share of it.
    OwnBacklog,
}

/// The messages that a fault hit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MessagesHit {
    pub rejected: u64,
    pub unknown: u64,
    pub delayed: u64,
    /// They still waited for their turn when the phase gave up.
    pub unsent: u64,
}

impl FaultCost {
    pub fn outage_s(&self) -> f64 {
        self.outage_between(0.0, f64::INFINITY)
    }

    pub fn outage_between(&self, from_s: f64, to_s: f64) -> f64 {
        self.outages_s
            .iter()
            .fold(0.0, |sum, [start_s, end_s]| sum + (end_s.min(to_s) - start_s.max(from_s)).max(0.0))
    }
}

impl MessagesHit {
    pub fn total(self) -> u64 {
        self.rejected + self.unknown + self.delayed + self.unsent
    }
}
