//! Reads the limits and counters of control groups, in both versions of the kernel's interface.

use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_os::{machine, process};

/// Version 1 writes a number near 2^63 where there is no limit.
const NO_LIMIT: u64 = 1 << 60;

/// One control group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cgroup {
    pub(crate) folder: PathBuf,
    pub(crate) is_v2: bool,
}

impl Cgroup {
    /// The group of this process for a controller such as `memory`, then those above it. The limits of all apply.
    pub fn own(controller: &str) -> Vec<Self> {
        Self::holding_process(process::own_pid(), controller).unwrap_or_default()
    }

    pub(crate) fn holding_process(pid: i32, controller: &str) -> Option<Vec<Self>> {
        let groups = machine::cgroups_of(pid, controller)?;
        Some(groups.into_iter().map(|group| Self { folder: group.path, is_v2: group.is_v2 }).collect())
    }

    /// The bytes at which the kernel stalls or kills the group's processes.
    pub fn memory_limit(&self) -> Option<u64> {
        let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        files.into_iter().filter_map(|file| self.number(file)).min().filter(|limit| *limit < NO_LIMIT)
    }

    /// The bytes in use, without the page cache, which the kernel gives up at the limit.
    pub fn memory_used(&self) -> Option<u64> {
        let (usage, cache) = match self.is_v2 {
            true => ("memory.current", ["active_file", "inactive_file"]),
            false => ("memory.usage_in_bytes", ["total_active_file", "total_inactive_file"]),
        };
        Some(self.number(usage)?.saturating_sub(self.sum("memory.stat", &cache)))
    }

    /// How long the group's CPU quota has held its threads up, summed over the cores.
    pub fn throttled(&self) -> Duration {
        match self.is_v2 {
            true => Duration::from_micros(self.sum("cpu.stat", &["throttled_usec"])),
            false => Duration::from_nanos(self.sum("cpu.stat", &["throttled_time"])),
        }
    }

    /// How many of the group's processes the kernel has killed for lack of memory.
    pub(crate) fn memory_kills(&self) -> u64 {
        self.sum(if self.is_v2 { "memory.events" } else { "memory.oom_control" }, &["oom_kill"])
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        Self { folder: self.folder.join(name), is_v2: self.is_v2 }
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        pids_in(&self.folder)
    }

    pub(crate) fn write(&self, file: &str, text: &str) -> std::io::Result<()> {
        std::fs::write(self.folder.join(file), text)
    }

    /// Empty if the file is missing, as it is without its controller.
    pub(crate) fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.folder.join(file)).unwrap_or_default()
    }

    fn number(&self, file: &str) -> Option<u64> {
        self.read(file).trim().parse().ok()
    }

    fn sum(&self, file: &str, keys: &[&str]) -> u64 {
        let value =
            |line: &str| line.split_once(' ').filter(|(key, _)| keys.contains(key))?.1.parse::<u64>().ok();
        self.read(file).lines().filter_map(value).sum()
    }
}

pub(crate) fn pids_in(group: &Path) -> Vec<i32> {
    let list = std::fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    list.lines().filter_map(|pid| pid.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_give_the_same_figures() {
        let v1 = [
            ("memory.limit_in_bytes", "900\n"),
            ("memory.usage_in_bytes", "800\n"),
            ("memory.stat", "active_file 1\ntotal_active_file 200\ntotal_inactive_file 300\n"),
            ("cpu.stat", "nr_throttled 3\nthrottled_time 7000\n"),
        ];
        let v2 = [
            ("memory.max", "max\n"),
            ("memory.high", "900\n"),
            ("memory.current", "800\n"),
            ("memory.stat", "shmem 100\nactive_file 200\ninactive_file 300\n"),
            ("cpu.stat", "nr_throttled 3\nthrottled_usec 7\n"),
        ];
        for (is_v2, files) in [(false, &v1[..]), (true, &v2[..])] {
            let folder = tempfile::tempdir().unwrap();
            files.iter().for_each(|(name, text)| std::fs::write(folder.path().join(name), text).unwrap());
            let group = Cgroup { folder: folder.path().to_owned(), is_v2 };
            assert_eq!((group.memory_limit(), group.memory_used()), (Some(900), Some(300)));
            assert_eq!(group.throttled(), Duration::from_micros(7));
        }
    }
}
