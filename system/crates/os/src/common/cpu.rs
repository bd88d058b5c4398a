//! Readings of cores and threads.

use std::time::Duration;

use super::clock::Nanos;

/// Running totals of the cores that this process may use, in seconds of one core.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CoreTimes {
    /// When they were read. That may be earlier than the call that returns them.
    pub at: Nanos,
    /// With the waits for a disk.
    pub idle_s: f64,
    /// What the hypervisor gave to other guests.
    pub stolen_s: Option<f64>,
}

/// One thread of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Thread {
    /// Unique among the living threads.
    pub id: u64,
    /// Linux keeps only its first 15 bytes.
    pub name: String,
    /// Its CPU time until `at`.
    pub cpu: Duration,
    /// When that was read. That may be earlier than the call that returns it.
    pub at: Nanos,
}

/// The CPU time of the whole machine since boot, in ticks.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// What the machine got.
    pub worked: u64,
    /// What it wanted, and the hypervisor gave to other guests.
    pub stolen: u64,
}
