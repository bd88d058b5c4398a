//! Measures what it costs to sleep until a due time and wake up again. A virtual machine pays several times as much as bare metal.

use std::sync::OnceLock;
use std::time::Duration;

use queuebench_os::clock as os;

const ROUNDS: usize = 8;
const SLEEPS_PER_ROUND: u32 = 10;
const SLEEP_NS: u64 = 100_000;

/// The CPU time of one wake-up. The first call takes about 10 ms.
pub fn wake_up_cost() -> Duration {
    static COST: OnceLock<Duration> = OnceLock::new();
    // Other work on the machine only adds to it.
    *COST.get_or_init(|| (0..ROUNDS).map(|_| round()).min().unwrap_or_default())
}

/// Sleeps a few times, and returns the mean CPU time of one sleep.
fn round() -> Duration {
    let before = os::thread_cpu();
    for _ in 0..SLEEPS_PER_ROUND {
        os::sleep_until(os::now() + SLEEP_NS);
    }
    os::thread_cpu().saturating_sub(before) / SLEEPS_PER_ROUND
}
