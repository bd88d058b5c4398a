//! Turns `--sweep`, `--slo` and the flags of a load into the run's question. Before anything starts, it says what cannot
//! work and how long the rest takes.

use std::time::Duration;

use queuebench_reports::objective::Objective;
use queuebench_reports::statistics::Metric;
use queuebench_reports::sweep::label;

use super::compare::external_server;
use super::{RunOptions, Usage, capacity, say, sweep, warn};
use crate::capacity::Bounds;
use crate::profile::{Model, Phase, Profile, RateShape, Work};
use crate::run::{CapacityTask, Gates, Question, Task};
use crate::subject::{Deployment, SubjectRequest};
use crate::units::Span;

const HEADROOM_DEFAULT: f64 = 10.0;
/// The search for one subject's headroom may take as long as this many of its trials.
const HEADROOM_TRIALS: u32 = 16;
/// Starting a trial's process, and creating and removing its queue.
const TRIAL_OVERHEAD: Duration = Duration::from_secs(1);
/// The drain deadline grows up to this for the backlog of overloaded workers.
const DRAIN_MAX: Duration = Duration::from_secs(600);

/// Refuses the flags that a sweep cannot honour.
pub(super) fn check_flags(options: &RunOptions, gates: &Gates, task: &Task) -> Result<(), Usage> {
    let conflicts = [
        (!matches!(task, Task::Rounds), "a capacity search: see `compare queues`"),
        (
            options.trials == Some(Profile::AUTO_TRIALS),
            "--trials auto: every point gets the same number of trials",
        ),
        (options.budget.is_some(), "--budget: --trials sets its length"),
        (gates.baseline.is_some(), "--baseline: compare one point with `report RUN/points/N --baseline`"),
        (options.placement.is_remote(), "--on: it runs on this machine"),
    ];
    match conflicts.into_iter().find(|(is_given, _)| *is_given && !options.sweep.is_empty()) {
        Some((_, other)) => Err(Usage(format!("--sweep cannot be combined with {other}"))),
        None => Ok(()),
    }
}

pub(super) fn read(
    options: &RunOptions,
    profile: &Profile,
    subjects: &[SubjectRequest],
) -> Result<Question, Usage> {
    capacity::warn_of_assumed_units(&options.load.slo);
    let is_asked = options.load.rate.is_some() || !options.load.slo.is_empty();
    let mut question = Question {
        leaves_profile: is_asked || options.load.given().next().is_some() || !options.sweep.is_empty(),
        objective: objective(options, profile)?,
        ..Question::default()
    };
    if options.sweep.is_empty() {
        match impossibility(options, profile) {
            Some(reason) if is_asked => return Err(Usage(reason)),
            // A profile may overload its workers on purpose.
            Some(reason) => say(&format!("note: {reason}")),
            None => {}
        }
    }
    question.headroom = headroom(options, profile, subjects)?;
    if !options.sweep.is_empty() {
        let mut plan = sweep::plan(options, profile, subjects)?;
        for point in &mut plan.points {
            point.objective = objective(options, &point.profile)?;
            if let Some(reason) = impossibility(options, &point.profile) {
                warn(&format!("at {}, {reason}", label(&plan.axes, &point.values)));
            }
            if point.profile.drain_deadline == profile.drain_deadline {
                allow_for_backlog(&mut point.profile);
            }
        }
        question.sweep = Some(plan);
    }
    if question.leaves_profile && profile.trials != Profile::AUTO_TRIALS {
        say(&estimate(&question, profile, subjects));
    }
    Ok(question)
}

fn constant_rate(phase: &Phase) -> Option<f64> {
    match phase.rate {
        Some(RateShape::Constant(rate)) if phase.model == Model::Open => Some(rate.get()),
        _ => None,
    }
}

/// The measured phase with the highest constant rate, and that rate.
fn heaviest(profile: &Profile) -> Option<(&Phase, f64)> {
    let steady = profile
        .phases
        .iter()
        .filter_map(|phase| Some((phase, constant_rate(phase).filter(|_| phase.measured)?)));
    steady.max_by(|a, b| a.1.total_cmp(&b.1).then(a.0.duration.0.cmp(&b.0.duration.0)))
}

fn objective(options: &RunOptions, profile: &Profile) -> Result<Option<Objective>, Usage> {
    if options.load.slo.is_empty() {
        return Ok(None);
    }
    let (phase, rate_per_s) = heaviest(profile).ok_or_else(|| {
        Usage(format!(
            "--slo judges a measured phase with a constant rate, and profile {} has none; see --gate",
            profile.name
        ))
    })?;
    let (conditions, phase) = (options.load.slo.clone(), phase.name.clone());
    Ok(Some(Objective { conditions, phase, rate_per_s, worker_limit_per_s: worker_limit(profile) }))
}

/// The rate that keeps the workers of all shards busy; `None` if consumers do not work, or change during a trial.
fn worker_limit(profile: &Profile) -> Option<f64> {
    let mut steady = profile.clone();
    steady.clear_timeline();
    let limit = profile.worker_limit_per_s()? * f64::from(profile.shards);
    (steady.consumer() == profile.consumer()).then_some(limit)
}

/// Gives overloaded workers the time to finish. Without it, delivery could not be verified.
pub(super) fn allow_for_backlog(profile: &mut Profile) {
    profile.drain_deadline.0 = profile.drain_deadline.0.max((time_behind(profile) * 2).min(DRAIN_MAX));
}

/// Why arithmetic alone rules out the load or its objective.
fn impossibility(options: &RunOptions, profile: &Profile) -> Option<String> {
    let ((phase, rate), limit, work) =
        (heaviest(profile)?, worker_limit(profile)?, &profile.consumer()?.work);
    let (consumers, mean) = (profile.workload.consumers, Span(work.mean()));
    // The margin absorbs the rounding of a load that fits exactly.
    let load = rate / limit * (1.0 - 1e-9);
    if load > 1.0 {
        let needed = (f64::from(consumers) * load).ceil();
        let shown = |per_s: f64| (per_s * 100.0).round() / 100.0;
        return Some(format!(
            "no queue could carry {}/s in phase {}: with {mean} of work it takes at least {needed} consumers, and {consumers} can \
             finish only {}/s",
            shown(rate),
            phase.name,
            shown(limit)
        ));
    }
    let is_until_done =
        |metric| matches!(metric, Metric::EndToEndP50 | Metric::EndToEndP95 | Metric::EndToEndP99);
    let slo = options
        .load
        .slo
        .iter()
        .find(|slo| is_until_done(slo.metric()) && slo.limit() <= mean.0.as_secs_f64() * 1e6)?;
    (*work == Work::fixed(mean))
        .then(|| format!("no queue could meet --slo '{slo}': end to end includes the {mean} of work"))
}

/// How long the workers need after the last phase, at least.
fn time_behind(profile: &Profile) -> Duration {
    let Some(limit) = worker_limit(profile) else { return Duration::ZERO };
    let after = |behind: f64, phase: &Phase| {
        (behind + (constant_rate(phase).unwrap_or(limit) / limit - 1.0) * phase.duration.0.as_secs_f64())
            .max(0.0)
    };
    Duration::from_secs_f64(profile.phases.iter().fold(0.0, after).min(DRAIN_MAX.as_secs_f64()).ceil())
}

fn headroom(
    options: &RunOptions,
    profile: &Profile,
    subjects: &[SubjectRequest],
) -> Result<Option<CapacityTask>, Usage> {
    let (Some((phase, rate)), false) = (heaviest(profile), options.load.slo.is_empty()) else {
        return Ok(None);
    };
    let asked = options.load.headroom;
    let conflicts = [
        (!options.sweep.is_empty(), "--sweep; sweep the rate instead"),
        (options.placement.is_remote(), "--on; see `capacity --on`"),
        (
            !profile.faults.is_empty() || !profile.users.is_empty(),
            "faults or users, which a search leaves out",
        ),
    ];
    if let Some((_, other)) = conflicts.into_iter().find(|(is_given, _)| *is_given) {
        return if asked > Some(1.0) {
            Err(Usage(format!("--headroom cannot be combined with {other}")))
        } else {
            Ok(None)
        };
    }
    let is_foreign = |it: &&SubjectRequest| {
        let is_given = it.backend.servers().iter().any(|server| external_server(options, *server).is_some());
        is_given || it.backend.is_custom() || Deployment::of(it).at.is_some()
    };
    if let (None, Some(SubjectRequest { name, .. })) = (asked, subjects.iter().find(is_foreign)) {
        say(&format!(
            "the server of {name} is not ours, so it gets no higher rate; --headroom 10 searches up to 10 times the rate"
        ));
        return Ok(None);
    }
    let to_per_s = (rate * asked.unwrap_or(HEADROOM_DEFAULT)).min(worker_limit(profile).unwrap_or(f64::MAX));
    let step = phase.duration.0.min(Duration::from_secs(60));
    // A search tries no rate below 1/s.
    Ok((to_per_s > rate.max(1.0)).then(|| CapacityTask {
        slo: options.load.slo.clone(),
        bounds: Bounds {
            from_per_s: (rate * 2.0).clamp(1.0, to_per_s),
            to_per_s,
            growth: 2.0,
            precision: 0.2,
            confirmations: profile.trials.min(3),
        },
        step,
        time_limit: (step + TRIAL_OVERHEAD) * HEADROOM_TRIALS,
    }))
}

fn estimate(question: &Question, profile: &Profile, subjects: &[SubjectRequest]) -> String {
    let loads: Vec<(&Profile, &[SubjectRequest])> = match &question.sweep {
        Some(plan) => plan.points.iter().map(|point| (&point.profile, &point.subjects[..])).collect(),
        None => vec![(profile, subjects)],
    };
    let times = |each: Duration, count: usize| each.saturating_mul(count.try_into().unwrap_or(u32::MAX));
    let trial =
        |it: &Profile| it.planned_duration() + time_behind(it).min(it.drain_deadline.0) + TRIAL_OVERHEAD;
    let each = subjects.len() * profile.trials as usize;
    let total = rough(times(loads.iter().map(|(profile, _)| trial(profile)).sum(), each));
    let points = if loads.len() > 1 { format!(" at {} points", loads.len()) } else { String::new() };
    let trials = each * loads.len();
    let mut text =
        format!("this takes about {total} for {trials} trial{}{points}", if trials == 1 { "" } else { "s" });
    let servers = (0..subjects.len())
        .map(|at| sweep::deployments(loads.iter().map(|(_, subjects)| &subjects[at])))
        .sum();
    let search =
        question.headroom.as_ref().map(|task| times(task.time_limit, subjects.len())).unwrap_or_default();
    for (time, what) in
        [(times(profile.warm_up_limit(), servers), "warm up"), (search, "search for headroom")]
    {
        text.extend((!time.is_zero()).then(|| format!(", plus up to {} to {what}", rough(time))));
    }
    text + "; Ctrl-C keeps what was measured"
}

fn rough(time: Duration) -> String {
    match (time.as_secs(), time.as_secs().div_ceil(60)) {
        (seconds @ ..100, _) => format!("{} s", seconds.max(1)),
        (_, minutes @ ..100) => format!("{minutes} min"),
        (_, minutes) => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}
