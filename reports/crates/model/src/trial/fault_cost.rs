//! What the faults of a trial cost.

use serde::{Deserialize, Serialize};

/// What one fault cost, or several that overlap. Times are in seconds since the trial's start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FaultCost {
    /// Indices into the trial's faults.
    pub faults: Vec<usize>,
    /// From when until when requests were due and none was acknowledged.
    pub outages_s: Vec<[f64; 2]>,
    /// No acknowledgement came any more, so the last outage ends with the load.
    pub outlasts_load: bool,
    /// A shorter outage may not show.
    pub resolution_s: f64,
    pub hit: MessagesHit,
    /// A message counts as delayed if it took longer than this from its due time.
    pub delayed_after_s: f64,
    /// From a message's due time until it was acknowledged and delivered.
    pub longest_delay_s: Option<f64>,
    /// From when on the messages that became due were served as before; `None` if the load ended first.
    pub recovered_at_s: Option<f64>,
    /// When a member of a store first told our client that it was the new leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_leader_at_s: Option<f64>,
    /// That of the store's members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_timeout_s: Option<f64>,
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
