//! The folder that holds the servers' data, and what kind of storage is behind it.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use queuebench_os::disk::{Mount, mount_of};
use rustix::fs::Access;

const FLUSHES: usize = 15;
/// A slow disk gets fewer flushes.
const FLUSHING_LIMIT: Duration = Duration::from_millis(500);

/// The storage behind a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Storage {
    /// The type of its file system, like `ext4`.
    pub filesystem: String,
    /// Whether the files are in memory only, so that a flush does nothing.
    pub is_memory: bool,
    /// What is mounted, like `/dev/sda1`.
    pub source: PathBuf,
}

impl Storage {
    /// Looks up the mount of `folder`, which need not exist yet.
    pub fn holding(folder: &Path) -> Option<Self> {
        let Mount { filesystem, source, .. } = mount_of(folder)?;
        let is_memory = ["tmpfs", "ramfs", "devtmpfs", "rootfs"].contains(&filesystem.as_str())
            || ["/dev/zram", "/dev/ram"].iter().any(|name| source.to_string_lossy().starts_with(name));
        Some(Self { filesystem, is_memory, source })
    }

    /// The first of the temporary directory, `/var/tmp` and `cache_dir` that is writable and on a disk. Without any, it
    /// is the temporary directory.
    pub fn default_folder(cache_dir: &Path) -> PathBuf {
        let is_fit = |folder: &PathBuf| {
            let existing = folder.ancestors().find(|part| part.exists()).unwrap_or(folder);
            rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK).is_ok()
                && Self::holding(folder).is_none_or(|storage| !storage.is_memory)
        };
        let folders = [std::env::temp_dir(), "/var/tmp".into(), cache_dir.to_owned()];
        folders.into_iter().find(is_fit).unwrap_or_else(std::env::temp_dir)
    }

    /// The median time to append 4 KiB to a file in `folder` and flush it. Blocks for about half a second at most.
    ///
    /// # Errors
    /// When the folder cannot be created or written.
    pub fn flush_time(folder: &Path) -> io::Result<Duration> {
        std::fs::create_dir_all(folder)?;
        let (mut file, mut times, begin) = (tempfile::tempfile_in(folder)?, Vec::new(), Instant::now());
        while times.is_empty() || times.len() < FLUSHES && begin.elapsed() < FLUSHING_LIMIT {
            let from = Instant::now();
            file.write_all(&[1; 4096])?;
            file.sync_data()?;
            times.push(from.elapsed());
        }
        times.sort_unstable();
        Ok(times[times.len() / 2])
    }
}
