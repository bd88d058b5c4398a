//! Keeps a member within its bounds on disk: asks for snapshots, cuts the log, and sets the limits for new entries.
//!
//! openraft counts only entries, and would cut the log under a follower that is receiving a snapshot. So it purges nothing
//! unless this task says so. The rules are in `space::plan`.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use openraft::{RaftMetrics, ServerState, rt::WatchReceiver as _};
use queuebench_service::telemetry::{metrics::Registry, throttle};

use super::Node;
use crate::{
    disk::Disk,
    machine::Machine,
    network::{
        link::PeerLink,
        quorum_acks::BootInstant,
        wire::{FrameKind, WireError},
    },
    space::{Plan, Space, ballast},
    types::{LogId, NodeId, Types},
};

const PERIOD: Duration = Duration::from_millis(100);
/// The keeper also looks whenever the log has grown by this part of a step.
const LOOKS_PER_STEP: u64 = 8;
/// A follower counts as absent after so many election timeouts of silence.
const SILENT_TIMEOUTS: u32 = 4;
/// A follower's report that it has no room holds for so many. It is repeated four times as often.
const REPORT_TIMEOUTS: u32 = 2;

pub(super) struct DiskKeeper {
    /// `None` if the disk does not say how much is free.
    disk: Option<Arc<dyn Disk>>,
    dir: PathBuf,
    /// Most entries that are kept although the snapshot covers them.
    tail_entries: u64,
    /// Raft was asked to purge the entries before this one.
    cut_at: u64,
    /// Whether this node's log last said that writes are refused.
    has_warned: bool,
    has_ballast: bool,
}

fn next_index(id: Option<&LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

impl<M: Machine> Node<M> {
    /// Says how large the state may get. While the disk has room, the log may then grow by half of that between two snapshots.
    pub fn set_quota(&self, bytes: u64) {
        self.space.quota.store(bytes, Relaxed);
    }
}

impl DiskKeeper {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: PathBuf, snapshot_entries: u64) -> Self {
        let disk = Some(disk).filter(|disk| !matches!(disk.free_bytes(&dir), Ok(None)));
        Self {
            disk,
            dir,
            tail_entries: (snapshot_entries / 2).max(100),
            cut_at: 0,
            has_warned: false,
            has_ballast: false,
        }
    }

    pub(super) async fn run<M: Machine>(mut self, node: Weak<Node<M>>, space: Arc<Space>) {
        loop {
            let grown = space.log.grown_by(space.limits.step / LOOKS_PER_STEP);
            let _ = tokio::time::timeout(PERIOD, grown).await;
            let Some(node) = node.upgrade() else { return };
            self.look(&node).await;
        }
    }

    /// On another thread, because a network file system may hang here.
    async fn free_bytes(&self) -> u64 {
        let Some(disk) = self.disk.clone() else { return u64::MAX };
        let dir = self.dir.clone();
        match tokio::task::spawn_blocking(move || disk.free_bytes(&dir)).await {
            Ok(Ok(Some(free))) => free,
            // A disk that is broken fails the log.
            _ => u64::MAX,
        }
    }

    async fn create_ballast(&self) -> bool {
        let Some(disk) = self.disk.clone() else { return true };
        let dir = self.dir.clone();
        matches!(tokio::task::spawn_blocking(move || ballast::create(&*disk, &dir)).await, Ok(Ok(())))
    }

    pub(super) async fn look<M: Machine>(&mut self, node: &Node<M>) {
        let Node { space, peers, .. } = node;
        let written = space.log.written_bytes();
        // Before the free space, so that what a snapshot writes in between counts twice rather than never.
        let snapshots = peers.snapshots.progress();
        let free = self.free_bytes().await;
        let plan = Plan {
            limits: space.limits,
            free,
            quota: space.quota.load(Relaxed),
            snapshots,
            appended: space.log.bytes_of(snapshots.next_index..u64::MAX),
            applied: space.log.bytes_of(snapshots.next_index..node.applied_next()),
        };
        space.follow(&plan, written);
        if !self.has_ballast && free > space.limits.floor {
            self.has_ballast = self.create_ballast().await;
        }
        space.log.set_reserve(plan.reserve());
        peers.snapshots.set_ample_room(!plan.is_tight());
        if plan.is_tight() {
            space.log.release_space();
        }
        let metrics = node.raft.metrics().borrow_watched().clone();
        space.set_majority_full(is_majority_full(node, &metrics));
        self.log_shortage(space);
        // A snapshot may have begun or ended since the plan was made.
        let latest = peers.snapshots.progress();
        if plan.is_snapshot_due() && !latest.is_writing && latest.next_index == snapshots.next_index {
            node.snapshot().await;
        }
        self.cut(node, &plan, &metrics).await;
    }

    /// Purges the entries that the snapshot covers, except for a short tail and those that a follower is about to need.
    async fn cut<M: Machine>(&mut self, node: &Node<M>, plan: &Plan, metrics: &RaftMetrics<Types>) {
        let log = &node.space.log;
        let covered = next_index(metrics.snapshot.as_ref());
        let tail =
            log.first_within(covered, plan.tail_bytes()).max(covered.saturating_sub(self.tail_entries));
        let oldest_for_followers = log.first_within(node.applied_next(), plan.catch_up_bytes());
        let is_overdue = next_index(metrics.purged.as_ref()) < self.cut_at;
        let mut cut_at = tail.min(covered);
        for (&follower, matched) in metrics.replication.iter().flatten() {
            let matched_next = next_index(matched.as_ref());
            if is_overdue && matched_next < self.cut_at {
                node.network.laggards().interrupt(follower);
            }
            let after_snapshot = node.network.laggards().after_snapshot(follower, silence(node));
            let needed = after_snapshot.unwrap_or(0).max(matched_next);
            let is_present = after_snapshot.is_some() || responds(node, follower, metrics);
            if is_present && needed >= oldest_for_followers {
                cut_at = cut_at.min(needed);
            }
        }
        self.cut_at = self.cut_at.max(cut_at);
        if next_index(metrics.purged.as_ref()) < self.cut_at {
            // Only a node that has stopped refuses.
            let _ = node.raft.trigger().purge_log(self.cut_at - 1).await;
        }
    }

    fn log_shortage(&mut self, space: &Space) {
        match space.check_room(0, true) {
            Err(reason) if !self.has_warned && throttle::allows(("no room", &self.dir)) => {
                tracing::warn!(dir = %self.dir.display(), "{reason}");
                self.has_warned = true;
            }
            Ok(()) if self.has_warned => {
                tracing::info!("there is room for writes again");
                self.has_warned = false;
            }
            _ => {}
        }
    }
}

fn silence<M: Machine>(node: &Node<M>) -> Duration {
    node.election_timeout * SILENT_TIMEOUTS
}

fn responds<M: Machine>(node: &Node<M>, follower: NodeId, metrics: &RaftMetrics<Types>) -> bool {
    let since = BootInstant::now().before(silence(node));
    node.network.quorum_acks().has_acknowledged(follower, metrics.current_term, since)
}

/// Whether this leader needs a follower without room for its majority.
fn is_majority_full<M: Machine>(node: &Node<M>, metrics: &RaftMetrics<Types>) -> bool {
    let full = node.space.full_peers(node.election_timeout * REPORT_TIMEOUTS);
    let has_room =
        |voter: &&NodeId| **voter == metrics.id || !full.contains(voter) && responds(node, **voter, metrics);
    let is_blocked = |voters: &BTreeSet<NodeId>| {
        full.iter().any(|peer| voters.contains(peer))
            && voters.iter().filter(has_room).count() * 2 <= voters.len()
    };
    metrics.state == ServerState::Leader
        && metrics.membership_config.membership().get_joint_config().iter().any(is_blocked)
}

/// Tells the leader, again and again, that this follower has no room. A follower with room sends nothing.
pub(super) async fn report_shortage<M: Machine>(node: Weak<Node<M>>, election_timeout: Duration) {
    loop {
        tokio::time::sleep(election_timeout * REPORT_TIMEOUTS / 4).await;
        let Some(strong) = node.upgrade() else { return };
        if strong.space.check_own_room().is_ok() {
            continue;
        }
        let Some(leader) = strong.leader().filter(|leader| leader.node != strong.identity.node()) else {
            continue;
        };
        let link = strong.network.link(leader.node, &leader.url);
        drop(strong);
        if let Err(error) = report(&link).await {
            tracing::debug!(%error, "the leader was not told that this member has no room");
        }
    }
}

async fn report(leader: &PeerLink) -> Result<(), WireError> {
    let mut connection = leader.connect().await?;
    connection.send(FrameKind::NoRoom, 0, &[]).await
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
pub(super) fn register_gauges(space: &Arc<Space>, registry: &Registry) {
    let gauge = |name, help, value: fn(&Space) -> u64| {
        let space = Arc::downgrade(space);
        registry.gauge_fn(name, help, &[], move || Some(value(&*space.upgrade()?) as f64));
    };
    gauge("raft_log_bytes", "Size of the entries in the log.", |space| space.log.bytes_of(0..u64::MAX));
    gauge("raft_uncommitted_bytes", "Size of the writes that wait for a majority.", Space::uncommitted_bytes);
    gauge("raft_no_room", "1 while a disk has no room for more data.", |space| {
        u64::from(space.check_room(0, true).is_err())
    });
}
