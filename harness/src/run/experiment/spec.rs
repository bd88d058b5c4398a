//! What all points of an experiment share.

use std::path::PathBuf;

use queuebench_model::TRIALS_MIN;
use queuebench_testcontainers::{External, Via};

use queuebench_reports::gate::Gate;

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
    /// The gates and conditions that may allow messages to fail. A part of a run has no gates of its own.
    pub(crate) fn allowances(&self) -> Vec<String> {
        let gates = self.gates.gates.iter().map(ToString::to_string);
        let of_search = match &self.task {
            Task::Capacity(search) => &search.slo[..],
            Task::Rounds => &[],
        };
        let is_allowance = |text: &String| text.parse::<Gate>().is_ok_and(|gate| gate.is_allowance());
        gates.chain(of_search.iter().map(|slo| format!("*.*.{slo}"))).filter(is_allowance).collect()
    }

    /// A full calibration is for a run that compares speeds: of its subjects, of the rates in a search, or with a baseline.
    pub(crate) fn calibration_length(&self) -> Length {
        let compares_speed = self.profile.trials as usize >= TRIALS_MIN
            || matches!(self.task, Task::Capacity(_))
            || self.gates.baseline.is_some();
        if compares_speed { Length::Full } else { Length::Short }
    }
}
