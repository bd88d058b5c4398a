//! Mounts. What a disk writes is unknown.

use std::path::Path;

use sysinfo::{Disk, DiskRefreshKind, Disks};

use crate::disk::{DiskWrites, Mount};

/// sysinfo leaves out the file systems in memory.
pub fn mounts() -> Vec<Mount> {
    let mount = |disk: &Disk| Mount {
        point: disk.mount_point().to_owned(),
        filesystem: disk.file_system().to_string_lossy().into_owned(),
        source: disk.name().into(),
    };
    let disks = Disks::new_with_refreshed_list_specifics(DiskRefreshKind::nothing());
    disks.iter().flatten().map(mount).collect()
}

/// This side mounts nothing.
pub fn detach(_at: &Path) {}

#[derive(Clone, Debug, Default)]
pub struct BlockDevice(());

impl BlockDevice {
    pub fn under(_folder: &Path) -> Option<Self> {
        None
    }

    pub fn is_loop(&self) -> bool {
        false
    }

    pub fn writes(&self) -> Option<DiskWrites> {
        None
    }
}
