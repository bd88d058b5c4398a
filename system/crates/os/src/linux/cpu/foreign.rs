//! The CPU time of processes that have nothing to do with the run.
//!
//! It is summed process by process. The machine's total minus the run's would contain the kernel's work for the subject.

use std::collections::{HashMap, HashSet};

use procfs::FromRead as _;
use procfs::process::{Stat, StatFlags};

use super::cores::Cores;

/// How the names of the programs begin that carry a container's traffic and logs, and so work for a subject.
const CARRIERS: [&str; 7] =
    ["docker-proxy", "dockerd", "containerd", "conmon", "rootless", "slirp4netns", "pasta"];
/// A process with this scheduling policy gives way to every other.
const SCHED_IDLE: u32 = 5;

/// Adds up the CPU time of other processes.
#[derive(Debug)]
pub struct ForeignCpu {
    /// These processes and their descendants belong to the run.
    roots: Vec<i32>,
    /// Remembered so that they are read only once.
    kernel_threads: HashSet<i32>,
    /// The last sums, see [`Self::add`].
    last: Option<[f64; 2]>,
    total: f64,
}

/// One process at one moment.
struct Seen {
    parent: i32,
    /// With those of its ended children, so that a process that lives between two samples counts too.
    ticks: f64,
    /// The share of its time that competes with the run, unless it belongs to the run.
    weight: f64,
}

impl ForeignCpu {
    /// This process, `roots` and their descendants belong to the run.
    pub fn new(mut roots: Vec<i32>) -> Self {
        roots.push(crate::process::own_pid());
        Self { roots, kernel_threads: HashSet::new(), last: None, total: 0.0 }
    }

    /// The running total, in seconds of each of `cores`.
    pub fn total_s(&mut self, cores: &Cores) -> Option<f64> {
        let user_ticks = cores.ticks()?.user;
        let entries = std::fs::read_dir("/proc").ok()?;
        let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let processes = pids.filter_map(|pid| Some((pid, self.read(pid, cores)?))).collect();
        Some(cores.seconds_each(self.add(&processes, user_ticks)))
    }

    #[expect(clippy::cast_precision_loss, reason = "CPU ticks stay far below 2^53")]
    fn read(&mut self, pid: i32, cores: &Cores) -> Option<Seen> {
        if self.kernel_threads.contains(&pid) {
            return None;
        }
        let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
        if stat.flags & StatFlags::PF_KTHREAD.bits() != 0 {
            self.kernel_threads.insert(pid);
            return None;
        }
        let is_exempt =
            stat.policy == Some(SCHED_IDLE) || CARRIERS.iter().any(|it| stat.comm.starts_with(it));
        Some(Seen {
            parent: stat.ppid,
            ticks: (stat.utime + stat.stime) as f64 + (stat.cutime + stat.cstime) as f64,
            weight: if is_exempt { 0.0 } else { cores.overlap(pid) },
        })
    }

    fn add(&mut self, processes: &HashMap<i32, Seen>, user_ticks: f64) -> f64 {
        let is_own = |pid: i32| {
            let ancestors = std::iter::successors(Some(pid), |pid| Some(processes.get(pid)?.parent));
            // A reused id could make a cycle.
            ancestors.take(processes.len()).any(|pid| self.roots.contains(&pid))
        };
        let visible: f64 =
            processes.iter().filter(|(pid, _)| !is_own(**pid)).map(|(_, it)| it.ticks * it.weight).sum();
        // Where kernel threads are hidden, as in a container, so are the neighbours. They used at least the user time
        // that the visible processes cannot account for.
        let hidden = if self.kernel_threads.is_empty() {
            user_ticks - processes.values().map(|it| it.ticks).sum::<f64>()
        } else {
            0.0
        };
        if let Some([was_visible, was_hidden]) = self.last.replace([visible, hidden]) {
            self.total += (visible - was_visible).max(0.0) + (hidden - was_hidden).max(0.0);
        }
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ids above the kernel's highest, so that none is this process.
    const SERVER: i32 = 5_000_000;
    const SHELL: i32 = 6_000_000;

    fn processes(all: &[(i32, i32, f64)]) -> HashMap<i32, Seen> {
        all.iter().map(|&(pid, parent, ticks)| (pid, Seen { parent, ticks, weight: 1.0 })).collect()
    }

    #[test]
    fn a_server_and_its_children_are_never_foreign_and_an_ended_neighbour_counts_once() {
        let mut foreign = ForeignCpu { kernel_threads: [2].into(), ..ForeignCpu::new(vec![SERVER]) };
        let totals = [
            processes(&[(SERVER, 0, 5.0), (SHELL, 0, 7.0)]),
            processes(&[(SERVER, 0, 90.0), (SERVER + 1, SERVER, 90.0), (SHELL, 0, 7.0)]),
            processes(&[(SHELL, 0, 7.0), (SHELL + 1, SHELL, 30.0)]),
            processes(&[(SHELL, 0, 47.0)]),
        ]
        .map(|all| foreign.add(&all, 0.0));
        assert_eq!(totals.to_vec(), [0.0, 0.0, 30.0, 40.0]);
    }

    #[test]
    fn in_a_container_unexplained_user_time_is_foreign() {
        let mut foreign = ForeignCpu::new(vec![SERVER]);
        let totals = [(0.0, 100.0), (50.0, 130.0), (60.0, 180.0)]
            .map(|(server, user)| foreign.add(&processes(&[(SERVER, 0, server)]), user));
        assert_eq!(totals.to_vec(), [0.0, 0.0, 40.0]);
    }
}
