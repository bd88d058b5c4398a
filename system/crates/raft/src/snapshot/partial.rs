//! The receiving end of a transfer.

use std::{io, path::PathBuf, sync::Arc};

use super::{SnapshotFile, SnapshotReader, SnapshotStore};
use crate::disk::DiskFile;

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct PartialSnapshot {
    pub(super) store: SnapshotStore,
    pub(super) temporary: PathBuf,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) have: u64,
}

impl PartialSnapshot {
    /// Bytes that are there already.
    pub(crate) fn have(&self) -> u64 {
        self.have
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(bytes, self.have)?;
        self.have += bytes.len() as u64;
        Ok(())
    }

    /// Verifies the file and makes it the newest snapshot. A damaged file is removed, so that the leader sends it
    /// again.
    pub(crate) fn finish(self) -> io::Result<SnapshotFile> {
        let file = SnapshotFile { path: self.temporary.clone(), file: self.file.clone(), bytes: self.have };
        let checked =
            SnapshotReader::new(&file).and_then(|mut reader| io::copy(&mut reader, &mut io::sink()));
        if let Err(error) = checked {
            self.store.disk.remove(&self.temporary)?;
            return Err(error);
        }
        self.store.adopt(&self.temporary, &self.path, self.file)
    }
}
