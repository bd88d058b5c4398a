//! Rules out a bottleneck among the threads that the system does not list.
//!
//! The process's own clock tells what all of them used together. If that is less than a core, none of them was busy.
//! Otherwise one may have been, and the phase proves no limit of the server.

use std::collections::HashMap;
use std::time::Duration;

use queuebench_model::Bottleneck;
use queuebench_os::{IS_PORTABLE, clock::process_cpu, cpu};

use super::{BUSY_SHARE, PHASE_MIN_S};
use crate::clock::{self, Nanos};
use crate::trial::TrialConfig;

/// The CPU times at one moment from which that of the hidden threads follows.
pub(crate) struct HiddenThreads {
    at: Nanos,
    of_process: Duration,
    /// By the threads' ids.
    of_listed: HashMap<u64, Duration>,
}

impl HiddenThreads {
    /// `None` if the system lists every thread, or if their work is that of an embedded queue.
    pub(crate) fn in_trial(spec: &TrialConfig) -> Option<Self> {
        // The portable side does not list the threads that a client library starts.
        let hides_some = !spec.embedded && (IS_PORTABLE || cpu::threads().is_none());
        if hides_some { Some(Self::now()) } else { None }
    }

    fn now() -> Self {
        let listed = cpu::threads().into_iter().flatten();
        Self {
            at: clock::now(),
            of_process: process_cpu(),
            of_listed: listed.map(|thread| (thread.id, thread.cpu)).collect(),
        }
    }

    /// Present if they have used so much since this moment that one may have had no time left.
    pub(crate) fn suspected(&self) -> Option<Bottleneck> {
        self.suspected_until(&Self::now())
    }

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
