//! The kernel's FUSE requests, answered from a [`Volume`].
//!
//! The kernel may not cache names or attributes, and it drops a file's pages on open. So a server that starts after a
//! power cut sees no stale data. Flushes wait on their own thread while other requests continue.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use fuser::{
    FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};
use parking_lot::Mutex;
use rustix::io::Errno;

use super::volume::{Name, Volume, name};
use super::{Disk, DiskFault};

/// `FALLOC_FL_KEEP_SIZE` in FUSE's protocol.
const KEEP_SIZE: i32 = 1;
const NO_CACHE: &Duration = &Duration::ZERO;
const BLOCK: u32 = 4096;

type Listing = Vec<(OsString, u64, bool)>;

pub(super) struct Adapter {
    disk: Arc<Disk>,
    /// Bounded by the server's threads, each of which waits for its flush.
    flushes: mpsc::Sender<(Option<Arc<File>>, Instant, ReplyEmpty)>,
    /// A snapshot of each open directory, so that a reader may delete entries while it lists them.
    listings: Mutex<HashMap<u64, Listing>>,
}

/// Replies with the error, or evaluates `$ok` on success.
macro_rules! reply {
    ($reply:ident, $result:expr, $value:pat => $ok:expr) => {
        match $result {
            Ok($value) => $ok,
            Err(error) => $reply.error(fuser::Errno::from(error)),
        }
    };
}

impl Adapter {
    pub(super) fn new(disk: Arc<Disk>) -> io::Result<Self> {
        let (flushes, waiting) = mpsc::channel();
        let this = Self { disk, flushes, listings: Mutex::default() };
        thread::Builder::new().name("disk-flush".to_owned()).spawn(move || {
            for (file, not_before, reply) in waiting {
                thread::sleep(not_before.saturating_duration_since(Instant::now()));
                reply!(reply, file.map_or(Ok(()), |file| file.sync_data()), () => reply.ok());
            }
        })?;
        Ok(this)
    }

    fn with<T>(&self, step: impl FnOnce(&mut Volume) -> io::Result<T>) -> io::Result<T> {
        step(&mut self.disk.volume.lock())
    }

    /// The attributes of the inode that `step` returns.
    fn attributes(&self, step: impl FnOnce(&mut Volume) -> io::Result<u64>) -> io::Result<FileAttr> {
        let mut volume = self.disk.volume.lock();
        let number = step(&mut volume)?;
        let inode = volume.inode(number)?;
        let (size, time) = (inode.content.as_ref().map_or(0, |content| content.length()), inode.modified);
        Ok(FileAttr {
            ino: INodeNo(number),
            size,
            blocks: size.div_ceil(512),
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind: kind(inode.content.is_some()),
            perm: inode.mode,
            nlink: inode.links,
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            rdev: 0,
            blksize: BLOCK,
            flags: 0,
        })
    }

    fn make(&self, name: Name, mode: Mode, is_file: bool) -> io::Result<FileAttr> {
        if self.disk.admit()? == Some(DiskFault::Full) {
            return Err(Errno::NOSPC.into());
        }
        self.attributes(|volume| volume.create(name, mode.bits(), is_file))
    }

    /// Changes a file that is at least `end` bytes long afterwards.
    fn change(
        &self,
        inode: INodeNo,
        end: u64,
        step: impl FnOnce(&mut super::file::Content) -> io::Result<()>,
    ) -> io::Result<()> {
        let is_full = self.disk.admit()? == Some(DiskFault::Full);
        let mut volume = self.disk.volume.lock();
        volume.inode(inode.0)?.modified = SystemTime::now();
        let content = volume.content(inode.0)?;
        if is_full && end > content.length() { Err(Errno::NOSPC.into()) } else { step(content) }
    }
}

fn kind(is_file: bool) -> FileType {
    if is_file { FileType::RegularFile } else { FileType::Directory }
}

fn entry(reply: ReplyEntry, found: io::Result<FileAttr>) {
    reply!(reply, found, attributes => reply.entry(NO_CACHE, &attributes, Generation(0)));
}

impl Filesystem for Adapter {
    fn lookup(&self, _: &Request, parent: INodeNo, file: &OsStr, reply: ReplyEntry) {
        entry(reply, self.attributes(|volume| volume.lookup(&name(parent, file))));
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply!(reply, self.attributes(|_| Ok(inode.0)), attributes => reply.attr(NO_CACHE, &attributes));
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let changed = self.attributes(|volume| {
            if let Some(mode) = changes.mode {
                volume.inode(inode.0)?.mode = mode.bits();
            }
            if let Some(size) = changes.size {
                volume.content(inode.0)?.set_length(size)?;
            }
            Ok(inode.0)
        });
        reply!(reply, changed, attributes => reply.attr(NO_CACHE, &attributes));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        file: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        entry(reply, self.make(name(parent, file), mode, false));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        file: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        reply!(reply, self.make(name(parent, file), mode, true), attributes => {
            self.disk.volume.lock().count(Some(attributes.ino.0), 0, 1);
            reply.created(NO_CACHE, &attributes, Generation(0), FileHandle(0), FopenFlags::empty());
        });
    }

    fn unlink(&self, _: &Request, parent: INodeNo, file: &OsStr, reply: ReplyEmpty) {
        reply!(reply, self.with(|volume| volume.remove(name(parent, file))), () => reply.ok());
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, file: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, parent, file, reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        file: &OsStr,
        new_parent: INodeNo,
        new_file: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if !flags.is_empty() {
            return reply.error(fuser::Errno::EINVAL);
        }
        let renamed = self.with(|volume| volume.rename(name(parent, file), name(new_parent, new_file)));
        reply!(reply, renamed, () => reply.ok());
    }

    fn link(&self, _: &Request, inode: INodeNo, parent: INodeNo, file: &OsStr, reply: ReplyEntry) {
        let linked = self.attributes(|volume| {
            volume.inode(inode.0)?;
            volume.set_name(name(parent, file), Some(inode.0));
            Ok(inode.0)
        });
        entry(reply, linked);
    }

    fn open(&self, _: &Request, inode: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        self.disk.volume.lock().count(Some(inode.0), 0, 1);
        reply.opened(FileHandle(0), FopenFlags::empty());
    }

    fn release(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.disk.volume.lock().count(Some(inode.0), 0, -1);
        reply.ok();
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = self.with(|volume| volume.content(inode.0)?.read(offset, size.into()));
        reply!(reply, read, data => reply.data(&data));
    }

    fn write(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.change(inode, offset + data.len() as u64, |content| content.write(offset, data));
        reply!(reply, written, () => reply.written(u32::try_from(data.len()).unwrap_or(u32::MAX)));
    }

    fn fallocate(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let end = offset + length;
        let allocated = self.change(inode, end, |content| match mode.bits() {
            0 => content.set_length(content.length().max(end)),
            KEEP_SIZE => Ok(()),
            _ => Err(Errno::OPNOTSUPP.into()),
        });
        reply!(reply, allocated, () => reply.ok());
    }

    fn fsync(&self, _: &Request, inode: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply!(reply, self.disk.admit(), fault => {
            let delay = if let Some(DiskFault::Slow(delay)) = fault { delay } else { Duration::ZERO };
            let file = self.disk.volume.lock().flush(inode.0);
            drop(self.flushes.send((file, Instant::now() + delay, reply)));
        });
    }

    fn fsyncdir(&self, request: &Request, inode: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        self.fsync(request, inode, handle, false, reply);
    }

    fn opendir(&self, _: &Request, inode: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let mut listings = self.listings.lock();
        let handle = listings.keys().max().map_or(0, |last| last + 1);
        listings.insert(handle, self.disk.volume.lock().list(inode.0).collect());
        reply.opened(FileHandle(handle), FopenFlags::empty());
    }

    fn readdir(&self, _: &Request, _: INodeNo, handle: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        for (next, (file, inode, is_file)) in
            (1..).zip(self.listings.lock().get(&handle.0).into_iter().flatten())
        {
            if next > offset && reply.add(INodeNo(*inode), next, kind(*is_file), file) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.listings.lock().remove(&handle.0);
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        reply!(reply, self.with(|volume| Ok(rustix::fs::statvfs(&volume.backing)?)), real => {
            let blocks = |count: u64| count * real.f_frsize / u64::from(BLOCK);
            let free = if self.disk.fault.lock().0 == Some(DiskFault::Full) { 0 } else { blocks(real.f_bavail) };
            reply.statfs(blocks(real.f_blocks), free, free, real.f_files, real.f_ffree, BLOCK, 255, BLOCK);
        });
    }
}
