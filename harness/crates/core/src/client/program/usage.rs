//! Samples the CPU and memory of a program's processes, on a thread that is off the measured path.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_model::Usage;
use queuebench_os::process::{self, Process};

use super::group::Group;

const INTERVAL: Duration = Duration::from_millis(500);
/// Only one in so many samples reads the memory, for which the kernel walks the page tables.
const MEMORY_EVERY: u64 = 10;

/// A group of processes and the CPU that it has used.
pub(super) struct Watched {
    /// `None` after the kill.
    group: Option<Group>,
    cpu: Duration,
    /// Starting an interpreter is no cost of a job.
    cpu_when_ready: Option<Duration>,
}

impl Watched {
    pub(super) fn mark_ready(&mut self) {
        self.sample();
        self.cpu_when_ready = Some(self.cpu);
    }

    pub(super) fn terminate(&mut self) {
        if let Some(group) = &self.group {
            group.terminate();
        }
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut group) = self.group.take() {
            self.count(&group.kill());
        }
    }

    pub(super) fn sample(&mut self) -> Vec<Process> {
        let members = self.group.as_mut().map(Group::survey).unwrap_or_default();
        self.count(&members);
        members
    }

    /// A parent's counters include the children that it has reaped.
    fn count(&mut self, members: &[Process]) {
        let cpu = members.iter().map(|it| it.cpu + it.cpu_of_children.unwrap_or_default());
        self.cpu = self.cpu.max(cpu.sum());
    }
}

#[derive(Default)]
struct Samples {
    groups: Mutex<Vec<Arc<Mutex<Watched>>>>,
    peak_bytes: Mutex<u64>,
}

impl Samples {
    fn sample_cpu(&self) -> Vec<Process> {
        self.groups.lock().iter().flat_map(|group| group.lock().sample()).collect()
    }

    fn sample_all(&self) {
        let bytes = self.sample_cpu().iter().map(memory).sum();
        let mut peak = self.peak_bytes.lock();
        *peak = (*peak).max(bytes);
    }
}

/// The proportional set size, which counts once the pages that forked workers share.
fn memory(member: &Process) -> u64 {
    process::proportional_bytes(member.pid).unwrap_or(member.resident_bytes)
}

/// Watches every start of a program. Dropping it kills those that are left.
pub(super) struct Sampler {
    samples: Arc<Samples>,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Sampler {
    pub(super) fn start() -> io::Result<Self> {
        let samples = Arc::<Samples>::default();
        let (stop, stopped) = mpsc::channel();
        let shared = Arc::clone(&samples);
        let thread = crate::runtime::spawn_thread(
            "program-usage".to_owned(),
            Box::new(move || sample_until(&stopped, &shared)),
        )?;
        Ok(Self { samples, stop, thread: Some(thread) })
    }

    pub(super) fn watch(&self, group: Group) -> Arc<Mutex<Watched>> {
        let watched =
            Arc::new(Mutex::new(Watched { group: Some(group), cpu: Duration::ZERO, cpu_when_ready: None }));
        self.samples.groups.lock().push(Arc::clone(&watched));
        watched
    }

    pub(super) fn sample(&self) {
        self.samples.sample_all();
    }

    /// What the program has used so far, spread over `jobs`.
    pub(super) fn usage(&self, jobs: u64) -> Usage {
        let groups = self.samples.groups.lock();
        let cpu = groups.iter().map(|it| it.lock()).filter_map(|it| Some(it.cpu - it.cpu_when_ready?));
        let cpu_s = cpu.sum::<Duration>().as_secs_f64();
        // Every process has some memory, so none was seen if there is none.
        let rss_peak_bytes = Some(*self.samples.peak_bytes.lock()).filter(|bytes| *bytes > 0);
        let is_seen = cpu_s > 0.0 || rss_peak_bytes.is_some();
        Usage { cpu_s: is_seen.then_some(cpu_s), rss_peak_bytes, ..Usage::default() }.spread_over(jobs)
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        for group in self.samples.groups.lock().iter() {
            group.lock().kill();
        }
    }
}

/// Samples the CPU time regularly, and now and then the memory too, until `stopped` gets a message.
fn sample_until(stopped: &mpsc::Receiver<()>, samples: &Samples) {
    let mut turn = 0;
    while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        turn += 1;
        match turn % MEMORY_EVERY {
            0 => samples.sample_all(),
            _ => drop(samples.sample_cpu()),
        }
    }
}
