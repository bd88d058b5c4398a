//! Tracks when this node last heard from its leader. Raft itself keeps naming a dead leader until another is elected,
//! which may never happen.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time of the last message from the leader, shared between the peer server and the node.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderLiveness(Arc<Mutex<Option<Instant>>>);

impl LeaderLiveness {
    /// Records that this node accepted a message from the leader.
    pub(crate) fn beat(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// Time since the last message from the leader, if there was one.
    pub(super) fn silence(&self) -> Option<Duration> {
        self.0.lock().map(|heard| heard.elapsed())
    }
}
