//! Membership changes and leadership transfer. The leader writes one change at a time.
//!
//! A new voter takes two changes: one adds it as a learner, and one promotes it. Other changes go on while it catches up
//! between them.
//!
//! A change that has begun runs to completion even if its caller goes away. A change of one voter is one log entry, since
//! every old majority then overlaps every new one. A leader of 0.1.9 writes two, and between them every decision needs a
//! majority of both the old and the new members (joint consensus). If such a leader dies between the two, the next
//! leader completes the change.
//!
//! A change begins only if a majority of the old voters and a majority of the new ones answer. Otherwise its first entry
//! would stop all writes, and no later change could undo it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use openraft::{
    ChangeMembers, RaftMetrics, ServerState,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    rt::WatchReceiver as _,
};
use tokio::{sync::OwnedMutexGuard, task::JoinHandle};

use super::{Leader, Member, Node, Role, writes::lacks_quorum};
use crate::{
    machine::Machine,
    network::quorum_acks::{BootInstant, Since},
    types::{NodeId, Peer, Types},
};

/// Why a membership change was not made.
#[derive(Debug, Clone, thiserror::Error)]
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

type Change<T = ()> = Result<T, MembershipError>;

/// The outcome of a learner's catch-up and promotion, for all who have asked for it.
pub(super) type Promotion = Shared<BoxFuture<'static, Change>>;

impl<M: Machine> Node<M> {
    /// Adds a node as a learner and, if `voter` is set, promotes it once it has caught up. For an existing member,
    /// updates its URL.
    ///
    /// The node may take any time to catch up, as long as it makes progress. A repeated call waits for the same promotion.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_member(self: &Arc<Self>, node: NodeId, url: &str, voter: bool) -> Change {
        self.must_lead()?;
        let is_known_there = self.member(node).is_some_and(|member| member.url == url);
        if node != self.identity.node() && !is_known_there {
            // An unreachable node must not become part of any majority. No other change waits for this check.
            self.find(node, url).await?;
        }
        let url = url.to_owned();
        let added = self.change_in_turn(|this| async move { this.add(node, url, voter).await }).await?;
        match added {
            Some(promotion) => promotion.await,
            None => Ok(()),
        }
    }

    /// Removes a member; the leader may remove itself.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove_member(self: &Arc<Self>, node: NodeId) -> Change {
        self.change_in_turn(|this| async move { this.remove(node).await }).await
    }

    /// Checks that these voters could be removed now, and changes nothing.
    ///
    /// # Errors
    /// [`MembershipError::Unreachable`] if no majority that answers would remain.
    pub async fn check_removal(&self, voters: BTreeSet<NodeId>) -> Change {
        if self.status().members.iter().all(|member| !member.voter || voters.contains(&member.node)) {
            return Err(MembershipError::Unreachable("no voter would remain".into()));
        }
        self.must_keep_majority(&ChangeMembers::RemoveVoters(voters)).await
    }

    /// The members that have acknowledged this node as their leader within the last election timeout.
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
        // A change that is already running completes it too.
        if halfway && let Ok(turn) = self.changing.clone().try_lock_owned() {
            let this = self.clone();
            self.spawn_change(async move {
                let _turn = turn;
                let finished = this.propose(ChangeMembers::AddVoterIds(BTreeSet::new())).await.map(drop);
                tracing::info!(?finished, "resumed an interrupted membership change");
                finished
            });
        }
    }

    /// Waits for the changes that came first, and then makes this one in a task of its own.
    async fn change_in_turn<T, F>(self: &Arc<Self>, change: impl FnOnce(Arc<Self>) -> F) -> Change<T>
    where
        T: Send + 'static,
        F: Future<Output = Change<T>> + Send + 'static,
    {
        let turn = tokio::time::timeout(self.write_timeout, self.turn()).await;
        let turn = turn.map_err(|_| MembershipError::InProgress)?;
        let change = change(self.clone());
        ended(self.spawn_change(async move {
            let _turn = turn;
            change.await
        }))
        .await
    }

    /// The right to change the membership, in the order of the calls. Every step of its holder is bounded in time.
    async fn turn(&self) -> OwnedMutexGuard<()> {
        self.changing.clone().lock_owned().await
    }

    /// The task ends with the change, or when the node stops.
    fn spawn_change<T: Send + 'static>(
        &self,
        change: impl Future<Output = Change<T>> + Send + 'static,
    ) -> JoinHandle<Change<T>> {
        let change = self.stop.clone().run_until_cancelled_owned(change);
        tokio::spawn(async {
            change.await.unwrap_or_else(|| Err(MembershipError::Unknown("this node is stopping".into())))
        })
    }

    /// Lists a node at its URL. Returns its promotion, if it needs one.
    async fn add(self: Arc<Self>, node: NodeId, url: String, voter: bool) -> Change<Option<Promotion>> {
        self.must_lead()?;
        let before = self.member(node);
        let under_way = self.promotions.lock().get(&node).cloned().filter(|_| before.is_some());
        if under_way.is_some() && !voter {
            return Err(MembershipError::InProgress);
        }
        if under_way.is_some() && before.as_ref().is_some_and(|member| member.url == url) {
            return Ok(under_way);
        }
        let nodes = BTreeMap::from([(node, Peer { url })]);
        let entry = if before.is_some() {
            self.change(ChangeMembers::SetNodes(nodes)).await?
        } else {
            self.must_have_own_name(node)?;
            self.change(ChangeMembers::AddNodes(nodes)).await?
        };
        if !voter || before.as_ref().is_some_and(|member| member.voter) {
            return Ok(None);
        }
        Ok(Some(self.promotion(node, entry, before.is_none())))
    }

    /// Two nodes of one name may both have passed their callers' checks, while they waited for their turns.
    fn must_have_own_name(&self, node: NodeId) -> Change {
        let name = self.name_of(node);
        match self.status().members.iter().find(|other| other.name == name) {
            Some(other) if !self.identity.allows_namesakes() => {
                let message = format!("'{name}' is the member at {}; remove it first", other.url);
                Err(MembershipError::Invalid(message))
            }
            _ => Ok(()),
        }
    }

    /// Begins the promotion of a learner, unless it is under way.
    fn promotion(self: &Arc<Self>, node: NodeId, entry: u64, is_new: bool) -> Promotion {
        let this = self.clone();
        let promote = async move {
            let promoted = this.promote(node, entry, is_new).await;
            this.promotions.lock().remove(&node);
            if let Err(error) = &promoted {
                // Its callers may be gone.
                tracing::warn!(member = this.name_of(node), %error, "a learner was not promoted");
            }
            promoted
        };
        let mut promotions = self.promotions.lock();
        promotions.entry(node).or_insert_with(|| ended(self.spawn_change(promote)).boxed().shared()).clone()
    }

    async fn promote(&self, node: NodeId, entry: u64, is_new: bool) -> Change {
        let caught_up = if node == self.identity.node() { Ok(()) } else { self.catch_up(node, entry).await };
        match caught_up {
            Ok(()) => {
                let _turn = self.turn().await;
                self.must_lead()?;
                self.change(ChangeMembers::AddVoterIds(BTreeSet::from([node]))).await.map(drop)
            }
            Err(MembershipError::Unreachable(_)) if is_new => {
                let _turn = self.turn().await;
                // Otherwise the leader would replicate to it forever. This fails only without a majority.
                let _ = self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await;
                caught_up
            }
            Err(_) => caught_up,
        }
    }

    fn member(&self, node: NodeId) -> Option<Member> {
        self.status().members.into_iter().find(|member| member.node == node)
    }

    pub(super) fn name_of(&self, node: NodeId) -> String {
        self.identity.name_of(node).unwrap_or_else(|| node.to_string())
    }

    /// Makes sure that a node answers at this address.
    async fn find(&self, node: NodeId, url: &str) -> Change {
        let found = self.network.find(node, url).await;
        found.map_err(|error| MembershipError::Unreachable(format!("no node {node} at {url}: {error}")))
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
                if !lacks_quorum(&changed) && !is_too_early(&changed) {
                    return changed;
                }
                // Raft refuses an entry while the majority is late, also the second one of a change. It also refuses one
                // until a new leader has committed its first entry.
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

/// Whether a leader refused a change because it has not committed an entry of its own term yet.
fn is_too_early<T>(changed: &Result<T, RaftError<Types, ClientWriteError<Types>>>) -> bool {
    let Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) = changed else {
        return false;
    };
    matches!(error, ChangeMembershipError::UncommittedLeaderLog(_))
}

pub(super) fn contains(metrics: &RaftMetrics<Types>, node: NodeId) -> bool {
    metrics.membership_config.membership().get_node(&node).is_some()
}

async fn ended<T>(change: JoinHandle<Change<T>>) -> Change<T> {
    change.await.unwrap_or_else(|error| Err(MembershipError::Unknown(error.to_string())))
}
