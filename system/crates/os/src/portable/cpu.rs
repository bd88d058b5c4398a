//! The use of the cores, from the machine's total and from what each thread tells of itself.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use sysinfo::{CpuRefreshKind, MINIMUM_CPU_UPDATE_INTERVAL, RefreshKind, System};

use super::{clock, process};
use crate::LinuxOnly;
use crate::clock::{Nanos, thread_cpu};
use crate::cpu::{CoreTimes, Demand, Thread};
use crate::process::own_pid;

/// How often a watched thread reads its CPU time.
const THREAD_INTERVAL: Duration = Duration::from_millis(50);

static WATCHED: Mutex<BTreeMap<u64, Thread>> = Mutex::new(BTreeMap::new());

pub fn allowed_cores() -> io::Result<Vec<usize>> {
    Ok((0..std::thread::available_parallelism()?.get()).collect())
}

pub fn keep_on(_cores: impl IntoIterator<Item = usize>) -> io::Result<()> {
    Ok(LinuxOnly::ProcessLimits.require()?)
}

pub fn first_sibling(_core: usize) -> Option<usize> {
    None
}

pub fn demand() -> Option<Demand> {
    None
}

pub fn threads() -> Option<Vec<Thread>> {
    Some(WATCHED.lock().values().cloned().collect())
}

/// Only a thread itself can read its clock, so a task of its runtime does that. The task ends with the runtime.
pub fn watch_this_thread(runtime: &tokio::runtime::Runtime) {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let watch = Watch(NEXT_ID.fetch_add(1, Ordering::Relaxed));
    watch.read();
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(THREAD_INTERVAL).await;
            watch.read();
        }
    });
}

/// A thread's entry among the watched.
struct Watch(u64);

impl Watch {
    fn read(&self) {
        let name = std::thread::current().name().unwrap_or_default().to_owned();
        let thread = Thread { id: self.0, name, cpu: thread_cpu(), at: clock::now() };
        WATCHED.lock().insert(self.0, thread);
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        WATCHED.lock().remove(&self.0);
    }
}

#[derive(Debug)]
pub enum WaitForCore {}

impl WaitForCore {
    pub fn of_this_thread() -> Option<Self> {
        None
    }

    pub fn total_ns(&self) -> Option<Nanos> {
        match *self {}
    }
}

/// All cores of the machine. sysinfo tells only their busy share since its last reading, so this adds those up.
#[derive(Debug)]
pub struct Cores {
    system: System,
    /// When `system` was last read.
    at: Nanos,
    /// In seconds of one core.
    busy_s: f64,
    idle_s: f64,
}

impl Cores {
    pub fn allowed() -> io::Result<Self> {
        let wanted = RefreshKind::nothing().with_cpu(CpuRefreshKind::nothing().with_usage());
        let system = System::new_with_specifics(wanted).map_err(io::Error::other)?;
        Ok(Self { system, at: clock::now(), busy_s: 0.0, idle_s: 0.0 })
    }

    pub fn count(&self) -> usize {
        self.system.cpus().len().max(1)
    }

    pub fn times(&mut self) -> Option<CoreTimes> {
        let passed = Duration::from_nanos(clock::now() - self.at);
        // sysinfo would answer a sooner call with its last share.
        if passed > MINIMUM_CPU_UPDATE_INTERVAL {
            self.system.refresh_cpu_usage();
            let busy_share = f64::from(self.system.global_cpu_usage()) / 100.0;
            let before = std::mem::replace(&mut self.at, clock::now());
            let passed_s = Duration::from_nanos(self.at - before).as_secs_f64();
            self.busy_s += busy_share * passed_s;
            self.idle_s += (1.0 - busy_share) * passed_s;
        }
        let is_known = !self.system.cpus().is_empty();
        is_known.then_some(CoreTimes { at: self.at, idle_s: self.idle_s, stolen_s: None })
    }
}

/// An estimate: the machine's total less the run's. It contains some of the kernel's work for the subject.
#[derive(Debug)]
pub struct ForeignCpu {
    roots: Vec<i32>,
    /// Its own, so that the total and the processes are read at the same times.
    cores: Option<Cores>,
    /// The CPU time of the run's processes at the last reading of `cores`.
    last: HashMap<i32, Duration>,
    /// The foreign share of the cores until that reading.
    share: f64,
    total_s: f64,
}

impl ForeignCpu {
    pub fn new(mut roots: Vec<i32>) -> Self {
        roots.push(own_pid());
        Self { cores: Cores::allowed().ok(), last: cpu_below(&roots), roots, share: 0.0, total_s: 0.0 }
    }

    pub fn total_s(&mut self, _cores: &Cores) -> Option<f64> {
        let cores = self.cores.as_mut()?;
        let (read_at, busy_s) = (cores.at, cores.busy_s);
        if cores.times()?.at > read_at {
            let before = std::mem::replace(&mut self.last, cpu_below(&self.roots));
            let passed_s = Duration::from_nanos(cores.at - read_at).as_secs_f64();
            // Without the run's time, the last share is the best guess.
            if let Some(of_run) = used_between(&before, &self.last) {
                let foreign_s = cores.busy_s - busy_s - of_run.as_secs_f64() / cores.count() as f64;
                self.share = foreign_s.max(0.0) / passed_s;
            }
            self.total_s += self.share * passed_s;
        }
        Some(self.total_s)
    }
}

fn cpu_below(roots: &[i32]) -> HashMap<i32, Duration> {
    process::of_each(&process::below(roots)).into_iter().map(|it| (it.pid, it.cpu)).collect()
}

/// `None` if a process has ended, because what it used last is lost with it. The shards end with every trial.
fn used_between(before: &HashMap<i32, Duration>, after: &HashMap<i32, Duration>) -> Option<Duration> {
    let used =
        |(pid, cpu): (&i32, &Duration)| cpu.saturating_sub(before.get(pid).copied().unwrap_or_default());
    before.keys().all(|pid| after.contains_key(pid)).then(|| after.iter().map(used).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_work_of_an_ended_process_is_not_left_to_others() {
        let reading =
            |all: &[(i32, u64)]| all.iter().map(|(pid, s)| (*pid, Duration::from_secs(*s))).collect();
        let before = reading(&[(1, 10), (2, 20)]);
        assert_eq!(
            used_between(&before, &reading(&[(1, 11), (2, 22), (3, 4)])),
            Some(Duration::from_secs(7))
        );
        assert_eq!(used_between(&before, &reading(&[(1, 11)])), None);
    }
}
