//! A point: one complete load with its subjects (the systems under test). A sweep has several points, and any other run
//! has one.

use std::time::Duration;

use queuebench_harness::profile::{Consumers, Model, Phase, Profile, RateShape};
use queuebench_harness::subject::SubjectRequest;
use queuebench_reports::objective::Objective;

use super::curve::CurveTask;
use super::gates::Gates;
use super::probe::CapacityTask;

/// Time allowed beyond the planned duration, for connecting, overrun, catching up, draining and closing.
const SLACK: Duration = Duration::from_secs(120);
/// Each client beyond this number adds `SLACK_FOR_CLIENT`. The trial itself gives up if none connects for half a
/// minute.
const CLIENTS_WITHIN_SLACK: u32 = 64;
const SLACK_FOR_CLIENT: Duration = Duration::from_millis(500);

/// What is done with the subjects.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// The profile's trials, round by round.
    Rounds,
    /// A search for the highest rate that holds an objective.
    Capacity(CapacityTask),
}

impl Task {
    pub(super) fn is_rounds(&self) -> bool {
        matches!(self, Self::Rounds)
    }
}

/// A complete load, its subjects, and what is asked about them.
#[derive(Clone, Debug)]
pub(crate) struct Point {
    /// One for each axis.
    pub(crate) values: Vec<String>,
    pub(crate) profile: Profile,
    pub(crate) subjects: Vec<SubjectRequest>,
    /// Each subject that the run skips because it cannot do all that is asked, with the reason.
    pub(crate) unable: Vec<(String, String)>,
    /// Each subject that a swept key does not reach, with that key.
    pub(crate) ignored_keys: Vec<(String, String)>,
    /// Whether a default like `--partitions` has followed from a swept value. A sweep over a profile would not give this load.
    pub(crate) has_own_defaults: bool,
    pub(crate) objective: Option<Objective>,
    /// In its place, that of each of several workloads.
    pub(crate) objectives_of_workloads: Vec<Option<Objective>>,
    /// The search for the highest rate at which the objective still holds. Its time limit is that of one subject.
    pub(crate) headroom: Option<CapacityTask>,
    pub(crate) curve: Option<CurveTask>,
    /// The subjects that get a soak test, with its length.
    pub(crate) holds: Vec<(String, Duration)>,
    /// The command line that repeats this point alone.
    pub(crate) command: String,
}

impl Point {
    /// Makes a point that has no objective, curve, search or soak test yet.
    pub(crate) fn new(profile: Profile, subjects: Vec<SubjectRequest>) -> Self {
        Self {
            values: Vec::new(),
            profile,
            subjects,
            unable: Vec::new(),
            ignored_keys: Vec::new(),
            has_own_defaults: false,
            objective: None,
            objectives_of_workloads: Vec::new(),
            headroom: None,
            curve: None,
            holds: Vec::new(),
            command: String::new(),
        }
    }

    /// Why the run skips the subject; `None` if it can do all that is asked.
    pub(crate) fn obstacle(&self, subject: &SubjectRequest) -> Option<&str> {
        self.unable.iter().find(|(name, _)| *name == subject.name).map(|(_, reason)| reason.as_str())
    }

    /// Whether a curve, a search or a soak test sends more than the profile's own trials.
    pub(super) fn has_more_trials(&self, task: &Task) -> bool {
        self.curve.is_some() || self.headroom.is_some() || !self.holds.is_empty() || !task.is_rounds()
    }

    /// Whether a run with a curve should go on after the first three rounds. With `auto` trials it need not do so to
    /// rank the subjects, since the curve ranks them at every rate. It does for a fixed number of trials, to judge an
    /// objective or a gate, and to show the small difference between two variants of a backend.
    pub(crate) fn wants_all_rounds(&self, gates: &Gates) -> bool {
        self.profile.trials != Profile::AUTO_TRIALS
            || self.objective.is_some()
            || !gates.is_empty()
            || self.has_variants_of_a_backend()
    }

    fn has_variants_of_a_backend(&self) -> bool {
        for (index, subject) in self.subjects.iter().enumerate() {
            if self.subjects[..index].iter().any(|earlier| earlier.backend == subject.backend) {
                return true;
            }
        }
        false
    }

    /// Returns the phase that a soak test prolongs: the objective's, else a closed one, else the one with the highest
    /// rate. Of equal phases it takes the first. Returns `None` if no measured phase sends.
    pub(crate) fn held_phase(&self) -> Option<&Phase> {
        let candidates = self.profile.phases.iter().filter(|phase| phase.measured && !phase.only_consumes());
        // `max_by_key` takes the last of equals.
        candidates.rev().max_by_key(|phase| self.rank_for_hold(phase))
    }

    fn rank_for_hold(&self, phase: &Phase) -> HoldRank {
        let rate_per_s = match phase.rate {
            Some(RateShape::Constant(rate)) => rate.get(),
            _ => 0.0,
        };
        HoldRank {
            is_judged: self.objective.as_ref().is_some_and(|objective| objective.phase == phase.name),
            has_consumers: phase.consumers == Consumers::Running,
            is_closed: phase.model == Model::Closed,
            store_clients: if phase.operation.is_some() { phase.in_flight } else { None },
            rate_bits: rate_per_s.to_bits(),
            duration: phase.duration.0,
        }
    }

    /// Makes a point that sends another `profile` to the subjects with these `names`, and keeps this point's command.
    pub(crate) fn follow_up(&self, profile: Profile, names: &[&str]) -> Self {
        let subjects = self.subjects.iter().filter(|subject| names.contains(&subject.name.as_str()));
        Self { command: self.command.clone(), ..Self::new(profile, subjects.cloned().collect()) }
    }
}

/// How well a phase suits a soak test. An earlier field outweighs all later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HoldRank {
    is_judged: bool,
    has_consumers: bool,
    is_closed: bool,
    /// A store's table shows the closed phase with the most clients.
    store_clients: Option<u32>,
    /// Positive numbers are in the order of their bits.
    rate_bits: u64,
    duration: Duration,
}

/// Returns how long a trial may take before it is killed: twice its planned time and drain deadline, and some slack
/// that grows with the number of clients.
pub(crate) fn time_limit(profile: &Profile) -> Duration {
    let workload = &profile.workload;
    let consumers = u32::from(workload.consumers) * u32::from(workload.reading_groups());
    let clients = (u32::from(workload.producers) + consumers) * u32::from(workload.topics);
    let further_clients = clients.saturating_sub(CLIENTS_WITHIN_SLACK);
    profile.planned_duration() * 2 + profile.drain_deadline.0 * 2 + SLACK + SLACK_FOR_CLIENT * further_clients
}
