//! Time: the system's monotonic clock in nanoseconds, and a timer that ends on time.
//!
//! All processes of one machine share this clock, so a due time written by one is comparable in another.
//! No wall clock enters a result.

use std::time::Duration;

use queuebench_os::clock as os;

mod hiccups;
mod precise_timer;
mod wake_up;

pub use hiccups::Hiccups;
pub use precise_timer::PreciseTimer;
pub use wake_up::wake_up_cost;

/// A point on the system's monotonic clock, in nanoseconds.
pub type Nanos = u64;

/// The current time.
#[inline]
pub fn now() -> Nanos {
    os::now()
}

/// A span of this clock in seconds.
pub fn seconds(span: Nanos) -> f64 {
    Duration::from_nanos(span).as_secs_f64()
}

/// A duration in nanoseconds; saturates after some centuries.
pub fn nanos(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(Nanos::MAX)
}

/// How a producer waits for a due time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pacing {
    /// Sleep until the due time: 20 to 30 µs late at p50. At a high rate, one wake-up sends the messages of a whole
    /// `pacing_slack`.
    #[default]
    Sleep,
    /// Sleep until shortly before, then spin: a few microseconds late while a core is free. With few cores, this takes
    /// CPU from the subject.
    Spin,
}

impl Pacing {
    /// How long to spin before a due time. It covers the wake-up, which takes 20 to 30 µs.
    pub(crate) fn spin_ns(self) -> u64 {
        match self {
            Self::Sleep => 0,
            Self::Spin => 60_000,
        }
    }
}

/// The longest uninterrupted sleep, so that a stop signal is seen in time.
pub const SLICE_NS: u64 = 20_000_000;

/// Sets this thread's timer slack to 1 ns instead of the kernel's default of 50 µs. If the kernel forbids that, sleeps
/// end 50 µs later, which shows in the schedule lag.
pub fn minimize_timer_slack() {
    if let Err(error) = os::minimize_timer_slack() {
        tracing::warn!(%error, "timer slack stays at the kernel's default");
    }
}
