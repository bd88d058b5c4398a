//! Detects a single writer, which may then flush on its own thread.
//!
//! The hand-over to the flush thread costs a seventh of a single client's write (three members, two cores). An inline
//! flush blocks the serving thread, so it is used only while no other reader or writer is active.

use std::time::{Duration, Instant};

/// A writer counts as the only client after this many consecutive flushes with no sign of another.
const SINGLE_AFTER: u32 = 8;
/// A write that arrives within this fraction of a flush time after the flush was already waiting.
const AT_ONCE: u32 = 8;
/// Longer flushes stay on the writer thread: the gain would not justify blocking a client that does arrive.
const SHORT_FLUSH: Duration = Duration::from_millis(1);

/// Tracks whether recent flushes saw other clients.
#[derive(Debug, Default)]
pub(super) struct SingleWriterDetector {
    /// Consecutive flushes with no sign of another client.
    flushes: u32,
    /// Whether the last flush was slow.
    slow: bool,
    /// A write that arrives before this moment was already waiting.
    at_once: Option<Instant>,
    /// The read counter at the last check.
    reads: u64,
}

impl SingleWriterDetector {
    /// Records a finished flush and the number of entries queued behind it.
    pub(super) fn flushed(&mut self, took: Duration, queued: usize) {
        self.flushes = if queued == 0 { self.flushes.saturating_add(1) } else { 0 };
        self.slow = took >= SHORT_FLUSH;
        self.at_once = Instant::now().checked_add(took / AT_ONCE);
    }

    /// Whether the current writer is most likely the only client. `reads` counts the reads of the state so far.
    pub(super) fn is_single(&mut self, reads: u64) -> bool {
        let read = std::mem::replace(&mut self.reads, reads) != reads;
        if read || self.at_once.is_some_and(|end| Instant::now() < end) {
            self.flushes = 0;
        }
        self.flushes >= SINGLE_AFTER && !self.slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a writer counts as the only client after `flushes` more flushes without others.
    fn after(single_writer: &mut SingleWriterDetector, flushes: u32) -> bool {
        for _ in 0..flushes {
            single_writer.flushed(Duration::ZERO, 0);
        }
        single_writer.is_single(single_writer.reads)
    }

    #[test]
    fn a_single_writer_is_detected_after_some_flushes() {
        let mut single_writer = SingleWriterDetector::default();
        assert!(!after(&mut single_writer, SINGLE_AFTER - 1));
        assert!(after(&mut single_writer, 1));
    }

    #[test]
    fn any_concurrent_read_or_write_resets_the_detector() {
        type Sign = fn(&mut SingleWriterDetector) -> bool;
        let signs: [(&str, Sign); 3] = [
            ("a read", |single_writer| single_writer.is_single(1)),
            ("a writer during the flush", |single_writer| {
                single_writer.flushed(Duration::ZERO, 1);
                single_writer.is_single(0)
            }),
            ("a writer right after it", |single_writer| {
                single_writer.flushed(Duration::from_secs(60), 0);
                single_writer.is_single(0)
            }),
        ];
        for (sign, of_others) in signs {
            let mut single_writer = SingleWriterDetector::default();
            assert!(after(&mut single_writer, SINGLE_AFTER));
            assert!(!of_others(&mut single_writer), "{sign}");
            assert!(!after(&mut single_writer, SINGLE_AFTER - 1), "{sign}, and they may come again");
            assert!(after(&mut single_writer, 1), "{sign} long ago");
        }
    }

    #[test]
    fn a_slow_disk_is_not_flushed_inline() {
        let mut single_writer = SingleWriterDetector::default();
        assert!(after(&mut single_writer, SINGLE_AFTER));
        single_writer.flushed(SHORT_FLUSH, 0);
        single_writer.at_once = None;
        assert!(!single_writer.is_single(0));
        assert!(after(&mut single_writer, 1));
    }
}
