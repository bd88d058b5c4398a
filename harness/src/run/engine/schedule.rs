//! Schedules choose the next trial from the results so far. They do no I/O and read no clock.
//!
//! A *benchmark* is one subject (a system under test) at one *point*, which is one complete load. A subject's *figures*
//! are the latencies and rates that the report shows. Not every trial counts for them.

use std::fmt;
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_model::ProbeKind;
use queuebench_reports::run::Run;

use crate::run::experiment::probe::per_second;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};

mod curve;
mod hold;
mod probe;
mod rounds;
mod scaled_search;
mod search;

pub(crate) use curve::Climbs;
pub(crate) use hold::{HoldPlan, Holds, rate_that_lasted};
pub(crate) use rounds::Rounds;
pub(crate) use scaled_search::ScaledSearch;
pub(crate) use search::Searches;

pub(crate) trait Schedule {
    /// Begins with these benchmarks, which are ready. The benchmarks of a point are in the order of its record's subjects.
    fn begin(&mut self, benchmarks: &[Benchmark], elapsed: Duration);

    /// Whether the schedule asks for each warm-up itself. Otherwise the engine warms all benchmarks up before the first
    /// trial.
    fn orders_warm_ups(&self) -> bool {
        false
    }

    /// Returns what to do next, or `None` when the schedule has ended. `records` has one record for each point, and
    /// `elapsed` counts from the moment when the servers were built.
    fn next(&mut self, benchmarks: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step>;

    /// Takes a trial's result, notes in the point's record what follows from it, and decides whether the trial counts.
    fn take_result(
        &mut self,
        _benchmark: &Benchmark,
        _order: &TrialOrder,
        _result: &TrialResult,
        _record: &mut Run,
    ) -> Decision {
        Decision { keep: Keep::Always, line_for_user: None }
    }

    /// Shows it the results of all workloads of a trial, each with its record, before it takes them one by one.
    fn see_workloads(&mut self, _benchmark: &Benchmark, _order: &TrialOrder, _all: &[(&TrialResult, &Run)]) {}

    /// Says that the benchmark at `index` has failed in a way that the same load would again. A schedule that repeats no
    /// load ignores it.
    fn give_up(&mut self, _index: usize) {}

    /// Writes into a point's record what the schedule has found. The engine calls it at the end of the stage.
    fn write_findings(&self, record: &mut Run);
}

/// What a schedule makes of a trial's result.
pub(crate) struct Decision {
    pub(crate) keep: Keep,
    /// The trial's verdict in words, if the schedule has judged it.
    pub(crate) line_for_user: Option<String>,
}

/// What a schedule tells the engine to do.
pub(crate) enum Step {
    /// Run a trial.
    RunTrial(Box<TrialOrder>),
    /// Tell the user how far the schedule is.
    Say(String),
    /// Warm up the benchmark with this index.
    WarmUp(usize),
    /// Draw a provisional page, which gives this reason.
    DrawProvisionalReport(String),
}

/// One trial to run.
pub(crate) struct TrialOrder {
    /// An index into the schedule's benchmarks.
    pub(crate) benchmark: usize,
    /// The trial's place within its round.
    pub(crate) position: usize,
    pub(crate) purpose: Purpose,
    pub(crate) profile: Profile,
    /// The load of each workload beside the benchmark's.
    pub(crate) beside: Vec<Profile>,
    /// Whether earlier trials could change its result, as by the memory that a server took in them.
    pub(crate) needs_fresh_servers: bool,
}

impl TrialOrder {
    /// Yields the load of each workload.
    pub(crate) fn profiles(&self) -> impl Iterator<Item = &Profile> {
        std::iter::once(&self.profile).chain(&self.beside)
    }
}

/// Why a trial runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Purpose {
    /// `round` counts from 0.
    Round { round: u32, extent: Extent },
    /// A trial of a search for the highest rate.
    Probe { rate_per_s: f64, kind: ProbeKind },
    /// A trial of the curve. `number` counts those of its subject, from 1.
    Climb { number: u32 },
    /// A soak test. Without a rate, the phase keeps its own.
    Hold { rate_per_s: Option<f64> },
}

/// How long the rounds go on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Extent {
    /// So many trials in all. It is 0 if the progress should show no total.
    Trials(usize),
    /// At most so long.
    Budget(Duration),
}

/// Whether a trial counts for its subject's figures. The failure of a trial is recorded unless this is `Nothing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    Always,
    /// Until a later trial replaces it.
    AsCandidate,
    /// As a candidate that replaces the subject's earlier ones.
    InPlaceOfCandidates,
    Nothing,
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Round { round, .. } => write!(f, "trial {}", round + 1),
            Self::Probe { rate_per_s, .. } => write!(f, "probe at {}", per_second(rate_per_s)),
            Self::Climb { number } => write!(f, "ramp {number}"),
            Self::Hold { rate_per_s: Some(rate) } => write!(f, "soak test at {}", per_second(rate)),
            Self::Hold { rate_per_s: None } => f.write_str("soak test"),
        }
    }
}

#[cfg(test)]
mod tests;
