//! An experiment: what a request and its profile resolve to before anything starts. The engine, `--dry-run` and the record all
//! read this one value.

use std::path::PathBuf;
use std::time::Duration;

use queuebench_harness::user_code::UserCode;
use queuebench_model::TRIALS_MIN;
use queuebench_queue::Durability;
use queuebench_reports::gate::Gate;
use queuebench_reports::objective::Objective;
use queuebench_reports::run::Warning;
use queuebench_reports::sweep::Axis;

use crate::profile::{Phase, Profile};
use crate::run::trial::calibrate::Length;
use crate::subject::SubjectRequest;

pub(crate) mod caller;
pub(crate) mod capacity;
pub(crate) mod checks;
pub(crate) mod compare;
pub(crate) mod curve;
pub(crate) mod faults;
pub(crate) mod folder_profile;
pub(crate) mod forecast;
pub(crate) mod gate_options;
mod gates;
mod isolation;
mod key;
pub(crate) mod load;
pub(crate) mod options;
pub(crate) mod pipeline;
pub(crate) mod placement;
mod platform;
pub(crate) mod preview;
pub(crate) mod probe;
pub(crate) mod programs;
mod question;
pub(crate) mod record;
pub(crate) mod remote_servers;
mod repeat;
mod request;
mod resolve;
pub(crate) mod room;
pub(crate) mod scenario;
pub(crate) mod secrets;
pub(crate) mod servers;
pub(crate) mod service;
mod set;
mod standard;
mod sweep;
mod systems;
mod usage;

pub(crate) use gates::Gates;
pub(crate) use isolation::Isolation;
pub(crate) use probe::CapacityTask;
pub(crate) use request::{Kind, Remarks, Request};
pub(crate) use usage::{Names, Usage};

/// What is done with the subjects.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// The profile's trials, round by round.
    Rounds,
    /// A search for the highest rate that holds an objective.
    Capacity(CapacityTask),
}

pub(crate) struct Experiment {
    /// What is done with the subjects.
    pub(crate) task: Task,
    /// The gates that the finished run must pass.
    pub(crate) gates: Gates,
    /// `queues`, or what else was compared.
    pub(crate) compared: String,
    /// In the order of the command.
    pub(crate) subjects: Vec<SubjectRequest>,
    /// The load.
    pub(crate) profile: Profile,
    /// The seed of payloads, keys, arrivals and trial order.
    pub(crate) seed: u64,
    pub(crate) sources: servers::Sources,
    /// Present if the shards run on other machines.
    pub(crate) placement: Option<placement::Placement>,
    /// Whether the user has allowed what can run commands.
    pub(crate) allow_programs: bool,
    /// The address on which Prometheus gets the counts and latencies.
    pub(crate) metrics: Option<String>,
    /// Subjects that must not be skipped, and servers that no subject may be skipped for.
    pub(crate) require: Vec<String>,
    /// Where run folders go.
    pub(crate) out: PathBuf,
    /// The command line that repeats it.
    pub(crate) command: String,
    /// What the user calls the run.
    pub(crate) name: Option<String>,
    /// The swept keys; none in a plain run.
    pub(crate) axes: Vec<Axis>,
    /// In the order of [`combinations`](queuebench_reports::sweep::combinations). A plain run has one.
    pub(crate) points: Vec<Point>,
    /// The commands that repeat the run from its folder.
    pub(crate) repeat: folder_profile::Repeat,
    /// Where the servers keep their data, unless it is the default.
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) isolation: Isolation,
    /// What the record says about a run of the library.
    pub(crate) notes: Vec<Warning>,
    pub(crate) user_code: UserCode,
    /// Present if this machine runs the whole command of a runner.
    pub(crate) whereabouts: Option<placement::Whereabouts>,
}

/// A complete load, its subjects, and what is asked about them.
#[derive(Clone, Debug)]
pub(crate) struct Point {
    /// One for each axis.
    pub(crate) values: Vec<String>,
    pub(crate) profile: Profile,
    pub(crate) subjects: Vec<SubjectRequest>,
    /// Each subject that a swept key does not reach, with that key.
    pub(crate) ignored_keys: Vec<(String, String)>,
    pub(crate) objective: Option<Objective>,
    /// The search for the highest rate at which the objective still holds. Its time limit is that of one subject.
    pub(crate) headroom: Option<CapacityTask>,
    pub(crate) curve: Option<curve::CurveTask>,
    /// The subjects that get a long trial, with its length.
    pub(crate) holds: Vec<(String, Duration)>,
    /// The command line that repeats this point alone.
    pub(crate) command: String,
}

impl Experiment {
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

    /// The command lines that repeat it and each of its points.
    pub(crate) fn command_lines(&self) -> impl Iterator<Item = &String> {
        [&self.command].into_iter().chain(self.points.iter().map(|point| &point.command))
    }

    pub(crate) fn set_command_lines(&mut self, lines: Vec<String>) {
        let own = [&mut self.command].into_iter().chain(self.points.iter_mut().map(|it| &mut it.command));
        own.zip(lines).for_each(|(own, line)| *own = line);
    }
}

impl Point {
    /// Whether a curve, a search or a hold sends more than the profile's own trials.
    fn has_more_trials(&self, task: &Task) -> bool {
        self.curve.is_some()
            || self.headroom.is_some()
            || !self.holds.is_empty()
            || !matches!(task, Task::Rounds)
    }

    /// A load about which nothing is asked yet.
    pub(crate) fn new(profile: Profile, subjects: Vec<SubjectRequest>) -> Self {
        Self {
            values: Vec::new(),
            profile,
            subjects,
            ignored_keys: Vec::new(),
            objective: None,
            headroom: None,
            curve: None,
            holds: Vec::new(),
            command: String::new(),
        }
    }

    /// Whether a run with a curve needs more than three rounds of `auto`. They do not serve a ranking, which the curve
    /// gives for every rate. They do serve a limit, and the small change between two variants of a backend.
    pub(crate) fn wants_all_rounds(&self, gates: &Gates) -> bool {
        let is_variant = |(at, subject): (usize, &SubjectRequest)| {
            self.subjects[..at].iter().any(|other| other.backend == subject.backend)
        };
        self.profile.trials != Profile::AUTO_TRIALS
            || self.objective.is_some()
            || !gates.is_empty()
            || self.subjects.iter().enumerate().any(is_variant)
    }

    /// The phase that a hold prolongs.
    pub(crate) fn held_phase(&self) -> Option<&Phase> {
        probe::held_phase(self)
    }

    /// Another load for some of the subjects.
    pub(crate) fn follow_up(&self, profile: Profile, names: &[&str]) -> Self {
        let subjects = self.subjects.iter().filter(|it| names.contains(&it.name.as_str())).cloned().collect();
        Self { command: self.command.clone(), ..Self::new(profile, subjects) }
    }
}

/// Time allowed beyond the planned duration, for connecting, overrun, catching up, draining and closing.
const SLACK: Duration = Duration::from_secs(120);
/// More clients get further time. The trial itself gives up if no client connects for half a minute.
const CLIENTS_WITHIN_SLACK: u32 = 64;
const SLACK_FOR_CLIENT: Duration = Duration::from_millis(500);

/// How long a trial may take before it is killed.
pub(crate) fn time_limit(profile: &Profile) -> Duration {
    let workload = &profile.workload;
    let of_topic =
        u32::from(workload.producers) + u32::from(workload.consumers) * u32::from(workload.reading_groups());
    let clients = (of_topic * u32::from(workload.topics)).saturating_sub(CLIENTS_WITHIN_SLACK);
    profile.planned_duration() * 2 + profile.drain_deadline.0 * 2 + SLACK + SLACK_FOR_CLIENT * clients
}

/// Quotes `text` as one shell word, for the command that repeats a run.
pub(crate) fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./,:=@%+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// A class as flags and profiles spell it.
fn class_name(class: Durability) -> &'static str {
    match class {
        Durability::Volatile => "volatile",
        Durability::ProcessCrash => "process-crash",
        Durability::PowerLoss => "power-loss",
        Durability::NodeLoss => "node-loss",
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn arguments_of_the_repeat_command_are_quoted_where_needed() {
        assert_eq!(quoted("reports/runs/latest"), "reports/runs/latest");
        assert_eq!(quoted("my load.toml"), "'my load.toml'");
        assert_eq!(quoted("*.delivery.lost == 0"), "'*.delivery.lost == 0'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
        assert_eq!(quoted(""), "''");
    }
}
