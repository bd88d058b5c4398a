//! What is asked about a load: its objective (`--slo`), its curve (figures at rising rates), its soak test (a *hold*),
//! and its headroom (the highest rate that still meets the objective). This module refuses what cannot work before
//! anything starts.

use std::time::Duration;

use queuebench_harness::profile::{Phase, Profile, Work};
use queuebench_harness::units::Span;
use queuebench_model::Metric;
use queuebench_reports::gate::Slo;
use queuebench_reports::objective::Objective;

use super::curve::{CurveTask, check_length_of_services};
use super::load::LoadOptions;
use super::point::{Point, Task};
use super::probe::{CapacityTask, hold_profile};
use super::servers::Sources;
use super::usage::{Remarks, Usage};
use super::workers::{constant_rate, highest_limit_per_s};
use crate::capacity::{Bounds, PRECISION_PERCENT, round_rate};

const HEADROOM_DEFAULT: f64 = 10.0;
const HEADROOM_PRECISION: f64 = 0.2;
/// The search for one subject's headroom may take as long as this many of its trials, or twice that for a finer precision.
const HEADROOM_TRIALS: u32 = 16;
const HEADROOM_STEP_MAX: Duration = Duration::from_secs(60);
/// Starting a trial's process, and creating and removing its queue.
pub(super) const TRIAL_OVERHEAD: Duration = Duration::from_secs(1);
const HOLD_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The search for headroom ends at this share of what the workers can finish. Above it, it would measure the workers.
const WORKERS_BUSY_MAX: f64 = 0.9;

/// Each option has the meaning of the flag of the same name. `None` leaves it to the default.
#[derive(Debug, Default)]
pub(crate) struct QuestionOptions {
    pub(crate) slo: Vec<Slo>,
    pub(crate) headroom: Option<f64>,
    pub(crate) hold: Option<Span>,
    pub(crate) curve: Option<bool>,
    /// In percent.
    pub(crate) precision: Option<f64>,
}

impl QuestionOptions {
    /// Turns on `--curve` and `--hold` if the profile has the key `hold_highest_rate`, unless the user gave a rate, an
    /// objective or a sweep, or turned the curve off.
    pub(super) fn follow_profile(&mut self, profile: &Profile, load: &LoadOptions) {
        let Some(length) = profile.hold_highest_rate else { return };
        let has_own_question = load.has("rate") || !self.slo.is_empty() || !load.sweep.is_empty();
        if has_own_question || self.curve == Some(false) {
            return;
        }
        self.curve = Some(true);
        self.hold = self.hold.or(load.value("duration")).or(Some(length));
    }
}

/// What a run asks about each of its points.
pub(super) struct Questions<'a> {
    pub(super) options: &'a QuestionOptions,
    pub(super) task: &'a Task,
    pub(super) load: &'a LoadOptions,
    pub(super) sources: &'a Sources,
    /// Whether the command line compares queues or pipelines on this machine, under the default profile.
    pub(super) is_main_job: bool,
}

impl Questions<'_> {
    /// Gives the point its objective, curve, soak tests and search for headroom. `label` names the point's swept
    /// values, and is empty without a sweep.
    pub(super) fn ask(&self, point: &mut Point, label: &str, remarks: Remarks<'_>) -> Result<(), Usage> {
        point.objective = objective(&self.options.slo, &point.profile)?;
        if self.task.is_rounds()
            && let Err(reason) = check_arithmetic(&self.options.slo, &point.profile)
        {
            // The workers cannot carry the load or meet the objective. A sweep may cross that limit, so it only warns.
            if !label.is_empty() {
                remarks.warn(&format!("at {label}, {reason}"));
            } else if self.load.has("rate") || point.objective.is_some() {
                return Err(reason);
            } else {
                // A profile may overload its workers on purpose.
                remarks.say(&format!("note: {reason}"));
            }
        }
        if self.wants_curve(point)? {
            let curve = CurveTask::for_profile(&point.profile);
            let precision = self.precision(point);
            point.curve = curve.map(|curve| curve.fit_to_services(&point.subjects).with_precision(precision));
        }
        point.holds = self.holds(point)?;
        point.headroom = self.headroom(point, remarks)?;
        let searches = !self.task.is_rounds() || point.curve.is_some() || point.headroom.is_some();
        if self.options.precision.is_some() && !searches {
            return Err(Usage::new("--precision has no effect without --curve or --headroom"));
        }
        Ok(())
    }

    /// The share within which a curve and the headroom locate the highest rate. `None` leaves it to each of them. A service
    /// gets that of `capacity`, so that all three agree on it.
    fn precision(&self, point: &Point) -> Option<f64> {
        let has_service = point.subjects.iter().any(|subject| subject.backend.is_service());
        let percent = self.options.precision.or(has_service.then_some(PRECISION_PERCENT))?;
        Some(percent / 100.0)
    }

    /// Whether the point gets a curve. Without a flag for that, it does only in a default comparison in which the user
    /// chose no rate, length, work, objective, faults or shards, and the run starts all servers itself. Fails if
    /// `--curve` asks for a curve that the run cannot have.
    fn wants_curve(&self, Point { profile, subjects, .. }: &Point) -> Result<bool, Usage> {
        match self.options.curve {
            Some(true) => self.check_curve(profile).map(|()| true),
            Some(false) => Ok(false),
            None => {
                let has_own_load =
                    ["rate", "duration", "work", "trials", "budget"].iter().any(|key| self.load.has(key));
                let has_own_question = !self.options.slo.is_empty() || profile.has_faults();
                let has_foreign_server = subjects.iter().any(|subject| self.sources.is_foreign(subject));
                let is_left_to_us = !has_own_load && !has_own_question && profile.shards == 1;
                Ok(self.is_main_job
                    && is_left_to_us
                    && !has_foreign_server
                    && self.check_curve(profile).is_ok())
            }
        }
    }

    /// Refuses a curve in a run that cannot have one.
    fn check_curve(&self, profile: &Profile) -> Result<(), Usage> {
        Usage::check(|names| {
            let other = if !self.load.sweep.is_empty() {
                format!("{}; `--sweep rate=…` draws the same chart", names.sweep)
            } else if !self.task.is_rounds() {
                "a capacity search, which draws the same chart".to_owned()
            } else if !profile.users.is_empty() {
                "a load of users, which has no rate".to_owned()
            } else {
                return None;
            };
            Some(format!("--curve cannot be combined with {other}"))
        })
    }

    /// Returns the name of each subject that gets a soak test, with the test's length. `--hold 0s` means none.
    fn holds(&self, point: &Point) -> Result<Vec<(String, Duration)>, Usage> {
        let Some(phase) = point.held_phase() else { return Ok(Vec::new()) };
        match self.options.hold {
            None => Ok(self.default_holds(point, phase)),
            Some(Span(length)) if length.is_zero() => Ok(Vec::new()),
            Some(Span(length)) => {
                check_hold(&point.profile, phase, length)?;
                Ok(point.subjects.iter().map(|subject| (subject.name.clone(), length)).collect())
            }
        }
    }

    /// Chooses the soak tests of a run without `--hold`. A verdict on an objective should cover a server's slow cycle,
    /// such as its checkpoint. So a subject whose trials are shorter than that cycle gets a soak test as long as the
    /// cycle, unless its server runs already and may be in use by others.
    fn default_holds(&self, point: &Point, phase: &Phase) -> Vec<(String, Duration)> {
        if self.load.has_own_length() || !point.profile.users.is_empty() {
            return Vec::new();
        }
        let trial_length = match self.task {
            Task::Capacity(search) => search.step,
            Task::Rounds if point.objective.is_some() => phase.duration.0,
            Task::Rounds => return Vec::new(),
        };
        let mut holds = Vec::new();
        for subject in &point.subjects {
            let cycles = subject.backend.server_kinds().iter().map(|server| server.slow_cycle());
            let cycle = cycles.max().unwrap_or_default();
            if trial_length < cycle && !self.sources.is_foreign(subject) {
                holds.push((subject.name.clone(), cycle));
            }
        }
        holds
    }

    /// Plans the search for the highest rate at which the objective still holds. Returns `None` if the point gets no
    /// such search. Fails if `--headroom` asks for one that the run cannot have.
    fn headroom(&self, point: &Point, remarks: Remarks<'_>) -> Result<Option<CapacityTask>, Usage> {
        if self.options.slo.is_empty() {
            return Ok(None);
        }
        let Some((phase, rate_per_s)) = heaviest_steady_phase(&point.profile) else { return Ok(None) };
        let asked = self.options.headroom;
        if let Err(conflict) = self.check_headroom(&point.profile) {
            let is_asked_for = asked.is_some_and(|factor| factor > 1.0);
            return if is_asked_for { Err(conflict) } else { Ok(None) };
        }
        if asked.is_none()
            && let Some(foreign) = point.subjects.iter().find(|subject| self.sources.is_foreign(subject))
        {
            remarks.say(&format!(
                "the server of {} was not started by this run, so it gets no higher rate; --headroom 10 searches up to 10 times the rate",
                foreign.name
            ));
            return Ok(None);
        }
        let asked_per_s = rate_per_s * asked.unwrap_or(HEADROOM_DEFAULT);
        // The search ends before the workers are saturated, or it would measure them and not the queue.
        let to_per_s = asked_per_s.min(busy_rate_per_s(&point.profile, phase).unwrap_or(f64::MAX));
        // No rate is left to try: a search goes only above the load's own rate, and not below 1/s.
        if to_per_s <= rate_per_s.max(1.0) {
            return Ok(None);
        }
        let bounds = Bounds {
            from_per_s: (rate_per_s * 2.0).clamp(1.0, to_per_s),
            to_per_s,
            growth: 2.0,
            precision: self.precision(point).unwrap_or(HEADROOM_PRECISION),
            // A soak test confirms a rate better than more short trials do.
            confirmations: if point.holds.is_empty() { point.profile.trials.min(3) } else { 1 },
        };
        let least = check_length_of_services(&point.subjects).unwrap_or_default();
        let step = phase.duration.0.clamp(least, HEADROOM_STEP_MAX);
        let trials =
            if bounds.precision < HEADROOM_PRECISION { 2 * HEADROOM_TRIALS } else { HEADROOM_TRIALS };
        let time_limit = (step + TRIAL_OVERHEAD) * trials;
        Ok(Some(CapacityTask { slo: self.options.slo.clone(), bounds, step, time_limit }))
    }

    /// Refuses a search for headroom in a run that cannot have one.
    fn check_headroom(&self, profile: &Profile) -> Result<(), Usage> {
        if !self.load.sweep.is_empty() {
            return Err(Usage::naming(|names| {
                format!("--headroom cannot be combined with {}; sweep the rate instead", names.sweep)
            }));
        }
        if profile.has_faults() || !profile.users.is_empty() {
            return Err(Usage::new(
                "--headroom cannot be combined with faults or users, which a search leaves out",
            ));
        }
        Ok(())
    }
}

/// Returns the rate that keeps the workers of this phase nearly busy, or `None` if the consumers spend no time on a
/// message.
fn busy_rate_per_s(profile: &Profile, phase: &Phase) -> Option<f64> {
    let mut settled = profile.clone();
    settled.settle_in(&phase.name);
    Some(round_rate(settled.worker_limit_per_s()? * WORKERS_BUSY_MAX))
}

/// Refuses a soak test of this `length` that cannot run.
fn check_hold(profile: &Profile, phase: &Phase, length: Duration) -> Result<(), Usage> {
    if !profile.users.is_empty() {
        return Err(Usage::naming(|names| {
            format!("{} cannot prolong a load of users; see `compare pipeline --soak`", names.hold)
        }));
    }
    if !(1..=HOLD_MAX.as_secs()).contains(&length.as_secs()) {
        return Err(Usage::naming(|names| format!("{} must be 1s to 24h, or 0s for none", names.hold)));
    }
    let checked = hold_profile(profile, phase, None, length).check();
    checked.map_err(|error| Usage::naming(|names| format!("{}: {error}", names.hold)))
}

/// Refuses a condition on a metric that this load never has.
pub(super) fn check_metrics(conditions: &[Slo], profile: &Profile) -> Result<(), Usage> {
    for slo in conditions {
        let need = match slo.metric() {
            Metric::WaitingP50 | Metric::WaitingP99 if profile.consumer.is_none() => {
                "--work or a [consumer] table"
            }
            Metric::Recovery if !profile.has_faults() => "a fault",
            Metric::FaultP95 if !profile.has_faults() => "a slow link or disk",
            _ => continue,
        };
        return Err(Usage::naming(|names| {
            format!("{} '{slo}': {} is measured only with {need}", names.slo, slo.metric().title())
        }));
    }
    Ok(())
}

/// Ties the conditions of `--slo` to the phase in which they are judged: the one with the highest constant rate, or
/// else the one with the highest peak. Returns `None` if there are no conditions.
pub(super) fn objective(conditions: &[Slo], profile: &Profile) -> Result<Option<Objective>, Usage> {
    if conditions.is_empty() {
        return Ok(None);
    }
    check_metrics(conditions, profile)?;
    let Some((phase, rate_per_s)) =
        heaviest_steady_phase(profile).or_else(|| phase_with_highest_peak(profile))
    else {
        let load = match profile.workload_name() {
            Some(name) => format!("workload {name}"),
            None => format!("profile {}", profile.name),
        };
        return Err(Usage::naming(|names| {
            format!(
                "{} needs a measured open phase with a planned rate, and {load} has none; see {}",
                names.slo, names.gate
            )
        }));
    };
    Ok(Some(Objective {
        conditions: conditions.to_vec(),
        phase: phase.name.clone(),
        rate_per_s,
        worker_limit_per_s: highest_limit_per_s(profile),
    }))
}

/// Returns the measured open phase with the highest constant rate, and that rate per second. Of two phases with the
/// same rate it takes the longer.
fn heaviest_steady_phase(profile: &Profile) -> Option<(&Phase, f64)> {
    let measured = profile.phases.iter().filter(|phase| phase.measured);
    let steady = measured.filter_map(|phase| Some((phase, constant_rate(phase)?)));
    steady.filter(|(_, rate)| *rate > 0.0).max_by(|(one, one_rate), (other, other_rate)| {
        one_rate.total_cmp(other_rate).then(one.duration.0.cmp(&other.duration.0))
    })
}

/// The measured phase that reaches the highest rate, and that rate.
fn phase_with_highest_peak(profile: &Profile) -> Option<(&Phase, f64)> {
    let sending = profile.phases.iter().filter(|phase| phase.measured && !phase.only_consumes());
    let peaks = sending.filter_map(|phase| Some((phase, phase.rate.as_ref()?.peak_per_s()?)));
    peaks.max_by(|(_, one), (_, other)| one.total_cmp(other))
}

/// Refuses a load that its workers cannot finish, and an objective that the work alone would miss.
fn check_arithmetic(conditions: &[Slo], profile: &Profile) -> Result<(), Usage> {
    let Some((phase, rate_per_s)) = heaviest_steady_phase(profile) else { return Ok(()) };
    let Some(limit_per_s) = highest_limit_per_s(profile) else { return Ok(()) };
    let Some(consumer) = &profile.consumer else { return Ok(()) };
    let work = Span(consumer.work.mean());
    // The margin absorbs the rounding of a load that fits exactly.
    let utilisation = rate_per_s / limit_per_s * (1.0 - 1e-9);
    if utilisation > 1.0 {
        let consumers = profile.most_consumers();
        let needed = (f64::from(consumers) * utilisation).ceil();
        let attempts = consumer.mean_attempts();
        let retries =
            if attempts > 1.0 { format!(" and {attempts:.2} attempts for a message") } else { String::new() };
        let shards =
            if profile.shards > 1 { format!(" in each of {} shards", profile.shards) } else { String::new() };
        return Err(Usage::naming(|names| {
            format!(
                "no queue could carry {}/s in phase {}: with {work} of work{retries} it takes at least {needed} consumers{shards}, and \
                 {consumers} can finish only {}/s; raise {} or --concurrency, with some to spare",
                to_hundredths(rate_per_s),
                phase.name,
                to_hundredths(limit_per_s),
                names.consumers
            )
        }));
    }
    let work_us = work.0.as_secs_f64() * 1e6;
    let is_work_fixed = consumer.work == Work::fixed(work);
    match conditions.iter().find(|slo| slo.metric().is_end_to_end() && slo.limit() <= work_us) {
        // If the work varies, some messages take less than its mean, so the limit may still be met.
        Some(slo) if is_work_fixed => Err(Usage::naming(|names| {
            format!("no queue could meet {} '{slo}': end to end includes the {work} of work", names.slo)
        })),
        _ => Ok(()),
    }
}

fn to_hundredths(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}
