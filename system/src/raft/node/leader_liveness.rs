//! When this node last heard its leader. Raft itself goes on naming one that is gone until there is another,
//! which may be never.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Shared by those who hear the leader and those who want to know of it.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderLiveness(Arc<Mutex<Option<Instant>>>);

impl LeaderLiveness {
    /// The leader has said something that this node accepts.
    pub(crate) fn beat(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// For how long it has been silent, if it was ever heard.
    pub(super) fn silence(&self) -> Option<Duration> {
        self.0.lock().map(|heard| heard.elapsed())
    }
}
