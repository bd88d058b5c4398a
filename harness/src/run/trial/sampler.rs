//! Samples the resource use of the subject's and the harness's processes while a trial runs.
//!
//! The CPU time is that of the processes themselves. It leaves out the kernel's own threads, such as those that write
//! pages back to the disk.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use queuebench_harness::clock::{self, Nanos};
use queuebench_model::{Cost, Phase, Trial, Usage, Window};
use queuebench_os::network::Traffic;
use queuebench_os::process;
use rustix::process::{Resource, getrlimit};

mod charged;
mod device;
mod memory;
mod not_measured;

use charged::ChargedWrites;
pub(crate) use device::Device;

/// A process that has run out of files may still have a few left: a client opens several at once.
const FILES_LEFT_MIN: u64 = 8;

/// Watches the processes of a trial.
#[derive(Default)]
pub(crate) struct Sampler {
    /// The subject's processes.
    pids: Vec<i32>,
    /// The CPU time of each of the subject's processes when it was last seen, also of those that have ended.
    subject_cpu_s: HashMap<i32, f64>,
    writes: ChargedWrites,
    /// The disk under the subject's data.
    device: Option<Device>,
    /// Whether one of the harness's processes has reached the limit of open files.
    is_out_of_files: bool,
    /// The CPU time of each of the harness's processes when it was last seen; `None` if it never was.
    harness_cpu_s: HashMap<i32, Option<f64>>,
    /// Whether one of the subject's processes was seen to be the child of another.
    has_forks: bool,
    traffic: Traffic,
    samples: Vec<Sample>,
    /// The number of live tasks that the subject's services report; 0 while it is unknown.
    tasks: Option<Arc<AtomicU64>>,
}

/// The subject's usage at one time. The CPU times and the bytes of disk and network are running totals.
#[derive(Clone, Copy, Default)]
struct Sample {
    at: Nanos,
    cpu_s: f64,
    harness_cpu_s: f64,
    rss_bytes: Option<u64>,
    /// Whether we may not read the I/O of one of the subject's processes.
    lacks_io: bool,
    disk: Option<device::Reading>,
    network_bytes: Option<u64>,
    open_files: Option<u64>,
    tasks: u64,
}

/// The samples of one trial.
#[derive(Default)]
pub(crate) struct TrialUsage {
    samples: Vec<Sample>,
    /// Whether any of the subject's processes could be read.
    subject_observed: bool,
    /// Whether the subject has processes, and the system shows none of them.
    is_subject_hidden: bool,
    /// Whether the harness has watched processes, and the system shows none of them.
    is_harness_hidden: bool,
    device: Option<Device>,
}

impl Sampler {
    /// Four samples a second; each costs a few system calls.
    pub(crate) const INTERVAL: Duration = Duration::from_millis(250);

    /// Watches the subject's processes `pids`. `tasks` is the count of live tasks that its services report, if it has
    /// any.
    pub(crate) fn new(pids: Vec<i32>, tasks: Option<Arc<AtomicU64>>) -> Self {
        Self { pids, tasks, ..Self::default() }
    }

    /// Also watches the disk under the subject's data.
    pub(crate) fn on_device(self, device: Option<Device>) -> Self {
        Self { device, ..self }
    }

    /// Discards the samples taken before the load, and takes the load's first one.
    pub(crate) fn begin(&mut self) {
        self.samples.clear();
        self.sample();
    }

    /// Watches these processes from now on: a restarted server has new ones. The usage of the earlier ones stays
    /// counted.
    pub(crate) fn follow(&mut self, pids: Vec<i32>) {
        self.pids = pids;
    }

    /// Whether one of the subject's processes was seen to be the child of another, so that more may come and go.
    pub(crate) fn has_forks(&self) -> bool {
        self.has_forks
    }

    /// Watches this process of the harness, too. `None` stands for a shard without a local process, and is ignored.
    pub(crate) fn watch_harness(&mut self, pid: Option<i32>) {
        if let Some(pid) = pid {
            self.harness_cpu_s.insert(pid, None);
        }
    }

    /// Reads the present usage of all watched processes, and stores it as one sample.
    pub(crate) fn sample(&mut self) {
        self.sample_harness();
        let at = clock::now();
        let processes = process::of_each(&self.pids);
        for found in &processes {
            self.subject_cpu_s.insert(found.pid, found.cpu.as_secs_f64());
        }
        let writes: Vec<_> = processes.iter().filter_map(charged::Reading::of_process).collect();
        let memory: Vec<_> = processes.iter().map(|it| memory::Reading::of_process(it, &self.pids)).collect();
        self.has_forks |= memory.iter().any(memory::Reading::is_of_a_fork);
        let open_files = process::open_files(&self.pids);
        // The kernel's count of the subject's writes serves to tell them from other writes to the same disk.
        let charged = self.writes.total(&writes, process::exists);
        self.samples.push(Sample {
            at,
            cpu_s: self.subject_cpu_s.values().sum(),
            harness_cpu_s: self.harness_cpu_s.values().flatten().sum(),
            rss_bytes: memory::total_bytes(&memory),
            lacks_io: charged.is_none(),
            disk: self.device.as_ref().and_then(|device| device.read(charged)),
            network_bytes: self.traffic.sample(&self.pids),
            open_files,
            tasks: self.tasks.as_ref().map_or(0, |tasks| tasks.load(Ordering::Relaxed)),
        });
    }

    /// Notes the CPU time of the harness's processes, and whether one has run out of files.
    fn sample_harness(&mut self) {
        for (pid, cpu_s) in &mut self.harness_cpu_s {
            let Some(found) = process::by_pid(*pid) else { continue };
            *cpu_s = Some(found.cpu.as_secs_f64());
            if let Some(limit) = getrlimit(Resource::Nofile).current
                && let Some(open) = process::open_files(&[*pid])
                && open + FILES_LEFT_MIN > limit
            {
                self.is_out_of_files = true;
            }
        }
    }

    /// Names the limit of open files as the cause of a failure, if the harness has reached it.
    pub(crate) fn explain(&self, failure: anyhow::Error) -> anyhow::Error {
        if self.is_out_of_files { failure.context(super::limits::Limit::OpenFiles) } else { failure }
    }

    /// Ends the sampling, and returns the samples with a note of which processes could not be seen.
    pub(crate) fn finish(mut self) -> TrialUsage {
        cut_spikes(&mut self.samples);
        TrialUsage {
            samples: self.samples,
            subject_observed: !self.subject_cpu_s.is_empty(),
            is_subject_hidden: self.subject_cpu_s.is_empty() && !self.pids.is_empty(),
            is_harness_hidden: !self.harness_cpu_s.is_empty()
                && self.harness_cpu_s.values().all(Option::is_none),
            device: self.device,
        }
    }
}

/// Lowers each sample's count of written bytes to the next sample's, if that is lower. Such a spike is an artefact: a
/// large page counts whole while a small write to it is being flushed, and by the next sample the device has the true
/// bytes.
fn cut_spikes(samples: &mut [Sample]) {
    for index in 1..samples.len() {
        if let Some(next) = samples[index].disk
            && let Some(disk) = &mut samples[index - 1].disk
        {
            disk.taken = disk.taken.min(next.taken);
        }
    }
}

impl TrialUsage {
    /// Returns how many cores the harness used in each whole window from `started` on. The list is empty if the system
    /// did not show the harness's processes.
    pub(crate) fn harness_cores(&self, started: Nanos, window_ns: Nanos) -> Vec<f64> {
        if self.is_harness_hidden {
            return Vec::new();
        }
        let cpu_s = self.growth_by_window(started, window_ns, |sample| sample.harness_cpu_s);
        cpu_s.map(|cpu_s| cpu_s / clock::seconds(window_ns)).collect()
    }

    /// Writes the sampled usage into the record of a trial whose load began at `started`.
    pub(crate) fn fill(&self, trial: &mut Trial, started: Nanos) {
        let load_s = trial.phases.last().map_or(0.0, |phase| phase.end_s);
        let load_end = started + clock::nanos(Duration::try_from_secs_f64(load_s).unwrap_or_default());
        let written = self.written_in_all(load_end);
        if self.subject_observed {
            self.fill_subject(trial, written);
            for phase in &mut trial.phases {
                phase.cost = self.cost(phase, started).unwrap_or_default();
            }
        }

        let window_s = trial.series.window_s;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a window is shorter than a century"
        )]
        let window_ns = (window_s * 1e9) as Nanos;
        // Without a total, the disk's writes cannot be told to be the subject's, so no window gets a figure either.
        if written.is_some() {
            trial.disk_writes = self.written_by_window(started, window_ns, trial.series.windows.len());
        }
        let mut from = started;
        for window in &mut trial.series.windows {
            self.fill_window(window, from, from + window_ns, window_s);
            from += window_ns;
        }
    }

    /// Writes the usage between two times into a window that is `length_s` long: the mean of the CPU use, and the peaks
    /// of memory, open files and tasks.
    fn fill_window(&self, window: &mut Window, from: Nanos, to: Nanos, length_s: f64) {
        if !self.is_harness_hidden
            && let Some(cpu_s) = self.growth(from, to, |sample| sample.harness_cpu_s)
        {
            window.harness_cpu_cores = Some(cpu_s.max(0.0) / length_s);
        }
        if !self.subject_observed {
            return;
        }
        let cpu_s = self.growth(from, to, |sample| sample.cpu_s);
        window.subject_cpu_cores = cpu_s.map(|cpu_s| cpu_s.max(0.0) / length_s);
        let within = &self.samples[self.samples_before(from)..self.samples_before(to)];
        window.subject_rss_bytes = within.iter().filter_map(|sample| sample.rss_bytes).max();
        window.subject_open_files = within.iter().filter_map(|sample| sample.open_files).max();
        // A count of 0 tasks means that it is unknown.
        window.subject_tasks = within.iter().map(|sample| sample.tasks).max().filter(|tasks| *tasks > 0);
    }

    /// Returns the bytes that the subject wrote to the disk between two samples. Returns `None` if the subject or its
    /// disk was not observed, or if its writes cannot be told from those of other processes.
    fn written(&self, first: &Sample, last: &Sample) -> Option<f64> {
        if !self.subject_observed {
            return None;
        }
        self.device.as_ref()?.written(&first.disk?, &last.disk?)
    }

    /// Returns the bytes that the subject wrote in the whole trial; `None` if they are not known.
    ///
    /// The trial ends with the removal of its queue, which drops unwritten pages and so lowers the count. Therefore the
    /// measurement ends at the sample with the highest count from `load_end` on, and not at the last sample.
    fn written_in_all(&self, load_end: Nanos) -> Option<f64> {
        let last_in_load = self.samples.iter().rposition(|sample| sample.at <= load_end)?;
        let before_removal =
            self.samples[last_in_load..].iter().max_by_key(|sample| sample.disk.map(|disk| disk.taken))?;
        self.written(self.samples.first()?, before_removal)
    }

    /// Returns the bytes written to the disk beyond its idle rate, for each of the first `windows` windows from
    /// `started` on. The list is empty if any sample has no reading of the disk.
    fn written_by_window(&self, started: Nanos, window_ns: Nanos, windows: usize) -> Vec<f64> {
        let Some(device) = &self.device else { return Vec::new() };
        if self.samples.iter().any(|sample| sample.disk.is_none()) {
            return Vec::new();
        }
        let idle_bytes = device.idle_bytes(window_ns);
        let taken = self
            .growth_by_window(started, window_ns, |sample| sample.disk.map_or(0.0, |disk| disk.taken as f64));
        taken.take(windows).map(|bytes| (bytes - idle_bytes).max(0.0).round()).collect()
    }

    /// Records the subject's usage over the whole trial. `written` is the bytes that it wrote to the disk, if known.
    #[expect(clippy::cast_possible_truncation, reason = "counts of bytes")]
    fn fill_subject(&self, trial: &mut Trial, written: Option<f64>) {
        let (Some(first), Some(last)) = (self.samples.first(), self.samples.last()) else { return };
        let usage = Usage {
            cpu_s: Some((last.cpu_s - first.cpu_s).max(0.0)),
            cpu_us_per_message: None,
            rss_peak_bytes: self.rss_peak_bytes(),
            disk_written_bytes: written.map(|bytes| bytes as u64),
            network_bytes: network_bytes_between(first, last),
        };
        // `spread_over` fills in the CPU time per message.
        trial.resources.subject = usage.spread_over(trial.delivery.acknowledged);
    }

    /// Returns the subject's highest resident memory. Returns `None` if no memory was seen, or if any sample has no
    /// figure, since the peak may lie there.
    fn rss_peak_bytes(&self) -> Option<u64> {
        let mut peak = 0;
        for sample in &self.samples {
            peak = peak.max(sample.rss_bytes?);
        }
        if peak == 0 { None } else { Some(peak) }
    }

    /// Returns the subject's usage per message in a phase; `None` if the phase has fewer than two samples, or no
    /// message between them. Only samples within the phase count: interpolating to its ends could charge it for a
    /// neighbouring phase with many times its rate.
    #[expect(clippy::cast_precision_loss, reason = "counts of bytes below 2^53")]
    fn cost(&self, phase: &Phase, started: Nanos) -> Option<Cost> {
        let mut within = self.samples.iter().filter(|sample| {
            sample.at >= started
                && (phase.start_s..=phase.end_s).contains(&clock::seconds(sample.at - started))
        });
        let first = within.next()?;
        let last = within.next_back()?;
        let messages = phase.achieved_per_s * clock::seconds(last.at - first.at);
        if messages.is_nan() || messages < 1.0 {
            return None;
        }
        Some(Cost {
            cpu_us: Some((last.cpu_s - first.cpu_s).max(0.0) * 1e6 / messages),
            disk_bytes: self.written(first, last).map(|bytes| bytes / messages),
            network_bytes: network_bytes_between(first, last).map(|bytes| bytes as f64 / messages),
        })
    }

    /// Returns by how much a running total grew in each window from `started` on, for as long as there are samples.
    fn growth_by_window(
        &self,
        started: Nanos,
        window_ns: Nanos,
        total: fn(&Sample) -> f64,
    ) -> impl Iterator<Item = f64> {
        let starts = (0..).map(move |window: u64| started + window * window_ns);
        starts.map_while(move |from| self.growth(from, from + window_ns, total))
    }

    /// Returns by how much a running total grew between two times; `None` if `to` lies after the last sample.
    fn growth(&self, from: Nanos, to: Nanos, total: fn(&Sample) -> f64) -> Option<f64> {
        Some(self.total_at(to, total)? - self.total_at(from, total)?)
    }

    /// A running total at the time `at`, interpolated between the samples around it. `None` after the last sample.
    #[expect(clippy::cast_precision_loss, reason = "differences of nanoseconds below 2^53")]
    fn total_at(&self, at: Nanos, total: fn(&Sample) -> f64) -> Option<f64> {
        let (earlier, later) = self.samples.split_at(self.samples_before(at));
        let after = later.first()?;
        let Some(before) = earlier.last() else { return Some(total(after)) };
        let share = (at - before.at) as f64 / (after.at - before.at).max(1) as f64;
        Some(total(before) + (total(after) - total(before)) * share)
    }

    /// How many samples were taken before this time.
    fn samples_before(&self, at: Nanos) -> usize {
        self.samples.partition_point(|sample| sample.at < at)
    }
}

fn network_bytes_between(first: &Sample, last: &Sample) -> Option<u64> {
    Some(last.network_bytes?.saturating_sub(first.network_bytes?))
}

#[cfg(test)]
pub(crate) mod tests {
    use queuebench_harness::ledger::Ledger;
    use queuebench_model::Series;
    use queuebench_queue::{DeliveryPromise, Durability, Promise};

    use super::*;

    /// A trial in which nothing was sent, with windows of 100 ms.
    pub(crate) fn trial(windows: usize) -> Trial {
        let promise = Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::Volatile,
        };
        Trial {
            series: Series { window_s: 0.1, windows: vec![Window::default(); windows] },
            ..Trial::new(Ledger::default().judge(promise, 1))
        }
    }

    fn taken(at: Nanos, bytes: u64) -> Option<device::Reading> {
        Some(device::Reading { at, taken: bytes, ..device::Reading::default() })
    }

    #[test]
    fn neither_a_large_page_nor_the_removal_of_the_queue_changes_what_was_written() {
        let sample = |(at, bytes)| Sample { at, disk: taken(at, bytes), ..Sample::default() };
        let mut samples = Vec::from_iter((0..).zip([0, 100, 2 << 20, 300, 300, 50]).map(sample));
        cut_spikes(&mut samples);
        let usage = TrialUsage {
            samples,
            subject_observed: true,
            device: Some(Device::idling_at(0.0)),
            ..TrialUsage::default()
        };
        assert_eq!(usage.written_in_all(2), Some(300.0));
    }

    #[test]
    fn the_record_says_whether_the_subject_could_be_watched() {
        let resources = |pids: &[i32]| {
            let mut sampler = Sampler::new(pids.to_vec(), None);
            sampler.begin();
            let mut trial = trial(0);
            sampler.finish().fill(&mut trial, clock::now());
            trial.resources
        };
        let own = resources(&[i32::try_from(std::process::id()).unwrap()]);
        assert!(own.is_subject_observed() && own.subject.rss_peak_bytes.is_some(), "{own:?}");
        assert!(!resources(&[]).is_subject_observed());
        assert!(!resources(&[i32::MAX]).is_subject_observed(), "there is no such process");
    }

    #[test]
    fn a_phase_is_not_charged_for_the_saturation_after_it() {
        let sample = |(at_s, used): (u64, u32)| Sample {
            at: at_s * 1_000_000_000,
            cpu_s: f64::from(used),
            disk: taken(at_s * 1_000_000_000, u64::from(used) * 300_000),
            network_bytes: Some(u64::from(used) * 600_000),
            ..Sample::default()
        };
        let none = queuebench_model::Latency::default();
        let phase = serde_json::json!({
            "name": "steady", "model": "open", "measured": true, "start_s": 0.5, "end_s": 3.5, "errors": 0,
            "achieved_per_s": 1_000, "received_per_s": 1_000, "load_verdict": "ok",
            "response_us": none, "service_us": none, "schedule_lag_us": none, "end_to_end_us": none,
        });
        let mut trial = trial(2);
        trial.phases.push(serde_json::from_value::<queuebench_model::format::Phase>(phase).unwrap().into());
        let samples = [(0, 0), (1, 5), (2, 6), (3, 7), (4, 90)].map(sample).into();
        TrialUsage {
            samples,
            subject_observed: true,
            device: Some(Device::idling_at(0.0)),
            ..TrialUsage::default()
        }
        .fill(&mut trial, 0);
        let wanted = Cost { cpu_us: Some(1_000.0), disk_bytes: Some(300.0), network_bytes: Some(600.0) };
        assert_eq!(trial.phases[0].cost, wanted);
        assert_eq!(trial.disk_writes, [150_000.0, 150_000.0]);
    }

    #[test]
    fn a_window_has_the_highest_of_the_samples_within_it() {
        let sample = |n: u64| Sample { at: 1_000 + n * 25_000_000, rss_bytes: Some(n), ..Sample::default() };
        let mut trial = trial(5);
        TrialUsage {
            samples: (0..=20).map(sample).collect(),
            subject_observed: true,
            ..TrialUsage::default()
        }
        .fill(&mut trial, 1_000);
        let highest: Vec<_> = trial.series.windows.iter().map(|window| window.subject_rss_bytes).collect();
        assert_eq!(highest, [3, 7, 11, 15, 19].map(Some));
    }
}
