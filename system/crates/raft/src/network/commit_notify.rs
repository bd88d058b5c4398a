//! Decides when followers learn the commit index.
//!
//! The index normally travels with the next entries. The leader sends it alone only if no entries follow soon, or if a
//! read at a follower waits for it. A message for each commit would cost more than the entry and delay the client's
//! response.

use std::{
    pin::pin,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::sync::Notify;

/// The longest delay before the leader sends the commit index on its own.
const DELAY_MAX: Duration = Duration::from_millis(1);

/// The commit index that follower reads wait for, shared by the connections to all followers.
#[derive(Debug, Default)]
pub(super) struct CommitNotify {
    /// One above the highest index that a read waits for.
    wanted: AtomicU64,
    changed: Notify,
}

impl CommitNotify {
    /// A read at a follower must see what is committed up to `index`.
    pub(super) fn want(&self, index: u64) {
        self.wanted.fetch_max(index + 1, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    /// Returns when a follower should be sent the commit index. It already knows that all entries below `notified` are
    /// committed.
    pub(super) async fn due(&self, notified: u64) {
        let mut changed = pin!(self.changed.notified());
        // Register before the check below, so that no notification is missed.
        changed.as_mut().enable();
        if self.wanted.load(Ordering::SeqCst) <= notified {
            let _ = tokio::time::timeout(DELAY_MAX, changed).await;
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
        assert!(began.elapsed() >= DELAY_MAX);

        let mut due = pin!(commit_notify.due(5));
        assert_eq!(due.as_mut().now_or_never(), None);
        commit_notify.want(5);
        assert_eq!(due.now_or_never(), Some(()));

        assert_eq!(commit_notify.due(5).now_or_never(), Some(()), "it was wanted before");
        assert_eq!(commit_notify.due(6).now_or_never(), None, "the follower knows it by now");
    }
}
