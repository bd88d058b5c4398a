//! Files and directories, and which of them survive a power cut. The rules are modelled on ext4's:
//!
//! - A file's content survives as of that file's last flush. Nothing is written back in the background.
//! - Names share one journal: any flush, of a file or a directory, commits all changes of names before it.
//! - A rename over another file flushes the renamed file's content.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rand::SeedableRng as _;
use rand_pcg::Pcg64Mcg;
use rustix::io::Errno;

use super::file::Content;

const ROOT: u64 = 1;

/// A directory's inode and a name in it.
pub(super) type Name = (u64, OsString);

#[derive(Debug)]
pub(super) struct Inode {
    /// `None` for a directory.
    pub(super) content: Option<Content>,
    pub(super) mode: u16,
    pub(super) modified: SystemTime,
    pub(super) links: u32,
    /// References from open handles and journal entries, which keep an unlinked inode alive.
    holds: u32,
}

#[derive(Debug)]
pub(super) struct Volume {
    pub(super) backing: PathBuf,
    inodes: BTreeMap<u64, Inode>,
    last_inode: u64,
    names: BTreeMap<Name, u64>,
    /// Names that changed since the last flush, with the inode that each referred to then.
    journal: BTreeMap<Name, Option<u64>>,
}

pub(super) fn name(directory: impl Into<u64>, name: &OsStr) -> Name {
    (directory.into(), name.to_owned())
}

impl Volume {
    pub(super) fn new(backing: PathBuf) -> Self {
        let root = Inode { content: None, mode: 0o700, modified: SystemTime::now(), links: 1, holds: 0 };
        Self {
            backing,
            inodes: [(ROOT, root)].into(),
            last_inode: ROOT,
            names: BTreeMap::new(),
            journal: BTreeMap::new(),
        }
    }

    pub(super) fn inode(&mut self, inode: u64) -> io::Result<&mut Inode> {
        Ok(self.inodes.get_mut(&inode).ok_or(Errno::NOENT)?)
    }

    pub(super) fn content(&mut self, inode: u64) -> io::Result<&mut Content> {
        Ok(self.inode(inode)?.content.as_mut().ok_or(Errno::ISDIR)?)
    }

    pub(super) fn lookup(&self, name: &Name) -> io::Result<u64> {
        Ok(*self.names.get(name).ok_or(Errno::NOENT)?)
    }

    /// Name, inode, and whether it is a file.
    pub(super) fn list(&self, directory: u64) -> impl Iterator<Item = (OsString, u64, bool)> {
        let entries = self.names.range((directory, OsString::new())..(directory + 1, OsString::new()));
        entries.map(|((_, name), inode)| (name.clone(), *inode, self.inodes[inode].content.is_some()))
    }

    /// The kernel has already checked that the name is free.
    pub(super) fn create(&mut self, name: Name, mode: u16, is_file: bool) -> io::Result<u64> {
        let content = is_file.then(|| Content::new(&self.backing)).transpose()?;
        self.last_inode += 1;
        self.inodes.insert(
            self.last_inode,
            Inode { content, mode, modified: SystemTime::now(), links: 0, holds: 0 },
        );
        self.set_name(name, Some(self.last_inode));
        Ok(self.last_inode)
    }

    pub(super) fn remove(&mut self, name: Name) -> io::Result<()> {
        if self.list(self.lookup(&name)?).next().is_some() {
            return Err(Errno::NOTEMPTY.into());
        }
        self.set_name(name, None);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: Name, to: Name) -> io::Result<()> {
        let inode = self.lookup(&from)?;
        if self.names.contains_key(&to) {
            self.remove(to.clone())?;
            self.inode(inode)?.content.as_mut().map(Content::flush);
        }
        self.set_name(to, Some(inode));
        self.set_name(from, None);
        Ok(())
    }

    pub(super) fn set_name(&mut self, name: Name, inode: Option<u64>) {
        if !self.journal.contains_key(&name) {
            let before = self.names.get(&name).copied();
            self.count(before, 0, 1);
            self.journal.insert(name.clone(), before);
        }
        self.point(name, inode);
    }

    fn point(&mut self, name: Name, inode: Option<u64>) {
        self.count(inode, 1, 0);
        let before = match inode {
            Some(inode) => self.names.insert(name, inode),
            None => self.names.remove(&name),
        };
        self.count(before, -1, 0);
    }

    /// Changes an inode's links and holds, and frees it when nothing refers to it.
    pub(super) fn count(&mut self, number: Option<u64>, links: i32, holds: i32) {
        let Some(number) = number else { return };
        let Some(inode) = self.inodes.get_mut(&number) else { return };
        inode.links = inode.links.saturating_add_signed(links);
        inode.holds = inode.holds.saturating_add_signed(holds);
        if inode.links == 0 && inode.holds == 0 {
            self.inodes.remove(&number);
        }
    }

    /// Commits the journal and flushes the inode; returns its real file unless it is a directory.
    pub(super) fn flush(&mut self, inode: u64) -> Option<Arc<File>> {
        for before in std::mem::take(&mut self.journal).into_values() {
            self.count(before, 0, -1);
        }
        self.content(inode).ok().map(Content::flush)
    }

    pub(super) fn flush_all(&mut self) {
        for inode in self.inodes.keys().copied().collect::<Vec<_>>() {
            self.flush(inode);
        }
    }

    pub(super) fn cut_power(&mut self, torn: Option<u64>) -> io::Result<()> {
        for (name, before) in std::mem::take(&mut self.journal) {
            self.point(name, before);
            self.count(before, 0, -1);
        }
        let mut torn = torn.map(Pcg64Mcg::seed_from_u64);
        let mut files = self.inodes.values_mut().filter_map(|inode| inode.content.as_mut());
        files.try_for_each(|content| content.revert(torn.as_mut()))
    }
}
