//! A benchmark is a subject with a complete load. Each trial of it gives one [`TrialResult`].

use std::path::PathBuf;
use std::rc::Rc;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;

use super::warm_up::WarmUpPlan;
use crate::run::trial::shards::Finished;

#[derive(Clone)]
pub(crate) struct Benchmark {
    /// The index of its point within the stage.
    pub(crate) point: usize,
    pub(crate) request: SubjectRequest,
    pub(crate) profile: Profile,
    pub(crate) warm_up: WarmUpPlan,
    pub(crate) output: Rc<RunOutput>,
    /// The same subject's other workloads, which run in each of its trials. Only the first workload has them.
    pub(crate) beside: Vec<Benchmark>,
}

impl Benchmark {
    /// Yields itself, and then the other workloads of its trials.
    pub(crate) fn with_those_beside(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.beside)
    }

    /// Whether its subject delivers messages. Otherwise it answers requests.
    pub(crate) fn has_consumers(&self) -> bool {
        self.request.backend.traits().has_consumers
    }
}

/// The record that a benchmark's trials belong to.
#[derive(Default)]
pub(crate) struct RunOutput {
    pub(crate) id: String,
    /// Part of the names of the trials' queues.
    pub(crate) short_id: String,
    pub(crate) folder: PathBuf,
}

pub(crate) enum TrialResult {
    /// It ran to its end.
    Whole(Box<Finished>),
    /// A stop signal cut it short.
    Interrupted(Box<Finished>),
    /// It gave no result, for this reason.
    Failed(String),
}

impl TrialResult {
    /// Splits the result of a trial into that of each of its `workloads`.
    pub(crate) fn by_workload(self, workloads: usize) -> Vec<Self> {
        let (mut first, kind): (_, fn(Box<Finished>) -> Self) = match self {
            Self::Whole(first) => (first, Self::Whole),
            Self::Interrupted(first) => (first, Self::Interrupted),
            Self::Failed(reason) => return (0..workloads).map(|_| Self::Failed(reason.clone())).collect(),
        };
        let others = std::mem::take(&mut first.beside);
        std::iter::once(first).chain(others.into_iter().map(Box::new)).map(kind).collect()
    }
}
