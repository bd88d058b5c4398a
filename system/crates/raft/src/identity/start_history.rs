//! The start history of a data directory, which lets peers detect a rollback to an older copy.
//!
//! Each start gets a random number, and peers record the newest start they have seen. An older copy does not know that
//! start, and has lost votes and entries that the member once acknowledged.

use std::{fs, io, path::Path};

use serde::{Deserialize, Serialize};

use crate::disk::replace;

const FILE: &str = "starts";
/// How many starts keep their random numbers. For an older start only the ordinal is compared, so a peer that was away
/// still accepts a member that restarted many times meanwhile.
const KEPT: usize = 32;

/// One start: its ordinal and its random number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    place: u64,
    number: u64,
}

/// How often a directory was started, and the random numbers of the latest starts, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartHistory {
    count: u64,
    numbers: Vec<u64>,
}

impl StartHistory {
    /// Adds a start to those that `dir` has seen; durable on return.
    pub(super) fn begin(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE);
        let mut starts = match fs::read(&path) {
            Ok(json) => serde_json::from_slice(&json)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
            Err(error) => return Err(error),
        };
        starts.add(uuid::Uuid::new_v4().as_u64_pair().0);
        replace(&path, &serde_json::to_vec(&starts)?)?;
        Ok(starts)
    }

    fn add(&mut self, number: u64) {
        self.count += 1;
        self.numbers.insert(0, number);
        self.numbers.truncate(KEPT);
    }

    /// The current start.
    pub(super) fn newest(&self) -> Option<Start> {
        self.numbers.first().map(|&number| Start { place: self.count, number })
    }

    /// Whether this directory has seen that start.
    pub(super) fn include(&self, start: Start) -> bool {
        let ago = self.count.checked_sub(start.place).and_then(|ago| usize::try_from(ago).ok());
        ago.is_some_and(|ago| self.numbers.get(ago).is_none_or(|number| *number == start.number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_copy_lacks_the_later_starts() {
        let dir = tempfile::tempdir().unwrap();
        let begin = || StartHistory::begin(dir.path()).unwrap();
        let first = begin();
        let copy = fs::read(dir.path().join(FILE)).unwrap();
        let (second, third) = (begin(), begin());
        assert!(third.include(first.newest().unwrap()) && third.include(second.newest().unwrap()));
        fs::write(dir.path().join(FILE), copy).unwrap();
        let again = begin();
        assert!(again.include(first.newest().unwrap()));
        assert!(!again.include(second.newest().unwrap()), "another start in the same place");
        assert!(!again.include(third.newest().unwrap()));
        for _ in 0..KEPT {
            begin();
        }
        assert!(begin().include(first.newest().unwrap()), "a start of long ago");
    }
}
