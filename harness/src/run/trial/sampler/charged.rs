//! The bytes that the kernel has charged a server's processes for their writes. They tell the server from its neighbours.
//!
//! When a process reaps a child, the kernel adds the child's counters to its own. So a plain sum counts twice what a
//! connection of PostgreSQL or a log rewrite of Redis wrote.

use std::collections::HashMap;

use procfs::process::{Process, Stat};

/// One process at one time.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pid: i32,
    parent: i32,
    /// `None` if we may not read it.
    bytes: Option<u64>,
}

impl Reading {
    /// `None` for a process that is ending: the kernel then refuses its counters to all but root.
    pub(super) fn of(process: &Process, stat: &Stat) -> Option<Self> {
        let bytes = process.io().ok().map(|io| io.write_bytes);
        let is_running = bytes.is_some() || process.stat().is_ok_and(|now| now.vsize > 0);
        is_running.then_some(Self { pid: stat.pid, parent: stat.ppid, bytes })
    }
}

#[derive(Default)]
struct Writer {
    parent: i32,
    last: u64,
    /// The part of `last` that has been counted for its children.
    of_children: u64,
    own: u64,
}

#[derive(Default)]
pub(super) struct ChargedWrites {
    living: HashMap<i32, Writer>,
    of_ended: u64,
}

impl ChargedWrites {
    /// The bytes of all processes seen so far; `None` if one of `readings` was refused.
    pub(super) fn total(&mut self, readings: &[Reading], exists: impl Fn(i32) -> bool) -> Option<u64> {
        for reading in readings {
            let last = reading.bytes?;
            let writer = self.living.entry(reading.pid).or_default();
            writer.parent = reading.parent;
            writer.last = last;
        }
        for (_, mut ended) in self.living.extract_if(|pid, _| !exists(*pid)).collect::<Vec<_>>() {
            self.of_ended += ended.count();
            if let Some(parent) = self.living.get_mut(&ended.parent) {
                parent.of_children += ended.last;
            }
        }
        Some(self.of_ended + self.living.values_mut().map(Writer::count).sum::<u64>())
    }
}

impl Writer {
    /// Its own bytes. They never fall, though a child may have ended just after `last` was read.
    fn count(&mut self) -> u64 {
        self.own = self.own.max(self.last.saturating_sub(self.of_children));
        self.own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parent of each process is the one before it.
    fn reading(pid: i32, bytes: u64) -> Reading {
        Reading { pid, parent: pid - 1, bytes: Some(bytes) }
    }

    #[test]
    fn a_child_that_was_reaped_counts_once() {
        let mut writes = ChargedWrites::default();
        assert_eq!(writes.total(&[reading(1, 10), reading(2, 500)], |_| true), Some(510));
        assert_eq!(writes.total(&[reading(1, 10)], |pid| pid == 1), Some(510));
        assert_eq!(writes.total(&[reading(1, 530)], |pid| pid == 1), Some(530));
    }

    #[test]
    fn one_process_that_cannot_be_read_makes_the_total_unknown() {
        let readings = [reading(1, 10), Reading { pid: 2, parent: 1, bytes: None }];
        assert_eq!(ChargedWrites::default().total(&readings, |_| true), None);
    }
}
