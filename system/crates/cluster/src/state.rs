//! The replicated state: members, partitions, custom data and leases.
//!
//! [`State::apply`] depends only on the state and the command: it uses no clock, randomness or I/O. A refused command
//! changes only the clock. Members are ordered by id, so all nodes list them alike. The limits are [`MAX_MEMBERS`]
//! members, [`MAX_DEPARTED`] former members, and those of [`CustomData`] and [`Leases`].

mod data;
mod leases;
mod members;
mod partition_bitmap;
mod partitions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use data::{CustomData, MAX_TOTAL_BYTES, MAX_VALUE_BYTES};
use jiff::Timestamp;
pub use leases::{Lease, Leases, Lock, MAX_LEASES, MAX_LOCKS};
use serde::{Deserialize, Serialize};

use super::{
    command::{ClusterConfig, Command, CommandOutput, ENCODING_VERSION, LeaveReason, Operation, Refusal},
    event::{Event, Trigger},
    name::{NodeId, PartitionId, check_name},
    node::{Member, Node},
    placement::{Assignment, MAX_MEMBERS, MAX_PARTITIONS, MAX_PLACEMENTS},
    topology::Topology,
};

/// Maximum number of former members to remember. The earliest to leave is evicted first.
pub const MAX_DEPARTED: usize = 1_024;

/// A member and its current incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The details that the member announced.
    #[serde(flatten)]
    pub member: Member,
    /// Identifies the current start of its process.
    pub incarnation: Option<u64>,
    /// When it joined or came back.
    pub since: Timestamp,
}

/// The record of a former member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departed {
    /// When it left.
    pub at: Timestamp,
    /// When it last responded, if it was removed for failed health checks.
    #[serde(default)]
    pub last_seen: Option<Timestamp>,
    /// Why it left. Only a node removed for failed health checks rejoins automatically.
    pub reason: LeaveReason,
    /// Its Raft id, if it was removed for failed health checks. It may still be a voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_id: Option<u64>,
    /// The partitions it held.
    #[serde(with = "partition_bitmap")]
    pub partitions: Vec<PartitionId>,
}

/// A pending rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceDue {
    /// The latest trigger.
    pub trigger: Trigger,
    /// The last node that joined or left.
    pub node: NodeId,
    /// Since when it is due.
    pub since: Timestamp,
    /// When the last node joined or left.
    pub latest: Timestamp,
    /// Whether the rebalance covers more than one join or leave.
    pub several: bool,
}

/// The leader, as recorded in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderTerm {
    /// The leader's id.
    pub leader: NodeId,
    /// Its term.
    pub term: u64,
    /// When it announced itself.
    pub elected_at: Timestamp,
}

/// Everything the cluster agrees on.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    cluster: Option<ClusterConfig>,
    members: BTreeMap<NodeId, MemberRecord>,
    departed: BTreeMap<NodeId, Departed>,
    /// Members that have lost their data since the last rebalance.
    lost: BTreeSet<NodeId>,
    assignment: Option<Arc<Assignment>>,
    custom_data: CustomData,
    leases: Leases,
    rebalance_due: Option<RebalanceDue>,
    leader: Option<LeaderTerm>,
    clock: Timestamp,
    applied_index: u64,
    topology_version: u64,
    #[serde(default)]
    custom_data_version: u64,
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The result for the proposer.
    pub outcome: Result<CommandOutput, Refusal>,
    /// The events for hooks, in order.
    pub events: Vec<Event>,
    /// Whether members, addresses or partitions changed.
    pub topology_changed: bool,
}

/// An invalid snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Not JSON of this shape.
    #[error("snapshot cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    /// It names no cluster.
    #[error("snapshot names no cluster; it was taken before the cluster was initialized")]
    NoCluster,
    /// It assigns another number of partitions than the cluster has.
    #[error("snapshot assigns {found} partitions, its cluster has {expected}")]
    Partitions {
        /// The partition count of the assignment.
        found: usize,
        /// The partition count of the cluster.
        expected: u32,
    },
}

impl State {
    /// Applies the command at a log index. Indexes must increase.
    pub fn apply(&mut self, index: u64, command: &Command) -> Applied {
        let version_before = self.topology_version;
        self.applied_index = index;
        if command.version > ENCODING_VERSION {
            let outcome = Err(Refusal::Version(command.version));
            return Applied { outcome, events: Vec::new(), topology_changed: false };
        }
        if let Operation::LeaderStarted { .. } = command.operation {
            self.leases.restart_clock(command.timestamp);
        }
        self.clock = self.clock.max(command.timestamp);
        let mut events: Vec<_> = self.leases.expire(self.clock).into_iter().map(Event::LeaseEnd).collect();
        let outcome = self.run(&command.operation, &mut events);
        Applied { outcome, events, topology_changed: self.topology_version != version_before }
    }

    fn run(&mut self, operation: &Operation, events: &mut Vec<Event>) -> Result<CommandOutput, Refusal> {
        match operation {
            Operation::InitCluster(config) => self.init(config),
            Operation::LeaderStarted { leader, term } => {
                self.leader =
                    Some(LeaderTerm { leader: leader.clone(), term: *term, elected_at: self.clock });
                Ok(CommandOutput::Done)
            }
            _ if self.cluster.is_none() => Err(Refusal::NotInitialized),
            Operation::ExpireLeases {} => Ok(CommandOutput::Done),
            Operation::AddNode(add) => self.add_node(add, events),
            Operation::RemoveNode(remove) => self.remove_node(remove, events),
            Operation::CreatePartitions(set) => self.create_partitions(set),
            Operation::RebalancePartitions(set) => self.rebalance_partitions(set, events),
            Operation::UpdatePartition(patch) => self.update_partition(patch, events),
            Operation::SetCustomData { key, value } => {
                let set = self.custom_data.set(key, value)?;
                self.custom_data_version = self.applied_index;
                Ok(set)
            }
            Operation::DeleteCustomData(key) => {
                let deleted = self.custom_data.delete(key)?;
                self.custom_data_version = self.applied_index;
                Ok(deleted)
            }
            Operation::GrantLease { lease, owner, ttl_ms } => {
                self.leases.grant(lease, owner, *ttl_ms, self.clock)
            }
            Operation::KeepLease(lease) => self.leases.keep(lease, self.clock),
            Operation::RevokeLease(lease) => {
                events.extend(self.leases.revoke(lease, self.clock).map(Event::LeaseEnd));
                Ok(CommandOutput::Done)
            }
            Operation::AcquireLock { lock, lease } => self.leases.acquire(lock, lease),
            Operation::ReleaseLock { lock, lease } => self.leases.release(lock, lease),
        }
    }

    fn init(&mut self, config: &ClusterConfig) -> Result<CommandOutput, Refusal> {
        match &self.cluster {
            Some(cluster) if cluster == config => {}
            Some(cluster) => return Err(Refusal::OtherCluster(cluster.cluster_name.clone())),
            None => {
                config.check().map_err(Refusal::Invalid)?;
                self.cluster = Some(config.clone());
                self.touch_topology();
            }
        }
        Ok(CommandOutput::Done)
    }

    /// Marks members, addresses or partitions as changed by the command being applied.
    fn touch_topology(&mut self) {
        self.topology_version = self.applied_index;
    }

    /// The cluster's configuration, once it is initialized.
    #[must_use]
    pub fn cluster(&self) -> Option<&ClusterConfig> {
        self.cluster.as_ref()
    }

    /// All members by id.
    #[must_use]
    pub fn members(&self) -> &BTreeMap<NodeId, MemberRecord> {
        &self.members
    }

    /// A member's Raft id.
    pub(crate) fn raft_id_of(&self, id: &NodeId) -> Option<u64> {
        self.members.get(id).map(|record| record.member.raft_id)
    }

    /// The member with this Raft id.
    pub(crate) fn node_with_raft_id(&self, raft_id: u64) -> Option<&Node> {
        let mut members = self.members.values().map(|record| &record.member);
        members.find(|member| member.raft_id == raft_id).map(|member| &member.node)
    }

    /// Former members that are remembered.
    #[must_use]
    pub fn departed(&self) -> &BTreeMap<NodeId, Departed> {
        &self.departed
    }

    /// The assignment, once there is one.
    #[must_use]
    pub fn assignment(&self) -> Option<&Arc<Assignment>> {
        self.assignment.as_ref()
    }

    /// All custom data.
    #[must_use]
    pub fn custom_data(&self) -> &CustomData {
        &self.custom_data
    }

    /// All leases and locks.
    #[must_use]
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The pending rebalance, if any.
    #[must_use]
    pub fn rebalance_due(&self) -> Option<&RebalanceDue> {
        self.rebalance_due.as_ref()
    }

    /// The leader, as recorded in the log.
    #[must_use]
    pub fn leader(&self) -> Option<&LeaderTerm> {
        self.leader.as_ref()
    }

    /// The greatest time any command carried.
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    /// The log index of the last applied command.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// The log index of the last command that changed members, addresses or partitions.
    #[must_use]
    pub fn topology_version(&self) -> u64 {
        self.topology_version
    }

    /// The log index of the last command that set or deleted custom data.
    #[must_use]
    pub fn custom_data_version(&self) -> u64 {
        self.custom_data_version
    }

    /// Builds the topology for key lookups.
    #[must_use]
    pub fn topology(&self) -> Topology {
        let nodes = self.members.values().map(|record| Arc::new(record.member.node.clone())).collect();
        Topology::new(self.topology_version, nodes, self.assignment.clone())
    }

    /// The state as a snapshot.
    ///
    /// # Errors
    ///
    /// When JSON serialization fails, which no state causes.
    pub fn to_snapshot(&self) -> Result<Vec<u8>, SnapshotError> {
        Ok(serde_json::to_vec(self)?)
    }

    /// The state a snapshot holds.
    ///
    /// # Errors
    ///
    /// When the bytes are not a valid snapshot of an initialized cluster.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let state: Self = serde_json::from_slice(bytes)?;
        let cluster = state.cluster.as_ref().ok_or(SnapshotError::NoCluster)?;
        cluster.check().map_err(|_| SnapshotError::NoCluster)?;
        let expected = cluster.partition_count;
        match &state.assignment {
            Some(assignment) if assignment.len() != expected as usize => {
                Err(SnapshotError::Partitions { found: assignment.len(), expected })
            }
            _ => Ok(state),
        }
    }
}

impl ClusterConfig {
    /// The maximum replication factor.
    pub const MAX_REPLICATION_FACTOR: usize = 64;

    /// Validates the name, the partition count and the replication factor.
    ///
    /// # Errors
    ///
    /// Names the invalid setting and its allowed values.
    pub fn check(&self) -> Result<(), String> {
        check_name("cluster name", &self.cluster_name).map_err(|error| error.to_string())?;
        if !(1..=MAX_PARTITIONS).contains(&self.partition_count) {
            return Err(format!("partition count {} is outside 1 to {MAX_PARTITIONS}", self.partition_count));
        }
        let factor = self.replication_factor;
        if !(1..=Self::MAX_REPLICATION_FACTOR).contains(&factor) {
            let limit = Self::MAX_REPLICATION_FACTOR;
            return Err(format!("replication factor {factor} is outside 1 to {limit}"));
        }
        if self.partition_count as usize * factor > MAX_PLACEMENTS {
            return Err(format!(
                "partition count {} times replication factor {factor} is more than {MAX_PLACEMENTS}: lower one of them",
                self.partition_count
            ));
        }
        Ok(())
    }
}

const _: () = assert!(MAX_DEPARTED <= MAX_MEMBERS, "a cluster remembers no more than it can hold");

#[cfg(test)]
mod tests;
