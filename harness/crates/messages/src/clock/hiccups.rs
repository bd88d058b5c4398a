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
        let total_ns = if waits.is_some() { Some(0) } else { None };
        Self { waits, total_ns }
    }

    /// `None` if the kernel does not tell hiccups from waits for a core.
    pub fn total_s(&self) -> Option<f64> {
        self.total_ns.map(clock::seconds)
    }

    /// Sleeps once, and adds the hiccup if there was one.
    pub fn sleep(&mut self) {
        let Some(total_ns) = self.total_ns else {
            std::thread::sleep(Duration::from_nanos(UNMETERED_SLEEP_NS));
            return;
        };
        self.total_ns = self.metered_sleep().map(|hiccup_ns| total_ns + hiccup_ns);
    }

    /// Sleeps once, and returns its hiccup. `None` if the kernel does not tell how long the thread waited for a core.
    fn metered_sleep(&self) -> Option<Nanos> {
        // In this order, every wait between the two readings of the clock is subtracted.
        let waited_before = self.waited_ns();
        let start = clock::now();
        std::thread::sleep(Duration::from_nanos(SLEEP_NS));
        let slept_ns = clock::now() - start;
        // A sleep that ended on time has no hiccup, whatever a second reading would say.
        let waited_after = if hiccup(slept_ns, 0) == 0 { waited_before } else { self.waited_ns() };
        let waited_ns = waited_after?.checked_sub(waited_before?)?;
        Some(hiccup(slept_ns, waited_ns))
    }

    /// How long this thread has waited for a core so far.
    fn waited_ns(&self) -> Option<Nanos> {
        self.waits.as_ref()?.total_ns()
    }
}

/// By how much a sleep was too long, without its wait for a core. What a wake-up may take is no hiccup.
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
