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
}

impl Benchmark {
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
