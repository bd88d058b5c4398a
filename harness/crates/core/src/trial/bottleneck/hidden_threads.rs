//! Rules out a bottleneck among the *hidden* threads of this process: those that the operating system does not list.
//!
//! The process's CPU time, less that of the listed threads, is what the hidden threads used together. If that is well
//! below one core, none of them was fully busy. Otherwise one may have been, and the phase proves no limit of the
//! server.

use std::collections::HashMap;
use std::time::Duration;

use queuebench_model::Bottleneck;
use queuebench_os::{IS_PORTABLE, clock::process_cpu, cpu};

use super::{BUSY_SHARE, PHASE_MIN_S};
use crate::clock::{self, Nanos};
use crate::trial::TrialConfig;

/// A snapshot of CPU times. Two snapshots give the time that the hidden threads used between them.
pub(crate) struct HiddenThreads {
    at: Nanos,
    of_process: Duration,
    /// By the threads' ids.
    of_listed: HashMap<u64, Duration>,
}

impl HiddenThreads {
    /// Takes the first snapshot. Returns `None` if no thread is hidden, or if the queue is embedded: the hidden threads
    /// then do the work of the system under test.
    pub(crate) fn in_trial(config: &TrialConfig) -> Option<Self> {
        // The portable implementation in `queuebench_os` does not list the threads that a client library starts.
        let hides_some = !config.embedded && (IS_PORTABLE || cpu::threads().is_none());
        if hides_some { Some(Self::now()) } else { None }
    }

    /// Takes a snapshot of the CPU times of the process and of each listed thread.
    fn now() -> Self {
        let listed = cpu::threads().into_iter().flatten();
        Self {
            at: clock::now(),
            of_process: process_cpu(),
            of_listed: listed.map(|thread| (thread.id, thread.cpu)).collect(),
        }
    }

    /// Returns a suspected bottleneck if the hidden threads have used so much CPU since this snapshot that one of them
    /// may have been fully busy.
    pub(crate) fn suspected(&self) -> Option<Bottleneck> {
        self.suspected_until(&Self::now())
    }

    /// Returns a suspected bottleneck if the hidden threads used nearly a core or more between this snapshot and `end`.
    /// Returns `None` if they used less, or if the time is too short to tell.
    fn suspected_until(&self, end: &Self) -> Option<Bottleneck> {
        let mut of_listed = Duration::ZERO;
        for (id, cpu) in &end.of_listed {
            let before = self.of_listed.get(id).copied().unwrap_or_default();
            of_listed += cpu.saturating_sub(before);
        }
        let of_hidden = end.of_process.saturating_sub(self.of_process).saturating_sub(of_listed);
        let length_s = clock::seconds(end.at.saturating_sub(self.at));
        let cores = of_hidden.as_secs_f64() / length_s;
        if length_s >= PHASE_MIN_S && cores >= BUSY_SHARE {
            Some(Bottleneck::Unwatched { cores: (cores * 100.0).round() / 100.0 })
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_threads_are_ruled_out_only_if_they_used_less_than_a_core() {
        let times = |at_s: u64, process_ms, listed_ms| HiddenThreads {
            at: at_s * 1_000_000_000,
            of_process: Duration::from_millis(process_ms),
            of_listed: [(1, Duration::from_millis(listed_ms))].into(),
        };
        let found = |end| times(0, 5_000, 1_000).suspected_until(&end);
        assert_eq!(found(times(2, 6_700, 1_000)), None);
        assert_eq!(found(times(2, 7_500, 1_000)), Some(Bottleneck::Unwatched { cores: 1.25 }));
        assert_eq!(found(times(2, 7_500, 2_000)), None, "a listed thread did that work");
    }
}
