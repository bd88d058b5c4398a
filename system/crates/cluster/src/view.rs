//! The JSON of the HTTP API and of the export file. Every key is a contract with existing clients.

use std::{collections::BTreeMap, sync::Arc};

use serde::Serialize;

use super::{
    bytes64::Base64Bytes,
    command::{ClusterConfig, Partition},
    name::NodeId,
    node::Node,
    placement::Assignment,
    state::State,
    topology::Topology,
};

/// The hash every client uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HashConfig {
    /// Always `md5`.
    pub algorithm: &'static str,
    /// Always `big_endian_uint32`.
    pub encoding: &'static str,
    /// The partition count.
    pub modulo: u32,
    /// Always `partition-%d`.
    pub format: &'static str,
}

impl HashConfig {
    /// The hash settings for this partition count.
    #[must_use]
    pub fn new(partition_count: u32) -> Self {
        Self {
            algorithm: "md5",
            encoding: "big_endian_uint32",
            modulo: partition_count,
            format: "partition-%d",
        }
    }
}

/// All partitions by id, in the order of their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
pub struct PartitionMap {
    /// The partitions.
    #[serde(serialize_with = "in_order")]
    pub partitions: Vec<Partition>,
}

fn in_order<S: serde::Serializer>(partitions: &[Partition], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(partitions.iter().map(|partition| (partition.id, partition)))
}

impl PartitionMap {
    /// The map of an assignment; empty without one.
    #[must_use]
    pub fn from_assignment(assignment: Option<&Assignment>) -> Self {
        let partitions = assignment.into_iter().flat_map(Assignment::iter);
        Self {
            partitions: partitions.map(|(id, placement)| Partition::from_placement(id, placement)).collect(),
        }
    }

    /// The map that clients route by: see [`Partition::promoted`].
    pub(crate) fn serving(topology: &Topology) -> Self {
        Self::from_assignment(topology.assignment()).promoted(|id| topology.node(id).is_some())
    }

    fn promoted(self, is_member: impl Fn(&NodeId) -> bool) -> Self {
        Self {
            partitions: self.partitions.into_iter().map(|partition| partition.promoted(&is_member)).collect(),
        }
    }
}

/// Why a new cluster has no partitions yet, if it waits for members.
pub(crate) fn missing_members(state: &State) -> Option<String> {
    let needed = state.cluster()?.replication_factor;
    let members = state.members().len();
    (state.assignment().is_none() && members < needed).then(|| {
        format!("the replication factor needs {needed} members, and the cluster has {members} so far")
    })
}

/// A cluster as it is shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cluster {
    /// The same as its name.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its members by id.
    pub nodes: Vec<Node>,
    /// Its partitions.
    pub partition_map: PartitionMap,
    /// Its fixed configuration.
    pub config: ClusterConfig,
    /// Its custom data; omitted over HTTP.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub custom_data: BTreeMap<String, Base64Bytes>,
}

/// Whether to include custom data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    /// Members and partitions.
    Topology,
    /// Custom data too.
    Everything,
}

impl Cluster {
    /// The cluster in a state, or `None` before it is initialized.
    #[must_use]
    pub fn from_state(state: &State, show: Show) -> Option<Self> {
        let config = state.cluster()?.clone();
        let custom_data = match show {
            Show::Topology => BTreeMap::new(),
            Show::Everything => state.custom_data().values().clone(),
        };
        Some(Self {
            id: config.cluster_name.clone(),
            name: config.cluster_name.clone(),
            nodes: state.members().values().map(|record| record.member.node.clone()).collect(),
            partition_map: PartitionMap::from_assignment(state.assignment().map(|assignment| &**assignment))
                .promoted(|id| state.members().contains_key(id)),
            config,
            custom_data,
        })
    }
}

/// The body of `/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ClusterBody {
    /// The cluster.
    pub cluster: Cluster,
    /// How to find a key's partition in it.
    pub hash_config: HashConfig,
}

impl ClusterBody {
    /// The body for a state, or `None` before the cluster is initialized.
    #[must_use]
    pub(crate) fn from_state(state: &State) -> Option<Self> {
        let cluster = Cluster::from_state(state, Show::Topology)?;
        let hash_config = HashConfig::new(cluster.config.partition_count);
        Some(Self { cluster, hash_config })
    }
}

/// The body of `/partitions/stats`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
pub struct PartitionStats {
    /// How many partitions there are.
    pub total_partitions: usize,
    /// How many each node is the primary of.
    pub partitions_per_node: BTreeMap<NodeId, usize>,
    /// How many each node is a replica of.
    pub replicas_per_node: BTreeMap<NodeId, usize>,
}

impl PartitionStats {
    /// The counts of an assignment.
    #[must_use]
    pub fn from_assignment(assignment: Option<&Assignment>) -> Self {
        let mut stats = Self::default();
        for (_, placement) in assignment.into_iter().flat_map(Assignment::iter) {
            stats.total_partitions += 1;
            *stats.partitions_per_node.entry(placement.primary().clone()).or_default() += 1;
            for replica in placement.replicas() {
                *stats.replicas_per_node.entry(replica.clone()).or_default() += 1;
            }
        }
        stats
    }
}

/// The body of `/ready`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Readiness {
    /// Whether there is a member and a partition, and every node of every partition is a member.
    pub ready: bool,
    /// Members.
    pub nodes: usize,
    /// Partitions.
    pub partitions: usize,
    /// Partitions whose nodes are all members.
    pub valid_partitions: usize,
    /// Why the node is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<&'static str>,
}

impl Readiness {
    /// The readiness of node `me` in a state. A node that is not a member is never ready.
    #[must_use]
    pub fn from_state(state: &State, me: &NodeId) -> Self {
        let members = state.members();
        let placements = || state.assignment().into_iter().flat_map(|assignment| assignment.iter());
        let listed = |node: &NodeId| members.contains_key(node);
        let valid = placements().filter(|(_, placement)| placement.nodes().iter().all(listed)).count();
        let (nodes, partitions) = (members.len(), placements().count());
        let readiness = Self { ready: true, nodes, partitions, valid_partitions: valid, message: None };
        if listed(me) && partitions > 0 && valid == partitions { readiness } else { readiness.denied() }
    }

    /// The same counts, but not ready.
    #[must_use]
    pub fn denied(self) -> Self {
        Self { ready: false, message: Some("cluster not ready"), ..self }
    }
}

/// The body of `/nodes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodesPage {
    /// The members on this page, in the order of their ids.
    pub nodes: Vec<Node>,
    /// The total number of members.
    pub total: usize,
    /// Where the page begins.
    pub offset: usize,
    /// The maximum page size.
    pub limit: usize,
    /// Whether another page follows.
    pub has_more: bool,
    /// Where the next page begins.
    pub next_offset: usize,
}

impl NodesPage {
    const DEFAULT_LIMIT: i64 = 50;

    /// A page of the members. Unparsable parameters are ignored. The limit is clamped to 1 to 1000, and a negative
    /// offset counts as 0.
    #[must_use]
    pub(crate) fn from_state(state: &State, limit: Option<&str>, offset: Option<&str>) -> Self {
        let number = |text: Option<&str>| text.and_then(|text| text.parse::<i64>().ok());
        let limit = number(limit).unwrap_or(Self::DEFAULT_LIMIT).clamp(1, 1_000);
        let limit = usize::try_from(limit).unwrap_or(1);
        let offset = usize::try_from(number(offset).unwrap_or(0).max(0)).unwrap_or(usize::MAX);
        let members = state.members().values();
        let nodes: Vec<_> =
            members.skip(offset).take(limit).map(|record| record.member.node.clone()).collect();
        let total = state.members().len();
        let next_offset = offset.saturating_add(nodes.len());
        Self { nodes, total, offset, limit, has_more: next_offset < total, next_offset }
    }
}

/// The body of `/partitions/key`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct KeyLocation {
    /// The key asked for.
    pub key: String,
    /// Its partition.
    pub partition: Partition,
    /// Its primary, unless all of its nodes were removed.
    pub primary: Option<Arc<Node>>,
    /// Its replicas that are members.
    pub replicas: Vec<Arc<Node>>,
}

impl KeyLocation {
    /// Where a key lives; none while no partition is assigned.
    #[must_use]
    pub(crate) fn in_topology(topology: &Topology, key: &[u8]) -> Option<Self> {
        let partition = topology.partition(topology.locate(key)?.partition())?;
        let node = |id: &NodeId| topology.node(id).cloned();
        Some(Self {
            key: String::from_utf8_lossy(key).into_owned(),
            primary: node(&partition.primary_node),
            replicas: partition.replica_nodes.iter().filter_map(node).collect(),
            partition,
        })
    }
}

/// The body of responses that report a status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct StatusBody {
    /// Whether the request succeeded.
    pub success: bool,
    /// A human-readable message.
    pub message: String,
    /// Machine-readable details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<serde_json::Value>,
}

#[cfg(test)]
mod tests;
