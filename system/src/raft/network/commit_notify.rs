//! Decides when followers learn the commit index.
//!
//! The index normally travels with the next entries. The leader sends it alone only if no entries follow soon, or if a
//! read at a follower waits for it. A message for each commit would cost more than the entry and delay the client's answer.

use std::{
    pin::pin,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::sync::Notify;

/// The longest time that a follower learns later what is committed.
const PATIENCE: Duration = Duration::from_millis(1);

/// What followers are asked for by reads, shared by the connections to all of them.
#[derive(Debug, Default)]
pub(super) struct CommitNotify {
    /// One above the highest index that a read waits for.
    wanted: AtomicU64,
    bell: Notify,
}

impl CommitNotify {
    /// A read at a follower must see what is committed up to `index`.
    pub(super) fn want(&self, index: u64) {
        self.wanted.fetch_max(index + 1, Ordering::SeqCst);
        self.bell.notify_waiters();
    }

    /// Returns when a follower that has been told of all below `told` should hear more.
    pub(super) async fn due(&self, told: u64) {
        let mut bell = pin!(self.bell.notified());
        // Heard from now on, so that what is wanted after the look below rings.
        bell.as_mut().enable();
        if self.wanted.load(Ordering::SeqCst) <= told {
            let _ = tokio::time::timeout(PATIENCE, bell).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_notification_is_delayed_unless_a_read_needs_it() {
        let commit_notify = CommitNotify::default();
        let began = tokio::time::Instant::now();
        commit_notify.due(5).await;
        assert!(began.elapsed() >= PATIENCE);

        let mut due = pin!(commit_notify.due(5));
        assert_eq!(due.as_mut().now_or_never(), None);
        commit_notify.want(5);
        assert_eq!(due.now_or_never(), Some(()));

        assert_eq!(commit_notify.due(5).now_or_never(), Some(()), "it was wanted before");
        assert_eq!(commit_notify.due(6).now_or_never(), None, "the follower knows it by now");
    }
}
