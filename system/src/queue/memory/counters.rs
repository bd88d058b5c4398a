//! Counters with one writer at a time: the holder of the state's lock, or for what is accepted of the intake's while
//! that is open. Readers need no lock.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;

use crate::Statistics;

/// One count. Not a read-modify-write: the lock that every writer holds makes a plain store enough.
#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    /// Returns the count before.
    #[inline]
    pub(super) fn add(&self, count: u64) -> u64 {
        let before = self.0.load(Ordering::Relaxed);
        self.0.store(before + count, Ordering::Release);
        before
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Also the number of the next message. Apart, since publishers write it while consumers write the others.
    pub(super) accepted: CachePadded<Counter>,
    /// Counted by the refused publisher, with no lock in hand.
    pub(super) refused: AtomicU64,
    pub(super) delivered: Counter,
    pub(super) redelivered: Counter,
    pub(super) acked: Counter,
    pub(super) nacked: Counter,
}

impl Counters {
    /// Read from the end of a message's way to its start, so that a snapshot taken while messages move
    /// never shows more answers than deliveries.
    pub(super) fn snapshot(&self, capacity: usize) -> Statistics {
        let acked = self.acked.get();
        let nacked = self.nacked.get();
        let redelivered = self.redelivered.get();
        let delivered = self.delivered.get();
        let accepted = self.accepted.get();
        Statistics {
            accepted,
            acknowledged: accepted,
            refused: self.refused.load(Ordering::Relaxed),
            delivered,
            redelivered,
            acked,
            nacked,
            capacity: Some(capacity as u64),
            ..Statistics::default()
        }
    }
}
