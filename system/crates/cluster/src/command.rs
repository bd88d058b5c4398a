//! The commands of the replicated log. Every change to the cluster's state is one command.
//!
//! An entry is JSON: `{"version":1,"operation":…,"data":…,"timestamp":…}`. Operation names and their data are a
//! contract with existing tools; additional fields are optional when reading. A command carries every input that is not
//! in the state (the time, random ids), so all nodes that apply it reach the same state. An entry with a newer version
//! is refused.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize};

use super::{
    bytes64::Base64Bytes,
    name::{NodeId, PartitionId},
    node::Member,
    placement::Placement,
};

/// The version of entries written by this program.
pub(crate) const ENCODING_VERSION: u32 = 1;

fn first_version() -> u32 {
    1
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The encoding version.
    #[serde(default = "first_version")]
    pub version: u32,
    /// What to do.
    #[serde(flatten)]
    pub operation: Operation,
    /// When the leader proposed it; the state's only clock.
    pub timestamp: Timestamp,
}

impl Command {
    /// A command proposed at a time.
    #[must_use]
    pub fn new(timestamp: Timestamp, operation: Operation) -> Self {
        Self { version: ENCODING_VERSION, operation, timestamp }
    }
}

/// A change of the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "operation", content = "data", rename_all = "snake_case")]
pub enum Operation {
    /// Names the cluster and fixes its partition count; the first command of every cluster.
    InitCluster(ClusterConfig),
    /// A node has become the leader. All leases restart, because its clock differs from its predecessor's.
    LeaderStarted {
        /// The new leader.
        leader: NodeId,
        /// Its term.
        term: u64,
    },
    /// Adds a new or returning member, or updates a member's details.
    AddNode(AddNode),
    /// Removes a member.
    #[serde(deserialize_with = "remove_node")]
    RemoveNode(RemoveNode),
    /// Assigns all partitions for the first time.
    CreatePartitions(SetPartitions),
    /// Reassigns all partitions to the current members.
    RebalancePartitions(SetPartitions),
    /// Patches one partition until the next rebalance.
    UpdatePartition(UpdatePartition),
    /// Sets one value.
    SetCustomData {
        /// Its key.
        key: String,
        /// The bytes.
        value: Base64Bytes,
    },
    /// Deletes one value. A missing key is not an error.
    DeleteCustomData(String),
    /// Grants a lease, or renews it if the same owner holds it.
    GrantLease {
        /// The lease id. The owner chooses it, which makes the command idempotent.
        lease: String,
        /// A human-readable name of the owner.
        owner: String,
        /// Its time to live, unless renewed.
        ttl_ms: u64,
    },
    /// Renews a lease for its full TTL.
    KeepLease(String),
    /// Ends a lease and frees its locks.
    RevokeLease(String),
    /// Takes a lock under a lease.
    AcquireLock {
        /// The lock's name.
        lock: String,
        /// The lease that will hold the lock.
        lease: String,
    },
    /// Releases a lock.
    ReleaseLock {
        /// The lock's name.
        lock: String,
        /// The lease it was taken under.
        lease: String,
    },
    /// Only advances the clock, which expires the leases that are due.
    ExpireLeases {},
}

/// Settings that are fixed for the life of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// Id and name of the cluster.
    pub cluster_name: String,
    /// How many partitions the key space is cut into.
    pub partition_count: u32,
    /// How many nodes hold each partition, including the primary.
    pub replication_factor: usize,
}

/// A member as it describes itself when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddNode {
    /// The member.
    #[serde(flatten)]
    pub member: Member,
    /// A random id for each start of the process. The same id means a retried request, and a new id a restart. Older
    /// nodes omit it; their requests always count as a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// When the leader last heard from the node, if it is a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Timestamp>,
}

/// Why a member is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaveReason {
    /// Several members agreed that it is unresponsive.
    HealthCheckFailure,
    /// The member asked to leave.
    GracefulShutdown,
    /// An administrator removed it.
    #[default]
    RemovedByAdmin,
}

/// The removal of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// Its id.
    pub id: NodeId,
    /// Why it is removed.
    #[serde(default)]
    pub reason: LeaveReason,
    /// If set, only this incarnation is removed, so a node that has restarted since stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// When the leader last heard from it, if it is removed for failed health checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Timestamp>,
}

impl RemoveNode {
    /// Removes the member regardless of its incarnation.
    #[must_use]
    pub fn new(id: NodeId, reason: LeaveReason) -> Self {
        Self { id, reason, incarnation: None, last_seen: None }
    }
}

fn remove_node<'de, D: Deserializer<'de>>(from: D) -> Result<RemoveNode, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Bare(NodeId),
        Full(RemoveNode),
    }
    Ok(match Either::deserialize(from)? {
        Either::Bare(id) => RemoveNode::new(id, LeaveReason::default()),
        Either::Full(full) => full,
    })
}

/// A partition as it is written in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// The partition's id.
    pub id: PartitionId,
    /// Its primary.
    pub primary_node: NodeId,
    /// Its replicas, in rank order.
    #[serde(default)]
    pub replica_nodes: Vec<NodeId>,
}

impl Partition {
    /// A partition and its nodes, as written in JSON.
    #[must_use]
    pub fn from_placement(id: PartitionId, placement: &Placement) -> Self {
        Self { id, primary_node: placement.primary().clone(), replica_nodes: placement.replicas().to_vec() }
    }

    /// The primary, then the replicas.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        std::iter::once(&self.primary_node).chain(&self.replica_nodes)
    }

    /// Lets the first replica that is a member stand in for a removed primary, until the rebalance that follows each
    /// removal. The removed node stays listed as the last replica, so clients still see that the rebalance is due.
    pub(crate) fn promoted(mut self, is_member: impl Fn(&NodeId) -> bool) -> Self {
        if !is_member(&self.primary_node)
            && let Some(first) = self.replica_nodes.iter().position(is_member)
        {
            let removed = std::mem::replace(&mut self.primary_node, self.replica_nodes.remove(first));
            self.replica_nodes.push(removed);
        }
        self
    }
}

/// An assignment of all partitions: computed from the members when applied, unless one is given.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SetPartitions {
    /// An explicit assignment, which lasts until the next rebalance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<BTreeMap<PartitionId, Partition>>,
    /// If set, the command is refused unless the topology still has this version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_topology_version: Option<u64>,
}

/// A patch of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePartition {
    /// The partition to patch.
    pub id: PartitionId,
    /// Its new primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_node: Option<NodeId>,
    /// Its new replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica_nodes: Option<Vec<NodeId>>,
}

/// The result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandOutput {
    /// The command succeeded and returns no data.
    Done,
    /// The node is a member.
    Joined {
        /// The cluster it is in.
        cluster_id: String,
        /// How many members there are now.
        node_count: usize,
    },
    /// The partitions are assigned.
    Assigned {
        /// How many partitions changed.
        changed: usize,
    },
    /// The lease is granted or renewed.
    Lease {
        /// When it expires unless renewed, by the leader's clock.
        expires_at: Timestamp,
    },
    /// The lock is held.
    Lock {
        /// The fencing token, which grows with each acquisition of any lock. Pass it to the protected resource.
        token: u64,
    },
}

/// Why an applied command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The entry was written by a later version of this program.
    #[error("log entry has version {0}, this program knows versions up to {ENCODING_VERSION}")]
    Version(u32),
    /// A field is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The cluster is not initialized yet.
    #[error("cluster not initialized")]
    NotInitialized,
    /// The cluster is already initialized with other settings.
    #[error("cluster `{0}` exists with other settings; its partition count never changes")]
    OtherCluster(String),
    /// The cluster has reached its member limit.
    #[error("cluster is full: {0} members")]
    TooManyMembers(usize),
    /// No such member.
    #[error("node {0} not found")]
    UnknownNode(NodeId),
    /// The member came back after the removal was decided.
    #[error("node {0} has been started again; it was not removed")]
    Restarted(NodeId),
    /// Too few members to create partitions.
    #[error("not enough nodes ({nodes}) for replication factor ({replication_factor})")]
    NotEnoughNodes {
        /// The number of members.
        nodes: usize,
        /// The number of members required.
        replication_factor: usize,
    },
    /// No partitions exist yet.
    #[error("partition map not initialized")]
    NoPartitions,
    /// The partitions already exist.
    #[error("partitions exist already")]
    PartitionsExist,
    /// No such partition.
    #[error("partition {0} not found")]
    UnknownPartition(PartitionId),
    /// The topology has changed since the plan was made.
    #[error("topology is at version {now}, the plan was made for {planned}; make a new plan")]
    PlanOvertaken {
        /// The topology version of the plan.
        planned: u64,
        /// The current topology version.
        now: u64,
    },
    /// The value exceeds the size limit.
    #[error("value too large (max 1MB, got {0} bytes)")]
    ValueTooLarge(usize),
    /// The total size of the custom data would exceed its limit.
    #[error("custom data is full: {bytes} bytes would exceed the limit of {limit}")]
    CustomDataFull {
        /// The total size that would result.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// A lease with this id belongs to another owner.
    #[error("lease `{lease}` belongs to `{owner}`")]
    LeaseTaken {
        /// The lease.
        lease: String,
        /// Its owner.
        owner: String,
    },
    /// The lease has ended or was never granted.
    #[error("lease `{0}` not found: it has ended or was never granted")]
    LeaseUnknown(String),
    /// The limit on leases or locks is reached.
    #[error("too many {what}: at most {limit}")]
    TooMany {
        /// `leases` or `locks`.
        what: String,
        /// The limit.
        limit: usize,
    },
    /// Another lease holds the lock.
    #[error("lock `{lock}` is held by `{owner}`")]
    LockHeld {
        /// The lock.
        lock: String,
        /// The owner of the lease that holds it.
        owner: String,
    },
    /// The lock is not held under this lease.
    #[error("lock `{0}` is not held under this lease")]
    LockNotHeld(String),
}

/// The minimum TTL of a lease.
pub(crate) const MIN_LEASE: Duration = Duration::from_millis(100);

/// The maximum TTL of a lease.
pub(crate) const MAX_LEASE: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use super::{Command, Operation, RemoveNode};
    use crate::command::LeaveReason;

    fn read(text: &str) -> Command {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn entries_of_the_contract_are_read() {
        let at = r#""timestamp":"2026-11-21T09:00:00Z""#;
        let add = read(&format!(
            r#"{{"operation":"add_node","data":{{"id":"n","name":"N","ip":":1","status":"active","services":{{"kv":":2"}}}},{at}}}"#
        ));
        let Operation::AddNode(add) = add.operation else { panic!("not add_node") };
        assert_eq!((add.member.node.services["kv"].as_str(), add.incarnation), (":2", None));
        let bare = RemoveNode::new("n".parse().unwrap(), LeaveReason::RemovedByAdmin);
        for data in [r#""n""#, r#"{"id":"n"}"#] {
            let entry = read(&format!(r#"{{"operation":"remove_node","data":{data},{at}}}"#));
            assert_eq!(entry.operation, Operation::RemoveNode(bare.clone()));
        }
        let set =
            read(&format!(r#"{{"operation":"set_custom_data","data":{{"key":"k","value":"YWJj"}},{at}}}"#));
        let Operation::SetCustomData { value, .. } = set.operation else { panic!("not set_custom_data") };
        assert_eq!(value.as_ref(), b"abc");
        let delete = read(&format!(r#"{{"operation":"delete_custom_data","data":"k",{at}}}"#));
        assert_eq!(delete.operation, Operation::DeleteCustomData("k".to_owned()));
        let create = read(&format!(
            r#"{{"operation":"create_partitions","data":{{"partitions":{{"partition-0":{{"id":"partition-0","primary_node":"n","replica_nodes":[]}}}}}},{at}}}"#
        ));
        assert!(matches!(create.operation, Operation::CreatePartitions(set) if set.partitions.is_some()));
    }

    #[test]
    fn commands_round_trip() {
        let at = "2026-11-21T09:00:00.25Z".parse().unwrap();
        let remove = RemoveNode {
            incarnation: Some(7),
            last_seen: Some(at),
            ..RemoveNode::new("n".parse().unwrap(), LeaveReason::GracefulShutdown)
        };
        for operation in [
            Operation::RemoveNode(remove),
            Operation::ExpireLeases {},
            Operation::DeleteCustomData("k".to_owned()),
            Operation::GrantLease { lease: "l".to_owned(), owner: "o".to_owned(), ttl_ms: 5 },
        ] {
            let command = Command::new(at, operation);
            assert_eq!(read(&serde_json::to_string(&command).unwrap()), command);
        }
        let text =
            serde_json::to_string(&Command::new(at, Operation::DeleteCustomData("k".to_owned()))).unwrap();
        assert_eq!(
            text,
            r#"{"version":1,"operation":"delete_custom_data","data":"k","timestamp":"2026-11-21T09:00:00.25Z"}"#
        );
    }
}
