//! A disk with fault injection: a FUSE file system under a server's data directory.
//!
//! It writes through to files on the real disk and keeps an undo log of unflushed changes, so a power cut discards
//! exactly those. `disk/volume.rs` has the rules. Every call goes through this process, so a server is slower than on
//! the plain disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::{Condvar, Mutex};
use queuebench_os::LinuxOnly;

mod file;
mod fuse;
#[cfg(test)]
mod tests;
mod volume;

use volume::Volume;

/// A disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskFault {
    /// Each flush takes this much longer.
    Slow(Duration),
    /// Writes and flushes wait until the fault ends.
    Stalled,
    /// Files cannot be created and cannot grow (`ENOSPC`).
    Full,
    /// Writes and flushes fail (`EIO`).
    Failing,
}

/// The disk of a server that was started with `StartOptions::breakable_disk`.
#[derive(Debug)]
pub struct Disk {
    volume: Mutex<Volume>,
    /// The current fault, and the number of writes and flushes since it began.
    fault: Mutex<(Option<DiskFault>, u64)>,
    healed: Condvar,
}

impl Disk {
    /// Mounts and unmounts an empty disk, to check that this machine allows it.
    ///
    /// # Errors
    /// Why the mount failed.
    pub fn check() -> io::Result<()> {
        let (backing, at) = (tempfile::tempdir()?, tempfile::tempdir()?);
        Mount::new(backing.path(), at.path()).map(drop)
    }

    /// Starts a fault.
    pub fn inject(&self, fault: DiskFault) {
        *self.fault.lock() = (Some(fault), 0);
        self.healed.notify_all();
    }

    /// Ends the fault; returns the number of writes and flushes during it.
    pub fn heal(&self) -> u64 {
        let (_, met) = std::mem::take(&mut *self.fault.lock());
        self.healed.notify_all();
        met
    }

    /// Makes everything written so far survive a power cut, as `sync` does.
    pub fn sync(&self) {
        self.volume.lock().flush_all();
    }

    /// Discards unflushed data; the server must be dead. With a seed in `torn`, some unflushed sectors survive.
    ///
    /// # Errors
    /// When the real disk fails.
    pub fn cut_power(&self, torn: Option<u64>) -> io::Result<()> {
        self.volume.lock().cut_power(torn)
    }

    /// Admits a write or flush, blocking while the disk is stalled; returns any fault that the caller must apply.
    fn admit(&self) -> io::Result<Option<DiskFault>> {
        let mut state = self.fault.lock();
        state.1 += 1;
        self.healed.wait_while(&mut state, |(fault, _)| *fault == Some(DiskFault::Stalled));
        match state.0 {
            Some(DiskFault::Failing) => Err(rustix::io::Errno::IO.into()),
            other => Ok(other),
        }
    }
}

/// A mounted disk; dropping it unmounts.
#[derive(Debug)]
pub struct Mount {
    /// The disk under the mount point.
    pub disk: Arc<Disk>,
    _session: fuser::BackgroundSession,
}

impl Mount {
    /// Mounts an empty disk on `at`, with its content in `backing`.
    pub fn new(backing: &Path, at: &Path) -> io::Result<Self> {
        LinuxOnly::DiskFaults.require()?;
        fs::create_dir_all(backing)?;
        let volume = Mutex::new(Volume::new(backing.to_owned()));
        let disk = Arc::new(Disk { volume, fault: Mutex::default(), healed: Condvar::new() });
        let mut config = fuser::Config::default();
        config.mount_options.push(fuser::MountOption::FSName("queuebench".to_owned()));
        let session =
            fuser::spawn_mount(fuse::Adapter::new(Arc::clone(&disk))?, at, &config).map_err(|error| {
                let hint = "it needs /dev/fuse, and root or fusermount3 (Debian: fuse3)";
                io::Error::new(error.kind(), format!("cannot mount a FUSE file system: {error}; {hint}"))
            })?;
        Ok(Self { disk, _session: session })
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        self.disk.heal();
    }
}

/// Removes the mount that a killed run left on `at`, if there is one.
pub fn unmount_stale(at: &Path) {
    let is_stale = fs::read_dir(at).is_err_and(|error| error.kind() == io::ErrorKind::NotConnected);
    if is_stale {
        queuebench_os::disk::detach(at);
    }
}
