//! What a user's program did in a trial.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Usage;

/// What the producers and workers of a program did, beyond the ledger's counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgramFigures {
    /// Of all its processes, from when each was ready. The memory is their proportional set size.
    pub usage: Usage,
    /// Attempts that were in work when their process ended.
    pub interrupted: u64,
    /// Those of them whose process the harness had not signalled, such as a child of a pool.
    pub hung_up: u64,
    /// Attempts for which a worker wrote `failed`.
    pub failed: u64,
    /// Jobs that were never done, and have an attempt whose end no worker reported.
    pub unended: u64,
    /// Jobs that were done more than once; `None` in records before 0.1.3.
    pub done_twice: Option<u64>,
    /// Starts of a worker that had exited during a fault of its server.
    pub restarts: u64,
    /// Starts of a job after its first. They are no duplicates unless the job is also done again.
    pub started_again: u64,
    /// Measured jobs that waited longer than [`LATE`](Self::LATE) for the start that finished them.
    pub late: u64,
    pub longest_wait_s: f64,
    /// Workers that got SIGTERM when they left.
    pub stops: u64,
    /// Those of them that needed SIGKILL.
    pub stops_timed_out: u64,
    /// The jobs in the queue at the end; `None` unless the workers were idle then.
    pub final_depth: Option<u64>,
    /// Whether that depth lacks the jobs that workers hold.
    pub cannot_count_held: bool,
}

impl ProgramFigures {
    pub const LATE: Duration = Duration::from_secs(1);

    /// How many of the `open` jobs, which were neither done nor lost at the drain's deadline, the queue is known to hold.
    pub fn held(&self, open: u64) -> u64 {
        match self.final_depth {
            Some(depth) => depth.min(open),
            None if self.cannot_count_held => 0,
            None => open.saturating_sub(self.unended),
        }
    }
}
