//! A node's status report and gauges.

use std::sync::Arc;

use openraft::{RaftMetrics, ServerState};
use serde::{Serialize, Serializer};

use super::{Leader, Node, WRITES_MAX};
use crate::{
    identity::Identity,
    machine::Machine,
    types::{NodeId, Types},
};
use queuebench_service::telemetry::metrics::Registry;

/// What a node does in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Replicates without a vote.
    Learner,
    /// Follows a leader.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Is stopping.
    Stopped,
}

impl Role {
    /// The role's name in metrics and responses.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Member {
    /// Its name, or its node id until the first handshake.
    #[serde(rename = "id")]
    pub name: String,
    /// Its node id.
    pub node: NodeId,
    /// Its public URL.
    pub url: String,
    /// Whether it votes.
    pub voter: bool,
    /// Highest index replicated to it. Only the leader reports this.
    pub matched_index: Option<u64>,
}

/// A node's view of itself and its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Status {
    /// Name of the node.
    #[serde(rename = "id")]
    pub name: String,
    /// Id of the node.
    pub node: NodeId,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The node that it voted for in this term.
    pub voted_for: Option<String>,
    /// The leader it knows.
    pub leader: Option<String>,
    /// Highest index known to be committed.
    #[serde(serialize_with = "or_zero")]
    pub commit_index: Option<u64>,
    /// Highest index applied.
    #[serde(serialize_with = "or_zero")]
    pub last_applied: Option<u64>,
    /// Highest index in the log.
    #[serde(serialize_with = "or_zero")]
    pub last_log_index: Option<u64>,
    /// Term of that entry; none once the node has stopped.
    #[serde(serialize_with = "or_zero")]
    pub last_log_term: Option<u64>,
    /// Highest index in the newest snapshot.
    #[serde(serialize_with = "or_zero")]
    pub snapshot_index: Option<u64>,
    /// Highest index that is no longer in the log: a member that lacks it needs a snapshot.
    #[serde(serialize_with = "or_zero")]
    pub purged_index: Option<u64>,
    /// All members.
    pub members: Vec<Member>,
}

/// Serializes a missing index or term as 0, because scripts compare these numbers.
fn or_zero<S: Serializer>(index: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(index.unwrap_or(0))
}

/// Registers gauges that read the node's state at each scrape.
#[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
pub(super) fn register_gauges<M: Machine>(node: &Arc<Node<M>>, registry: &Registry) {
    let gauge = |name, help, labels: &[_], value: fn(&Status) -> u64| {
        let node = Arc::downgrade(node);
        registry.gauge_fn(name, help, labels, move || Some(value(&node.upgrade()?.status()) as f64));
    };
    gauge("raft_term", "Current term.", &[], |status| status.term);
    gauge("raft_is_leader", "1 on the leader.", &[], |status| u64::from(status.role == Role::Leader));
    gauge("raft_has_leader", "1 while a leader is known.", &[], |status| u64::from(status.leader.is_some()));
    gauge("raft_commit_index", "Highest committed entry.", &[], |status| status.commit_index.unwrap_or(0));
    gauge("raft_applied_index", "Highest applied entry.", &[], |status| status.last_applied.unwrap_or(0));
    gauge("raft_last_log_index", "Highest entry.", &[], |status| status.last_log_index.unwrap_or(0));
    gauge("raft_snapshot_index", "Highest entry in a snapshot.", &[], |s| s.snapshot_index.unwrap_or(0));
    gauge("raft_purged_index", "Highest entry gone from the log.", &[], |s| s.purged_index.unwrap_or(0));
    let role = "1 for the role this node has.";
    gauge("raft_role", role, &[("role", "leader")], |status| u64::from(status.role == Role::Leader));
    gauge("raft_role", role, &[("role", "follower")], |status| u64::from(status.role == Role::Follower));
    gauge("raft_role", role, &[("role", "candidate")], |status| u64::from(status.role == Role::Candidate));
    gauge("raft_role", role, &[("role", "learner")], |status| u64::from(status.role == Role::Learner));
    let writes = node.writes.clone();
    registry.gauge_fn("raft_proposals_pending", "Writes under way here.", &[], move || {
        Some((WRITES_MAX - writes.available_permits()) as f64)
    });
}

pub(super) fn leader(metrics: &RaftMetrics<Types>) -> Option<Leader> {
    let node = metrics.current_leader?;
    let url = metrics.membership_config.membership().get_node(&node)?.url.clone();
    Some(Leader { node, url })
}

pub(super) fn from_metrics(metrics: &RaftMetrics<Types>, identity: &Identity) -> Status {
    let name = |node: NodeId| identity.name_of(node).unwrap_or_else(|| node.to_string());
    let membership = metrics.membership_config.membership();
    let voters: std::collections::BTreeSet<NodeId> = membership.voter_ids().collect();
    let matched = |node: &NodeId| {
        let replication = metrics.replication.as_ref()?;
        replication.get(node)?.as_ref().map(|id| id.index)
    };
    let members = membership.nodes().map(|(node, peer)| Member {
        name: name(*node),
        node: *node,
        url: peer.url.clone(),
        voter: voters.contains(node),
        matched_index: matched(node),
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Status {
        name: name(metrics.id),
        node: metrics.id,
        role: match metrics.state {
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        },
        term: metrics.current_term,
        voted_for: (metrics.current_term > 0).then(|| name(metrics.vote.leader_id.node_id)),
        leader: metrics.current_leader.map(name),
        commit_index: metrics.local_committed.map(|id| id.index),
        last_applied: metrics.last_applied.map(|id| id.index),
        last_log_index: metrics.last_log_index,
        // Raft's metrics lack this, so the caller takes it from the log.
        last_log_term: None,
        snapshot_index: metrics.snapshot.map(|id| id.index),
        purged_index: metrics.purged.map(|id| id.index),
        members,
    }
}
