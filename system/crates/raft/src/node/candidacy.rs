//! Calls an election as soon as the lease of a silent leader has ended.
//!
//! openraft's own timer waits for the lease and then for a whole election timeout. Shorter bounds would make up for that,
//! but they also limit how long a vote may take, and so how far apart members may be. That timer stays on, and repeats an
//! election that found no winner.

use std::{
    sync::{Weak, atomic::Ordering},
    time::Duration,
};

use openraft::Instant as _;
use tokio::time::sleep;

use super::Node;
use crate::machine::Machine;

pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, lease: Duration) {
    loop {
        // Followers that lose their leader at one moment do not all call an election at the next.
        let timeout = lease + (lease / 3).mul_f64(rand::random());
        loop {
            let Some(node) = node.upgrade() else { return };
            let left = timeout.saturating_sub(node.leader_silence().await);
            if left.is_zero() {
                // A pre-vote changes nothing while a majority has a leader. Only a node that has stopped refuses.
                let _ = node.raft.trigger().elect(true).await;
                break;
            }
            drop(node);
            sleep(left).await;
        }
        sleep(timeout - lease * 2 / 3).await;
    }
}

impl<M: Machine> Node<M> {
    /// Lets this node call elections, or keeps it from that.
    pub(super) fn allow_candidacy(&self, is_allowed: bool) {
        self.may_stand.store(is_allowed, Ordering::Release);
        self.raft.runtime_config().elect(is_allowed);
    }

    /// For how long the leader has been silent. It is zero unless this node follows one, and may stand against it.
    async fn leader_silence(&self) -> Duration {
        let own = self.identity.node();
        let heard = self.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            state.vote_last_modified().filter(|_| vote.committed && vote.leader_id.node_id != own)
        });
        match heard.await {
            Ok(Some(heard)) if self.may_stand.load(Ordering::Acquire) => heard.elapsed(),
            _ => Duration::ZERO,
        }
    }
}
