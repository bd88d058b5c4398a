//! Adds up the resident memory of a subject's processes, so that what they share counts once.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt as _;

use procfs::process::{Process, Stat};

/// Processes that map the same pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Family {
    /// The children of this process, such as PostgreSQL's, have its shared memory.
    ForksOf(i32),
    /// Our own servers are copies of this program, which is several times the size of theirs.
    ThisProgram,
}

/// The pages of one process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pages: u64,
    /// Those of `pages` that its family may have too.
    shared_pages: u64,
    family: Option<Family>,
}

impl Reading {
    /// `pids` are all processes of the subject.
    pub(super) fn of(process: &Process, stat: &Stat, pids: &[i32]) -> Self {
        let family = if pids.contains(&stat.ppid) {
            Some(Family::ForksOf(stat.ppid))
        } else {
            runs_this_program(stat.pid).then_some(Family::ThisProgram)
        };
        let memory = family.and_then(|_| process.statm().ok());
        Self { pages: stat.rss, shared_pages: memory.map_or(0, |memory| memory.shared.min(stat.rss)), family }
    }

    pub(super) fn is_of_a_fork(&self) -> bool {
        matches!(self.family, Some(Family::ForksOf(_)))
    }
}

/// The pages of all together. A family's shared pages are those of the member that has the most.
pub(super) fn total_pages(readings: &[Reading]) -> u64 {
    let mut shared = HashMap::new();
    for reading in readings {
        let most = shared.entry(reading.family).or_insert(0);
        *most = reading.shared_pages.max(*most);
    }
    let private: u64 = readings.iter().map(|reading| reading.pages - reading.shared_pages).sum();
    private + shared.values().sum::<u64>()
}

fn runs_this_program(pid: i32) -> bool {
    let file = |path: &str| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    file(&format!("/proc/{pid}/exe")).is_some_and(|program| Some(program) == file("/proc/self/exe"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_family_shares_counts_once() {
        let member = |family, pages, shared_pages| Reading { pages, shared_pages, family: Some(family) };
        let copies =
            [(25, 20), (27, 22), (26, 21)].map(|(all, shared)| member(Family::ThisProgram, all, shared));
        assert_eq!(total_pages(&copies), 3 * 5 + 22);
        let forks = [1, 1, 2].map(|parent| member(Family::ForksOf(parent), 30, 20));
        assert_eq!(total_pages(&forks), 3 * 10 + 2 * 20);
        assert_eq!(total_pages(&[Reading { pages: 30, shared_pages: 0, family: None }; 2]), 60);
    }

    #[test]
    fn a_copy_of_this_program_is_recognised() {
        let reading = |process: Process| Reading::of(&process, &process.stat().unwrap(), &[]);
        let own = reading(Process::myself().unwrap());
        assert!(own.family == Some(Family::ThisProgram) && own.shared_pages > 0, "{own:?}");
        let parent = std::os::unix::process::parent_id().cast_signed();
        assert_eq!(reading(Process::new(parent).unwrap()).family, None);
    }
}
