//! Mounts, and the counters of block devices.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use procfs::process::{MountInfo, Process};
use rustix::mount::{UnmountFlags, unmount};

use crate::disk::{DiskWrites, Mount, mount_of};

const SECTOR_BYTES: u64 = 512;
/// The place of the written sectors in a device's `stat`.
const WRITTEN_FIELD: usize = 6;

/// The mounts that this process sees, in the order of mounting. Empty if the system does not list them.
pub fn mounts() -> Vec<Mount> {
    let mount = |mount: MountInfo| Mount {
        // The kernel escapes spaces.
        point: mount.mount_point.to_string_lossy().replace("\\040", " ").into(),
        filesystem: mount.fs_type,
        source: mount.mount_source.unwrap_or_default().into(),
    };
    Process::myself().and_then(|process| process.mountinfo()).into_iter().flatten().map(mount).collect()
}

/// Removes a FUSE mount whose process is gone, if we may.
pub fn detach(at: &Path) {
    if unmount(at, UnmountFlags::DETACH).is_err() {
        let _ = Command::new("fusermount3").arg("-uz").arg(at).output();
    }
}

/// A disk or a partition.
#[derive(Clone, Debug, Default)]
pub struct BlockDevice(PathBuf);

impl BlockDevice {
    /// `None` if no device is known for the folder, as in memory or on the network.
    pub fn under(folder: &Path) -> Option<Self> {
        let in_sys = |number: u64| {
            let name = format!("{}:{}", rustix::fs::major(number), rustix::fs::minor(number));
            Path::new("/sys/dev/block").join(name).canonicalize().ok()
        };
        // The files of Btrfs have a number of their own.
        let of_mount = || in_sys(std::fs::metadata(mount_of(folder)?.source).ok()?.rdev());
        in_sys(std::fs::metadata(folder).ok()?.dev()).or_else(of_mount).map(Self)
    }

    /// Whether it writes to a file.
    pub fn is_loop(&self) -> bool {
        self.0.iter().any(|part| part.as_encoded_bytes().starts_with(b"loop"))
    }

    /// Its counters now.
    pub fn writes(&self) -> Option<DiskWrites> {
        let pages = procfs::vmstat().ok()?;
        let bytes = |name: &str| Some(pages.get(name)?.unsigned_abs() * procfs::page_size());
        let stat = std::fs::read_to_string(self.0.join("stat")).ok()?;
        let sectors: u64 = stat.split_whitespace().nth(WRITTEN_FIELD)?.parse().ok()?;
        Some(DiskWrites {
            written: sectors * SECTOR_BYTES,
            waiting: bytes("nr_dirty")? + bytes("nr_writeback")?,
            dirtied: bytes("nr_dirtied")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_without_a_disk_has_no_device() {
        // `mount_of` asks the side of this build, and the portable one does not list `/proc`.
        assert!(crate::IS_PORTABLE || BlockDevice::under(Path::new("/proc")).is_none());
    }
}
