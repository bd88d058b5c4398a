//! How many bytes the log holds, for the code that bounds them.
//!
//! Sizes are those of the stream of records, so they include the marks between entries and what was truncated. The
//! figures that each write needs are atomic, so that admission takes no lock.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use tokio::sync::Notify;

use super::{Shared, index::Index};

#[derive(Debug, Default)]
pub(super) struct Counters {
    committed: AtomicU64,
    inherited: AtomicU64,
    pub(super) written: AtomicU64,
    /// Free bytes that a pre-allocated segment must leave on the disk.
    pub(super) reserve: AtomicU64,
    pub(super) grown: Notify,
}

impl Counters {
    /// Call after each change of the index.
    pub(super) fn update(&self, index: &Index) {
        let uncommitted = index.marks.committed.map_or(0, |id| id.index.saturating_add(1));
        self.committed.store(index.bytes_of(0..uncommitted), Relaxed);
        self.inherited.store(index.bytes_of(uncommitted..index.first_of_last_leader()), Relaxed);
    }
}

/// Measures a log, and tells it how to use its disk.
#[derive(Clone)]
pub(crate) struct LogUsage(pub(super) Arc<Shared>);

impl LogUsage {
    /// Bytes of the committed entries that are not purged.
    pub(crate) fn committed_bytes(&self) -> u64 {
        self.0.counters.committed.load(Relaxed)
    }

    /// Bytes of the uncommitted entries of leaders before the last.
    pub(crate) fn inherited_bytes(&self) -> u64 {
        self.0.counters.inherited.load(Relaxed)
    }

    /// Bytes that have reached the files since the log was opened.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.0.counters.written.load(Relaxed)
    }

    /// Bytes of the entries in this range that the log has.
    pub(crate) fn bytes_of(&self, entries: std::ops::Range<u64>) -> u64 {
        self.0.state.lock().index.bytes_of(entries)
    }

    /// The oldest entry from which those before `end` have at most `bytes`.
    pub(crate) fn first_within(&self, end: u64, bytes: u64) -> u64 {
        self.0.state.lock().index.first_within(end, bytes)
    }

    /// Returns when `bytes` more are appended, and sometimes earlier. Only one task may wait.
    pub(crate) async fn grown_by(&self, bytes: u64) {
        {
            let mut state = self.0.state.lock();
            state.notify_at = state.index.stream_bytes().saturating_add(bytes);
        }
        self.0.counters.grown.notified().await;
    }

    /// From now on a segment is pre-allocated only if that leaves so many bytes free.
    pub(crate) fn set_reserve(&self, bytes: u64) {
        self.0.counters.reserve.store(bytes, Relaxed);
    }

    /// Asks the writer to give back the disk space that holds no entries.
    pub(crate) fn release_space(&self) {
        self.0.state.lock().release = true;
        self.0.wake.notify_one();
    }
}
