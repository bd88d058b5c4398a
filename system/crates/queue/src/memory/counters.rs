//! Counters with one writer at a time: the holder of the state's lock or, for `accepted` while the publisher buffer is
//! open, the holder of the buffer's lock. Readers need no lock.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;

use crate::Statistics;

/// A counter without read-modify-write: every writer holds a lock, so a plain store is enough.
#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    /// Returns the previous count.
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
    /// Also the next sequence number. Padded, since publishers write it while consumers write the other counters.
    pub(super) accepted: CachePadded<Counter>,
    /// Incremented without a lock by the refused publisher.
    pub(super) refused: AtomicU64,
    pub(super) delivered: Counter,
    pub(super) redelivered: Counter,
    pub(super) acked: Counter,
    pub(super) nacked: Counter,
}

impl Counters {
    /// Reads the last stage first, so that a snapshot under load never shows more acks and nacks than deliveries.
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
