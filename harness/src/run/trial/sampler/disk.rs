//! The bytes that a server's processes have given the disk to write.
//!
//! When a process reaps a child, the kernel adds the child's counters to its own. So a plain sum counts twice what a
//! connection of PostgreSQL or a log rewrite of Redis wrote.
//!
//! The kernel's count is capped at the bytes that a process wrote, plus a page for each write. The cap holds between two samples.
//! Over a whole life it would mix two counters: after a large file, the small writes of a log would count with their bare bytes.

use std::collections::HashMap;

use procfs::process::{Process, Stat};

#[derive(Clone, Copy, Default)]
struct Counters {
    /// The kernel charges a whole folio, up to 2 MiB, for a small write after each flush.
    charged: u64,
    /// What the process wrote, and a page for each call. It caps `charged`.
    written: u64,
}

/// One process at one time.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pid: i32,
    parent: i32,
    /// `None` if we may not read them.
    counters: Option<Counters>,
}

impl Reading {
    /// `None` for a process that is ending: the kernel then refuses its counters to all but root.
    pub(super) fn of(process: &Process, stat: &Stat) -> Option<Self> {
        let counters = process.io().ok().map(|io| Counters {
            charged: io.write_bytes,
            written: io.wchar + io.syscw * procfs::page_size(),
        });
        (counters.is_some() || process.stat().is_ok_and(|now| now.vsize > 0)).then_some(Self {
            pid: stat.pid,
            parent: stat.ppid,
            counters,
        })
    }
}

#[derive(Default)]
struct Writer {
    parent: i32,
    last: Counters,
    /// The part of `last` that has been counted for its children.
    of_children: Counters,
    /// The rest of `last`, when it was last counted.
    own: Counters,
    counted: u64,
}

#[derive(Default)]
pub(super) struct DiskWrites {
    living: HashMap<i32, Writer>,
    of_ended: u64,
}

impl DiskWrites {
    /// The bytes of all processes seen so far; `None` if one of `readings` was refused.
    pub(super) fn total(&mut self, readings: &[Reading], exists: impl Fn(i32) -> bool) -> Option<u64> {
        for reading in readings {
            let last = reading.counters?;
            let writer = self.living.entry(reading.pid).or_default();
            (writer.parent, writer.last) = (reading.parent, last);
        }
        for (_, mut ended) in self.living.extract_if(|pid, _| !exists(*pid)).collect::<Vec<_>>() {
            self.of_ended += ended.count();
            if let Some(parent) = self.living.get_mut(&ended.parent) {
                parent.of_children.charged += ended.last.charged;
                parent.of_children.written += ended.last.written;
            }
        }
        Some(self.of_ended + self.living.values_mut().map(Writer::count).sum::<u64>())
    }
}

impl Writer {
    /// Adds what is new in `last`, and returns the total. It never falls, though a child may have ended just after `last` was read.
    fn count(&mut self) -> u64 {
        let own = Counters {
            charged: self.last.charged.saturating_sub(self.of_children.charged).max(self.own.charged),
            written: self.last.written.saturating_sub(self.of_children.written).max(self.own.written),
        };
        self.counted += (own.charged - self.own.charged).min(own.written - self.own.written);
        self.own = own;
        self.counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parent of each process is the one before it.
    fn reading(pid: i32, charged: u64, written: u64) -> Reading {
        Reading { pid, parent: pid - 1, counters: Some(Counters { charged, written }) }
    }

    #[test]
    fn a_child_that_was_reaped_counts_once() {
        let mut writes = DiskWrites::default();
        assert_eq!(writes.total(&[reading(1, 10, 10), reading(2, 500, 500)], |_| true), Some(510));
        assert_eq!(writes.total(&[reading(1, 10, 10)], |pid| pid == 1), Some(510));
        assert_eq!(writes.total(&[reading(1, 530, 530)], |pid| pid == 1), Some(530));
    }

    #[test]
    fn a_small_write_is_not_charged_a_whole_folio() {
        let total = |charged| DiskWrites::default().total(&[reading(1, charged, 8192)], |_| true);
        assert_eq!(total(2 << 20), Some(8192));
        assert_eq!(total(0), Some(0), "a write to a socket is none to the disk");
    }

    #[test]
    fn earlier_writes_do_not_change_what_a_later_one_counts() {
        let later = |charged, written| {
            let mut writes = DiskWrites::default();
            let before = writes.total(&[reading(1, charged, written)], |_| true).unwrap();
            writes.total(&[reading(1, charged + 4096, written + 4500)], |_| true).unwrap() - before
        };
        assert_eq!([later(0, 0), later(1 << 30, 1 << 20), later(1 << 20, 1 << 30)], [4096; 3]);
    }

    #[test]
    fn one_process_that_cannot_be_read_makes_the_total_unknown() {
        let readings = [reading(1, 10, 10), Reading { pid: 2, parent: 1, counters: None }];
        assert_eq!(DiskWrites::default().total(&readings, |_| true), None);
    }
}
