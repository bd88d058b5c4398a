//! What a member knows about its snapshots without reading the disk: the newest, the one being written, and how the last
//! attempt ended.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// Size of the newest snapshot.
    pub(crate) bytes: u64,
    /// The first entry that it does not cover.
    pub(crate) next_index: u64,
    pub(crate) is_writing: bool,
    /// Bytes of the unfinished snapshot that are on the disk.
    pub(crate) written_bytes: u64,
    /// Its final size if that was measured, or zero.
    pub(crate) expected_bytes: u64,
    /// When the last attempt ended, and how long it took.
    pub(crate) last_attempt: Option<(Instant, Duration)>,
    /// Whether the disk had no room for that attempt.
    pub(crate) did_not_fit: bool,
    /// Whether the disk has so much room that a snapshot need not be measured first.
    pub(crate) has_ample_room: bool,
}

/// Marks a snapshot as being written until it is dropped.
#[derive(Debug)]
pub(crate) struct Attempt {
    progress: Arc<Mutex<Progress>>,
    began: Instant,
}

impl Attempt {
    pub(super) fn begin(progress: Arc<Mutex<Progress>>) -> Self {
        progress.lock().is_writing = true;
        Self { progress, began: Instant::now() }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut progress = self.progress.lock();
        progress.is_writing = false;
        progress.written_bytes = 0;
        progress.expected_bytes = 0;
        progress.last_attempt = Some((Instant::now(), self.began.elapsed()));
    }
}
