//! The outages of a trial that has no fault of its own.

use serde::{Deserialize, Serialize};

use super::PartKind;
use crate::Stage;

/// A time in which the subject served nothing, although the run did nothing to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnplannedOutage {
    /// In RFC 3339, by the clock of the machine that sent the load.
    pub started_at: String,
    /// Since the trial's start.
    pub start_s: f64,
    pub length_s: f64,
    /// The trial did not see its end.
    #[serde(default)]
    pub is_lower_bound: bool,
    pub side: Side,
    /// `None` if it hit the whole load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<PartKind>,
}

/// The reads and writes of a store count as publishing, and what a service finishes as delivering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    Publishing,
    Delivering,
}

/// An outage with the stage of its trial.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StageOutage {
    pub stage: Stage,
    #[serde(flatten)]
    pub outage: UnplannedOutage,
}

/// What a trial without faults records beside its [`MessageTimes`](super::MessageTimes).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutageWatch {
    /// The trial's start, in milliseconds since the Unix epoch.
    pub started_at_ms: i64,
    /// When a shard stood still or sent late by itself, in nanoseconds since the trial's start. They may overlap.
    pub own_pauses: Vec<[u64; 2]>,
    pub shards: usize,
}

impl UnplannedOutage {
    /// A trial keeps so many, and so does a subject.
    pub const KEPT_MAX: usize = 100;
    /// A server that is cold, or that the run overloads on purpose, stalls by itself. Only so long an outage counts there.
    pub const UNDER_STRAIN_MIN_S: f64 = 2.0;

    pub fn end_s(&self) -> f64 {
        self.start_s + self.length_s
    }

    /// Leaves the `count` longest, in order of time.
    pub fn keep_longest<T>(all: &mut Vec<T>, count: usize, outage: fn(&T) -> &Self) {
        all.sort_by(|a, b| outage(b).length_s.total_cmp(&outage(a).length_s));
        all.truncate(count);
        all.sort_by(|a, b| outage(a).started_at.cmp(&outage(b).started_at));
    }
}

impl OutageWatch {
    pub(super) fn merged(mut self, mut of_shard: Self) -> Self {
        self.started_at_ms = self.started_at_ms.min(of_shard.started_at_ms);
        self.own_pauses.append(&mut of_shard.own_pauses);
        self.shards += of_shard.shards;
        self
    }
}
