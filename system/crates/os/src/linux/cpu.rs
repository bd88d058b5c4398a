//! The cores of this process, and what its threads do on them.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use procfs::CurrentSI as _;
use procfs::process::{Process, Task};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::{clock, of_ticks};
use crate::clock::Nanos;
use crate::cpu::{Demand, Thread};

mod cores;
mod foreign;

pub use cores::Cores;
pub use foreign::ForeignCpu;

/// The numbers of the cores that this thread may use.
///
/// # Errors
/// When the kernel does not tell them.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    let allowed = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect())
}

/// Keeps this thread on `cores`, with the threads and processes that it starts from now on.
///
/// # Errors
/// When the kernel refuses the cores.
pub fn keep_on(cores: impl IntoIterator<Item = usize>) -> io::Result<()> {
    let mut set = CpuSet::new();
    cores.into_iter().for_each(|core| set.set(core));
    Ok(sched_setaffinity(None, &set)?)
}

/// The first hyperthread of the physical core that has `core`.
pub fn first_sibling(core: usize) -> Option<usize> {
    let list =
        std::fs::read_to_string(format!("/sys/devices/system/cpu/cpu{core}/topology/thread_siblings_list"));
    list.ok()?.trim().split([',', '-']).next()?.parse().ok()
}

/// The machine's CPU time since boot.
pub fn demand() -> Option<Demand> {
    let total = procfs::KernelStats::current().ok()?.total;
    let interrupts = total.irq.unwrap_or(0) + total.softirq.unwrap_or(0);
    Some(Demand { worked: total.user + total.nice + total.system + interrupts, stolen: total.steal? })
}

/// The threads of this process. The portable side knows only those that have called [`watch_this_thread`].
pub fn threads() -> Option<Vec<Thread>> {
    let read = |task: Task| {
        let stat = task.stat().ok()?;
        let (id, cpu) = (task.tid.unsigned_abs().into(), of_ticks(stat.utime + stat.stime));
        Some(Thread { id, name: stat.comm, cpu, at: clock::now() })
    };
    Some(Process::myself().ok()?.tasks().ok()?.flatten().filter_map(read).collect())
}

/// Lets [`threads`] know this thread for as long as it runs `runtime`. Linux knows every thread anyway.
pub fn watch_this_thread(_runtime: &tokio::runtime::Runtime) {}

/// Tells how long one thread has waited for a core.
#[derive(Debug)]
pub struct WaitForCore(File);

impl WaitForCore {
    /// Only the calling thread may use the result.
    pub fn of_this_thread() -> Option<Self> {
        File::open("/proc/thread-self/schedstat").ok().map(Self)
    }

    /// The running total.
    pub fn total_ns(&self) -> Option<Nanos> {
        let mut line = [0; 64];
        let length = self.0.read_at(&mut line, 0).ok()?;
        let mut fields = str::from_utf8(&line[..length]).ok()?.split_whitespace();
        let (waited, time_slices) = (fields.nth(1)?, fields.next()?);
        // A kernel that does not count writes zeros.
        waited.parse().ok().filter(|_| time_slices != "0")
    }
}
