//! What all points of an experiment share.

use std::path::PathBuf;

use queuebench_model::TRIALS_MIN;
use queuebench_testcontainers::{External, Via};

use super::{CapacityTask, Gates};
use crate::profile::Profile;
use crate::run::trial::calibrate::Length;
use crate::subject::SubjectRequest;

/// What is done with the subjects.
#[derive(Clone, Debug)]
pub enum Task {
    /// The profile's trials, round by round.
    Rounds,
    /// A search for the highest rate that holds an objective.
    Capacity(CapacityTask),
}

/// What to run.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// What is done with the subjects.
    pub task: Task,
    /// The gates that the finished run must pass.
    pub gates: Gates,
    /// `queues`, or what else was compared.
    pub compared: String,
    /// In the order of the command.
    pub subjects: Vec<SubjectRequest>,
    /// The load.
    pub profile: Profile,
    /// The seed of payloads, keys, arrivals and trial order.
    pub seed: u64,
    /// How servers may be started.
    pub via: Via,
    /// Servers that run already, beside those that the environment names.
    pub servers: Vec<(queuebench_testcontainers::Server, External)>,
    /// Subjects that must not be skipped, and servers that no subject may be skipped for.
    pub require: Vec<String>,
    /// Where run folders go.
    pub out: PathBuf,
    /// The command line that repeats it.
    pub command: String,
}

impl RunSpec {
    /// A full calibration is for a run that compares speeds: of its subjects, of the rates in a search, or with a baseline.
    pub(crate) fn calibration_length(&self) -> Length {
        let compares_speed = self.profile.trials as usize >= TRIALS_MIN
            || matches!(self.task, Task::Capacity(_))
            || self.gates.baseline.is_some();
        if compares_speed { Length::Full } else { Length::Short }
    }
}
