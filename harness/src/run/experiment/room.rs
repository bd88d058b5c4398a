//! How much disk and memory this machine has left, and how much of it a run leaves alone.

use std::fmt;
use std::path::{Path, PathBuf};

use queuebench_testcontainers::{Cgroup, StartOptions, Storage};

/// A larger machine needs no larger reserve.
const RESERVE_MAX: u64 = 1 << 30;

/// Something that a load can fill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Space {
    /// The file system of a folder, with the flag that chooses another.
    Disk {
        folder: PathBuf,
        flag: &'static str,
    },
    Memory,
    Cgroup(Cgroup),
}

/// A space's bytes at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) total: u64,
    pub(crate) free: u64,
}

impl Space {
    /// Returns the disk that holds the servers' data: that of `folder`, or with `None` that of the default folder.
    pub(crate) fn data(folder: Option<&Path>) -> Self {
        let folder = match folder {
            Some(folder) => folder.to_owned(),
            None => Storage::default_folder(&StartOptions::default().cache_dir),
        };
        Self::Disk { folder, flag: "--data-dir" }
    }

    /// The machine's memory, and each cgroup that limits the run.
    pub(crate) fn memory() -> Vec<Self> {
        let limited = Cgroup::own("memory").into_iter().filter(|group| group.memory_limit().is_some());
        limited.map(Self::Cgroup).chain([Self::Memory]).collect()
    }

    /// Measures the space's total and free bytes. Returns `None` if it has no size, or if the kernel does not tell it.
    pub(crate) fn room(&self) -> Option<Room> {
        let (total, free) = match self {
            Self::Disk { folder, .. } => {
                let folder = std::path::absolute(folder).ok()?;
                // The folder may not exist yet, so its nearest existing ancestor stands for it.
                let disk = folder.ancestors().find_map(|existing| rustix::fs::statvfs(existing).ok())?;
                (disk.f_blocks.saturating_mul(disk.f_frsize), disk.f_bavail.saturating_mul(disk.f_frsize))
            }
            Self::Memory => {
                let memory = queuebench_os::machine::memory()?;
                (memory.total, memory.available)
            }
            Self::Cgroup(group) => {
                let limit = group.memory_limit()?;
                (limit, limit.saturating_sub(group.memory_used()?))
            }
        };
        (total > 0).then_some(Room { total, free })
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { folder, .. } => write!(f, "this machine's disk at {}", folder.display()),
            Self::Memory => f.write_str("this machine's memory"),
            Self::Cgroup(_) => f.write_str("the memory that the run's cgroup allows"),
        }
    }
}

impl Room {
    /// Returns the bytes that a run leaves free: a tenth of the total, up to `RESERVE_MAX`. It is at most half of what
    /// is free, so that a small load can still run on a machine that is nearly full.
    pub(crate) fn reserve(self) -> u64 {
        (self.total / 10).min(RESERVE_MAX).min(self.free / 2)
    }
}
