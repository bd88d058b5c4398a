//! The time in which the run stood still without a hiccup to show it: under a CPU quota, and in a suspend.

use queuebench_harness::clock;
use queuebench_os::clock::since_boot;
use queuebench_testcontainers::Cgroup;

/// A smaller gap between the two clocks is the time that it took to read them.
const SUSPEND_MIN_S: f64 = 0.1;

pub(super) struct PauseClocks {
    groups: Vec<Cgroup>,
    suspended_s: f64,
}

impl PauseClocks {
    pub(super) fn new() -> Self {
        Self { groups: Cgroup::own("cpu"), suspended_s: 0.0 }
    }

    /// Returns the seconds for which CPU quotas have throttled this process's cgroups so far; `None` if the system
    /// shows no cgroup.
    pub(super) fn throttled_s(&self) -> Option<f64> {
        self.groups.iter().map(|group| group.throttled().as_secs_f64()).reduce(|sum, more| sum + more)
    }

    /// Returns the seconds for which the machine has been suspended so far. The monotonic clock stands still in a
    /// suspend, and the clock since boot does not.
    pub(super) fn suspended_s(&mut self) -> f64 {
        // A delay between the readings of the two clocks shortens the gap, so the larger of two gaps counts.
        let gap_s = clock_gap_s().max(clock_gap_s());
        if gap_s > self.suspended_s + SUSPEND_MIN_S {
            self.suspended_s = gap_s;
        }
        self.suspended_s
    }
}

/// Returns how far the clock since boot is ahead of the monotonic one. The monotonic clock is read last, so a delay
/// between the two readings can only shorten the gap.
fn clock_gap_s() -> f64 {
    since_boot().as_secs_f64() - clock::seconds(clock::now())
}
