//! One phase of one trial.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::format::OtherKeys;

mod bottleneck;
mod breakdown;
mod consumers;
mod disturbance;
mod latency;
mod own_waits;
mod pacing;
mod ranks;
mod silence;
mod sizes;
mod timeline;
mod watched;

pub use bottleneck::Bottleneck;
pub use breakdown::{Breakdown, PartFigures, Until};
pub use consumers::{ConsumerFigures, ConsumerPeriod};
pub use disturbance::{Disturbance, Metered, MeteredWindow};
pub use latency::Latency;
pub use own_waits::{OwnWait, OwnWaits, WaitCause};
pub use pacing::PacingFacts;
pub use ranks::{Latencies, Ranks};
pub use silence::Silence;
pub use sizes::SizeFigures;
pub use timeline::{Slice, Timeline, Track, Waits};
pub use watched::Watched;

/// From this share of the cores on, threads wait for each other so often that it sets the latency.
pub const FULL_SHARE: f64 = 0.8;

/// A stretch of a trial with one load model. [`format::Phase`](crate::format::Phase) explains the first fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Phase {
    pub name: String,
    pub model: Model,
    pub measured: bool,
    pub start_s: f64,
    pub end_s: f64,
    pub offered_per_s: Option<f64>,
    pub achieved_per_s: f64,
    pub received_per_s: f64,
    pub errors: u64,
    pub unknown: u64,
    pub load_verdict: LoadVerdict,
    pub in_flight: Option<u64>,
    pub response_us: Latency,
    pub service_us: Latency,
    pub schedule_lag_us: Latency,
    pub end_to_end_us: Latency,

    /// The scheduled sends that still waited when the phase gave up.
    pub unsent: u64,
    /// The requests among `errors` and `unknown` that timed out. `response_us` has them, with the time that they waited.
    pub timed_out: u64,
    pub ranks: Ranks,
    /// `None` if the trial did not look for outages, and in a record before 0.1.9.
    pub silence: Option<Silence>,
    /// `None` in a closed phase, and in a record before 0.1.6.
    pub timeline: Option<Timeline>,
    /// Empty with one topic and one group, and in a record before 0.1.9.
    pub breakdowns: Vec<Breakdown>,
    /// From the smallest. Empty unless the payload has `sizes`.
    pub sizes: Vec<SizeFigures>,
    /// Present if the end-to-end latencies come from watching a service's group.
    pub watched: Option<Watched>,
    /// The sends that had to wait for room among the messages in flight.
    pub blocked: u64,
    /// Which part of the harness limited it. `None` also if the harness as a whole lacked CPU time.
    pub bottleneck: Option<Bottleneck>,
    pub consumers: Option<ConsumerFigures>,
    /// How many consumers had no partition at its end, and how many there were.
    pub unassigned: Option<(u64, u64)>,
    /// The CPU time of all shards.
    pub harness_cpu: Option<Duration>,
    pub core_use: Option<CoreUse>,
    pub cost: Cost,
    pub pacing: Option<PacingFacts>,
    /// Zero in a record before 0.1.9.
    pub own_waits: OwnWaits,
    /// `None` if it was not measured.
    pub disturbance: Option<Metered>,
    /// Whether the figures leave it out, because it was disturbed and enough others were calm.
    pub is_left_out: bool,
    pub clocks: Clocks,
    pub other_keys: OtherKeys,
}

/// How load is offered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Model {
    /// Messages are due on a schedule, independent of responses.
    #[default]
    Open,
    /// A fixed number in flight.
    Closed,
}

/// Whether a phase offered the planned load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LoadVerdict {
    /// As planned.
    #[default]
    Ok,
    /// The subject did not keep up, so the schedule fell behind.
    OfferedRateNotReached,
    /// The harness did not keep up, so the figures show its limit and not the subject's.
    GeneratorLimited,
}

/// Shares of the cores that the run could use.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CoreUse {
    /// The share that was not idle.
    pub busy_share: f64,
    /// The share of the load generator and the consumers.
    pub harness_share: f64,
}

/// What a subject used per acknowledged message during one phase.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cost {
    pub cpu_us: Option<f64>,
    pub disk_bytes: Option<f64>,
    pub network_bytes: Option<f64>,
}

/// How well the clocks of shards on several machines agreed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clocks {
    /// By how much an end-to-end latency between two machines may be off.
    pub uncertainty_us: Option<u64>,
    /// Whether that is more than `--clock-tolerance` allows.
    pub is_above_tolerance: bool,
    /// Whether a shard could not ping the first, so that their clocks were compared through the runner.
    pub is_through_runner: bool,
    /// Only in a stored run: the end-to-end latencies are those of the messages that stayed on one machine.
    pub has_own_latencies_only: bool,
}

impl Clocks {
    /// By how much a percentile of the end-to-end latency may be off. The messages that stayed on one machine say
    /// nothing of the others.
    pub fn error_us(&self) -> f64 {
        if self.has_own_latencies_only { f64::INFINITY } else { self.uncertainty_us.unwrap_or(0) as f64 }
    }
}

impl Phase {
    pub fn length_s(&self) -> f64 {
        self.end_s - self.start_s
    }

    pub fn acknowledged(&self) -> u64 {
        self.response_us.count.saturating_sub(self.timed_out)
    }

    /// The requests that were acknowledged or failed.
    pub fn ended(&self) -> u64 {
        self.acknowledged() + self.errors + self.unknown
    }

    /// Records that the harness was the limit, and which part of it.
    pub fn set_bottleneck(&mut self, bottleneck: Bottleneck) {
        self.load_verdict = LoadVerdict::GeneratorLimited;
        self.bottleneck = Some(bottleneck);
    }

    /// False if it was not measured.
    pub fn is_disturbed(&self) -> bool {
        self.disturbance.as_ref().is_some_and(|found| found.disturbed)
    }

    /// Whether the cores were too busy to leave room, apart from what others are known to have taken.
    pub fn lacked_room(&self) -> bool {
        let machine = self.disturbance.as_ref().map(|found| found.whole).unwrap_or_default();
        let of_others: f64 = [machine.foreign_share, machine.stolen_share].into_iter().flatten().sum();
        self.core_use.is_some_and(|cores| cores.busy_share - of_others >= FULL_SHARE)
    }

    /// Whether the run itself is shown to have left the machine no room.
    ///
    /// Beside a server that the run did not start, the share of other processes is unknown. Only the harness's own share
    /// is then certainly the run's.
    pub fn filled_machine(&self) -> bool {
        if self.disturbance.as_ref().is_some_and(|found| found.whole.foreign_share.is_some()) {
            self.lacked_room()
        } else {
            self.core_use.is_some_and(|cores| cores.harness_share >= FULL_SHARE)
        }
    }
}
