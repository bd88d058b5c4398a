//! A small file that a member gives up when it starts.
//!
//! A start must be recorded before the member serves. Without this room, a restart on a disk that another program has filled
//! would end the reads too.

use std::{io, path::Path};

use crate::disk::{Disk, write_zeros};

const NAME: &str = "ballast";
/// A few blocks of any file system.
const BYTES: u64 = 16 << 10;

pub(crate) fn create(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    write_zeros(&*disk.create(&dir.join(NAME))?, 0..BYTES)
}

pub(crate) fn remove(disk: &dyn Disk, dir: &Path) {
    // A member may never have had room for one.
    let _ = disk.remove(&dir.join(NAME));
}
