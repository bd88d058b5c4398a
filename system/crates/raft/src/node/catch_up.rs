//! Watches a learner until it is close enough to the leader to get a vote.
//!
//! It catches up in rounds, each of which brings it what was committed when that round began. After a short round, a write
//! that needs its vote would not wait long for it. There is no limit on the time: a learner is given up only if it makes
//! no progress, or if the log grows as fast as it follows.

use std::time::Duration;

use openraft::{RaftMetrics, ServerState, rt::WatchReceiver as _};
use tokio::time::{Instant, timeout};

use super::{MembershipError, Node};
use crate::{
    log::LogHandle,
    machine::Machine,
    network::transfer::INSTALL_TIMEOUT,
    types::{NodeId, Types},
};

/// A learner is given up after this long without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A learner has caught up after a round of at most so many election timeouts.
const LAST_ROUND_TIMEOUTS: u32 = 2;
/// A learner is too slow after so many rounds that were no shorter than the one before. A burst of writes causes one.
const ROUNDS_WITHOUT_GAIN_MAX: u32 = 5;
/// Bytes count as progress until a learner has received its next entries or snapshot so many times. A transfer that always
/// fails would otherwise go on for ever.
const COPIES_MAX: u64 = 4;

/// What the leader knows of a learner at one moment.
#[derive(Clone, Copy)]
struct Look {
    matched: Option<u64>,
    delivered_bytes: u64,
    /// The most that it has to receive before `matched` rises.
    step_bytes: u64,
    needs_snapshot: bool,
}

/// When a learner last got further.
struct Progress {
    at: Instant,
    matched: Option<u64>,
    /// The peer's count of bytes when `matched` last rose.
    stored_bytes: u64,
    delivered_bytes: u64,
    /// The largest step since then. The snapshot on its way may be larger than the newest.
    step_bytes: u64,
}

impl Progress {
    fn new(look: Look) -> Self {
        Self {
            at: Instant::now(),
            matched: look.matched,
            stored_bytes: look.delivered_bytes,
            delivered_bytes: look.delivered_bytes,
            step_bytes: look.step_bytes,
        }
    }

    fn note(&mut self, look: Look) {
        if look.matched > self.matched {
            *self = Self::new(look);
        } else if look.delivered_bytes > self.delivered_bytes {
            self.delivered_bytes = look.delivered_bytes;
            self.step_bytes = self.step_bytes.max(look.step_bytes);
            if !self.receives_in_vain() {
                self.at = Instant::now();
            }
        }
    }

    fn unstored_bytes(&self) -> u64 {
        self.delivered_bytes - self.stored_bytes
    }

    fn receives_in_vain(&self) -> bool {
        self.unstored_bytes() > self.step_bytes.saturating_mul(COPIES_MAX)
    }
}

impl<M: Machine> Node<M> {
    /// Waits until a learner has this entry of the log, and so has answered, and is close to the end of the log.
    pub(super) async fn catch_up(&self, node: NodeId, mut entry: u64) -> Result<(), MembershipError> {
        let mut progress = Progress::new(self.look_at(node));
        let began = Instant::now();
        let mut last_round = Duration::MAX;
        let mut rounds_without_gain = 0;
        loop {
            let round = self.round(node, entry, &mut progress).await?;
            if round <= self.election_timeout * LAST_ROUND_TIMEOUTS {
                return Ok(());
            }
            if round >= last_round {
                rounds_without_gain += 1;
            }
            if rounds_without_gain >= ROUNDS_WITHOUT_GAIN_MAX
                && began.elapsed() > self.timing().scaled(STALL_TIMEOUT)
            {
                let cause = format!(
                    "the log grows as fast as it follows, and it is {} s behind; give it a faster link or disk, or write \
                     less",
                    round.as_secs()
                );
                return Err(self.give_up(node, &cause));
            }
            last_round = round;
            entry = self.status().commit_index.unwrap_or(entry);
        }
    }

    /// Waits until a learner has this entry, and returns how long that took.
    async fn round(
        &self,
        node: NodeId,
        entry: u64,
        progress: &mut Progress,
    ) -> Result<Duration, MembershipError> {
        let began = Instant::now();
        let leads = |metrics: &RaftMetrics<Types>| metrics.state == ServerState::Leader;
        let is_listed = |metrics: &RaftMetrics<Types>| super::membership::contains(metrics, node);
        let has_ended = |metrics: &RaftMetrics<Types>| {
            !leads(metrics) || !is_listed(metrics) || matched(metrics, node) >= Some(entry)
        };
        let wait = self.raft.wait(None);
        loop {
            match timeout(LOOK_INTERVAL, wait.metrics(has_ended, "a learner caught up")).await {
                Ok(Ok(metrics)) if !leads(&metrics) => return Err(MembershipError::NotLeader(self.leader())),
                Ok(Ok(metrics)) if !is_listed(&metrics) => {
                    let message = format!("'{}' was removed while it caught up", self.name_of(node));
                    return Err(MembershipError::Invalid(message));
                }
                Ok(Ok(_)) => return Ok(began.elapsed()),
                Ok(Err(error)) => return Err(MembershipError::Unknown(error.to_string())),
                Err(_) => self.must_progress(node, progress)?,
            }
        }
    }

    fn must_progress(&self, node: NodeId, progress: &mut Progress) -> Result<(), MembershipError> {
        let look = self.look_at(node);
        progress.note(look);
        let mut limit = self.timing().scaled(STALL_TIMEOUT);
        if look.needs_snapshot {
            // A learner reports nothing while it loads a snapshot.
            limit = limit.max(INSTALL_TIMEOUT);
        }
        if progress.at.elapsed() < limit {
            return Ok(());
        }
        let cause = if progress.receives_in_vain() {
            format!("it has received {} bytes and stored none of them", progress.unstored_bytes())
        } else if self.followers().contains(&node) {
            format!("it answers heartbeats, but has reported no progress for {} s", limit.as_secs())
        } else {
            format!("it does not answer, and has reported no progress for {} s", limit.as_secs())
        };
        Err(self.give_up(node, &format!("{cause}; check its process, its link and its disk")))
    }

    fn look_at(&self, node: NodeId) -> Look {
        let (matched, purged) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (matched(&metrics, node), metrics.purged.map(|id| id.index))
        };
        let needs_snapshot = matched < purged;
        let mut step_bytes = self.log.lock().as_ref().map_or(0, LogHandle::batch_bytes_max);
        if needs_snapshot && let Ok(Some(snapshot)) = self.newest_snapshot() {
            step_bytes += snapshot.bytes;
        }
        Look { matched, delivered_bytes: self.network.delivered_bytes(node), step_bytes, needs_snapshot }
    }

    fn give_up(&self, node: NodeId, cause: &str) -> MembershipError {
        let name = self.name_of(node);
        MembershipError::Unreachable(format!(
            "'{name}' did not catch up: {cause}. It can be added again with the data that it has"
        ))
    }
}

fn matched(metrics: &RaftMetrics<Types>, node: NodeId) -> Option<u64> {
    metrics.replication.as_ref()?.get(&node)?.as_ref().map(|id| id.index)
}
