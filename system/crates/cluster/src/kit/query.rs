//! Queries. They read this node's applied state without waiting, and key lookups take no lock.
//!
//! | documented name | here |
//! |---|---|
//! | GetCluster | [`ClusterKit::cluster`] |
//! | GetPartition, GetPartitionForKey | [`ClusterKit::partition`] |
//! | GetNodes, GetPrimary, GetReplicas | [`ClusterKit::nodes`], [`ClusterKit::primary`], [`ClusterKit::replicas`] |
//! | GetPrimaryNode, GetReplicaNodes, GetAllNodesForKey, GetNodesForKey | the same in snake case |
//! | AmIResponsibleFor | [`ClusterKit::responsibility`] |
//! | IsPrimary, IsReplica, IsPrimaryForKey | the same in snake case |
//! | GetMyNodeID, GetMyNodeInfo | [`ClusterKit::node_id`], [`ClusterKit::node`] |
//! | GetPartitionsForNode, ListPartitions, GetPartitionStats | the same in snake case |
//! | GetCustomData, ListCustomDataKeys | [`ClusterKit::custom_data`], [`ClusterKit::custom_data_keys`] |
//! | GetMetrics, HealthCheck | [`ClusterKit::metrics`], [`ClusterKit::health_check`], [`ClusterKit::readiness`] |
//!
//! The applied state may lag behind writes acknowledged elsewhere. [`ClusterKit::catch_up`] waits until it includes
//! them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use tokio::time::Instant;

use super::ClusterKit;
use crate::{
    changes::RebalancePlan,
    command::{Partition, Refusal},
    error::QueryError,
    name::NodeId,
    node::Node,
    state::State,
    status::{HealthStatus, Metrics, NodeHealth},
    topology::{Topology, TopologyRef},
    view::{Cluster, PartitionMap, PartitionStats, Readiness, Show, missing_members},
};
use queuebench_raft::node::{ReadPolicy, Role};

/// How long a read after startup waits for the node to catch up.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's role in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionRole {
    /// The node is the partition's primary.
    Primary,
    /// The node holds a replica.
    Replica,
}

/// The nodes that hold a key, and this node's role among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Responsibility {
    /// This node's role, or `None` if it does not hold the key's partition.
    pub role: Option<PartitionRole>,
    /// All nodes that hold the partition, primary first.
    pub nodes: Vec<Arc<Node>>,
}

/// Catches up once after startup, even if no request needs it, so that the node can keep serving reads if it is
/// partitioned later.
pub(super) async fn confirm(kit: ClusterKit) {
    while !kit.has_caught_up().await {
        // On a stopping node the call fails at once. Without a pause, this task would never yield to its stop signal.
        tokio::time::sleep(super::RETRY_PAUSE).await;
    }
}

impl ClusterKit {
    /// Reads the replicated state. Keep the closure short, because it blocks the state machine.
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.0.machine.read(look)
    }

    /// Waits until this node has applied every write acknowledged before the call, as confirmed by the leader and a
    /// quorum. Queries made afterwards are linearizable.
    ///
    /// # Errors
    ///
    /// When no leader confirms in time.
    pub async fn catch_up(&self) -> Result<(), QueryError> {
        let deadline = Instant::now() + self.1;
        loop {
            let barrier = self.0.raft.read_barrier(ReadPolicy::ReadIndex).await;
            match barrier {
                Ok(()) => return Ok(()),
                // Retrying is safe, and helps during an election.
                Err(_) if Instant::now() < deadline && !self.0.stopped() => {
                    tokio::time::sleep(super::RETRY_PAUSE).await;
                }
                Err(error) => return Err(QueryError::Behind(error.to_string())),
            }
        }
    }

    /// Whether this node has caught up at least once since it started; its disk may have been rolled back. Waits
    /// briefly if it has not.
    pub(crate) async fn has_caught_up(&self) -> bool {
        let done = &self.0.caught_up;
        if !done.load(Ordering::Relaxed)
            && self.with_timeout(self.scaled(FIRST_READ_TIMEOUT)).catch_up().await.is_ok()
        {
            done.store(true, Ordering::Relaxed);
        }
        done.load(Ordering::Relaxed)
    }

    /// Borrows the current topology. Use this for key lookups on a hot path.
    ///
    /// ```
    /// # use queuebench_cluster::{ClusterKit, QueryError};
    /// fn route(kit: &ClusterKit, key: &[u8]) -> Option<String> {
    ///     let topology = kit.topology();
    ///     Some(topology.locate(key)?.primary()?.http_addr())
    /// }
    /// ```
    #[must_use]
    pub fn topology(&self) -> TopologyRef {
        self.0.machine.topology().read()
    }

    /// The current topology, as a snapshot that the caller may keep.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Topology> {
        self.0.machine.topology().snapshot()
    }

    /// The cluster's members, partitions and custom data.
    ///
    /// # Errors
    ///
    /// Before the cluster has been initialized.
    pub fn cluster(&self) -> Result<Cluster, QueryError> {
        self.read(|state| Cluster::from_state(state, Show::Everything)).ok_or(QueryError::NotInitialized)
    }

    /// This node's id.
    #[must_use]
    pub fn node_id(&self) -> &NodeId {
        &self.0.settings.node.id
    }

    /// This node's advertised Raft address.
    #[must_use]
    pub fn raft_addr(&self) -> &str {
        &self.0.settings.raft_addr
    }

    /// This node's published details.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.0.settings.node
    }

    /// The partition a key belongs to.
    ///
    /// # Errors
    ///
    /// While no partition is assigned.
    pub fn partition(&self, key: impl AsRef<[u8]>) -> Result<Partition, QueryError> {
        let topology = self.topology();
        let located = topology.locate(key.as_ref()).ok_or(QueryError::NoPartitions)?;
        let id = located.partition();
        topology.partition(id).ok_or(QueryError::UnknownPartition(id))
    }

    /// A partition's nodes that are members, the primary first.
    #[must_use]
    pub fn nodes(&self, partition: &Partition) -> Vec<Arc<Node>> {
        let topology = self.topology();
        partition.nodes().filter_map(|id| topology.node(id).cloned()).collect()
    }

    /// A partition's primary, if it is a member.
    #[must_use]
    pub fn primary(&self, partition: &Partition) -> Option<Arc<Node>> {
        self.topology().node(&partition.primary_node).cloned()
    }

    /// A partition's replicas that are members, in their order.
    #[must_use]
    pub fn replicas(&self, partition: &Partition) -> Vec<Arc<Node>> {
        let topology = self.topology();
        partition.replica_nodes.iter().filter_map(|id| topology.node(id).cloned()).collect()
    }

    /// The nodes that hold a key, primary first.
    ///
    /// # Errors
    ///
    /// While no partition is assigned.
    pub fn nodes_for_key(&self, key: impl AsRef<[u8]>) -> Result<Vec<Arc<Node>>, QueryError> {
        let topology = self.topology();
        let located = topology.locate(key.as_ref()).ok_or(QueryError::NoPartitions)?;
        Ok(located.nodes().cloned().collect())
    }

    /// A key's primary.
    ///
    /// # Errors
    ///
    /// While no partition is assigned, and between the removal of all the key's nodes and the rebalance.
    pub fn primary_node(&self, key: impl AsRef<[u8]>) -> Result<Arc<Node>, QueryError> {
        let partition = self.partition(key)?;
        self.primary(&partition).ok_or(QueryError::UnknownNode(partition.primary_node))
    }

    /// A key's replicas that are members, in their order.
    ///
    /// # Errors
    ///
    /// While no partition is assigned.
    pub fn replica_nodes(&self, key: impl AsRef<[u8]>) -> Result<Vec<Arc<Node>>, QueryError> {
        self.partition(key).map(|partition| self.replicas(&partition))
    }

    /// A key's primary and its replicas.
    ///
    /// # Errors
    ///
    /// As [`ClusterKit::primary_node`].
    pub fn all_nodes_for_key(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<(Arc<Node>, Vec<Arc<Node>>), QueryError> {
        let partition = self.partition(key)?;
        let primary = self.primary(&partition);
        let replicas = self.replicas(&partition);
        Ok((primary.ok_or(QueryError::UnknownNode(partition.primary_node))?, replicas))
    }

    /// This node's role for a key, and all nodes that hold the key.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use queuebench_cluster::ClusterKit;
    /// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
    /// # let kit = kit.replication_factor(1).start().await.unwrap();
    /// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
    /// use queuebench_cluster::PartitionRole;
    ///
    /// let responsibility = kit.responsibility("user:1").unwrap();
    /// match responsibility.role {
    ///     Some(PartitionRole::Primary) => { /* decide here, replicate to responsibility.nodes */ }
    ///     Some(PartitionRole::Replica) | None => { /* forward to responsibility.nodes[0] */ }
    /// }
    /// # assert_eq!(responsibility.role, Some(PartitionRole::Primary));
    /// # kit.stop().await;
    /// # });
    /// ```
    ///
    /// # Errors
    ///
    /// While no partition is assigned.
    pub fn responsibility(&self, key: impl AsRef<[u8]>) -> Result<Responsibility, QueryError> {
        let nodes = self.nodes_for_key(key)?;
        let role = match nodes.iter().position(|node| node.id == *self.node_id()) {
            Some(0) => Some(PartitionRole::Primary),
            Some(_) => Some(PartitionRole::Replica),
            None => None,
        };
        Ok(Responsibility { role, nodes })
    }

    /// Whether this node is a partition's primary.
    #[must_use]
    pub fn is_primary(&self, partition: &Partition) -> bool {
        partition.primary_node == *self.node_id()
    }

    /// Whether this node is one of a partition's replicas.
    #[must_use]
    pub fn is_replica(&self, partition: &Partition) -> bool {
        partition.replica_nodes.contains(self.node_id())
    }

    /// Whether this node is the primary of a key.
    #[must_use]
    pub fn is_primary_for_key(&self, key: impl AsRef<[u8]>) -> bool {
        let topology = self.topology();
        let primary = topology.locate(key.as_ref()).and_then(|located| located.primary());
        primary.is_some_and(|node| node.id == *self.node_id())
    }

    /// The partitions that a node is primary or replica of, ordered by number.
    #[must_use]
    pub fn partitions_for_node(&self, node: &NodeId) -> Vec<Partition> {
        let mut partitions = self.list_partitions();
        partitions.retain(|partition| partition.nodes().any(|id| id == node));
        partitions
    }

    /// All partitions, by number.
    #[must_use]
    pub fn list_partitions(&self) -> Vec<Partition> {
        PartitionMap::serving(&self.topology()).partitions
    }

    /// How many partitions each node is primary and replica of.
    #[must_use]
    pub fn partition_stats(&self) -> PartitionStats {
        PartitionStats::from_assignment(self.topology().assignment())
    }

    /// What a rebalance would do.
    ///
    /// # Errors
    ///
    /// Before there are partitions.
    pub fn plan_rebalance(&self) -> Result<RebalancePlan, Refusal> {
        self.read(State::plan_rebalance)
    }

    /// One custom-data value from this node's applied state.
    ///
    /// # Errors
    ///
    /// When the key does not exist.
    pub fn custom_data(&self, key: &str) -> Result<Bytes, QueryError> {
        let value = self.read(|state| state.custom_data().get(key).map(|value| value.0.clone()));
        value.ok_or_else(|| QueryError::UnknownKey(key.to_owned()))
    }

    /// The keys of all custom data, in order.
    #[must_use]
    pub fn custom_data_keys(&self) -> Vec<String> {
        self.read(|state| state.custom_data().values().keys().cloned().collect())
    }

    /// Counters and gauges of this node.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let role = self.0.raft.status().role;
        let (node_count, partition_count, clock) = self.read(|state| {
            let partitions = state.assignment().map_or(0, |assignment| assignment.len());
            (state.members().len(), partitions, state.clock())
        });
        Metrics {
            node_count,
            partition_count,
            request_count: self.0.requests.load(Ordering::Relaxed),
            error_count: self.0.errors.load(Ordering::Relaxed),
            last_sync: (clock != Timestamp::default()).then_some(clock),
            is_leader: role == Role::Leader,
            raft_state: role.into(),
            uptime_seconds: self.0.started.elapsed().as_secs(),
        }
    }

    /// Whether this node can serve requests: it is a member, knows a leader, and only members hold partitions.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        let readiness = self.read(|state| Readiness::from_state(state, self.node_id()));
        let takes_part =
            !self.0.is_excluded() && self.0.raft.leader().is_some() && self.0.raft.refusal().is_none();
        if takes_part { readiness } else { readiness.denied() }
    }

    /// Why [`ClusterKit::readiness`] gave this denial.
    pub(crate) fn why_not_ready(&self, readiness: &Readiness) -> String {
        if let Some(reason) = self.0.raft.refusal() {
            return reason;
        }
        if self.is_catching_up() {
            // Its state is that of the past, and explains nothing.
            return "this node has not joined a cluster yet; it is catching up with the leader".to_owned();
        }
        if let Some(reason) = self.read(missing_members) {
            return reason;
        }
        let id = self.node_id();
        let is_member = self.read(|state| state.members().contains_key(id));
        let has_departed = self.read(|state| state.departed().contains_key(id));
        let known = &self.0.settings.options.join_addrs;
        if self.0.replaced.load(Ordering::Relaxed) {
            format!("another machine has joined under the id {id}")
        } else if self.0.is_excluded() || has_departed && !is_member {
            "this node was removed from the cluster".to_owned()
        } else if !is_member && !known.is_empty() {
            format!("this node has not joined a cluster yet; it asks {}", known.join(", "))
        } else if !is_member {
            "this node has not founded or joined a cluster yet".to_owned()
        } else if self.0.raft.leader().is_none() {
            "this node knows no leader; an election needs a majority of the members".to_owned()
        } else if readiness.partitions == 0 {
            "the leader has not assigned the partitions yet".to_owned()
        } else if readiness.valid_partitions < readiness.partitions {
            let waiting = readiness.partitions - readiness.valid_partitions;
            format!("{waiting} partitions still name a removed member, and wait for a rebalance")
        } else {
            "this node has only just found its leader".to_owned()
        }
    }

    /// This node's health.
    #[must_use]
    pub fn health_check(&self) -> HealthStatus {
        let metrics = self.metrics();
        let member = self.read(|state| state.members().contains_key(self.node_id()));
        HealthStatus {
            healthy: member && !self.0.is_excluded() && self.leader().is_some(),
            node_id: self.node_id().clone(),
            node_name: self.node().name.clone(),
            is_leader: metrics.is_leader,
            node_count: metrics.node_count,
            partition_count: metrics.partition_count,
            raft_state: metrics.raft_state,
            last_sync: metrics.last_sync,
            uptime: self.0.started.elapsed(),
        }
    }

    /// Converts a duration since this node's start to a time on the clock whose current time is `now`.
    fn time_of(&self, at: Duration, now: Timestamp) -> Option<Timestamp> {
        let ago = self.0.started.elapsed().saturating_sub(at);
        now.checked_sub(SignedDuration::try_from(ago).ok()?).ok()
    }

    /// When a probe of `node` last succeeded, on the clock whose current time is `now`.
    pub(super) fn last_seen(&self, node: &NodeId, now: Timestamp) -> Option<Timestamp> {
        let at = self.0.watch.lock().observations.get(node).answered_at?;
        self.time_of(at, now)
    }

    /// This node's probe results for the members it watches.
    #[must_use]
    pub fn watched(&self) -> Vec<NodeHealth> {
        let watch = self.0.watch.lock();
        let health = watch.observations.iter().map(|(id, seen)| NodeHealth {
            node_id: id.clone(),
            failures: seen.failures,
            last_seen: seen.answered_at.and_then(|at| self.time_of(at, Timestamp::now())),
            healthy: seen.failures == 0,
        });
        health.collect()
    }
}
