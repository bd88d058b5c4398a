//! Reports messages in progress to the server, so that it does not redeliver them.
//!
//! Without this, a message that is processed or buffered for longer than the ack wait would be processed twice. One
//! task per subscriber scans four times per ack wait. It reports only messages that were also present at the previous
//! scan, so quickly acknowledged messages cost nothing. The task ends when the subscriber and all its deliveries are
//! dropped. The server redelivers a killed process's messages after the ack wait.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use async_nats::Subject;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::chunks::Chunks;
use super::delivery::{AckMetadata, DeliveryContext};
use super::inbox::Inbox;
use crate::connections::every;

const PROGRESS: Bytes = Bytes::from_static(b"+WPI");
/// Scans per ack wait. A message is reported by its second scan, which leaves half of the ack wait as a margin.
const SCANS_PER_ACK_WAIT: u32 = 4;
const FIRST_ENTRIES: usize = 64;

/// The unacknowledged deliveries of one subscriber, by stream sequence.
///
/// The subscriber inserts a message, and the task that acks or nacks it removes it. Neither waits, locks or allocates.
#[derive(Debug)]
pub(super) struct InProgress {
    /// Stream sequences; 0 marks a free entry.
    entries: Chunks<AtomicU64>,
    /// How many entries are in use. It grows up to `len_max`, since most of thousands of subscribers have few messages.
    len: AtomicUsize,
    len_max: usize,
    /// Where the search for a free entry starts.
    next: AtomicUsize,
    /// The reply subject before and after the sequence. Other differences between reply subjects do not matter here.
    form: OnceLock<(String, String)>,
}

impl InProgress {
    /// A table for at most `max` messages. It has twice as many entries, so that a free one is found quickly.
    pub(super) fn new(max: usize) -> Self {
        let len_max = max.max(1) * 2;
        Self {
            entries: Chunks::new(len_max),
            len: AtomicUsize::new(len_max.min(FIRST_ENTRIES)),
            len_max,
            next: AtomicUsize::new(0),
            form: OnceLock::new(),
        }
    }

    /// Inserts a message. Only the subscriber may call this. If the table is full, the message is not reported.
    pub(super) fn enter(&self, reply: &str, sequence: u64) -> Option<usize> {
        self.form.get_or_init(|| AckMetadata::around_sequence(reply).unwrap_or_default());
        let mut start = self.next.load(Relaxed);
        let mut len = self.len.load(Relaxed);
        if len < self.len_max && self.entry(start).load(Relaxed) != 0 {
            start = len;
            len = self.len_max.min(len * 2);
            self.len.store(len, Relaxed);
        }
        let index = (start..len).chain(0..start).find(|&index| self.entry(index).load(Relaxed) == 0)?;
        self.entry(index).store(sequence, Relaxed);
        self.next.store(if index + 1 == len { 0 } else { index + 1 }, Relaxed);
        Some(index)
    }

    /// The sequence of the message at `index`; 0 if the place is free.
    #[inline]
    fn entry(&self, index: usize) -> &AtomicU64 {
        self.entries.get_or_build(index, |_| AtomicU64::new(0))
    }

    pub(super) fn remove(&self, index: usize) {
        if let Some(entry) = self.entries.get(index) {
            entry.store(0, Relaxed);
        }
    }

    /// The reply subjects of the messages that were also present at the previous scan, which `last` records.
    fn overdue_replies(&self, last: &mut Vec<u64>) -> Vec<Subject> {
        last.resize(self.len.load(Relaxed), 0);
        let Some((before, after)) = self.form.get() else { return Vec::new() };
        let mut old = Vec::new();
        for (index, last) in last.iter_mut().enumerate() {
            let sequence = self.entries.get(index).map_or(0, |entry| entry.load(Relaxed));
            if std::mem::replace(last, sequence) == sequence && sequence != 0 {
                old.push(Subject::from(format!("{before}{sequence}{after}")));
            }
        }
        old
    }
}

/// Reports the messages in `context` and `inbox` as in progress until `gone` is cancelled.
pub(super) async fn report(
    context: Weak<DeliveryContext>,
    inbox: Weak<Mutex<Inbox>>,
    ack_wait: Duration,
    gone: CancellationToken,
) {
    let mut scans = every((ack_wait / SCANS_PER_ACK_WAIT).max(Duration::from_millis(1)));
    let mut last = Vec::new();
    let reporting = async {
        loop {
            scans.tick().await;
            // Hold the context only during the scan: the task ends when the context is dropped.
            let Some((client, mut old)) = context
                .upgrade()
                .map(|context| (context.client.clone(), context.in_progress.overdue_replies(&mut last)))
            else {
                return;
            };
            if let Some(inbox) = inbox.upgrade() {
                old.extend(inbox.lock().overdue_replies());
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
    fn only_messages_present_at_the_previous_scan_are_reported() {
        let (work, mut last) = (InProgress::new(2), Vec::new());
        let reply = |sequence: u64| format!("$JS.ACK.S.C.1.{sequence}.9.1690000000000000000.5");
        let enter = |sequence| work.enter(&reply(sequence), sequence).unwrap();
        let first = enter(7);
        assert!(work.overdue_replies(&mut last).is_empty());
        let second = enter(8);
        assert_eq!(work.overdue_replies(&mut last), [Subject::from(reply(7))]);
        work.remove(first);
        assert_eq!(work.overdue_replies(&mut last), [Subject::from(reply(8))]);
        work.remove(second);
        // Entries can be reused any number of times, and a long-lived entry does not block the others.
        enter(9);
        for sequence in 10..30 {
            work.remove(enter(sequence));
        }
        work.overdue_replies(&mut last);
        assert_eq!(work.overdue_replies(&mut last), [Subject::from(reply(9))]);
    }
}
