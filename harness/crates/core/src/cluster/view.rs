//! A node's view of its cluster, read from outside over HTTP, and whether several views agree.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::StatusCode;
use serde::Deserialize;

use crate::line;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes that own a partition.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Owners {
    /// The primary.
    pub primary_node: String,
    /// The replicas, in their order.
    pub replica_nodes: Vec<String>,
}

/// Members and partitions as one node shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// Ids of the members.
    pub members: BTreeSet<String>,
    /// Every partition by its id.
    pub partitions: BTreeMap<String, Owners>,
}

#[derive(Deserialize)]
struct Body {
    cluster: ClusterJson,
}

#[derive(Deserialize)]
struct ClusterJson {
    nodes: Vec<NodeJson>,
    partition_map: Partitions,
}

#[derive(Deserialize)]
struct NodeJson {
    id: String,
}

#[derive(Deserialize)]
struct Partitions {
    partitions: BTreeMap<String, Owners>,
}

impl View {
    /// Parses the response to `/cluster`.
    pub fn read(body: &[u8]) -> Option<Self> {
        let Body { cluster } = serde_json::from_slice(body).ok()?;
        let members = cluster.nodes.into_iter().map(|node| node.id).collect();
        Some(Self { members, partitions: cluster.partition_map.partitions })
    }

    /// Fetches a node's view; `None` if the node does not respond.
    pub async fn fetch(endpoint: &str) -> Option<Self> {
        match line::ask(endpoint, "/cluster", REQUEST_TIMEOUT).await {
            Ok((StatusCode::OK, body)) => Self::read(&body),
            _ => None,
        }
    }

    /// Whether the view has exactly these members, and every partition has as many distinct owners among them as the
    /// replication factor asks for.
    pub fn is_whole(&self, members: &BTreeSet<String>, replication_factor: usize) -> bool {
        let count = replication_factor.min(members.len());
        self.members == *members
            && !self.partitions.is_empty()
            && self.partitions.values().all(|owners| is_placed(owners, members, count))
    }

    /// The number of partitions whose owners differ from those in `other`.
    pub fn moved_from(&self, other: &Self) -> usize {
        self.partitions.iter().filter(|(id, owners)| other.partitions.get(*id) != Some(owners)).count()
    }
}

/// Whether all views are present, complete and equal.
pub fn agree(views: &[Option<View>], members: &BTreeSet<String>, replication_factor: usize) -> bool {
    let Some(Some(first)) = views.first() else { return false };
    first.is_whole(members, replication_factor) && views.iter().all(|view| view.as_ref() == Some(first))
}

/// How many hooks a node has delivered since its start, and how many events its hooks were too slow for.
pub async fn hooks(endpoint: &str) -> Option<(u64, u64)> {
    let (_, body) = line::ask(endpoint, "/metrics/prometheus", REQUEST_TIMEOUT).await.ok()?;
    let text = std::str::from_utf8(&body).ok()?;
    let delivered = metric(text, "cluster_hooks_delivered_total")?;
    let missed = metric(text, "cluster_hooks_missed_total")?;
    Some((delivered, missed))
}

/// The value of a metric without labels in Prometheus's text form.
fn metric(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.split(' ').next() == Some(name))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// Whether a partition has exactly `count` distinct owners, all among `members`.
fn is_placed(owners: &Owners, members: &BTreeSet<String>, count: usize) -> bool {
    let nodes: BTreeSet<_> = owners.replica_nodes.iter().chain([&owners.primary_node]).collect();
    nodes.len() == count
        && owners.replica_nodes.len() + 1 == count
        && nodes.iter().all(|node| members.contains(*node))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"cluster":{"id":"c","name":"c","nodes":[{"id":"node-1"},{"id":"node-2"}],
        "partition_map":{"partitions":{
            "partition-0":{"id":"partition-0","primary_node":"node-1","replica_nodes":["node-2"]},
            "partition-1":{"id":"partition-1","primary_node":"node-2","replica_nodes":["node-1"]}}}}}"#;

    fn members(ids: &[&str]) -> BTreeSet<String> {
        ids.iter().map(|id| (*id).to_owned()).collect()
    }

    #[test]
    fn agreement_needs_every_view_whole_and_the_same() {
        let view = View::read(BODY.as_bytes());
        assert!(agree(&[view.clone(), view.clone()], &members(&["node-1", "node-2"]), 3));
        assert!(!agree(&[view.clone(), None], &members(&["node-1", "node-2"]), 3), "one does not answer");
        assert!(!agree(std::slice::from_ref(&view), &members(&["node-1"]), 3), "one is listed that is gone");
        assert!(!agree(&[], &members(&[]), 3));
        let mut other = view.clone();
        let partitions = &mut other.as_mut().expect("read").partitions;
        partitions.get_mut("partition-1").expect("there").replica_nodes.clear();
        assert!(!agree(&[view.clone(), other.clone()], &members(&["node-1", "node-2"]), 3));
        assert_eq!(other.expect("read").moved_from(&view.expect("read")), 1);
    }
}
