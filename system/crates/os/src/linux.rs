//! The side for Linux. No other code reads `/proc`.

use std::time::Duration;

pub(crate) mod clock;
pub(crate) mod cpu;
pub(crate) mod disk;
pub(crate) mod inspect;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod process;

/// The kernel's ticks of CPU time as a duration.
fn of_ticks(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(1_000) / procfs::ticks_per_second())
}
