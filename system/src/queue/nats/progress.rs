//! Tells the server which messages are still being worked on, so that it gives none of them to somebody else.
//!
//! A message that takes longer than the ack wait, or waits that long for its turn, would be delivered again and
//! worked on twice. One task per subscriber looks four times in each ack wait: what was already there at the last
//! look is reported as in progress, so messages that are answered quickly cost nothing. It ends with the subscriber
//! and all that it handed out; what a process held that was killed comes again after the ack wait.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use async_nats::Subject;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::delivery::{DeliveryContext, Place};
use super::inbox::Inbox;

const PROGRESS: Bytes = Bytes::from_static(b"+WPI");
/// Looks in one ack wait. A message is reported at the second one at the latest, which leaves as much time again.
const LOOKS: u32 = 4;

/// The messages in a consumer's hands, by their place in the stream.
///
/// The subscriber enters them, and the task that answers one removes it. Neither waits, locks or allocates.
#[derive(Debug)]
pub(super) struct InProgress {
    /// Sequences in the stream; 0 where there is room.
    entries: Box<[AtomicU64]>,
    /// Where the search for room begins.
    next: AtomicUsize,
    /// A subject for answers, without the sequence in its middle. They differ in nothing else that matters here.
    form: OnceLock<(String, String)>,
}

impl InProgress {
    /// For at most `max` messages; twice the room, so that it is found quickly.
    pub(super) fn new(max: usize) -> Self {
        Self {
            entries: (0..max.max(1) * 2).map(|_| AtomicU64::new(0)).collect(),
            next: AtomicUsize::new(0),
            form: OnceLock::new(),
        }
    }

    /// Enters a message; only the subscriber may. What finds no room is not reported.
    pub(super) fn enter(&self, reply: &str, sequence: u64) -> Option<usize> {
        self.form.get_or_init(|| Place::around_sequence(reply).unwrap_or_default());
        let start = self.next.load(Relaxed);
        let index = (start..self.entries.len())
            .chain(0..start)
            .find(|&index| self.entries[index].load(Relaxed) == 0)?;
        self.entries[index].store(sequence, Relaxed);
        self.next.store(if index + 1 == self.entries.len() { 0 } else { index + 1 }, Relaxed);
        Some(index)
    }

    pub(super) fn remove(&self, index: usize) {
        self.entries[index].store(0, Relaxed);
    }

    /// Where to answer the messages that were there at the last look too. `last` is what was seen then.
    fn old(&self, last: &mut Vec<u64>) -> Vec<Subject> {
        last.resize(self.entries.len(), 0);
        let Some((before, after)) = self.form.get() else { return Vec::new() };
        let mut old = Vec::new();
        for (entry, last) in self.entries.iter().zip(last) {
            let sequence = entry.load(Relaxed);
            if std::mem::replace(last, sequence) == sequence && sequence != 0 {
                old.push(Subject::from(format!("{before}{sequence}{after}")));
            }
        }
        old
    }
}

/// Reports what `context` holds and what waits in `inbox` until `gone`.
pub(super) async fn report(
    context: Weak<DeliveryContext>,
    inbox: Weak<Mutex<Inbox>>,
    ack_wait: Duration,
    gone: CancellationToken,
) {
    let mut looks = interval((ack_wait / LOOKS).max(Duration::from_millis(1)));
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = Vec::new();
    let reporting = async {
        loop {
            looks.tick().await;
            // Held only for the look: the task must not keep alive what it waits for the end of.
            let Some((client, mut old)) =
                context.upgrade().map(|context| (context.client.clone(), context.in_progress.old(&mut last)))
            else {
                return;
            };
            if let Some(inbox) = inbox.upgrade() {
                old.extend(inbox.lock().old());
            }
            for reply in old {
                if client.publish(reply, PROGRESS).await.is_err() {
                    break;
                }
            }
        }
    };
    tokio::select! {
        () = gone.cancelled() => {}
        () = reporting => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_there_at_the_last_look_is_reported() {
        let (work, mut last) = (InProgress::new(2), Vec::new());
        let reply = |sequence: u64| format!("$JS.ACK.S.C.1.{sequence}.9.1690000000000000000.5");
        let enter = |sequence| work.enter(&reply(sequence), sequence).unwrap();
        let first = enter(7);
        assert!(work.old(&mut last).is_empty());
        let second = enter(8);
        assert_eq!(work.old(&mut last), [Subject::from(reply(7))]);
        work.remove(first);
        assert_eq!(work.old(&mut last), [Subject::from(reply(8))]);
        work.remove(second);
        // Room is found again however often it was used, and whoever stays keeps the others from none of it.
        enter(9);
        for sequence in 10..30 {
            work.remove(enter(sequence));
        }
        work.old(&mut last);
        assert_eq!(work.old(&mut last), [Subject::from(reply(9))]);
    }
}
