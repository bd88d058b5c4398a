//! The bytes that the kernel has charged a server's processes for their writes. These counts separate the server's
//! writes from those of other processes on the same disk.
//!
//! When a process reaps a child, the kernel adds the child's counters to its own. So a plain sum counts twice what a
//! connection of PostgreSQL or a log rewrite of Redis wrote.

use std::collections::HashMap;

use queuebench_os::process::{self, Process};

/// Running totals in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counters {
    /// The pages that the process made dirty. A large page counts whole, however little of it changed.
    pub(super) charged: u64,
    /// The dirty pages of files that the process deleted.
    pub(super) cancelled: u64,
    /// What the process passed to `write`, also for sockets.
    pub(super) passed: u64,
}

impl Counters {
    fn field_by_field(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            charged: combine(self.charged, other.charged),
            cancelled: combine(self.cancelled, other.cancelled),
            passed: combine(self.passed, other.passed),
        }
    }

    fn plus(self, other: Self) -> Self {
        self.field_by_field(other, u64::saturating_add)
    }

    pub(super) fn since(self, earlier: Self) -> Self {
        self.field_by_field(earlier, u64::saturating_sub)
    }

    /// Returns a lower bound on the bytes that reach the disk. `charged` overstates them by large pages and `passed` by
    /// sockets, so the smaller one counts, less the pages of deleted files.
    pub(super) fn least_bytes(self) -> u64 {
        self.charged.min(self.passed).saturating_sub(self.cancelled)
    }
}

/// One process at one time.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pid: i32,
    parent: i32,
    /// `None` if we may not read the process's counters.
    counters: Option<Counters>,
}

impl Reading {
    /// Reads the write counters of a process. Returns `None` for a process that is ending: the kernel then refuses its
    /// counters to all but root, which must not pass for a lack of permission.
    pub(super) fn of_process(found: &Process) -> Option<Self> {
        let counters = process::writes(found.pid).map(|writes| Counters {
            charged: writes.dirtied,
            cancelled: writes.cancelled,
            passed: writes.passed,
        });
        // A process that is gone, or has given up its memory, is ending.
        if counters.is_none() && process::by_pid(found.pid).is_none_or(|now| now.resident_bytes == 0) {
            return None;
        }
        Some(Self { pid: found.pid, parent: found.parent, counters })
    }
}

/// One of the subject's processes.
#[derive(Default)]
struct Writer {
    parent: i32,
    /// Its counters at the last reading, which include those of the children that it has reaped.
    last: Counters,
    /// The part of `last` that has been counted for its children.
    of_children: Counters,
    /// The part of `last` that the process wrote itself.
    own: Counters,
}

#[derive(Default)]
pub(super) struct ChargedWrites {
    living: HashMap<i32, Writer>,
    of_ended: Counters,
}

impl ChargedWrites {
    /// Takes in new `readings`, and returns the sum of the writes of all processes seen so far, including ended ones.
    /// Returns `None` if the kernel refused the counters of any process. `exists` tells whether a process id is still
    /// in use.
    pub(super) fn total(&mut self, readings: &[Reading], exists: impl Fn(i32) -> bool) -> Option<Counters> {
        for reading in readings {
            let last = reading.counters?;
            let writer = self.living.entry(reading.pid).or_default();
            writer.parent = reading.parent;
            writer.last = last;
        }
        let all_ended: Vec<_> = self.living.extract_if(|pid, _| !exists(*pid)).collect();
        for (_pid, mut ended) in all_ended {
            self.of_ended = self.of_ended.plus(ended.update_own());
            // The kernel has added the child's counters to its parent's, where they must not count again.
            if let Some(parent) = self.living.get_mut(&ended.parent) {
                parent.of_children = parent.of_children.plus(ended.last);
            }
        }
        Some(self.living.values_mut().map(Writer::update_own).fold(self.of_ended, Counters::plus))
    }
}

impl Writer {
    /// Updates and returns what the process wrote itself, without its reaped children. The result never falls: a child
    /// that ended just after `last` was read is already in `of_children`, but not yet in `last`.
    fn update_own(&mut self) -> Counters {
        self.own = self.own.field_by_field(self.last.since(self.of_children), u64::max);
        self.own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(bytes: u64) -> Option<Counters> {
        Some(Counters { charged: bytes, cancelled: bytes, passed: bytes })
    }

    /// The parent of each process is the one before it.
    fn reading(pid: i32, bytes: u64) -> Reading {
        Reading { pid, parent: pid - 1, counters: all(bytes) }
    }

    #[test]
    fn a_child_that_was_reaped_counts_once() {
        let mut writes = ChargedWrites::default();
        assert_eq!(writes.total(&[reading(1, 10), reading(2, 500)], |_| true), all(510));
        assert_eq!(writes.total(&[reading(1, 10)], |pid| pid == 1), all(510));
        assert_eq!(writes.total(&[reading(1, 530)], |pid| pid == 1), all(530));
    }

    #[test]
    fn one_process_that_cannot_be_read_makes_the_total_unknown() {
        let readings = [reading(1, 10), Reading { pid: 2, parent: 1, counters: None }];
        assert_eq!(ChargedWrites::default().total(&readings, |_| true), None);
    }
}
