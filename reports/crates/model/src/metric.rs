//! The metrics of a phase: key, unit, which way is better, and where the value comes from.

use std::{borrow::Cow, str::FromStr};

use crate::{
    Gauge, Latencies, Latency, Obstacle, Phase, Provisioner, Statistic, Trial, Until, Usage, keeping_up,
    recovery::{FaultRecovery, phase_of, recovery_after, recovery_after_client_fault},
};

/// Declares each metric once: its meaning, its variant, its key and its title. `docs/reference/metrics.md` is made from them.
macro_rules! metrics {
    ($($(#[$meaning:meta])* $variant:ident: $key:literal, $title:literal;)*) => {
        /// A figure of one phase of one trial.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Metric {
            $($(#[$meaning])* $variant,)*
            /// The mean or another percentile of a latency. A run has it only if one of its limits names it.
            Further(Until, Statistic),
        }

        impl Metric {
            /// The metrics that every run has, in the order of summaries.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$variant),*].into_iter()
            }

            /// The key in the record's summaries and comparisons.
            pub fn key(self) -> Cow<'static, str> {
                match self {
                    $(Self::$variant => $key.into(),)*
                    Self::Further(Until::Answered, statistic) => format!("response_{statistic}_us").into(),
                    Self::Further(Until::Consumed, statistic) => format!("end_to_end_{statistic}_us").into(),
                }
            }

            /// In words, for headings and terminals.
            pub fn title(self) -> Cow<'static, str> {
                match self {
                    $(Self::$variant => $title.into(),)*
                    Self::Further(Until::Answered, statistic) => format!("response {statistic}").into(),
                    Self::Further(Until::Consumed, statistic) => format!("end to end {statistic}").into(),
                }
            }
        }
    };
}

metrics! {
    /// Acknowledged messages per second; for what consumers got, use `received_per_s`. For a service, the messages that it finishes.
    Throughput: "throughput_per_s", "throughput";
    /// Delivered messages per second, summed over the groups.
    Received: "received_per_s", "received";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseP50: "response_p50_us", "response p50";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseP95: "response_p95_us", "response p95";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseP99: "response_p99_us", "response p99";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseP999: "response_p999_us", "response p99.9";
    /// Actual send to acknowledgement.
    ServiceP95: "service_p95_us", "service p95";
    /// Due time to actual send.
    ScheduleLagP99: "schedule_lag_p99_us", "schedule lag p99";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndP50: "end_to_end_p50_us", "end to end p50";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndP95: "end_to_end_p95_us", "end to end p95";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndP99: "end_to_end_p99_us", "end to end p99";
    /// Messages rejected.
    Errors: "errors", "errors";
    /// Messages rejected or with an unknown outcome, as a share of all that completed. For a service, also those without a result.
    ErrorShare: "error_share", "share of errors";
    /// The server's CPU time per acknowledged message, over the whole trial.
    CpuPerMessage: "cpu_us_per_message", "CPU per message";
    /// The server's highest resident memory, without the page cache.
    RssPeak: "rss_peak_bytes", "peak memory";
    /// After a phase with paused or absent consumers: the time until the backlog was gone.
    DrainTime: "drain_us", "time to drain";
    /// The sum of the outages of the worst topic or partition, in the phase in which their fault began. Without a fault, a
    /// gate on it judges the outages that others caused.
    Unavailable: "unavailable_us", "time unavailable";
    /// Time from a fault until new messages were served as before. For a killed client, the longest end-to-end
    /// latency.
    Recovery: "recovery_us", "time to recover";
    /// The server's CPU time per acknowledged message, within the phase.
    PhaseCpuPerMessage: "phase_cpu_us_per_message", "CPU per message";
    /// What the device under the server's data wrote per message, with the file system's journal. It is unknown if other
    /// processes write much.
    DiskPerMessage: "disk_bytes_per_message", "disk writes per message";
    /// The server's TCP payload per message. It is unknown in a container with a network of its own.
    NetworkPerMessage: "network_bytes_per_message", "network traffic per message";
    /// Due time, plus any delay, until a worker first has the message. Only with `[consumer]`.
    WaitingP50: "waiting_p50_us", "waiting p50";
    /// Due time, plus any delay, until a worker first has the message. Only with `[consumer]`.
    WaitingP99: "waiting_p99_us", "waiting p99";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndP90: "end_to_end_p90_us", "end to end p90";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndP999: "end_to_end_p999_us", "end to end p99.9";
    /// Due time until a consumer has the message. With `[consumer]`, until the attempt that succeeds ends.
    EndToEndMax: "end_to_end_max_us", "end to end max";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseP90: "response_p90_us", "response p90";
    /// Due time to acknowledgement or timeout: the publish latency of a queue. For a service without a URL, the same as end to end.
    ResponseMax: "response_max_us", "response max";
    /// Acknowledged messages without a result, as a share of all. Only for a service whose results are read.
    MissingShare: "missing_share", "share of missing results";
    /// The p95 of the messages that became due while a link or a disk was slow.
    FaultP95: "fault_p95_us", "p95 in the fault";
    /// The largest backlog of an open phase. With a service's `--group`, the largest consumer lag that the broker reported.
    Lag: "lag", "largest lag";
}

/// Which way a metric is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Less is better.
    Lower,
    /// More is better.
    Higher,
}

/// The unit of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Microseconds.
    Microseconds,
    /// Messages per second.
    PerSecond,
    /// Bytes.
    Bytes,
    /// Messages.
    Messages,
    /// A fraction from 0 to 1.
    Share,
}

impl Metric {
    /// Whether it is a resource that the system uses.
    pub fn is_cost(self) -> bool {
        matches!(self, Self::CpuPerMessage | Self::PhaseCpuPerMessage) || self.unit() == Unit::Bytes
    }

    /// The metric's unit.
    pub fn unit(self) -> Unit {
        match self {
            Self::Throughput | Self::Received => Unit::PerSecond,
            Self::Errors | Self::Lag => Unit::Messages,
            Self::ErrorShare | Self::MissingShare => Unit::Share,
            Self::RssPeak | Self::DiskPerMessage | Self::NetworkPerMessage => Unit::Bytes,
            _ => Unit::Microseconds,
        }
    }

    /// Which way is better.
    pub fn better(self) -> Direction {
        match self {
            Self::Throughput | Self::Received => Direction::Higher,
            _ => Direction::Lower,
        }
    }

    /// What the trial recorded. The conclusion makes the figure from that, and counts the failed messages.
    pub fn read(self, provisioner: Provisioner, trial: &Trial, phase: &Phase) -> Option<f64> {
        let latency = |of: &Latency, pick: fn(&Latency) -> f64| (of.count > 0).then(|| pick(of));
        match self {
            Self::Throughput => Some(phase.achieved_per_s),
            Self::Received => (!phase.lost_sight_of_service(trial)).then_some(phase.received_per_s),
            Self::ResponseP50 => latency(&phase.response_us, |l| l.p50),
            Self::ResponseP95 => latency(&phase.response_us, |l| l.p95),
            Self::ResponseP99 => latency(&phase.response_us, |l| l.p99),
            Self::ResponseP999 => latency(&phase.response_us, |l| l.p999),
            Self::ServiceP95 => latency(&phase.service_us, |l| l.p95),
            Self::ScheduleLagP99 => latency(&phase.schedule_lag_us, |l| l.p99),
            Self::EndToEndP50 => latency(&phase.end_to_end_us, |l| l.p50),
            Self::EndToEndP95 => latency(&phase.end_to_end_us, |l| l.p95),
            Self::EndToEndP99 => latency(&phase.end_to_end_us, |l| l.p99),
            Self::EndToEndP90 => latency(&phase.end_to_end_us, |l| l.p90),
            Self::EndToEndP999 => latency(&phase.end_to_end_us, |l| l.p999),
            Self::EndToEndMax => latency(&phase.end_to_end_us, |l| l.max),
            Self::ResponseP90 => latency(&phase.response_us, |l| l.p90),
            Self::ResponseMax => latency(&phase.response_us, |l| l.max),
            Self::Further(_, statistic) => self.latencies(phase)?.lowest(statistic),
            Self::WaitingP50 => latency(&phase.consumers.as_ref()?.waiting_us, |l| l.p50),
            Self::WaitingP99 => latency(&phase.consumers.as_ref()?.waiting_us, |l| l.p99),
            Self::Errors => Some(phase.errors as f64),
            Self::ErrorShare => {
                let failed = phase.errors + phase.unknown;
                let ended = phase.ended();
                (ended > 0).then(|| failed as f64 / ended as f64)
            }
            Self::MissingShare => {
                let acknowledged = phase.acknowledged();
                let is_known = trial.sees_failures() && !trial.lacks_messages() && acknowledged > 0;
                is_known.then(|| trial.missing_in(phase) as f64 / acknowledged as f64)
            }
            Self::CpuPerMessage => {
                usage(provisioner, trial)?.cpu_us_per_message.filter(|_| trial.delivery.acknowledged > 0)
            }
            Self::RssPeak => usage(provisioner, trial)?.rss_peak_bytes.map(|bytes| bytes as f64),
            Self::PhaseCpuPerMessage
                if trial.not_measured.obstacle(Gauge::Cpu) == Some(Obstacle::OtherWorkloads) =>
            {
                None
            }
            Self::PhaseCpuPerMessage => {
                phase.cost.cpu_us.or_else(|| cpu_of_windows(provisioner, trial, phase))
            }
            Self::DiskPerMessage => phase.cost.disk_bytes,
            Self::NetworkPerMessage => phase.cost.network_bytes,
            Self::DrainTime => {
                let backlog = trial.backlog.filter(|backlog| backlog.time_to_parity_s > 0.0)?;
                (drained_in(trial)? == phase).then_some(backlog.time_to_parity_s * 1e6)
            }
            Self::Unavailable => {
                let found = after_faults(trial, phase)?;
                Some(found.iter().map(|after| after.unavailable_s).sum::<f64>() * 1e6)
            }
            Self::Lag => largest_lag(trial, phase).map(|messages| messages as f64),
            Self::FaultP95 => trial.slowed_latencies(phase).map(|latency| latency.p95_us).reduce(f64::max),
            Self::Recovery if trial.lacks_messages() => None,
            Self::Recovery => longest_recovery_s(trial, phase).map(|seconds| seconds * 1e6),
        }
    }
}

/// Of the faults that began in a phase; `None` if there is none, or if the subject did not recover from one.
fn longest_recovery_s(trial: &Trial, phase: &Phase) -> Option<f64> {
    let mut times_s = Vec::new();
    for fault in trial.faults.iter().filter(|fault| phase_of(trial, fault) == Some(phase)) {
        let time_s = if fault.hit_client() {
            recovery_after_client_fault(trial, fault)?
        } else {
            recovery_after(trial, fault)?.recovery_s()?
        };
        times_s.push(time_s);
    }
    times_s.into_iter().reduce(f64::max)
}

/// A broker tells the lag of a whole trial. That counts for the phase with the largest backlog.
fn largest_lag(trial: &Trial, phase: &Phase) -> Option<u64> {
    let backlog = |phase: &Phase| {
        phase.timeline.as_ref().and(keeping_up(trial, phase, None)).map(|found| found.largest_backlog)
    };
    let own = backlog(phase)?;
    let Some(group) = trial.service.as_ref().and_then(|service| service.group.as_ref()) else {
        return Some(own);
    };
    let is_largest =
        trial.phases.iter().filter(|other| other.measured).all(|other| backlog(other) <= Some(own));
    Some(if is_largest { group.largest_lag } else { own })
}

/// The phase in which a backlog was drained: the one after the last phase in which most messages were not received.
fn drained_in(trial: &Trial) -> Option<&Phase> {
    let waits = |phase: &Phase| phase.received_per_s < phase.achieved_per_s / 2.0;
    let built = trial.phases.iter().rposition(waits)?;
    trial.phases.get(built + 1).or(trial.phases.last())
}

/// When the load first paused or ended, from `phase` on.
fn load_end_s(trial: &Trial, phase: &Phase) -> f64 {
    /// Phases on one clock follow each other more closely than this.
    const PAUSE_MIN_S: f64 = 0.05;
    let mut end_s = phase.end_s;
    for later in trial.phases.iter().filter(|later| later.start_s > phase.start_s) {
        if later.start_s < end_s + PAUSE_MIN_S {
            end_s = later.end_s;
        }
    }
    end_s
}

/// The recovery from each fault that began in a phase; `None` if there is no fault or one cannot be evaluated.
fn after_faults(trial: &Trial, phase: &Phase) -> Option<Vec<FaultRecovery>> {
    let began = trial.faults.iter().filter(|fault| phase_of(trial, fault) == Some(phase));
    let found = began.map(|fault| recovery_after(trial, fault)).collect::<Option<Vec<_>>>()?;
    (!found.is_empty()).then_some(found)
}

/// CPU per message where the phase has no figure of its own: for an embedded system, and in earlier records.
fn cpu_of_windows(provisioner: Provisioner, trial: &Trial, phase: &Phase) -> Option<f64> {
    let windows: Vec<_> = trial.windows_within(phase).collect();
    // The outer windows are interpolated from samples that may belong to another phase.
    let inner = if let [_, inner @ .., _] = &windows[..]
        && !inner.is_empty()
    {
        inner
    } else {
        &windows
    };
    let (mut cores, mut messages) = (0.0, 0);
    for window in inner {
        cores += if provisioner == Provisioner::Embedded {
            trial.harness_cores(phase, window)?
        } else {
            window.subject_cpu_cores?
        };
        messages += window.acknowledged;
    }
    (messages > 0).then(|| cores * trial.series.window_s * 1e6 / messages as f64)
}

/// The resource usage that is attributed to the system.
fn usage(provisioner: Provisioner, trial: &Trial) -> Option<Usage> {
    let resources = &trial.resources;
    if resources.is_subject_observed() {
        Some(resources.subject)
    } else if provisioner == Provisioner::Embedded {
        Some(resources.harness)
    } else {
        None
    }
}

impl FromStr for Metric {
    type Err = ();

    fn from_str(key: &str) -> Result<Self, ()> {
        if let Some(metric) = Self::all().find(|metric| metric.key() == key) {
            return Ok(metric);
        }
        let name = key.strip_suffix("_us").ok_or(())?;
        let (until, statistic) = match name.strip_prefix("response_") {
            Some(statistic) => (Until::Answered, statistic),
            None => (Until::Consumed, name.strip_prefix("end_to_end_").ok_or(())?),
        };
        Ok(Self::from_statistic(until, statistic.parse()?))
    }
}

/// Each end-to-end latency, with the response time of the same percentile.
const PERCENTILES: [(Metric, Metric); 6] = [
    (Metric::EndToEndP50, Metric::ResponseP50),
    (Metric::EndToEndP90, Metric::ResponseP90),
    (Metric::EndToEndP95, Metric::ResponseP95),
    (Metric::EndToEndP99, Metric::ResponseP99),
    (Metric::EndToEndP999, Metric::ResponseP999),
    (Metric::EndToEndMax, Metric::ResponseMax),
];

impl Metric {
    /// A figure has one name, so `p95.0` is the p95 that every run has.
    fn from_statistic(until: Until, statistic: Statistic) -> Self {
        for (end_to_end, response) in PERCENTILES {
            if response.quantile() == statistic.quantile() {
                return if until == Until::Consumed { end_to_end } else { response };
            }
        }
        Self::Further(until, statistic)
    }

    /// The lowest value that an end-to-end latency of a watched group may have. [`read`](Self::read) gives the highest.
    pub fn earliest(self, phase: &Phase) -> Option<f64> {
        let earliest =
            phase.watched.map(|watched| watched.earliest_us).filter(|latency| latency.count > 0)?;
        if self.is_end_to_end() { Some(Until::lowest_figure(self, &earliest)) } else { None }
    }

    /// Whether the true value may be any amount higher than what [`read`](Self::read) returns, because the load ended first.
    pub fn outlasts_load(self, trial: &Trial, phase: &Phase) -> bool {
        match self {
            Self::Unavailable => {
                let faults = trial.faults.iter().filter(|fault| phase_of(trial, fault) == Some(phase));
                faults.filter_map(|fault| recovery_after(trial, fault)).any(|after| after.outlasts_phase)
            }
            // Without the live load, consumers catch up sooner than they would have with it.
            Self::DrainTime => {
                let parity_s = trial.backlog.map_or(0.0, |backlog| backlog.time_to_parity_s);
                drained_in(trial) == Some(phase) && phase.start_s + parity_s > load_end_s(trial, phase)
            }
            _ => false,
        }
    }

    /// For a percentile of a phase's latencies, the share of the messages that are at most as slow.
    pub fn quantile(self) -> Option<f64> {
        match self.for_operations() {
            Self::ResponseP50 | Self::WaitingP50 => Some(0.5),
            Self::ResponseP90 => Some(0.9),
            Self::ResponseP95 | Self::ServiceP95 => Some(0.95),
            Self::ResponseP99 | Self::WaitingP99 | Self::ScheduleLagP99 => Some(0.99),
            Self::ResponseP999 => Some(0.999),
            Self::ResponseMax => Some(1.0),
            Self::Further(_, statistic) => statistic.quantile(),
            _ => None,
        }
    }

    /// The quantile of a percentile that a trial records only if a limit names it.
    pub fn further_quantile(self) -> Option<f64> {
        if matches!(self, Self::Further(..)) { self.quantile() } else { None }
    }

    /// Whether it is a percentile or the mean of a phase's latencies, which failed messages can put beyond any limit.
    pub fn is_latency(self) -> bool {
        self.quantile().is_some() || matches!(self, Self::Further(..))
    }

    /// The latencies that it is a percentile of.
    pub fn latencies(self, phase: &Phase) -> Option<Latencies<'_>> {
        let ranks = &phase.ranks;
        Some(match self {
            Self::ServiceP95 => Latencies::new(phase.service_us, &ranks.service),
            Self::ScheduleLagP99 => Latencies::new(phase.schedule_lag_us, &ranks.schedule_lag),
            Self::WaitingP50 | Self::WaitingP99 => Latencies::new(phase.consumers.as_ref()?.waiting_us, &[]),
            _ if self.is_end_to_end() => Latencies::new(phase.end_to_end_us, &ranks.end_to_end),
            _ if self.is_response_time() => Latencies::new(phase.response_us, &ranks.response),
            _ => return None,
        })
    }

    /// Whether it needs a fault or paused consumers, which probes and holds do not have. Under a load that has faults, an
    /// outage means theirs.
    pub fn needs_event(self, has_faults: bool) -> bool {
        matches!(self, Self::Recovery | Self::FaultP95 | Self::DrainTime)
            || self == Self::Unavailable && has_faults
    }

    /// Whether it is a latency that ends at the consumer.
    pub fn is_end_to_end(self) -> bool {
        self.until_acknowledged().is_some()
    }

    /// Whether it is a latency from the due time to the acknowledgement.
    pub fn is_response_time(self) -> bool {
        self.until_consumed().is_some()
    }

    /// For an end-to-end latency, the response time of the same percentile.
    pub fn until_acknowledged(self) -> Option<Self> {
        if let Self::Further(Until::Consumed, statistic) = self {
            return Some(Self::Further(Until::Answered, statistic));
        }
        PERCENTILES.iter().find(|(end_to_end, _)| *end_to_end == self).map(|(_, response)| *response)
    }

    /// For a response time, the end-to-end latency of the same percentile.
    fn until_consumed(self) -> Option<Self> {
        if let Self::Further(Until::Answered, statistic) = self {
            return Some(Self::Further(Until::Consumed, statistic));
        }
        PERCENTILES.iter().find(|(_, response)| *response == self).map(|(end_to_end, _)| *end_to_end)
    }

    /// What the metric means for a service, which responds to a message by finishing it.
    pub fn for_service(self) -> Self {
        if self == Self::Throughput {
            return Self::Received;
        }
        self.until_consumed().unwrap_or(self)
    }

    /// What the metric means for a store or a cluster. An operation ends with its answer, so its time from end to end is
    /// its response time.
    pub fn for_operations(self) -> Self {
        match self {
            Self::Received => Self::Throughput,
            other => other.until_acknowledged().unwrap_or(other),
        }
    }
}
