//! The figures of processes.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use procfs::process::Stat;

use super::of_ticks;
use crate::process::{OwnFigures, Process, Writes, own_pid};

mod lifetime;
mod tree;

pub use lifetime::{Mark, Tether, die_with_parent, tethered_command};
pub use tree::descendants;

fn open(pid: i32) -> Option<procfs::process::Process> {
    procfs::process::Process::new(pid).ok()
}

fn of_stat(stat: &Stat) -> Process {
    Process {
        pid: stat.pid,
        parent: stat.ppid,
        start: stat.starttime,
        has_ended: matches!(stat.state, 'Z' | 'X'),
        cpu: cpu_clock(stat.pid).unwrap_or(of_ticks(stat.utime + stat.stime)),
        cpu_of_children: Some(of_ticks((stat.cutime + stat.cstime).unsigned_abs())),
        resident_bytes: stat.rss * procfs::page_size(),
    }
}

/// The process's CPU time, or `None` if it has just gone. `stat` counts in ticks of 10 ms, in which a light load of a
/// second costs nothing.
#[expect(unsafe_code, reason = "rustix has no clock of another process")]
fn cpu_clock(pid: i32) -> Option<Duration> {
    let mut clock = 0;
    let mut time = libc::timespec::default();
    // SAFETY: Each call only writes to the local value that it is given.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &raw mut clock) == 0 && libc::clock_gettime(clock, &raw mut time) == 0
    };
    if !is_read {
        return None;
    }
    Some(Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?))
}

/// Those of `pids` that exist and that we may read, in this order.
pub fn of_each(pids: &[i32]) -> Vec<Process> {
    pids.iter().filter_map(|pid| Some(of_stat(&open(*pid)?.stat().ok()?))).collect()
}

/// The open files of these processes together; `None` if none of them can be read.
pub fn open_files(pids: &[i32]) -> Option<u64> {
    pids.iter().filter_map(|pid| Some(open(*pid)?.fd_count().ok()? as u64)).reduce(u64::saturating_add)
}

/// Whether every thread of this process is stopped, or it is gone.
pub fn is_stopped(pid: i32) -> bool {
    let tasks = open(pid).and_then(|process| process.tasks().ok()).into_iter().flatten().flatten();
    tasks.filter_map(|task| task.stat().ok()).all(|stat| matches!(stat.state, 'T' | 't' | 'Z' | 'X'))
}

/// The program and its arguments; none if they cannot be read.
pub fn command(pid: i32) -> Vec<String> {
    open(pid).and_then(|process| process.cmdline().ok()).unwrap_or_default()
}

/// The file that a process runs.
pub fn program(pid: i32) -> Option<PathBuf> {
    open(pid)?.exe().ok()
}

/// Whether a process runs the same file as this one.
pub fn runs_this_program(pid: i32) -> bool {
    let file = |pid| std::fs::metadata(format!("/proc/{pid}/exe")).ok().map(|file| (file.dev(), file.ino()));
    file(pid).is_some_and(|program| Some(program) == file(own_pid()))
}

/// A path that starts this program even after a build has replaced its file.
pub fn replaced_program() -> Option<PathBuf> {
    Some(format!("/proc/{}/exe", own_pid()).into())
}

/// The resident bytes that other processes may have too.
pub fn shared_bytes(pid: i32) -> Option<u64> {
    Some(open(pid)?.statm().ok()?.shared * procfs::page_size())
}

/// The resident bytes, with each shared page divided among its users. The kernel walks the page tables for it.
pub fn proportional_bytes(pid: i32) -> Option<u64> {
    let rollup = open(pid)?.smaps_rollup().ok()?;
    rollup.memory_map_rollup.iter().next()?.extension.map.get("Pss").copied()
}

/// `None` also for a process that is ending: the kernel then refuses its counters to all but root.
pub fn writes(pid: i32) -> Option<Writes> {
    let io = open(pid)?.io().ok()?;
    Some(Writes { dirtied: io.write_bytes, cancelled: io.cancelled_write_bytes, passed: io.wchar })
}

/// The most memory that this process has had resident.
pub fn own_peak_bytes() -> Option<u64> {
    Some(procfs::process::Process::myself().ok()?.status().ok()?.vmhwm? * 1024)
}

/// The figures of this process now.
pub fn own_figures() -> OwnFigures {
    let Ok(status) = procfs::process::Process::myself().and_then(|process| process.status()) else {
        return OwnFigures::default();
    };
    OwnFigures {
        resident_bytes: status.vmrss.map(|kib| kib * 1024),
        virtual_bytes: status.vmsize.map(|kib| kib * 1024),
        threads: Some(status.threads),
        // The listing itself holds one descriptor.
        open_files: std::fs::read_dir("/proc/self/fd")
            .ok()
            .map(|files| files.count().saturating_sub(1) as u64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_worked_for_less_than_a_tick_has_used_cpu() {
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let pid = child.id().cast_signed();
        // Until it is waited for, it keeps its figures.
        while !of_each(&[pid])[0].has_ended {
            std::thread::yield_now();
        }
        assert!(!of_each(&[pid])[0].cpu.is_zero());
        child.wait().unwrap();
    }
}
