//! Tracks when each peer last acknowledged this node as leader. Linearizable reads depend on it.
//!
//! A response proves that the peer still followed this leader when the request arrived, which is after it was sent. If
//! a majority answers requests sent after a read began, no other leader was elected before the read. So the send time
//! of the *request* counts, and each response must be matched to exactly one request.
//!
//! openraft also tracks these times, but reads cannot rely on them. It gets late responses in place of newer ones
//! (`heartbeats`), its clock stops while the machine is suspended, and it takes every follower's lease to be as long as its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    host,
    types::{Membership, NodeId},
};

/// A time on a clock that keeps running while the machine is suspended, so that a lease expires during a suspend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BootInstant(Duration);

impl BootInstant {
    pub(crate) fn now() -> Self {
        if cfg!(test) || host::is_simulated() {
            return Self::on_runtime();
        }
        Self(queuebench_os::clock::since_boot())
    }

    /// Follows the runtime's clock, which a test may simulate.
    #[cold]
    fn on_runtime() -> Self {
        static ORIGIN: std::sync::LazyLock<std::time::Instant> =
            std::sync::LazyLock::new(std::time::Instant::now);
        let ahead = tokio::time::Instant::now().into_std() + Duration::from_secs(3600);
        Self(ahead.duration_since(*ORIGIN))
    }

    pub(crate) fn elapsed(self) -> Duration {
        Self::now().0.saturating_sub(self.0)
    }

    pub(crate) fn before(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(time))
    }
}

/// Since when a majority must have followed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Since {
    /// This moment.
    Then(BootInstant),
    /// This long before the time of the check.
    Within(Duration),
    /// Likewise, but for each peer no longer than it has promised to refuse its vote.
    Lease(Duration),
}

/// The newest request that a peer has acknowledged. A later term is newer, and then a later time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ack {
    term: u64,
    sent: BootInstant,
    /// For how long after that the peer refuses its vote.
    promise: Duration,
}

impl Ack {
    fn is_since(self, term: u64, since: BootInstant) -> bool {
        (self.term, self.sent) >= (term, since)
    }
}

/// The newest acknowledgement of each peer.
#[derive(Debug, Default)]
pub(crate) struct QuorumAcks {
    peers: Mutex<BTreeMap<NodeId, Ack>>,
    changed: Notify,
}

impl QuorumAcks {
    /// A peer accepted a request of this leader.
    pub(crate) fn note(&self, peer: NodeId, term: u64, sent: BootInstant, promise: Duration) {
        let ack = Ack { term, sent, promise };
        let mut peers = self.peers.lock();
        let newest = peers.entry(peer).or_insert(ack);
        *newest = (*newest).max(ack);
        drop(peers);
        self.changed.notify_waiters();
    }

    /// Returns once a majority of `members` has acknowledged `own` as leader of `term`, in requests sent since `since`.
    pub(crate) async fn by_majority(&self, own: NodeId, term: u64, members: &Membership, since: Since) {
        self.by_majorities(own, term, members.get_joint_config(), since).await;
    }

    /// Like [`by_majority`](Self::by_majority), for a majority of each of these sets of voters.
    pub(crate) async fn by_majorities(
        &self,
        own: NodeId,
        term: u64,
        configs: &[BTreeSet<NodeId>],
        since: Since,
    ) {
        loop {
            let mut changed = pin!(self.changed.notified());
            // Register before the check below, so that no notification is missed.
            changed.as_mut().enable();
            if self.has_majority(own, term, configs, since) {
                return;
            }
            changed.await;
        }
    }

    /// Whether `peer` has acknowledged the leader of `term`, in a request sent since `since`.
    pub(crate) fn has_acknowledged(&self, peer: NodeId, term: u64, since: BootInstant) -> bool {
        self.peers.lock().get(&peer).is_some_and(|last| last.is_since(term, since))
    }

    /// What `peer` promised when it last acknowledged this node. Zero if it never did.
    pub(crate) fn promise_of(&self, peer: NodeId) -> Duration {
        self.peers.lock().get(&peer).map_or(Duration::ZERO, |last| last.promise)
    }

    /// Whether [`by_majorities`](Self::by_majorities) would return at once.
    pub(crate) fn has_majority(
        &self,
        own: NodeId,
        term: u64,
        configs: &[BTreeSet<NodeId>],
        since: Since,
    ) -> bool {
        let peers = self.peers.lock();
        let now = BootInstant::now();
        let is_recent = |ack: &Ack| match since {
            Since::Then(moment) => ack.is_since(term, moment),
            Since::Within(time) => ack.is_since(term, now.before(time)),
            Since::Lease(time) => ack.term >= term && ack.sent > now.before(time.min(ack.promise)),
        };
        let follows = |node: &&NodeId| **node == own || peers.get(*node).is_some_and(is_recent);
        configs.iter().all(|voters| voters.iter().filter(follows).count() * 2 > voters.len())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::types::Peer;

    fn members(configs: &[&[NodeId]]) -> Membership {
        let nodes: BTreeMap<_, _> =
            configs.iter().flat_map(|ids| ids.iter()).map(|id| (*id, Peer::default())).collect();
        let configs =
            configs.iter().map(|ids| ids.iter().copied().collect::<BTreeSet<_>>()).collect::<Vec<_>>();
        Membership::new(configs, nodes).unwrap()
    }

    #[test]
    fn each_configuration_needs_a_majority_of_recent_acks_in_this_term() {
        let quorum_acks = QuorumAcks::default();
        let then = BootInstant::now();
        let later = BootInstant(then.0 + Duration::from_nanos(1));
        let confirms = |configs: &[&[NodeId]], term, since| {
            quorum_acks.by_majority(1, term, &members(configs), Since::Then(since)).now_or_never().is_some()
        };
        assert!(confirms(&[&[1]], 5, later), "it is a majority by itself");
        assert!(!confirms(&[&[1, 2, 3]], 5, then));
        quorum_acks.note(2, 5, then, Duration::ZERO);
        assert!(confirms(&[&[1, 2, 3]], 5, then));
        assert!(!confirms(&[&[1, 2, 3]], 5, later), "sent before the read began");
        assert!(!confirms(&[&[1, 2, 3]], 6, then), "followed in an earlier term");
        assert!(!confirms(&[&[1, 2, 3], &[1, 4, 5]], 5, then), "the new members have not answered");
        assert!(!confirms(&[&[2, 3, 4]], 5, then), "a leader without a vote does not count itself");
        quorum_acks.note(2, 4, later, Duration::ZERO);
        assert!(!confirms(&[&[1, 2, 3]], 5, later), "a late answer to an earlier term");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_with_the_shorter_of_the_promise_and_the_leaders_own() {
        let voters = [BTreeSet::from([1, 2, 3])];
        for (promise, own, wanted) in [(300, 2_000, 300), (2_000, 300, 300), (0, 300, 0)] {
            let quorum_acks = QuorumAcks::default();
            let sent = BootInstant::now();
            quorum_acks.note(2, 5, sent, Duration::from_millis(promise));
            while quorum_acks.has_majority(1, 5, &voters, Since::Lease(Duration::from_millis(own))) {
                tokio::time::advance(Duration::from_millis(100)).await;
            }
            assert_eq!(sent.elapsed(), Duration::from_millis(wanted));
        }
    }
}
