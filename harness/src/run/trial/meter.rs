//! Measures how much the machine disturbed a trial, from signals other than the subject's results.
//!
//! There are three signals. Stolen time is CPU time that the hypervisor withheld. Foreign time is CPU time of processes
//! outside the run; the run's own servers, kernel threads and the container engine are not foreign. Hiccups are times
//! in which the machine stood still. Time under a CPU quota's throttling and time in a suspend count as hiccups, and
//! any suspend disturbs its phase.

use std::thread::JoinHandle;
use std::time::Duration;

use queuebench_harness::clock::{self, Hiccups, Nanos};
use queuebench_model::{CoreUse, Disturbance, Gauge, Metered, MeteredWindow, Model, Obstacle, Phase, Trial};
use queuebench_os::clock::thread_cpu;
use queuebench_os::cpu::{Cores, ForeignCpu};
use tokio_util::sync::{CancellationToken, DropGuard};

mod idle;
mod pauses;

use idle::IdleTimes;
use pauses::PauseClocks;

/// The kernel counts CPU time in steps of 10 ms, so more frequent samples would say little.
const INTERVAL_MIN_NS: Nanos = 250_000_000;
/// Idle time is cheap to read, and a phase of a second needs several readings of its own.
const IDLE_SAMPLES_PER_INTERVAL: u64 = 5;
/// The pause after a sample is at least this many times its cost, which grows with the machine's processes.
const PAUSE_PER_COST: u32 = 100;

/// The limits of a calm open phase. A disturbance reaches the p95 when it delays one message in twenty.
const STOLEN_MAX: f64 = 0.05;
/// On a virtual disk, a subject's own flushes cause up to 4 % of hiccups and of stolen time. Those stay charged to it.
const HICCUP_MAX: f64 = 0.05;
const FOREIGN_MAX: f64 = 0.05;
/// The limit of each signal in a closed phase, whose rate falls only in proportion.
const CLOSED_MAX: f64 = 0.1;
/// With more cores than this, other processes mostly find one that the run does not need.
const FEW_CORES: usize = 4;
const FOREIGN_MAX_OF_MANY_CORES: f64 = 0.25;

/// A thread that measures until it is finished or dropped.
pub(crate) struct Meter {
    thread: JoinHandle<Readings>,
    stop: DropGuard,
    knows_servers: bool,
}

/// Running totals in seconds; those of CPU time are per core.
#[derive(Clone, Copy, Default)]
struct Sample {
    at: Nanos,
    stolen_s: Option<f64>,
    foreign_s: Option<f64>,
    hiccup_s: Option<f64>,
    throttled_s: Option<f64>,
    suspended_s: f64,
}

struct Readings {
    samples: Vec<Sample>,
    idle: IdleTimes,
    cores: usize,
}

impl Meter {
    /// Starts the thread that measures. `servers` are the processes of the run's servers. With `None` they are not
    /// known, so foreign time is not measured. `window_ns` is the length of a window of the trial's time series.
    pub(crate) fn start(servers: Option<Vec<i32>>, window_ns: Nanos) -> std::io::Result<Self> {
        let cores = Cores::allowed()?;
        let knows_servers = servers.is_some();
        let interval_ns = INTERVAL_MIN_NS.max(window_ns / 2);
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let thread = std::thread::Builder::new()
            .name("meter".to_owned())
            .spawn(move || Readings::take(cores, servers, interval_ns, &stopped))?;
        Ok(Self { thread, stop: stop.drop_guard(), knows_servers })
    }

    /// Writes the disturbance into the record of a trial whose load began at `started`. Blocks for one last sample.
    pub(crate) fn finish(self, trial: &mut Trial, started: Nanos) {
        drop(self.stop);
        // A panic has been printed, and the trial is valid without readings.
        if let Ok(readings) = self.thread.join() {
            readings.fill(trial, started);
        }
        list_missing(trial, self.knows_servers);
    }
}

/// Records which signals of disturbance a phase lacks, and why.
fn list_missing(trial: &mut Trial, knows_servers: bool) {
    for phase in &trial.phases {
        let found = phase.disturbance.as_ref().map(|metered| metered.whole).unwrap_or_default();
        // Foreign time cannot be measured if the servers' own processes are not known.
        let of_others = if knows_servers { Obstacle::System } else { Obstacle::Unseen };
        for (gauge, share, obstacle) in [
            (Gauge::OtherProcesses, found.foreign_share, of_others),
            (Gauge::StolenTime, found.stolen_share, Obstacle::System),
            (Gauge::Hiccups, found.hiccup_share, Obstacle::System),
        ] {
            if share.is_none() {
                trial.not_measured.add(gauge, obstacle);
            }
        }
    }
}

impl Readings {
    /// Takes a sample every `interval_ns`, and a last one after `stop`. In between it sleeps in short steps, and a step
    /// that ends late counts as a hiccup.
    fn take(
        mut cores: Cores,
        servers: Option<Vec<i32>>,
        interval_ns: Nanos,
        stop: &CancellationToken,
    ) -> Self {
        let mut foreign = servers.map(ForeignCpu::new);
        let mut hiccups = Hiccups::of_this_thread();
        let mut pauses = PauseClocks::new();
        let mut idle = IdleTimes::default();
        let mut samples = Vec::new();
        loop {
            let is_last = stop.is_cancelled();
            let cpu_before = thread_cpu();
            let at = clock::now();
            samples.push(Sample {
                at,
                stolen_s: cores.times().and_then(|times| times.stolen_s),
                foreign_s: foreign.as_mut().and_then(|foreign| foreign.total_s(&cores)),
                hiccup_s: hiccups.total_s(),
                throttled_s: pauses.throttled_s(),
                suspended_s: pauses.suspended_s(),
            });
            if is_last {
                idle.sample(&mut cores, 0);
                return Self { samples, idle, cores: cores.count() };
            }
            // Where a sample is costly, samples are spaced out, so that the meter does not disturb the trial itself.
            let cost = thread_cpu().saturating_sub(cpu_before);
            let next = at + interval_ns.max(clock::nanos(cost * PAUSE_PER_COST));
            while clock::now() < next && !stop.is_cancelled() {
                idle.sample(&mut cores, interval_ns / IDLE_SAMPLES_PER_INTERVAL);
                hiccups.sleep();
            }
        }
    }

    /// Records the disturbance of each phase and of its windows, and judges whether the phase was disturbed.
    fn fill(&self, trial: &mut Trial, started: Nanos) {
        let series = &trial.series;
        let mut first_window = 0;
        for phase in &mut trial.phases {
            // A window belongs to the phase that has its middle.
            let end = series.windows.partition_point(|it| it.start_s + series.window_s / 2.0 < phase.end_s);
            let mut windows = Vec::new();
            for window in series.windows.iter().take(end).skip(first_window) {
                let from = time_after(started, window.start_s);
                let to = time_after(started, window.start_s + series.window_s);
                windows.push(MeteredWindow { start_s: window.start_s, disturbance: self.between(from, to) });
            }
            first_window = end;

            let from = time_after(started, phase.start_s);
            let to = time_after(started, phase.end_s);
            let whole = self.between(from, to);
            let throttled_share = self.share(from, to, |sample| sample.throttled_s);
            let suspended_share = self.share(from, to, |sample| Some(sample.suspended_s)).unwrap_or_default();
            // A trial with faults never counts as disturbed: what a fault did must be reported, whatever else happened.
            let is_disturbed =
                trial.faults.is_empty() && (self.exceeds_limits(whole, phase.model) || suspended_share > 0.0);
            phase.disturbance = Some(Metered {
                whole,
                disturbed: is_disturbed,
                throttled_share,
                suspended_share: Some(suspended_share),
                windows,
            });
            phase.core_use = self.core_use(phase, from, to);
        }
    }

    /// Returns the share of all cores that was busy in a phase, and the share that the harness took. Returns `None` if
    /// the idle time or the harness's CPU time is not known for the phase.
    fn core_use(&self, phase: &Phase, from: Nanos, to: Nanos) -> Option<CoreUse> {
        let idle_share = self.idle.share(from, to)?;
        let available_s = clock::seconds(to.saturating_sub(from).max(1)) * self.cores as f64;
        let harness_share = phase.harness_cpu?.as_secs_f64() / available_s;
        Some(CoreUse { busy_share: rounded(1.0 - idle_share), harness_share: rounded(harness_share) })
    }

    /// Whether any signal in `found` is above its limit for a phase of this load `model`. A signal that was not
    /// measured exceeds nothing.
    fn exceeds_limits(&self, found: Disturbance, model: Model) -> bool {
        let [stolen_max, hiccup_max, foreign_max] = match model {
            Model::Open => [STOLEN_MAX, HICCUP_MAX, FOREIGN_MAX],
            Model::Closed => [CLOSED_MAX; 3],
        };
        let foreign_max = if self.cores > FEW_CORES { FOREIGN_MAX_OF_MANY_CORES } else { foreign_max };
        found.stolen_share.is_some_and(|share| share > stolen_max)
            || found.hiccup_share.is_some_and(|share| share > hiccup_max)
            || found.foreign_share.is_some_and(|share| share > foreign_max)
    }

    /// Returns the disturbance between two times, with each signal as a share of that time.
    fn between(&self, from: Nanos, to: Nanos) -> Disturbance {
        let paused = self
            .share(from, to, |it| Some(it.throttled_s.unwrap_or(0.0) + it.suspended_s))
            .filter(|share| *share > 0.0);
        let hiccups = self.share(from, to, |sample| sample.hiccup_s);
        Disturbance {
            stolen_share: self.share(from, to, |sample| sample.stolen_s),
            foreign_share: self.share(from, to, |sample| sample.foreign_s),
            // The larger of hiccups and pauses counts. A quota may delay the meter's own sleeps too, so a sum could
            // count the same time twice.
            hiccup_share: hiccups.into_iter().chain(paused).reduce(f64::max),
        }
    }

    /// Returns the growth of a running total of seconds between `from` and `to`, as a share of that time. Returns
    /// `None` if the samples lack that total.
    fn share(&self, from: Nanos, to: Nanos, total: fn(&Sample) -> Option<f64>) -> Option<f64> {
        let grown_s = self.total_at(to, total)? - self.total_at(from, total)?;
        Some(rounded(grown_s / clock::seconds(to.saturating_sub(from).max(1))))
    }

    /// Returns a running total at the time `at`, interpolated between the samples around it. Before the first sample
    /// and after the last, the nearest one counts. Returns `None` if the samples lack that total.
    fn total_at(&self, at: Nanos, total: fn(&Sample) -> Option<f64>) -> Option<f64> {
        let (earlier, later) = self.samples.split_at(self.samples.partition_point(|sample| sample.at < at));
        match (earlier.last(), later.first()) {
            (Some(before), Some(after)) => {
                let grown = total(after)? - total(before)?;
                let so_far = grown * clock::seconds(at - before.at) / clock::seconds(after.at - before.at);
                Some(total(before)? + so_far)
            }
            (Some(nearest), None) | (None, Some(nearest)) => total(nearest),
            (None, None) => None,
        }
    }
}

fn time_after(start: Nanos, seconds: f64) -> Nanos {
    start + clock::nanos(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

/// Clamps a share to the range from 0 to 1, and rounds it to three decimals.
fn rounded(share: f64) -> f64 {
    (share.clamp(0.0, 1.0) * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    #[test]
    fn a_quota_and_a_suspend_disturb_although_no_sleep_ends_late() {
        let sample = |(second, (throttled_s, suspended_s))| Sample {
            at: second * SECOND,
            hiccup_s: Some(0.0),
            throttled_s: Some(throttled_s),
            suspended_s,
            ..Sample::default()
        };
        let totals = [(7.0, 9.0), (7.0, 9.0), (7.25, 9.0), (7.25, 600.0)];
        let readings = Readings {
            samples: (0..).zip(totals).map(sample).collect(),
            idle: IdleTimes::default(),
            cores: 16,
        };
        let found = [0, SECOND, 2 * SECOND].map(|from| readings.between(from, from + SECOND));
        assert_eq!(found.map(|it| readings.exceeds_limits(it, Model::Closed)), [false, true, true]);
        assert_eq!(readings.share(SECOND, 2 * SECOND, |sample| sample.throttled_s), Some(0.25));
    }

    #[test]
    fn a_burst_disturbs_only_the_time_that_it_overlaps() {
        let sample = |(second, foreign_s)| Sample {
            at: second * SECOND,
            stolen_s: Some(9.0),
            foreign_s: Some(foreign_s),
            ..Sample::default()
        };
        let readings = Readings {
            samples: (0..).zip([1.0, 1.0, 1.16, 1.16]).map(sample).collect(),
            idle: IdleTimes::default(),
            cores: 2,
        };
        let found = [0, SECOND / 2, SECOND, 3 * SECOND].map(|from| readings.between(from, from + SECOND));
        assert_eq!(found.map(|it| it.foreign_share), [0.0, 0.08, 0.16, 0.0].map(Some));
        assert_eq!((found[1].stolen_share, found[1].hiccup_share), (Some(0.0), None));
        assert_eq!(found.map(|it| readings.exceeds_limits(it, Model::Open)), [false, true, true, false]);
        assert_eq!(found.map(|it| readings.exceeds_limits(it, Model::Closed)), [false, false, true, false]);
        let flushing = Disturbance { stolen_share: Some(0.035), hiccup_share: Some(0.038), ..found[0] };
        assert!(!readings.exceeds_limits(flushing, Model::Open));
        assert!(!Readings { cores: 16, ..readings }.exceeds_limits(found[2], Model::Open));
    }
}
