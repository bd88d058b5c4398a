//! How a cluster reacted when one of its nodes was killed.

use serde::{Deserialize, Serialize};

/// A cluster node that was killed and later restarted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// Its id.
    pub node: String,
    /// Whether it was the leader.
    pub was_leader: bool,
    /// Number of nodes before the kill.
    pub nodes: u32,
    /// Seconds since the trial's start.
    pub at_s: f64,
    /// Time from the kill until the first other node stopped listing it; absent if none did before the restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detected_s: Option<f64>,
    /// Time from the kill until all other nodes showed the same assignment without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_s: Option<f64>,
    /// From its restart until all nodes, itself included, showed the same assignment with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned_s: Option<f64>,
    /// Total number of partitions.
    pub partitions: u32,
    /// Partitions whose nodes had changed when the others agreed.
    pub partitions_moved: u32,
    /// Hook calls that completed on the other nodes between the kill and the restart, in total.
    pub hooks_delivered: u64,
    /// Events that hooks on the other nodes missed because they were too slow.
    pub hooks_missed: u64,
}
