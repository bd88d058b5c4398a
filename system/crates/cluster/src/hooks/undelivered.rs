//! Records the events that hooks had not received when the node stopped, for delivery after the next start.

use std::{io, ops::RangeInclusive, path::Path};

use queuebench_raft::disk::replace;
use serde::{Deserialize, Serialize};

const FILE: &str = "hooks-owed.json";

/// The range of log indexes with undelivered events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Undelivered {
    from: u64,
    to: u64,
}

impl Undelivered {
    /// `positions` runs from the first command with an undelivered event to the last applied command.
    pub(crate) fn new(positions: RangeInclusive<u64>) -> Self {
        Self { from: *positions.start(), to: *positions.end() }
    }

    pub(crate) fn contains(self, index: u64) -> bool {
        (self.from..=self.to).contains(&index)
    }

    /// The log index just before the range.
    pub(crate) fn last_delivered(self) -> u64 {
        self.from.saturating_sub(1)
    }

    pub(crate) fn write(self, directory: &Path) -> io::Result<()> {
        replace(&directory.join(FILE), &serde_json::to_vec(&self)?)
    }

    /// Reads the record of the last stop, if there is one.
    pub(crate) fn read(directory: &Path) -> io::Result<Option<Self>> {
        match std::fs::read(directory.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    /// Deletes the record. Call it only when the start has succeeded: the next start needs it otherwise.
    pub(crate) fn remove(directory: &Path) -> io::Result<()> {
        match std::fs::remove_file(directory.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
