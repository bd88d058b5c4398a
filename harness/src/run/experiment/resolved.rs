//! The experiment: what a request resolves to before anything starts. The engine, `--dry-run` and the record all read
//! this one value.

use std::path::PathBuf;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::user_code::UserCode;
use queuebench_model::TRIALS_MIN;
use queuebench_reports::gate::Gate;
use queuebench_reports::run::Warning;
use queuebench_reports::sweep::Axis;

use super::folder_profile::Repeat;
use super::gates::Gates;
use super::placement::{Placement, Whereabouts};
use super::point::{Point, Task};
use super::servers::Sources;
use crate::run::trial::calibrate::Length;

pub(crate) struct Experiment {
    /// What the user calls the run.
    pub(crate) name: Option<String>,
    /// `queues`, or what else is compared.
    pub(crate) compared: String,
    pub(crate) task: Task,
    /// The gates that the finished run must pass.
    pub(crate) gates: Gates,
    /// The quantiles that a trial records only because a gate or an objective names them.
    pub(crate) further_quantiles: Vec<f64>,
    /// The load without the swept values.
    pub(crate) profile: Profile,
    /// In the order of the command, and without the swept values.
    pub(crate) subjects: Vec<SubjectRequest>,
    /// The swept keys; none in a plain run.
    pub(crate) axes: Vec<Axis>,
    /// In the order of [`combinations`](queuebench_reports::sweep::combinations). A plain run has one.
    pub(crate) points: Vec<Point>,
    /// The seed of payloads, keys, arrivals and trial order.
    pub(crate) seed: u64,
    /// The functions of a load test.
    pub(crate) user_code: UserCode,

    pub(crate) sources: Sources,
    /// Subjects that must not be skipped, and servers that no subject may be skipped for.
    pub(crate) require: Vec<String>,
    /// Where the servers keep their data, unless it is the default.
    pub(crate) data_dir: Option<PathBuf>,
    /// The user's word for the free bytes of each server that the run does not start.
    pub(crate) room: Option<u64>,
    /// Whether the user has allowed what can run commands.
    pub(crate) allow_programs: bool,
    /// Whether the profile, and not the command, names a program, an image or a plugin that the run would execute.
    pub(crate) has_code_of_profile: bool,
    pub(crate) isolation: Isolation,
    /// Present if the shards run on other machines.
    pub(crate) placement: Option<Placement>,
    /// Present if this machine runs the whole command of a runner.
    pub(crate) whereabouts: Option<Whereabouts>,

    /// Where run folders go.
    pub(crate) out: PathBuf,
    /// Whether the run's folder gets copies of the files that the load reads.
    pub(crate) keep_inputs: bool,
    /// The address on which Prometheus gets the counts and latencies.
    pub(crate) metrics: Option<String>,
    /// The command line that repeats the run.
    pub(crate) command: String,
    /// The commands that repeat the run from its folder.
    pub(crate) repeat: Repeat,
    /// What the record says about a run of the library.
    pub(crate) notes: Vec<Warning>,
}

/// Where trials run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Each trial starts this program again.
    Processes,
    /// Trials run on threads of the caller's process.
    Threads,
}

impl Experiment {
    /// Returns the text of each gate, and of each condition of a search, that may allow messages to fail. Each
    /// subject's record stores them, because a part of a run is judged without the run's gates.
    pub(crate) fn allowances(&self) -> Vec<String> {
        let mut conditions: Vec<String> = self.gates.gates.iter().map(ToString::to_string).collect();
        if let Task::Capacity(search) = &self.task {
            // `*.*.` turns a condition into a gate on every subject and phase.
            conditions.extend(search.slo.iter().map(|slo| format!("*.*.{slo}")));
        }
        conditions.retain(|text| text.parse::<Gate>().is_ok_and(|gate| gate.is_allowance()));
        conditions
    }

    /// Chooses how long the harness is calibrated. The calibration is full for a run that compares speeds (of its
    /// subjects, of the rates in a search, or with a baseline), and otherwise short.
    pub(crate) fn calibration_length(&self) -> Length {
        let compares_speed = self.profile.trials as usize >= TRIALS_MIN
            || matches!(self.task, Task::Capacity(_))
            || self.gates.baseline.is_some();
        if compares_speed { Length::Full } else { Length::Short }
    }

    /// The command line that repeats the run, and then that of each point.
    pub(crate) fn command_lines(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.command).chain(self.points.iter().map(|point| &point.command))
    }

    /// Replaces the commands that repeat the run and its points by `lines`, in the order of `command_lines`. A machine
    /// of `--on` uses this to record the commands of the runner, which the user started.
    pub(crate) fn set_command_lines(&mut self, lines: Vec<String>) {
        let mut lines = lines.into_iter();
        if let Some(line) = lines.next() {
            self.command = line;
        }
        for (point, line) in self.points.iter_mut().zip(lines) {
            point.command = line;
        }
    }
}
