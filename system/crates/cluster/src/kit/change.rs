//! Changes. Any member forwards them to the leader, and they return once the leader has applied them.
//!
//! A change is retried only if it was certainly not applied. An unknown outcome is reported as
//! [`ChangeError::Unknown`]. The deadline is [`CHANGE_TIMEOUT`], or the handle's own ([`ClusterKit::with_timeout`]). A
//! change whose future is dropped may still be applied.
//!
//! | documented name | here |
//! |---|---|
//! | SetCustomData, DeleteCustomData | the same in snake case |
//! | CreatePartitions, RebalancePartitions | [`ClusterKit::create_partitions`], [`ClusterKit::rebalance`] |
//! | the forms with a context | the same methods of [`ClusterKit::with_timeout`] |

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join};
use tokio::time::Instant;
use tracing::info;

use super::{CHANGE_TIMEOUT, ClusterKit, RETRY_PAUSE};
use crate::{
    bytes64::Base64Bytes,
    changes::RebalancePlan,
    command::{Command, CommandOutput, LeaveReason, Operation, Refusal, RemoveNode, SetPartitions},
    error::ChangeError,
    machine::decode,
    name::{NodeId, check_key},
    state::MAX_VALUE_BYTES,
};
use queuebench_raft::node::{MembershipError, WriteError, forward::Forwarded};

impl ClusterKit {
    /// Sets one value; the last writer wins.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use queuebench_cluster::ClusterKit;
    /// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
    /// # let kit = kit.replication_factor(1).start().await.unwrap();
    /// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
    /// kit.set_custom_data("feature_flags", r#"{"dark_mode":true}"#).await.unwrap();
    /// // On another node, this would show what was acknowledged before:
    /// kit.catch_up().await.unwrap();
    /// assert_eq!(kit.custom_data("feature_flags").unwrap(), r#"{"dark_mode":true}"#);
    /// assert_eq!(kit.custom_data_keys(), ["feature_flags"]);
    /// # kit.stop().await;
    /// # });
    /// ```
    ///
    /// # Errors
    ///
    /// When the key or the value is invalid, or the leader does not respond.
    pub async fn set_custom_data(&self, key: &str, value: impl Into<Bytes>) -> Result<(), ChangeError> {
        let value = Base64Bytes(value.into());
        // Validate locally, to avoid forwarding a request that the leader would refuse.
        check_key("key", key).map_err(|error| Refusal::Invalid(error.to_string()))?;
        if value.0.len() > MAX_VALUE_BYTES {
            return Err(Refusal::ValueTooLarge(value.0.len()).into());
        }
        self.change(Operation::SetCustomData { key: key.to_owned(), value }).await.map(drop)
    }

    /// Deletes one value. A missing key is not an error.
    ///
    /// # Errors
    ///
    /// As [`ClusterKit::set_custom_data`].
    pub async fn delete_custom_data(&self, key: &str) -> Result<(), ChangeError> {
        self.change(Operation::DeleteCustomData(key.to_owned())).await.map(drop)
    }

    /// Reassigns all partitions to the current members. With a plan, fails if the topology has changed since.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use queuebench_cluster::ClusterKit;
    /// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
    /// # let kit = kit.replication_factor(1).start().await.unwrap();
    /// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
    /// let plan = kit.plan_rebalance().unwrap();
    /// println!("{} partitions change, {} copies are made", plan.changes.len(), plan.copies);
    /// kit.rebalance(Some(&plan)).await.unwrap();
    /// # kit.stop().await;
    /// # });
    /// ```
    ///
    /// # Errors
    ///
    /// As any change.
    pub async fn rebalance(&self, plan: Option<&RebalancePlan>) -> Result<CommandOutput, ChangeError> {
        let if_topology_version = plan.map(|plan| plan.topology_version);
        self.change(Operation::RebalancePartitions(SetPartitions { partitions: None, if_topology_version }))
            .await
    }

    /// Assigns all partitions for the first time. The leader does this automatically once the member count reaches the
    /// replication factor.
    ///
    /// # Errors
    ///
    /// As any change, and when there are too few members or the partitions already exist.
    pub async fn create_partitions(&self) -> Result<CommandOutput, ChangeError> {
        self.change(Operation::CreatePartitions(SetPartitions::default())).await
    }

    /// Grants the lease with this id, or renews it. Locks are held under leases.
    ///
    /// # Errors
    ///
    /// As any change.
    pub async fn grant_lease(
        &self,
        lease: &str,
        owner: &str,
        ttl: Duration,
    ) -> Result<CommandOutput, ChangeError> {
        let (lease, owner) = (lease.to_owned(), owner.to_owned());
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        self.change(Operation::GrantLease { lease, owner, ttl_ms }).await
    }

    /// Renews a lease for its full TTL.
    ///
    /// # Errors
    ///
    /// As any change, and when the lease has ended.
    pub async fn keep_lease(&self, lease: &str) -> Result<CommandOutput, ChangeError> {
        self.change(Operation::KeepLease(lease.to_owned())).await
    }

    /// Ends a lease and frees its locks.
    ///
    /// # Errors
    ///
    /// As any change.
    pub async fn revoke_lease(&self, lease: &str) -> Result<(), ChangeError> {
        self.change(Operation::RevokeLease(lease.to_owned())).await.map(drop)
    }

    /// Acquires a lock under a lease, and returns its fencing token.
    ///
    /// A lock alone does not guarantee mutual exclusion: a paused holder does not notice that its lease has expired.
    /// Pass the token to the protected resource, which must reject tokens smaller than the last it saw.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use queuebench_cluster::ClusterKit;
    /// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
    /// # let kit = kit.replication_factor(1).start().await.unwrap();
    /// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
    /// kit.grant_lease("worker-7", "the nightly job", Duration::from_secs(30)).await.unwrap();
    /// let token = kit.acquire_lock("reports/nightly", "worker-7").await.unwrap();
    /// // … write under the token; call `keep_lease` while it takes long …
    /// kit.revoke_lease("worker-7").await.unwrap();
    /// kit.grant_lease("worker-8", "its successor", Duration::from_secs(30)).await.unwrap();
    /// assert!(kit.acquire_lock("reports/nightly", "worker-8").await.unwrap() > token);
    /// # kit.stop().await;
    /// # });
    /// ```
    ///
    /// # Errors
    ///
    /// As any change, and when another lease holds the lock.
    pub async fn acquire_lock(&self, lock: &str, lease: &str) -> Result<u64, ChangeError> {
        let (lock, lease) = (lock.to_owned(), lease.to_owned());
        match self.change(Operation::AcquireLock { lock, lease }).await? {
            CommandOutput::Lock { token } => Ok(token),
            other => Err(ChangeError::Unknown(format!("unexpected answer {other:?}"))),
        }
    }

    /// Releases a lock.
    ///
    /// # Errors
    ///
    /// As any change, and when this lease does not hold the lock.
    pub async fn release_lock(&self, lock: &str, lease: &str) -> Result<(), ChangeError> {
        let (lock, lease) = (lock.to_owned(), lease.to_owned());
        self.change(Operation::ReleaseLock { lock, lease }).await.map(drop)
    }

    /// Removes a member, or the vote that a member has kept after it failed its health checks.
    ///
    /// # Errors
    ///
    /// As any change, and when no responsive majority would remain.
    pub async fn remove_node(&self, id: &NodeId) -> Result<(), ChangeError> {
        self.remove(RemoveNode::new(id.clone(), LeaveReason::RemovedByAdmin)).await
    }

    pub(super) async fn remove(&self, remove: RemoveNode) -> Result<(), ChangeError> {
        info!(node = %remove.id, reason = ?remove.reason, asked_by = %self.node_id(), "member removal requested");
        self.change(Operation::RemoveNode(remove)).await.map(drop)
    }

    /// Applies an operation, forwarding it to the leader if necessary.
    ///
    /// # Errors
    ///
    /// See [`ChangeError`]. Only after [`ChangeError::Unknown`] may the change have been applied.
    pub async fn change(&self, operation: Operation) -> Result<CommandOutput, ChangeError> {
        let (deadline, mut late) = (Instant::now() + self.1, ChangeError::Late);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                // With no time left, the change would be proposed but its result never awaited.
                return Err(late);
            }
            let tried = if self.0.stop.is_cancelled() {
                return Err(ChangeError::Stopped);
            } else if self.is_leader() {
                self.change_here_within(operation.clone(), left).await
            } else {
                self.forward(&operation, left).await
            };
            if tried != Err(ChangeError::NoLeader) {
                return tried;
            }
            late = ChangeError::NoLeader;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn forward(&self, operation: &Operation, left: Duration) -> Result<CommandOutput, ChangeError> {
        let request =
            serde_json::to_vec(operation).map_err(|error| ChangeError::Rejected(error.to_string()))?;
        let answer = self.0.raft.forward(request.into(), left).await?;
        serde_json::from_slice(&answer).map_err(|error| ChangeError::Unknown(error.to_string()))?
    }

    /// Makes a change as the leader.
    pub(crate) async fn change_here(&self, operation: Operation) -> Result<CommandOutput, ChangeError> {
        self.change_here_within(operation, CHANGE_TIMEOUT).await
    }

    async fn change_here_within(
        &self,
        operation: Operation,
        left: Duration,
    ) -> Result<CommandOutput, ChangeError> {
        let change = tokio::time::timeout(left, self.propose(operation)).await;
        change.unwrap_or_else(|_| Err(ChangeError::Unknown(format!("not applied within {left:?}"))))
    }

    async fn propose(&self, mut operation: Operation) -> Result<CommandOutput, ChangeError> {
        let _one_removal = match &operation {
            Operation::RemoveNode(remove) => {
                let turn = self.0.removing.lock().await;
                if remove.reason == LeaveReason::RemovedByAdmin
                    && let Some(vote) = self.kept_vote(&remove.id)
                {
                    return self.remove_kept_vote(&remove.id, vote).await;
                }
                self.check_removal(&remove.id).await?;
                Some(turn)
            }
            _ => None,
        };
        // There is no leader time until this node has announced its term, which it is about to do.
        let term = self.0.raft.status().term;
        let now = self.0.leader_time(term).ok_or(ChangeError::NoLeader)?;
        match &mut operation {
            Operation::AddNode(add) => add.last_seen = self.last_seen(&add.member.node.id, now),
            Operation::RemoveNode(remove) if remove.reason == LeaveReason::HealthCheckFailure => {
                remove.last_seen = self.last_seen(&remove.id, now);
            }
            _ => {}
        }
        self.write(term, &Command::new(now, operation)).await
    }

    /// Writes a command and waits for its result. Fails if `term` has ended.
    pub(super) async fn write(&self, term: u64, command: &Command) -> Result<CommandOutput, ChangeError> {
        let bytes = serde_json::to_vec(command).map_err(|error| ChangeError::Rejected(error.to_string()))?;
        // Members, leases and locks go on for as long as any entry fits.
        let adds_data = matches!(command.operation, Operation::SetCustomData { .. });
        if adds_data || matches!(command.operation, Operation::DeleteCustomData(_)) {
            self.0
                .raft
                .check_room(bytes.len(), adds_data)
                .map_err(|no_room| ChangeError::disk_full(&no_room))?;
        }
        let answer = self.0.raft.write_in(term, bytes.into()).await?;
        Ok(decode(&answer).map_err(|error| ChangeError::Unknown(error.to_string()))??)
    }

    /// The vote that a former member still has, after it was removed for failed health checks.
    fn kept_vote(&self, id: &NodeId) -> Option<u64> {
        let vote = self.read(|state| state.departed().get(id)?.raft_id)?;
        if self.0.voters().contains(&vote) { Some(vote) } else { None }
    }

    /// The member list lacks the node already, so only Raft has to change.
    async fn remove_kept_vote(&self, id: &NodeId, vote: u64) -> Result<CommandOutput, ChangeError> {
        match self.0.raft.remove_member(vote).await {
            Ok(()) | Err(MembershipError::NotFound(_)) => Ok(CommandOutput::Done),
            Err(MembershipError::NotLeader(_)) => Err(ChangeError::NoLeader),
            Err(MembershipError::InProgress) => Err(ChangeError::Busy),
            Err(MembershipError::Unknown(reason)) => Err(ChangeError::Unknown(reason)),
            Err(_) => Err(ChangeError::Majority(id.clone())),
        }
    }

    /// Asks Raft whether it could take the member's vote away. Health probes cannot tell: the last one may be older than
    /// the death of another member.
    async fn check_removal(&self, id: &NodeId) -> Result<(), ChangeError> {
        // Until a new leader has announced its term, its list of members may be out of date.
        self.0.leader_time(self.term()).ok_or(ChangeError::NoLeader)?;
        let vote = self.read(|state| state.raft_id_of(id)).ok_or_else(|| Refusal::UnknownNode(id.clone()))?;
        let mut leaving = self.0.voters();
        if !leaving.contains(&vote) {
            return Ok(());
        }
        // Members that were removed a moment ago are about to lose their votes too.
        self.read(|state| {
            leaving.retain(|voter| *voter == vote || state.node_with_raft_id(*voter).is_none())
        });
        let raft = &self.0.raft;
        let checked = try_join(raft.check_removal([vote].into()), raft.check_removal(leaving)).await;
        checked.map(drop).map_err(|error| match error {
            MembershipError::NotLeader(_) => ChangeError::NoLeader,
            _ => ChangeError::Majority(id.clone()),
        })
    }
}

impl Forwarded for ClusterKit {
    fn write_here(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, WriteError>> {
        Box::pin(async move {
            let made = match serde_json::from_slice(&request) {
                Ok(operation) => self.change_here(operation).await,
                Err(error) => Err(ChangeError::Rejected(error.to_string())),
            };
            if made == Err(ChangeError::Stopped) {
                return Err(WriteError::Stopped("shutdown was requested".to_owned()));
            }
            let answer = serde_json::to_vec(&made).map_err(|error| WriteError::Unknown(error.to_string()))?;
            Ok(answer.into())
        })
    }
}
