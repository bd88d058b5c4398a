//! The process of a node: a simulated one within `simulate`, and a real one otherwise.

use std::time::Duration;

use queuebench_simulation::Process;
use queuebench_waiting::until;

use crate::common::ChildProcess;

/// For real members in a test that needs no election. A busy machine does not reach it, so the first leader stays.
pub(crate) const LONG_ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Dropping it kills it.
pub(crate) enum NodeProcess {
    Real(ChildProcess),
    Simulated(Process),
}

impl NodeProcess {
    pub(crate) fn terminate(&self) {
        match self {
            Self::Real(child) => child.signal("-TERM"),
            Self::Simulated(process) => process.terminate(),
        }
    }

    pub(crate) fn pause(&self) {
        match self {
            Self::Real(child) => child.signal("-STOP"),
            Self::Simulated(process) => process.pause(),
        }
    }

    pub(crate) fn resume(&self) {
        match self {
            Self::Real(child) => child.signal("-CONT"),
            Self::Simulated(process) => process.resume(),
        }
    }

    /// Whether it has exited with success. `None` while it runs.
    pub(crate) fn has_succeeded(&mut self) -> Option<bool> {
        match self {
            Self::Real(child) => child.0.try_wait().unwrap().map(|status| status.success()),
            Self::Simulated(process) => process.has_succeeded(),
        }
    }

    /// Waits for its exit, and returns whether that was a success.
    pub(crate) async fn ended(mut self) -> bool {
        until("the process exits", async || self.has_succeeded()).await
    }
}
