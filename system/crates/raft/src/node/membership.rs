//! Membership changes and leadership transfer. The leader makes one change at a time.
//!
//! A change runs to completion even if its caller goes away. Most changes take two log entries, and between them every
//! decision needs a majority of both the old and the new members (joint consensus). If a leader dies between the two,
//! the next leader completes the change.
//!
//! A change begins only if a majority of the old voters and a majority of the new ones answer. Otherwise its first entry
//! would stop all writes, and no later change could undo it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    ChangeMembers, RaftMetrics, ServerState,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    rt::WatchReceiver as _,
};
use tokio::task::JoinHandle;

use super::{Leader, Node, Role, writes::lacks_quorum};
use crate::{
    machine::Machine,
    network::quorum_acks::{BootInstant, Since},
    types::{NodeId, Peer, Types},
};

/// How long a new learner may take to catch up before a request to promote it gives up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a membership change was not made.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader. Holds the leader, if known.
    #[error("this node does not lead")]
    NotLeader(Option<Leader>),
    /// Another change is in progress.
    #[error("another membership change is under way")]
    InProgress,
    /// There is no such member.
    #[error("there is no member '{0}'")]
    NotFound(String),
    /// The change is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The node to add cannot be reached or does not take the log, or too few voters answer. No vote was changed.
    #[error("{0}")]
    Unreachable(String),
    /// It may or may not have been made.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

type Change = Result<(), MembershipError>;

impl<M: Machine> Node<M> {
    /// Adds a node as a learner and, if `voter` is set, promotes it once it has caught up. For an existing member,
    /// updates its URL.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_member(self: &Arc<Self>, node: NodeId, url: &str, voter: bool) -> Change {
        let url = url.to_owned();
        ended(self.begin(|this| async move { this.add(node, url, voter).await })?).await
    }

    /// Removes a member; the leader may remove itself.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove_member(self: &Arc<Self>, node: NodeId) -> Change {
        ended(self.begin(|this| async move { this.remove(node).await })?).await
    }

    /// Checks that these voters could be removed now, and changes nothing.
    ///
    /// # Errors
    /// [`MembershipError::Unreachable`] if no majority that answers would remain.
    #[doc(hidden)]
    pub async fn check_removal(&self, voters: BTreeSet<NodeId>) -> Change {
        if self.status().members.iter().all(|member| !member.voter || voters.contains(&member.node)) {
            return Err(MembershipError::Unreachable("no voter would remain".into()));
        }
        self.must_keep_majority(&ChangeMembers::RemoveVoters(voters)).await
    }

    /// The members that have acknowledged this node as their leader within the last election timeout.
    #[doc(hidden)]
    pub fn followers(&self) -> BTreeSet<NodeId> {
        let status = self.status();
        let since = BootInstant::now().before(self.election_timeout + self.network.round_trip());
        let acks = self.network.quorum_acks();
        let members = status.members.iter().map(|member| member.node);
        members.filter(|member| acks.has_acknowledged(*member, status.term, since)).collect()
    }

    /// Completes a change that was left in joint consensus, if there is one.
    pub(super) fn finish_change(self: &Arc<Self>) {
        let halfway = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader
                && metrics.membership_config.membership().get_joint_config().len() > 1
        };
        if halfway {
            let finish = |this: Arc<Self>| async move {
                let finished = this.propose(ChangeMembers::AddVoterIds(BTreeSet::new())).await.map(drop);
                tracing::info!(?finished, "resumed an interrupted membership change");
                finished
            };
            // A change that is already running completes it too.
            let _ = self.begin(finish);
        }
    }

    /// Spawns a change, unless one is in progress. The task ends when the node stops or the change ends; every step is
    /// bounded in time.
    fn begin<F>(
        self: &Arc<Self>,
        change: impl FnOnce(Arc<Self>) -> F,
    ) -> Result<JoinHandle<Change>, MembershipError>
    where
        F: Future<Output = Change> + Send + 'static,
    {
        let one = self.changing.clone().try_lock_owned().map_err(|_| MembershipError::InProgress)?;
        let (stop, change) = (self.stop.clone(), change(self.clone()));
        Ok(tokio::spawn(async move {
            let _one = one;
            tokio::select! {
                () = stop.cancelled() => Err(MembershipError::Unknown("this node is stopping".into())),
                changed = change => changed,
            }
        }))
    }

    async fn add(&self, node: NodeId, url: String, voter: bool) -> Change {
        self.must_lead()?;
        let before = self.status().members.into_iter().find(|member| member.node == node);
        let (known, votes) = (before.is_some(), before.as_ref().is_some_and(|member| member.voter));
        let other = node != self.identity.node();
        if other && before.is_none_or(|member| member.url != url) {
            // An unreachable node must not become part of any majority.
            self.find(node, &url).await?;
        }
        let nodes = BTreeMap::from([(node, Peer { url })]);
        let change = if known { ChangeMembers::SetNodes(nodes) } else { ChangeMembers::AddNodes(nodes) };
        let entry = self.change(change).await?;
        if voter && !votes {
            if other && let Err(error) = self.caught_up(node, entry).await {
                if !known {
                    // Otherwise the leader would replicate to it forever. This fails only if leadership was lost.
                    let _ = self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await;
                }
                return Err(error);
            }
            self.change(ChangeMembers::AddVoterIds(BTreeSet::from([node]))).await?;
        }
        Ok(())
    }

    /// Makes sure that a node answers at this address.
    async fn find(&self, node: NodeId, url: &str) -> Change {
        let found = self.network.find(node, url).await;
        found.map_err(|error| MembershipError::Unreachable(format!("no node {node} at {url}: {error}")))
    }

    /// Waits until a learner has this entry of the log, and so has answered.
    async fn caught_up(&self, node: NodeId, entry: u64) -> Change {
        let has = |metrics: &RaftMetrics<Types>| {
            let matched =
                metrics.replication.as_ref().and_then(|replication| replication.get(&node)?.as_ref());
            matched.is_some_and(|matched| matched.index >= entry)
        };
        let leads = |metrics: &RaftMetrics<Types>| metrics.state == ServerState::Leader;
        let wait = self.raft.wait(Some(CATCH_UP_TIMEOUT));
        match wait.metrics(|metrics| has(metrics) || !leads(metrics), "a learner caught up").await {
            Ok(metrics) if leads(&metrics) => Ok(()),
            Ok(_) => Err(MembershipError::NotLeader(self.leader())),
            Err(_) => {
                let message = format!("node {node} did not catch up within {CATCH_UP_TIMEOUT:?}");
                Err(MembershipError::Unreachable(message))
            }
        }
    }

    async fn remove(&self, node: NodeId) -> Change {
        self.must_lead()?;
        let status = self.status();
        let Some(member) = status.members.iter().find(|member| member.node == node) else {
            return Err(MembershipError::NotFound(node.to_string()));
        };
        if member.voter {
            if status.members.iter().filter(|member| member.voter).count() == 1 {
                return Err(MembershipError::Invalid("the last voter cannot be removed".into()));
            }
            self.change(ChangeMembers::RemoveVoters(BTreeSet::from([node]))).await?;
        } else {
            self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await?;
        }
        if node == self.identity.node() {
            // Wait until the metrics show the removal, or the next change would still be attempted.
            let gone = self.raft.wait(Some(self.election_timeout));
            let _ = gone.metrics(|metrics| !contains(metrics, node), "this node is out").await;
        }
        Ok(())
    }

    /// A leader that has removed itself still leads for a moment, but must not change the membership.
    fn must_lead(&self) -> Change {
        if !self.leads() {
            return Err(MembershipError::NotLeader(self.leader()));
        }
        let member = contains(&self.raft.metrics().borrow_watched(), self.identity.node());
        if member { Ok(()) } else { Err(MembershipError::NotLeader(None)) }
    }

    /// Makes one change, if enough voters answer. Returns the index of its last entry.
    async fn change(&self, change: ChangeMembers<NodeId, Peer>) -> Result<u64, MembershipError> {
        self.must_keep_majority(&change).await?;
        self.propose(change).await
    }

    /// Waits for a majority of the voters before and after `change` to answer a heartbeat. Earlier answers do not count,
    /// because a member may have died a moment ago.
    async fn must_keep_majority(&self, change: &ChangeMembers<NodeId, Peer>) -> Change {
        let since = BootInstant::now();
        let configs = self.raft.with_raft_state(|state| {
            state.membership_state.effective().membership().get_joint_config().clone()
        });
        let mut configs = configs.await.map_err(|_| MembershipError::NotLeader(None))?;
        let mut after = configs.last().cloned().unwrap_or_default();
        match change {
            ChangeMembers::AddVoterIds(added) => after.extend(added),
            ChangeMembers::RemoveVoters(removed) => after.retain(|voter| !removed.contains(voter)),
            _ => {}
        }
        configs.push(after);
        self.raft.trigger().heartbeat().await.map_err(|_| MembershipError::NotLeader(None))?;

        let status = self.status();
        let acks = self.network.quorum_acks();
        let answered = acks.by_majorities(status.node, status.term, &configs, Since::Then(since));
        if tokio::time::timeout(self.election_timeout * 4, answered).await.is_ok() {
            return Ok(());
        }
        self.must_lead()?;
        if self.status().term != status.term {
            return Err(MembershipError::NotLeader(self.leader()));
        }
        let silent: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.node != status.node)
            .filter(|member| configs.iter().any(|voters| voters.contains(&member.node)))
            .filter(|member| !acks.has_acknowledged(member.node, status.term, since))
            .map(|member| format!("'{}'", member.name))
            .collect();
        Err(MembershipError::Unreachable(format!(
            "this change would leave no majority that answers; first start or remove {}",
            silent.join(", ")
        )))
    }

    /// Writes a change to the log, and returns the index of its last entry.
    pub(super) async fn propose(&self, change: ChangeMembers<NodeId, Peer>) -> Result<u64, MembershipError> {
        let change = async {
            loop {
                let changed = self.raft.change_membership(change.clone(), false).await;
                if !lacks_quorum(&changed) {
                    return changed;
                }
                // Raft refuses an entry while the majority is late, also the second one of a change.
                tokio::time::sleep(self.election_timeout / 10).await;
            }
        };
        let Ok(changed) = tokio::time::timeout(self.write_timeout, change).await else {
            return Err(MembershipError::Unknown("the change was not committed in time".into()));
        };
        match changed {
            Ok(done) => Ok(done.log_id.index),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(MembershipError::NotLeader(self.redirect_target(to)))
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => Err(match error {
                ChangeMembershipError::InProgress(_) => MembershipError::InProgress,
                ChangeMembershipError::LearnerNotFound(error) => MembershipError::NotFound(error.to_string()),
                error => MembershipError::Invalid(error.to_string()),
            }),
            Err(error) => Err(MembershipError::Unknown(error.to_string())),
        }
    }

    /// Hands leadership to a voter and returns once it leads.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn transfer(&self, to: NodeId) -> Result<(), MembershipError> {
        let status = self.status();
        if status.role != Role::Leader {
            return Err(MembershipError::NotLeader(self.leader()));
        }
        let Some(target) = status.members.iter().find(|member| member.node == to) else {
            return Err(MembershipError::NotFound(to.to_string()));
        };
        if !target.voter {
            let message = format!("'{}' is a learner and cannot lead; give it a vote first", target.name);
            return Err(MembershipError::Invalid(message));
        }
        if to == status.node {
            return Ok(());
        }
        // A transfer stops writes here, so a dead target would block them until the next election.
        self.find(to, &target.url).await?;
        self.transfer_to_voter(to).await
    }

    /// Hands leadership to a voter that has just answered.
    pub(super) async fn transfer_to_voter(&self, to: NodeId) -> Change {
        let unknown = |error: &dyn std::fmt::Display| MembershipError::Unknown(error.to_string());
        self.raft.trigger().transfer_leader(to).await.map_err(|e| unknown(&e))?;
        let wait = self.raft.wait(Some(self.election_timeout * 4));
        wait.current_leader(to, "leadership transfer").await.map_err(|e| unknown(&e))?;
        // The new leader is known from its first entry, which this node may still be writing.
        self.liveness.beat();
        Ok(())
    }
}

fn contains(metrics: &RaftMetrics<Types>, node: NodeId) -> bool {
    metrics.membership_config.membership().get_node(&node).is_some()
}

async fn ended(change: JoinHandle<Change>) -> Change {
    change.await.unwrap_or_else(|error| Err(MembershipError::Unknown(error.to_string())))
}
