//! Tracks when this node last heard from its leader. Raft itself keeps naming a dead leader until another is elected,
//! which may never happen.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time of the last message from the leader, shared between the peer server and the node.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderLiveness(Arc<Mutex<Heard>>);

#[derive(Debug, Default)]
struct Heard {
    last: Option<Instant>,
    longest_gap: Duration,
}

impl LeaderLiveness {
    /// Records that this node accepted a message from the leader.
    pub(crate) fn beat(&self) {
        let now = Instant::now();
        let mut heard = self.0.lock();
        if let Some(last) = heard.last.replace(now) {
            heard.longest_gap = heard.longest_gap.max(now - last);
        }
    }

    /// Time since the last message from the leader, if there was one.
    pub(super) fn silence(&self) -> Option<Duration> {
        self.0.lock().last.map(|heard| heard.elapsed())
    }

    /// The longest silence that has ended since the last call.
    pub(super) fn take_longest_gap(&self) -> Duration {
        std::mem::take(&mut self.0.lock().longest_gap)
    }
}
