//! What the leader needs to cut its log while followers lag: which snapshot each one was sent, and a way to end a stream
//! of entries.

use std::{collections::BTreeMap, sync::Arc, task::Poll, time::Duration};

use futures_util::{FutureExt as _, Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::wire::WireError;
use crate::types::NodeId;

#[derive(Debug, Clone, Copy)]
struct Transfer {
    /// The first entry that the snapshot does not cover.
    next_index: u64,
    ended: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Laggards {
    transfers: Mutex<BTreeMap<NodeId, Transfer>>,
    interrupts: Mutex<BTreeMap<NodeId, Arc<Notify>>>,
}

/// Marks a snapshot as being sent until it is dropped.
pub(super) struct Sending<'a>(&'a Laggards, NodeId);

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        if let Some(transfer) = self.0.transfers.lock().get_mut(&self.1) {
            transfer.ended = Some(Instant::now());
        }
    }
}

impl Laggards {
    pub(super) fn sending(&self, target: NodeId, next_index: u64) -> Sending<'_> {
        self.transfers.lock().insert(target, Transfer { next_index, ended: None });
        Sending(self, target)
    }

    /// The entry that follows the snapshot which `target` receives, or received `within` this time.
    pub(crate) fn after_snapshot(&self, target: NodeId, within: Duration) -> Option<u64> {
        let transfer = *self.transfers.lock().get(&target)?;
        transfer.ended.is_none_or(|ended| ended.elapsed() < within).then_some(transfer.next_index)
    }

    /// Fails the current stream of entries to `target`. openraft purges nothing that a stream has yet to send, however
    /// slow that stream is.
    pub(crate) fn interrupt(&self, target: NodeId) {
        if let Some(interrupt) = self.interrupts.lock().get(&target) {
            interrupt.notify_waiters();
        }
    }

    /// Returns at the next [`Self::interrupt`] for `target`.
    pub(super) async fn interrupted(&self, target: NodeId) -> WireError {
        let interrupt = self.interrupts.lock().entry(target).or_default().clone();
        interrupt.notified().await;
        std::io::Error::other("this member is too far behind for the log, and needs a snapshot").into()
    }

    /// The answers of `target`, or an error once it is interrupted.
    pub(super) fn interruptible<'a, T>(
        &'a self,
        target: NodeId,
        answers: impl Stream<Item = Result<T, WireError>> + 'a,
    ) -> impl Stream<Item = Result<T, WireError>> + 'a {
        let mut answers = Box::pin(answers);
        let mut interrupted = Box::pin(self.interrupted(target).fuse());
        futures_util::stream::poll_fn(move |context| match interrupted.poll_unpin(context) {
            Poll::Ready(error) => Poll::Ready(Some(Err(error))),
            Poll::Pending => answers.poll_next_unpin(context),
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[test]
    fn an_interrupt_fails_the_waiting_stream_of_one_follower() {
        let laggards = Laggards::default();
        let answers =
            |target| laggards.interruptible(target, stream::iter([Ok(())]).chain(stream::pending()));
        let mut streams = [answers(1), answers(2)];
        for stream in &mut streams {
            assert!(matches!(stream.next().now_or_never(), Some(Some(Ok(())))));
        }
        laggards.interrupt(1);
        assert!(matches!(streams[0].next().now_or_never(), Some(Some(Err(_)))));
        assert!(streams[1].next().now_or_never().is_none());
        assert!(matches!(answers(1).next().now_or_never(), Some(Some(Ok(())))), "a later stream goes on");
    }
}
