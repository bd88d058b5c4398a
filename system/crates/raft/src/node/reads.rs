//! Linearizable reads by read index, batched.
//!
//! A round gets the read index from the leader, which confirms with a majority that it still leads. One round runs at a
//! time. Reads that arrive meanwhile share the next round, so the rate of rounds does not grow with the rate of reads.
//! A failed round is never reused: every retry starts after it. A follower gets the index from the leader and serves
//! the read locally. Bounds: 65,536 waiting reads, more are refused; a round ends within its timeout.

use std::{sync::Arc, time::Duration};

use openraft::rt::WatchReceiver;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{Core, status};
use crate::{
    instruments::Instruments,
    network::{
        Network,
        quorum_acks::{BootInstant, Since},
        wire::FrameKind,
    },
};

const WAITING_MAX: usize = 65_536;
/// Reads that share one round at most.
const ROUND_MAX: usize = 8192;

/// How a read makes sure that it is not stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReadPolicy {
    /// Confirms leadership with a majority after the read began. Trusts no clock.
    #[default]
    ReadIndex,
    /// Trusts the leader's lease: clocks must run at the same rate. Only on the leader.
    Lease,
}

/// Why a read could not be made linearizable.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    /// There is no leader, or it does not answer.
    #[error("no leader confirmed the read: {0}")]
    NoLeader(String),
    /// Too many reads wait.
    #[error("too many reads under way")]
    Busy,
    /// The state did not catch up in time.
    #[error("the state did not catch up in time")]
    Behind,
    /// The application found that members have different states.
    #[error("corrupt cluster: members have different states")]
    Corrupt,
}

/// A round's result: the log index up to which the state must be applied.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ReadIndex {
    index: u64,
    /// The last index in the leader's log, committed or not.
    appended: u64,
    /// The term, if this node confirmed the index as leader.
    #[serde(skip)]
    term: Option<u64>,
    /// Whether only the lease confirmed it.
    #[serde(skip)]
    leased: bool,
}

#[derive(Debug)]
struct PendingRead {
    /// Whether the round must run on this node as leader.
    here: bool,
    policy: ReadPolicy,
    answer: oneshot::Sender<Result<ReadIndex, ReadError>>,
}

/// Handle for requesting read indexes.
#[derive(Clone, Debug)]
pub(crate) struct ReadIndexes {
    waiting: mpsc::Sender<PendingRead>,
    applied: watch::Receiver<u64>,
    timeout: Duration,
    /// The commit index that this node had to reach to become ready. Progress alone would let a rolling restart go on while
    /// the last member is still far behind.
    ready_from: Arc<Mutex<Option<u64>>>,
}

/// Starts the task that runs the rounds; it ends with `stop`.
pub(crate) fn start(
    raft: Core,
    network: Network,
    applied: watch::Receiver<u64>,
    instruments: Arc<Instruments>,
    timeout: Duration,
    lease: Duration,
    stop: CancellationToken,
) -> (ReadIndexes, AbortOnDropHandle<()>) {
    let (waiting, queued) = mpsc::channel(WAITING_MAX);
    let rounds = ReadRounds { raft, network, instruments, timeout, lease };
    let task = async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = rounds.run(queued) => {}
        }
    };
    (
        ReadIndexes { waiting, applied, timeout, ready_from: Arc::default() },
        AbortOnDropHandle::new(tokio::spawn(task)),
    )
}

impl ReadIndexes {
    async fn ask(&self, here: bool, policy: ReadPolicy) -> Result<ReadIndex, ReadError> {
        let (answer, answered) = oneshot::channel();
        self.waiting.try_send(PendingRead { here, policy, answer }).map_err(|_| ReadError::Busy)?;
        answered.await.unwrap_or_else(|_| Err(ReadError::NoLeader("this node is stopping".into())))
    }

    /// Gets a read index for a follower. Fails unless this node is the leader.
    pub(crate) async fn on_leader(&self) -> Result<ReadIndex, ReadError> {
        self.ask(true, ReadPolicy::ReadIndex).await
    }

    /// Returns once the state is applied as far as a read that begins now must see.
    pub(crate) async fn barrier(&self, policy: ReadPolicy) -> Result<(), ReadError> {
        self.caught_up(policy).await.map(drop)
    }

    /// Reads under this node's lease, or after a quorum check if it holds none.
    pub(crate) async fn leased<T>(&self, read: impl Fn() -> T) -> Result<T, ReadError> {
        let before = self.caught_up(ReadPolicy::Lease).await?;
        let found = read();
        if !before.leased {
            return Ok(found);
        }
        // The process may have been suspended before the read, while clients wrote under another leader. Only a lease
        // in the same term rules that out.
        match self.ask(true, ReadPolicy::Lease).await {
            Ok(after) if after.term == before.term => Ok(found),
            _ => {
                self.barrier(ReadPolicy::ReadIndex).await?;
                Ok(read())
            }
        }
    }

    /// This node is ready again only when it has applied all that is committed.
    pub(super) fn require_catch_up(&self) {
        *self.ready_from.lock() = None;
    }

    /// Why this node does not serve, after watching it for at most `limit`.
    pub(super) async fn why_not_serving(&self, limit: Duration) -> Option<&'static str> {
        let deadline = Instant::now() + limit;
        let next_before = *self.applied.borrow();
        let Ok(Ok(read)) = timeout_at(deadline, self.ask(false, ReadPolicy::ReadIndex)).await else {
            self.require_catch_up();
            return Some("no majority of the members confirms the leader");
        };
        // Heartbeats may pass where entries do not, so a read alone proves too little. One more entry must be applied, if
        // the leader has one. How many wait behind it only shows how busy the cluster is.
        let next_entry = next_before.min(read.index.max(read.appended));
        let ready_from = *self.ready_from.lock().get_or_insert(read.index);
        let mut applied = self.applied.clone();
        let has_advanced = applied.wait_for(|next| *next > next_entry.max(ready_from));
        if let Ok(Ok(_)) = timeout_at(deadline, has_advanced).await {
            return None;
        }
        self.require_catch_up();
        Some(if *self.applied.borrow() > read.index {
            "the leader's newest entries are not committed and applied here yet; its log names the members that lag"
        } else {
            "this member has not caught up with the committed entries yet; the leader's log says why it lags"
        })
    }

    async fn caught_up(&self, policy: ReadPolicy) -> Result<ReadIndex, ReadError> {
        let read = self.ask(false, policy).await?;
        let mut applied = self.applied.clone();
        let caught_up = applied.wait_for(|next| *next > read.index);
        match tokio::time::timeout(self.timeout, caught_up).await {
            Ok(Ok(_)) => Ok(read),
            Ok(Err(_)) => Err(ReadError::NoLeader("this node is stopping".into())),
            Err(_) => Err(ReadError::Behind),
        }
    }
}

struct ReadRounds {
    raft: Core,
    network: Network,
    instruments: Arc<Instruments>,
    timeout: Duration,
    /// The longest lease. A follower may promise a shorter one.
    lease: Duration,
}

impl ReadRounds {
    async fn run(self, mut queued: mpsc::Receiver<PendingRead>) {
        let mut batch = Vec::new();
        while queued.recv_many(&mut batch, ROUND_MAX).await > 0 {
            // The round starts after every read in the batch arrived, which makes it valid for all of them.
            let lease = batch.iter().all(|read| read.policy == ReadPolicy::Lease);
            let local = tokio::time::timeout(self.timeout, self.local(lease)).await;
            let local =
                local.unwrap_or_else(|_| Err(ReadError::NoLeader("no majority confirmed in time".into())));
            let remote = match &local {
                Err(_) if batch.iter().any(|read| !read.here) => Some(self.remote().await),
                _ => None,
            };
            if let Ok(read) = &local
                && batch.iter().any(|read| read.here && read.policy == ReadPolicy::ReadIndex)
            {
                self.network.notify_commit(read.index);
            }
            for read in batch.drain(..) {
                let result = match &remote {
                    Some(remote) if !read.here => remote.clone(),
                    _ => local.clone(),
                };
                let _ = read.answer.send(result);
            }
        }
    }

    async fn local(&self, lease: bool) -> Result<ReadIndex, ReadError> {
        let leads = self.raft.metrics().borrow_watched().current_leader == Some(*self.raft.node_id());
        if !leads {
            return Err(ReadError::NoLeader("this node does not lead".into()));
        }
        let own = *self.raft.node_id();
        let quorum_acks = self.network.quorum_acks();
        // Over a long round trip, every response arrives after the lease that it grants has ended.
        let lease = lease && {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let configs = metrics.membership_config.membership().get_joint_config();
            quorum_acks.has_majority(own, metrics.current_term, configs, Since::Lease(self.lease))
        };
        let policy = if lease { openraft::ReadPolicy::LeaseRead } else { openraft::ReadPolicy::ReadIndex };
        self.instruments.read_rounds.increment();
        let since = if lease { Since::Lease(self.lease) } else { Since::Then(BootInstant::now()) };
        let confirmed = self.raft.get_read_log_id(policy).await;
        let (read, _) = confirmed.map_err(|error| ReadError::NoLeader(error.to_string()))?;
        // A leader's read index is never older than the first entry of its term.
        let (index, term) = (read.log_id().index, read.log_id().leader_id.term);
        // openraft may have been given a late response for a newer heartbeat, so check the quorum again.
        let members = self.raft.metrics().borrow_watched().membership_config.clone();
        quorum_acks.by_majority(own, term, members.membership(), since).await;
        let appended = self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        Ok(ReadIndex { index, appended, term: Some(term), leased: lease })
    }

    async fn remote(&self) -> Result<ReadIndex, ReadError> {
        let leader = status::leader(&self.raft.metrics().borrow_watched());
        let Some(leader) = leader.filter(|leader| leader.node != *self.raft.node_id()) else {
            return Err(ReadError::NoLeader("there is none".into()));
        };
        let link = self.network.link(leader.node, &leader.url);
        let timeout = self.timeout + link.round_trip();
        let asked = link.call(FrameKind::ReadIndex, bytes::Bytes::new(), timeout).await;
        let answer = asked.map_err(|error| ReadError::NoLeader(error.to_string()))?;
        serde_json::from_slice(&answer).map_err(|error| ReadError::NoLeader(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A barrier whose read index is 5, on a node that has applied the entries before `next`.
    async fn barrier_with_applied(next: u64) -> Result<(), ReadError> {
        let (waiting, mut queued) = mpsc::channel(1);
        let (_machine, applied) = watch::channel(next);
        let reads =
            ReadIndexes { waiting, applied, timeout: Duration::from_secs(1), ready_from: Arc::default() };
        let confirm = async {
            let read = queued.recv().await.unwrap();
            read.answer.send(Ok(ReadIndex { index: 5, appended: 5, term: None, leased: false })).unwrap();
        };
        tokio::join!(reads.barrier(ReadPolicy::ReadIndex), confirm).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_the_entry_at_its_read_index() {
        assert!(matches!(barrier_with_applied(5).await, Err(ReadError::Behind)));
        barrier_with_applied(6).await.unwrap();
    }
}
