//! Writes a snapshot of the own state, unless the disk has no room for it.

use std::{
    io::{self, Write},
    path::PathBuf,
};

use queuebench_service::telemetry::throttle;

use super::{SnapshotFile, SnapshotHead, SnapshotStore};
use crate::disk::{self, Disk as _, memory::MemoryDisk};

/// Room beyond the state's own bytes, for the header and for the small files of the data directory.
const EXTRA_BYTES: u64 = 64 << 10;
/// The frames around the chunks take less than this part of them.
const FRAMES_PART: u64 = 1 << 14;

type WriteState<'a> = &'a dyn Fn(&mut dyn Write) -> io::Result<()>;

/// Counts bytes and drops them.
struct Counter(u64);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotFile {
    /// Stands for a snapshot that was not written.
    pub(crate) fn empty() -> io::Result<Self> {
        let path = PathBuf::new();
        Ok(Self { file: MemoryDisk::new().create(&path)?, path, bytes: 0 })
    }
}

impl SnapshotStore {
    /// Writes a snapshot and removes the older ones. Returns `None`, and leaves no file, if it does not fit.
    pub(crate) fn build(
        &self,
        head: &SnapshotHead,
        state: WriteState<'_>,
    ) -> io::Result<Option<SnapshotFile>> {
        let write = || {
            self.reserve(state)?;
            let mut out = self.begin(head)?;
            state(&mut out)?;
            out.finish()
        };
        match write() {
            Ok(file) => {
                self.remove_old()?;
                self.note(&head.meta, file.bytes);
                Ok(Some(file))
            }
            Err(error) if disk::is_full(&error) => {
                // It may never have been created.
                let _ = self.disk.remove(&self.temporary_path(head));
                self.progress.lock().did_not_fit = true;
                if throttle::allows(("no room for a snapshot", &self.dir)) {
                    tracing::warn!(%error, "the log cannot be cut until the disk has room for a snapshot");
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Measures the state first if room is scarce. A snapshot that filled the disk would make the log fail.
    fn reserve(&self, state: WriteState<'_>) -> io::Result<()> {
        if self.progress().has_ample_room || !matches!(self.disk.free_bytes(&self.dir), Ok(Some(_))) {
            return Ok(());
        }
        let mut counter = Counter(0);
        state(&mut counter)?;
        let needed = counter.0 + counter.0 / FRAMES_PART + EXTRA_BYTES;
        let free = self.disk.free_bytes(&self.dir)?.unwrap_or(u64::MAX);
        if needed > free {
            let what = format!("it needs {needed} bytes in {}, and {free} are free", self.dir.display());
            return Err(io::Error::new(io::ErrorKind::StorageFull, what));
        }
        self.progress.lock().expected_bytes = needed;
        Ok(())
    }
}
