//! The events that hooks and event streams receive, one variant per hook.
//!
//! All events except [`Event::HealthChange`] and [`Event::StateReplaced`] come from applied commands, so every node
//! sees the same events in the same order. Within one command the order is: joins and leaves, the rebalance's start,
//! its partition changes, its completion.

use std::time::Duration;

use jiff::Timestamp;
use serde::Serialize;

use super::{
    command::LeaveReason,
    name::{NodeId, PartitionId},
    node::Node,
};

/// A cluster event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A node has become a member for the first time.
    NodeJoin(NodeJoin),
    /// A member restarted, or a removed member returned.
    NodeRejoin(NodeRejoin),
    /// A member left or was removed.
    NodeLeave(NodeLeave),
    /// An assignment is about to change.
    RebalanceStart(Rebalance),
    /// A node needs a partition's data.
    PartitionChange(Box<PartitionChange>),
    /// An assignment has changed.
    RebalanceComplete(RebalanceComplete),
    /// A lease has ended, and with it its locks.
    LeaseEnd(LeaseEnd),
    /// This node's view of the cluster's health has changed.
    HealthChange(HealthChange),
    /// This node fell so far behind that it received a snapshot instead of the commands. A [`Event::PartitionChange`]
    /// follows for each copy that is needed. All other events of the skipped commands are lost; read the state instead.
    StateReplaced(StateReplaced),
}

/// See [`Event::StateReplaced`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StateReplaced {
    /// The log index of the last command whose events were delivered.
    pub from_index: u64,
    /// The log index of the snapshot.
    pub to_index: u64,
}

/// See [`Event::NodeJoin`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeJoin {
    /// The new member.
    pub node: Node,
    /// How many members there are now.
    pub cluster_size: usize,
    /// Whether it is the first member of the cluster.
    pub is_bootstrap: bool,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// How a node came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RejoinKind {
    /// A member restarted with its data. It keeps its partitions, so no [`PartitionChange`] follows. It lacks the
    /// writes made while it was down and any copies it had not finished, because partition changes are not redelivered.
    /// It should pull its partitions from every member, not only from the other holders: with a replication factor of 1
    /// there are none, and a previous holder may still have the data.
    Restarted,
    /// A removed member returned. Its data may be stale: clear it, and [`PartitionChange`] events restore it.
    Returned,
    /// A new machine with an empty data directory took over the member's id.
    Replaced,
}

/// See [`Event::NodeRejoin`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeRejoin {
    /// The member that rejoined.
    pub node: Node,
    /// How it rejoined.
    pub kind: RejoinKind,
    /// How long it was offline, as far as is known.
    pub offline: Duration,
    /// When it was last seen.
    pub last_seen_at: Timestamp,
    /// The partitions it held.
    pub partitions_before_leave: Vec<PartitionId>,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// See [`Event::NodeLeave`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeLeave {
    /// The member that left.
    pub node: Node,
    /// Why it left.
    pub reason: LeaveReason,
    /// The partitions it was the primary of.
    pub partitions_owned: Vec<PartitionId>,
    /// The partitions it was a replica of.
    pub partitions_replica: Vec<PartitionId>,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// What triggered a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// A node joined.
    NodeJoin,
    /// A node left.
    NodeLeave,
    /// A user requested it.
    Manual,
}

/// Why a partition changed hands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeReason {
    /// A node joined.
    NodeJoin,
    /// A node left.
    NodeLeave,
    /// One rebalance covered several joins or leaves.
    Rebalance,
    /// A user requested it.
    Manual,
}

/// See [`Event::RebalanceStart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Rebalance {
    /// What triggered the rebalance.
    pub trigger: Trigger,
    /// The last node that joined or left, if any.
    pub trigger_node: Option<NodeId>,
    /// How many partitions change.
    pub partitions_to_move: usize,
    /// The nodes that hold a changed partition, before or after.
    pub nodes_affected: Vec<NodeId>,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// See [`Event::RebalanceComplete`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RebalanceComplete {
    /// The rebalance that completed.
    #[serde(flatten)]
    pub rebalance: Rebalance,
    /// The time from the trigger until the new assignment was proposed.
    pub duration: Duration,
}

/// See [`Event::PartitionChange`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PartitionChange {
    /// Which partition.
    pub partition: PartitionId,
    /// The nodes that have the data, best first. Empty if all previous holders are gone. If they had not finished their
    /// own copies, any other member may still have the data from an earlier assignment.
    pub copy_from: Vec<Node>,
    /// The node that needs the data.
    pub copy_to: Node,
    /// The target holds the data already (as a former replica or primary): nothing needs copying.
    pub already_holder: bool,
    /// Why the partition moved.
    pub reason: ChangeReason,
    /// The previous primary.
    pub old_primary: NodeId,
    /// The new primary.
    pub new_primary: NodeId,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// See [`Event::LeaseEnd`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LeaseEnd {
    /// The lease id.
    pub lease: String,
    /// The lease's owner.
    pub owner: String,
    /// The locks that are free now.
    pub locks: Vec<String>,
    /// True if the lease expired, false if it was revoked.
    pub expired: bool,
    /// When it was proposed.
    pub timestamp: Timestamp,
}

/// The health of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterStatus {
    /// All members respond.
    #[default]
    Healthy,
    /// Some members do not respond.
    Degraded,
    /// There is no leader, or no responsive majority.
    Critical,
}

/// See [`Event::HealthChange`]. Each node reports its own view, because an unhealthy cluster may be unable to agree on
/// one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HealthChange {
    /// The number of responsive members.
    pub healthy_nodes: usize,
    /// The number of unresponsive members.
    pub unhealthy_nodes: usize,
    /// How many members there are.
    pub total_nodes: usize,
    /// The resulting status.
    pub status: ClusterStatus,
    /// The unresponsive members.
    pub unhealthy_node_ids: Vec<NodeId>,
    /// When this node noticed.
    pub timestamp: Timestamp,
}
