//! A hiccup meter: a thread sleeps briefly and notes by how much it oversleeps.
//!
//! A subject that fills the cores would delay the thread too. So the time that it waited for a core is subtracted, and
//! what remains is time in which the machine itself stood still.
//!
//! This code runs 500 times a second beside the load, so it lives in a crate that is optimised (decision 48).

use std::time::Duration;

use queuebench_os::cpu::WaitForCore;

use crate::clock::{self, Nanos};

const SLEEP_NS: Nanos = 2_000_000;
/// Where hiccups cannot be told, frequent wake-ups would only disturb the load.
const UNMETERED_SLEEP_NS: Nanos = 20_000_000;
/// Waking an idle core may take this long.
const WAKE_UP_NS: Nanos = 500_000;

/// Adds up the hiccups of one thread.
#[derive(Debug)]
pub struct Hiccups {
    waits: Option<WaitForCore>,
    /// `None` once the kernel has not told the time spent waiting for a core.
    total_ns: Option<Nanos>,
}

impl Hiccups {
    /// Only the calling thread may use the result.
    pub fn of_this_thread() -> Self {
        let waits = WaitForCore::of_this_thread();
        Self { total_ns: waits.is_some().then_some(0), waits }
    }

    /// `None` if the kernel does not tell hiccups from waits for a core.
    pub fn total_s(&self) -> Option<f64> {
        self.total_ns.map(clock::seconds)
    }

    /// Sleeps once, and adds the hiccup if there was one.
    pub fn sleep(&mut self) {
        if self.total_ns.is_none() {
            return std::thread::sleep(Duration::from_nanos(UNMETERED_SLEEP_NS));
        }
        // In this order, every wait between the two readings of the clock is subtracted.
        let (before, from) = (self.waited_ns(), clock::now());
        std::thread::sleep(Duration::from_nanos(SLEEP_NS));
        let to = clock::now();
        // A sleep that ended on time has no hiccup, whatever a second reading would say.
        let after = if hiccup(to - from, 0) == 0 { before } else { self.waited_ns() };
        self.total_ns =
            self.total_ns.and_then(|total| Some(total + hiccup(to - from, after?.checked_sub(before?)?)));
    }

    /// How long this thread has waited for a core so far.
    fn waited_ns(&self) -> Option<Nanos> {
        self.waits.as_ref()?.total_ns()
    }
}

fn hiccup(slept_ns: Nanos, waited_ns: Nanos) -> Nanos {
    let late_ns = slept_ns.saturating_sub(SLEEP_NS + waited_ns);
    if late_ns > WAKE_UP_NS { late_ns } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_core_is_no_hiccup() {
        assert_eq!(hiccup(SLEEP_NS + 9_000_000, 8_900_000), 0);
        assert_eq!(hiccup(SLEEP_NS + 9_000_000, 1_000_000), 8_000_000);
    }
}
