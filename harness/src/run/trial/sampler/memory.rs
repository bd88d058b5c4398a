//! Adds up the resident memory of a subject's processes, so that what they share counts once.

use std::collections::HashMap;

use queuebench_os::process::{self, Process};

/// Processes that map the same pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Family {
    /// The children of this process, such as PostgreSQL's, have its shared memory.
    ForksOf(i32),
    /// Our own servers are copies of this program, which is several times the size of theirs.
    ThisProgram,
}

/// The resident memory of one process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    bytes: u64,
    /// Those of `bytes` that its family may have too; `None` if the system does not tell them.
    shared_bytes: Option<u64>,
    family: Option<Family>,
}

impl Reading {
    /// Reads the memory of one process, and finds the family with which it may share pages. `pids` are all processes of
    /// the subject.
    pub(super) fn of_process(found: &Process, pids: &[i32]) -> Self {
        let family = if pids.contains(&found.parent) {
            Some(Family::ForksOf(found.parent))
        } else if process::runs_this_program(found.pid) {
            Some(Family::ThisProgram)
        } else {
            None
        };
        let bytes = found.resident_bytes;
        let shared_bytes = if family.is_some() { process::shared_bytes(found.pid) } else { Some(0) };
        Self { bytes, shared_bytes: shared_bytes.map(|shared| shared.min(bytes)), family }
    }

    pub(super) fn is_of_a_fork(&self) -> bool {
        matches!(self.family, Some(Family::ForksOf(_)))
    }
}

/// Returns the resident memory of all processes together. The memory that a family shares counts once, with the figure
/// of the member that shares most. Returns `None` if a family has several members, and the system does not tell how
/// much one of them shares.
pub(super) fn total_bytes(readings: &[Reading]) -> Option<u64> {
    let mut families = HashMap::<_, Vec<_>>::new();
    for reading in readings {
        families.entry(reading.family).or_default().push(reading.shared_bytes);
    }
    let mut total: u64 = readings.iter().map(|reading| reading.bytes).sum();
    for members in families.into_values().filter(|members| members.len() > 1) {
        let shared = members.into_iter().collect::<Option<Vec<_>>>()?;
        let counted_again = shared.iter().sum::<u64>() - shared.iter().max()?;
        total -= counted_again;
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_family_shares_counts_once() {
        let member = |family, bytes, shared| Reading { bytes, shared_bytes: Some(shared), family };
        let copies = [(25, 20), (27, 22), (26, 21)]
            .map(|(all, shared)| member(Some(Family::ThisProgram), all, shared));
        assert_eq!(total_bytes(&copies), Some(3 * 5 + 22));
        let forks = [1, 1, 2].map(|parent| member(Some(Family::ForksOf(parent)), 30, 20));
        assert_eq!(total_bytes(&forks), Some(3 * 10 + 2 * 20));
        assert_eq!(total_bytes(&[member(None, 30, 0); 2]), Some(60));
    }

    #[test]
    fn a_family_that_shares_an_unknown_part_has_no_total() {
        let fork = Reading { bytes: 30, shared_bytes: None, family: Some(Family::ForksOf(1)) };
        assert_eq!([total_bytes(&[fork]), total_bytes(&[fork; 2])], [Some(30), None]);
    }

    #[test]
    fn a_copy_of_this_program_is_recognised() {
        let reading = |pid| Reading::of_process(&process::by_pid(pid).unwrap(), &[]);
        let own = reading(process::own_pid());
        assert!(own.family == Some(Family::ThisProgram) && own.shared_bytes != Some(0), "{own:?}");
        assert_eq!(reading(std::os::unix::process::parent_id().cast_signed()).family, None);
    }
}
