//! Readings of mounts and disks.

use std::path::{Path, PathBuf};

/// A mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Where it is mounted.
    pub point: PathBuf,
    /// Its type, like `ext4`.
    pub filesystem: String,
    /// What is mounted, like `/dev/sda1`.
    pub source: PathBuf,
}

/// The mount that holds `folder`, which need not exist yet.
pub fn mount_of(folder: &Path) -> Option<Mount> {
    let folder = std::path::absolute(folder).ok()?.ancestors().find_map(|part| part.canonicalize().ok())?;
    let above = crate::disk::mounts().into_iter().filter(|mount| folder.starts_with(&mount.point));
    // Of several mounts on one point, this takes the last, which hides the others.
    above.max_by_key(|mount| mount.point.as_os_str().len())
}

/// What a block device and the machine's page cache have taken, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct DiskWrites {
    /// What the device has written since boot.
    pub written: u64,
    /// The dirty pages of all devices now.
    pub waiting: u64,
    /// The pages that all processes have made dirty since boot.
    pub dirtied: u64,
}
