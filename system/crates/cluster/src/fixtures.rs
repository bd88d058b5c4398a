//! Members and commands for unit tests.

use std::{collections::BTreeMap, fmt::Display};

use crate::{
    command::{AddNode, ClusterConfig, Operation, SetPartitions},
    name::NodeId,
    node::{Member, Node, STATUS_ACTIVE},
};

pub(crate) fn id(number: impl Display) -> NodeId {
    format!("node-{number}").parse().unwrap()
}

pub(crate) fn node(number: u64) -> Node {
    Node {
        id: id(number),
        ip: format!(":{}", 8079 + number),
        port: 0,
        name: format!("Server-{number}"),
        status: STATUS_ACTIVE.to_owned(),
        services: BTreeMap::new(),
        advertise_addr: None,
    }
}

pub(crate) fn config(partition_count: u32, replication_factor: usize) -> ClusterConfig {
    ClusterConfig { cluster_name: "c".to_owned(), partition_count, replication_factor }
}

pub(crate) fn init(partition_count: u32, replication_factor: usize) -> Operation {
    Operation::InitCluster(config(partition_count, replication_factor))
}

/// The first start of a node whose Raft id is its number.
pub(crate) fn add(number: u64) -> Operation {
    add_as(node(number), number, 1)
}

pub(crate) fn add_as(node: Node, raft_id: u64, incarnation: u64) -> Operation {
    let member = Member { node, raft_id, raft_addr: ":2".to_owned() };
    Operation::AddNode(AddNode { member, incarnation: Some(incarnation), last_seen: None })
}

pub(crate) fn create() -> Operation {
    Operation::CreatePartitions(SetPartitions::default())
}

pub(crate) fn rebalance() -> Operation {
    Operation::RebalancePartitions(SetPartitions::default())
}
