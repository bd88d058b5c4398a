//! Cleans up the servers and directories that a killed run left behind.
//!
//! Each native server has a record in `<cache>/run/` with its owner process, its own process and its temporary
//! directory. A process is identified by pid and start time, and the machine by boot id and pid namespace, so a reused
//! pid is never mistaken for an orphan. [`sweep`] kills servers whose owner is gone and removes their directories; it
//! leaves the records of living owners alone.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use queuebench_os::{machine, process};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

/// Identifies a process uniquely within one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessId {
    pub(crate) pid: i32,
    pub(crate) start_ticks: u64,
}

impl ProcessId {
    /// The living process of this pid.
    pub(crate) fn living(pid: i32) -> Option<Self> {
        let found = process::by_pid(pid)?;
        (!found.has_ended).then_some(Self { pid, start_ticks: found.start })
    }

    pub(crate) fn own() -> Option<Self> {
        Self::living(process::own_pid())
    }

    pub(crate) fn is_alive(self) -> bool {
        Self::living(self.pid) == Some(self)
    }
}

/// Identifies this boot and pid namespace, the scope in which a [`ProcessId`] is valid.
pub(crate) fn host() -> String {
    machine::scope_of_pids().unwrap_or_default()
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    run: String,
    host: String,
    owner: ProcessId,
    server: Option<ProcessId>,
    temporary: Option<PathBuf>,
    cgroup: Option<PathBuf>,
}

/// The record of one server; removed when dropped, after the server was stopped.
#[derive(Debug)]
pub(crate) struct Record {
    path: PathBuf,
    entry: Entry,
}

impl Record {
    /// Writes the record before the server starts, so that a server never runs without one.
    pub(crate) fn new(cache: &Path, run: &str, name: &str, temporary: Option<PathBuf>) -> io::Result<Self> {
        let directory = cache.join("run");
        fs::create_dir_all(&directory)?;
        let owner =
            ProcessId::own().ok_or_else(|| io::Error::other("queuebench cannot start servers here, since the operating system does not show its process, as when /proc is hidden; give a server of your own with --at"))?;
        let record = Self {
            path: directory.join(format!("{name}.json")),
            entry: Entry { run: run.to_owned(), host: host(), owner, server: None, temporary, cgroup: None },
        };
        record.write()?;
        Ok(record)
    }

    pub(crate) fn set_server(&mut self, pid: i32) -> io::Result<()> {
        self.entry.server = ProcessId::living(pid);
        self.write()
    }

    pub(crate) fn set_cgroup(&mut self, folder: &Path) -> io::Result<()> {
        self.entry.cgroup = Some(folder.to_owned());
        self.write()
    }

    fn write(&self) -> io::Result<()> {
        let temporary = self.path.with_extension("tmp");
        fs::write(&temporary, serde_json::to_vec(&self.entry)?)?;
        fs::rename(temporary, &self.path)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Kills and removes what dead owners left in `cache`; returns one sentence per server found.
pub(crate) fn sweep(cache: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(cache.join("run")) else { return Vec::new() };
    // Who sees no processes cannot tell a dead owner from a living one.
    let Some(host) = machine::scope_of_pids() else { return Vec::new() };
    let mut swept = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()) {
        if path.extension().is_none_or(|extension| extension != "json") {
            continue;
        }
        let Some(entry) = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice::<Entry>(&bytes).ok())
        else {
            continue;
        };
        let same_boot = entry.host.split(' ').next() == host.split(' ').next();
        let foreign_namespace = same_boot && entry.host != host;
        // A build with the other side names this boot differently, and counts the start in another unit.
        let may_live = if same_boot { entry.owner.is_alive() } else { process::exists(entry.owner.pid) };
        if foreign_namespace || may_live {
            continue;
        }
        if same_boot && let Some(server) = entry.server.filter(|server| server.is_alive()) {
            if let Some(pid) = Pid::from_raw(server.pid) {
                let _ = kill_process_group(pid, Signal::KILL);
            }
            swept.push(format!("killed server {} of run {}", server.pid, entry.run));
        }
        if same_boot && let Some(cgroup) = &entry.cgroup {
            super::memory::remove_abandoned(cgroup);
        }
        if let Some(directory) = entry.temporary.filter(|directory| directory.is_dir()) {
            queuebench_faults::unmount_stale(&directory.join("data"));
            if fs::remove_dir_all(&directory).is_err() {
                // Something still writes there; the record stays for the next sweep.
                continue;
            }
            swept.push(format!("removed {} of run {}", directory.display(), entry.run));
        }
        let _ = fs::remove_file(path);
    }
    swept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_living_owner_keeps_its_record_and_a_reused_pid_does_not() {
        let cache = tempfile::tempdir().unwrap();
        let kept = tempfile::tempdir().unwrap();
        let record = Record::new(cache.path(), "r", "mine", Some(kept.path().to_owned())).unwrap();
        assert!(sweep(cache.path()).is_empty());
        assert!(record.path.exists() && kept.path().exists());

        let orphan_dir = cache.path().join("orphan-data");
        fs::create_dir(&orphan_dir).unwrap();
        let mut owner = ProcessId::own().unwrap();
        owner.start_ticks += 1;
        let entry = Entry {
            run: "dead".to_owned(),
            host: host(),
            owner,
            server: Some(owner),
            temporary: Some(orphan_dir.clone()),
            cgroup: None,
        };
        let path = cache.path().join("run/orphan.json");
        fs::write(&path, serde_json::to_vec(&entry).unwrap()).unwrap();
        let swept = sweep(cache.path());
        assert_eq!(swept.len(), 1, "{swept:?}");
        assert!(!path.exists() && !orphan_dir.exists());
        assert!(record.path.exists());
    }

    #[test]
    fn a_record_that_names_this_boot_differently_stays_while_its_owner_may_live() {
        for (pid, stays) in [(process::own_pid(), true), (i32::MAX, false)] {
            let (cache, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let mut record = Record::new(cache.path(), "r", "theirs", Some(data.path().to_owned())).unwrap();
            record.entry.host = "another-boot".to_owned();
            record.entry.owner = ProcessId { pid, start_ticks: 1 };
            record.write().unwrap();
            sweep(cache.path());
            assert_eq!(data.path().exists(), stays);
        }
    }

    #[test]
    fn records_of_another_pid_namespace_are_left_alone() {
        let cache = tempfile::tempdir().unwrap();
        fs::create_dir(cache.path().join("run")).unwrap();
        let owner = ProcessId { pid: i32::MAX, start_ticks: 1 };
        let entry = Entry {
            run: "elsewhere".to_owned(),
            host: format!("{} other", host()),
            owner,
            server: None,
            temporary: None,
            cgroup: None,
        };
        let path = cache.path().join("run/elsewhere.json");
        fs::write(&path, serde_json::to_vec(&entry).unwrap()).unwrap();
        assert!(sweep(cache.path()).is_empty());
        assert!(path.exists());
    }
}
