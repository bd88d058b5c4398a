//! `queuebench capacity`: finds the highest rate that meets an objective.

use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{BackendName, SubjectRequest};
use queuebench_harness::units::{Rate, Span};
use queuebench_queue::Durability;
use queuebench_reports::gate::Slo;

use super::command_line::flag;
use super::compare::{backends_flag, subjects_for};
use super::curve::{CurveTask, check_length_of_services};
use super::draft::Draft;
use super::load::LoadOptions;
use super::point::Task;
use super::probe::{CapacityTask, per_second};
use super::question::{QuestionOptions, check_metrics};
use super::usage::{Remarks, Usage};
use super::{folder_profile, systems};
use crate::capacity::{Bounds, PRECISION_PERCENT};

/// The trials that confirm a rate, unless `--trials` gives their number.
const CONFIRMATIONS: u32 = 3;
/// The first rate and the least length of a trial, for any subject but a service.
const FROM_PER_S: f64 = 1_000.0;
const STEP: Span = Span(Duration::from_secs(3));

/// How a search chooses its rates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SearchOptions {
    /// `None` leaves it to the kind of subject, as for `step`.
    pub(crate) from: Option<Rate>,
    pub(crate) to: Rate,
    pub(crate) growth: f64,
    pub(crate) step: Option<Span>,
    pub(crate) limit: Span,
}

impl Default for SearchOptions {
    fn default() -> Self {
        Self {
            from: None,
            to: "2M/s".parse().expect("a rate"),
            growth: 2.0,
            step: None,
            limit: Span(Duration::from_secs(15 * 60)),
        }
    }
}

impl SearchOptions {
    /// Refuses a search without an objective, with options that it cannot honour, or with a bound out of range.
    /// `has_own_faults` says that a load test injects faults with functions of its own.
    pub(super) fn check(
        &self,
        question: &QuestionOptions,
        load: &LoadOptions,
        has_own_faults: bool,
    ) -> Result<(), Usage> {
        let Self { from, to, growth, .. } = *self;
        let step = self.given_step(load).unwrap_or(STEP);
        Usage::check(|names| {
            let problem = if question.slo.is_empty() {
                format!("a capacity search needs an objective: give {}", names.slo)
            } else if load.has("rate") {
                format!("{}: a capacity search chooses its own rates", names.rate)
            } else if question.headroom.is_some() {
                format!("--headroom: a capacity search ends at {}", names.to)
            } else if !load.faults.is_empty() || has_own_faults {
                format!("{}: a capacity search injects no faults; see `compare queues`", names.faults)
            } else if load.upgrade_to.is_some() {
                "--upgrade-to: a capacity search injects no faults; see `compare queues`".to_owned()
            } else if let Some(from) = from.filter(|from| *from > to) {
                format!("{} must not be over {}: the search would begin at {from}", names.from, names.to)
            } else if !(1.1..=100.0).contains(&growth) {
                "--growth must be 1.1 to 100".to_owned()
            } else if step.0.as_millis() < 100 || step.0.as_secs() > 3_600 {
                "--step must be 100ms to 1h".to_owned()
            } else {
                return None;
            };
            Some(problem)
        })
    }

    /// Returns the least length of each trial's measured phase, if the user has chosen it. `--duration` is another name for
    /// `--step`, and wins.
    fn given_step(&self, load: &LoadOptions) -> Option<Span> {
        load.value("duration").or(self.step)
    }

    /// Returns the first rate. A service acts on each message and may finish only a few, so it begins where its curve would.
    fn first_rate(&self, profile: &Profile, subjects: &[SubjectRequest]) -> Rate {
        let has_service = subjects.iter().any(|subject| subject.backend.is_service());
        let usual_per_s = match CurveTask::for_profile(profile) {
            Some(curve) if has_service => curve.first_per_s,
            _ => FROM_PER_S,
        };
        self.from.unwrap_or(Rate::per_second(usual_per_s.min(self.to.get())))
    }

    /// Chooses the subjects of a search with the profile's messages, and words the commands that repeat the search.
    /// `name` is the profile's name if the user gave one.
    pub(super) fn draft(
        &self,
        question: &mut QuestionOptions,
        backends: &[BackendName],
        name: Option<&str>,
        profile: Profile,
        load: &LoadOptions,
        durability: Option<Durability>,
    ) -> Result<Draft, Usage> {
        let subjects = if backends.is_empty() {
            systems::subjects_of(&profile, durability)?
        } else {
            subjects_for(backends, &profile, durability)?
        };
        let from = self.first_rate(&profile, &subjects);
        let step = self.given_step(load).or(check_length_of_services(&subjects).map(Span)).unwrap_or(STEP);
        if self.limit < step {
            return Err(Usage::new(format!("--limit must be at least one --step, which is {step}")));
        }
        let precision = question.precision.unwrap_or(PRECISION_PERCENT);
        // The objective moves into the search, so that it does not also ask for a verdict or for headroom.
        let mut slo = std::mem::take(&mut question.slo);
        // Where nothing consumes, a bare percentile like `p99` is made to mean the response time.
        systems::fit_objective(&mut slo, &subjects, load.value("groups").unwrap_or(profile.workload.groups));

        let mut start = "capacity".to_owned();
        for condition in &slo {
            start += &flag("slo", &condition.to_string());
        }
        start += &backends_flag(backends);
        start += &format!(" --precision {precision}");
        Ok(Draft {
            compared: "capacity",
            subjects,
            profile,
            task: Task::Capacity(self.task(slo, from, step, precision, load)),
            command: start.clone() + &self.words(name, from, step, load),
            folder_command: start + &self.words(Some(folder_profile::FILE), from, step, load),
        })
    }

    fn task(
        &self,
        slo: Vec<Slo>,
        from: Rate,
        step: Span,
        precision: f64,
        load: &LoadOptions,
    ) -> CapacityTask {
        let bounds = Bounds {
            from_per_s: from.get(),
            to_per_s: self.to.get(),
            growth: self.growth,
            precision: precision / 100.0,
            // `--trials auto` does not parse as a number, so it gets the default too.
            confirmations: load.value("trials").unwrap_or(CONFIRMATIONS),
        };
        CapacityTask { slo, bounds, step: step.0, time_limit: self.limit.0 }
    }

    /// Returns the search's flags for a command that repeats it. Defaults are spelled out, since a later release may
    /// change them.
    fn words(&self, profile: Option<&str>, from: Rate, step: Span, load: &LoadOptions) -> String {
        let Self { to, growth, limit, .. } = self;
        let mut words = format!(" --from {from} --to {to} --growth {growth} --limit {limit}");
        if let Some(profile) = profile {
            words += &flag("profile", profile);
        }
        if !load.has("duration") {
            words += &format!(" --step {step}");
        }
        if let Some(trials) = load.get("trials") {
            words += &flag("trials", &trials.text);
        }
        words
    }
}

/// Refuses the faults, events and gates of a user's profile, since a search would pass without them.
pub(super) fn refuse_what_a_search_leaves_out(profile: &Profile) -> Result<(), Usage> {
    let (what, way_out) = if profile.has_faults() || !profile.consumer_events().is_empty() {
        ("faults or events", "take them out")
    } else if !profile.gates.is_empty() {
        ("gates", "take them out, and give the limits of the search with --slo")
    } else {
        return Ok(());
    };
    Err(Usage::new(format!(
        "profile {} has {what} for its own phases, which a capacity search does not run; {way_out}",
        profile.name
    )))
}

/// Removes the profile's faults and consumer events, and tells the user. They are timed for the profile's phases, and a
/// search has phases of its own.
pub(super) fn leave_out_timeline(profile: &mut Profile, remarks: Remarks<'_>) {
    if profile.has_faults() || !profile.consumer_events().is_empty() {
        remarks.say(&format!("note: a search leaves out the faults and events of profile {}", profile.name));
        profile.clear_timeline();
    }
}

/// Tells the user how each condition of the objective was understood, since the kind of latency and the unit may be
/// left out. Warns of a condition that is probably a slip.
pub(super) fn say_how_read(objective: &[Slo], remarks: Remarks<'_>) {
    for slo in objective {
        remarks.say(&format!("objective: {}", slo.words()));
        // A limit that only a bad figure meets probably has `<` and `>` mixed up.
        if let Some(warning) = slo.wrong_way() {
            remarks.warn(&format!("the objective {warning}"));
        }
        // A bare 10 is easily meant as milliseconds.
        if let Some(unit) = slo.assumed_unit() {
            remarks.warn(&format!("--slo '{slo}' has no unit and is read as '{slo}{unit}'"));
        }
    }
}

/// Lowers the search's range to the rate that the consumers' workers can finish. Refuses an objective on a metric that
/// this load does not measure.
pub(super) fn fit(search: &mut CapacityTask, profile: &Profile, remarks: Remarks<'_>) -> Result<(), Usage> {
    // No queue carries more than its workers finish, and the backlog of such a trial would take long to drain.
    if let Some(limit) = super::workloads::worker_limit_per_s(profile)?
        && limit < search.bounds.to_per_s
    {
        search.bounds.to_per_s = limit.max(1.0);
        search.bounds.from_per_s = search.bounds.from_per_s.min(search.bounds.to_per_s);
        remarks.say(&format!("the workers finish at most {}, so the search ends there", per_second(limit)));
    }
    profile.each_workload().iter().try_for_each(|own| check_metrics(&search.slo, own))
}
