//! Inspects and controls Raft.
//!
//! | documented name | here |
//! |---|---|
//! | IsLeader, GetLeader | [`ClusterKit::is_leader`], [`ClusterKit::leader`], [`ClusterKit::leader_info`] |
//! | GetCurrentTerm, GetStats | [`ClusterKit::term`], [`ClusterKit::consensus_stats`] |
//! | WaitForLeader, AddVoter, RemoveServer, ProposeAction | the same in snake case |

use std::time::Duration;

use serde_json::json;

use super::{CHANGE_TIMEOUT, ClusterKit};
use crate::{
    command::{CommandOutput, Operation, Refusal},
    error::{ChangeError, QueryError},
    name::NodeId,
    node::{Node, check_reachable},
    status::{ConsensusStats, LeaderInfo},
};
use queuebench_raft::node::{MembershipError, Role};

impl ClusterKit {
    /// Whether this node leads.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.0.raft.status().role == Role::Leader
    }

    /// The leader, if it is known and already a member.
    #[must_use]
    pub fn leader(&self) -> Option<Node> {
        let leader = self.0.raft.leader()?.node;
        self.read(|state| state.node_with_raft_id(leader).cloned())
    }

    /// The leader, its term and its election time.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use queuebench_cluster::ClusterKit;
    /// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
    /// # let kit = kit.replication_factor(1).start().await.unwrap();
    /// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
    /// kit.wait_for_leader(Duration::from_secs(5)).await.unwrap();
    /// let leader = kit.leader_info().unwrap();
    /// assert!(leader.leader_id == *kit.node_id() && leader.term > 0);
    /// assert_eq!(kit.consensus_stats().leader, "node-1");
    /// # kit.stop().await;
    /// # });
    /// ```
    ///
    /// # Errors
    ///
    /// When there is no leader.
    pub fn leader_info(&self) -> Result<LeaderInfo, QueryError> {
        let leader = self.leader().ok_or(QueryError::NoLeader)?;
        let term = self.term();
        let elected_at = self.read(|state| {
            let announced =
                state.leader().filter(|announced| announced.term == term && announced.leader == leader.id);
            announced.map(|announced| announced.elected_at)
        });
        Ok(LeaderInfo {
            leader_id: leader.id,
            leader_name: leader.name,
            leader_ip: leader.ip,
            term,
            elected_at,
        })
    }

    /// The current term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.0.raft.status().term
    }

    /// Waits until there is a leader.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub async fn wait_for_leader(&self, timeout: Duration) -> Result<Node, QueryError> {
        let wait = async {
            loop {
                if let Some(leader) = self.leader() {
                    return leader;
                }
                tokio::time::sleep(super::RETRY_PAUSE).await;
            }
        };
        tokio::time::timeout(timeout, wait).await.map_err(|_| QueryError::LeaderTimeout)
    }

    /// Waits until all partitions are assigned.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub async fn wait_for_partitions(&self, timeout: Duration) -> Result<(), QueryError> {
        let mut version = self.0.machine.version();
        let assigned = version.wait_for(|_| self.topology().partition_count() > 0);
        match tokio::time::timeout(timeout, assigned).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(QueryError::NoPartitions),
        }
    }

    /// This node's Raft role, term and log indexes.
    #[must_use]
    pub fn consensus_stats(&self) -> ConsensusStats {
        let status = self.0.raft.status();
        ConsensusStats {
            state: status.role.into(),
            term: status.term,
            last_log_index: status.last_log_index.unwrap_or(0),
            last_log_term: status.last_log_term.unwrap_or(0),
            commit_index: status.commit_index.unwrap_or(0),
            applied_index: status.last_applied.unwrap_or(0),
            num_peers: status.members.len().saturating_sub(1),
            leader: self.leader().map_or_else(String::new, |leader| leader.id.to_string()),
        }
    }

    /// Makes a member a voter at a Raft address. Members become voters automatically; use this for a member whose
    /// address has changed and that cannot announce it. Only members can become voters, because the member list is
    /// authoritative.
    ///
    /// # Errors
    ///
    /// When this node is not the leader, `id` is not a member, or Raft fails to make the change.
    pub async fn add_voter(&self, id: &NodeId, raft_addr: &str) -> Result<(), ChangeError> {
        if !self.is_leader() {
            return Err(ChangeError::OnlyLeader("add voters"));
        }
        check_reachable("raft_addr", raft_addr).map_err(|error| ChangeError::Rejected(error.to_string()))?;
        let raft_id =
            self.read(|state| state.raft_id_of(id)).ok_or_else(|| Refusal::UnknownNode(id.clone()))?;
        let url = self.0.settings.raft_url(raft_addr);
        let add = self.0.raft.add_member(raft_id, &url, true);
        let added = tokio::time::timeout(self.1, add).await;
        let added = added.map_err(|_| ChangeError::Unknown("the vote was not given in time".to_owned()))?;
        added.map_err(|error| match error {
            MembershipError::NotLeader(_) => ChangeError::OnlyLeader("add voters"),
            MembershipError::InProgress => ChangeError::Busy,
            MembershipError::Unknown(reason) => ChangeError::Unknown(reason),
            error => ChangeError::Rejected(error.to_string()),
        })
    }

    /// Removes a member. Works only on the leader; [`ClusterKit::remove_node`] works on any node.
    ///
    /// # Errors
    ///
    /// When this node is not the leader, and as [`ClusterKit::remove_node`].
    pub async fn remove_server(&self, id: &NodeId) -> Result<(), ChangeError> {
        if !self.is_leader() {
            return Err(ChangeError::OnlyLeader("remove servers"));
        }
        self.remove_node(id).await
    }

    /// Proposes an operation given by its name and data in the log's JSON encoding.
    ///
    /// # Errors
    ///
    /// When the name or the data is unknown, and as any change.
    pub async fn propose_action(
        &self,
        name: &str,
        data: &serde_json::Value,
    ) -> Result<CommandOutput, ChangeError> {
        let operation: Operation = serde_json::from_value(json!({ "operation": name, "data": data }))
            .map_err(|error| ChangeError::Rejected(format!("action `{name}`: {error}")))?;
        self.change(operation).await
    }

    /// Returns a handle to the same node whose changes time out after `timeout`, at most [`CHANGE_TIMEOUT`]. A change
    /// whose future is dropped may still be applied.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self(self.0.clone(), timeout.min(CHANGE_TIMEOUT))
    }
}
