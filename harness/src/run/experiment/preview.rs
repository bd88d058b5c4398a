//! Says what an experiment will do, and how long that takes. A point is one complete load, a subject is a system under
//! test, and a round is one trial of every subject.

use std::borrow::Cow;
use std::time::Duration;

use queuebench_harness::profile::{Model, Phase, Profile, RateShape, builtin};
use queuebench_harness::subject::{Deployment, Replicas, SubjectRequest};
use queuebench_harness::units::{Rate, Span};
use queuebench_model::TRIALS_MIN;
use queuebench_reports::sweep::label;

use super::point::{Point, Task};
use super::probe::{CapacityTask, per_second};
use super::question::TRIAL_OVERHEAD;
use super::resolved::Experiment;
use super::workers::time_behind;
use super::{service, sweep};
use crate::run::testbed::warm_up::WarmUpPlan;

/// A run that is planned for longer than this names a shorter one.
const LONG_RUN: Duration = Duration::from_secs(5 * 60);
/// A subject's curve takes about as long as this many steps, with the checks of its highest rate.
const USUAL_STEPS: usize = 42;
/// The trials in which a search locates the end of a curve.
const USUAL_PROBES: usize = 12;

/// Returns the text that `--dry-run` prints: for each point, its trials and the stages that follow them.
pub(crate) fn plan(experiment: &Experiment) -> String {
    let mut lines = Vec::new();
    for point in &experiment.points {
        if !experiment.axes.is_empty() {
            lines.push(format!("At {}:", label(&experiment.axes, &point.values)));
        }
        let first_trial = match &experiment.task {
            Task::Rounds => Cow::Borrowed(&point.profile),
            Task::Capacity(search) => Cow::Owned(search.probe(&point.profile, search.bounds.from_per_s)),
        };
        lines.extend(plan_of_trials(point, &experiment.task, &first_trial));
        lines.extend(service::preview(
            &first_trial,
            &point.subjects,
            point.has_more_trials(&experiment.task),
        ));
        lines.extend(plan_of_later_stages(point));
    }
    lines.join("\n")
}

/// Returns the lines that describe a point's load, the subjects that are skipped, and the timeline of its first trial.
fn plan_of_trials(point: &Point, task: &Task, first_trial: &Profile) -> Vec<String> {
    let profile = &point.profile;
    let mut lines = Vec::new();
    if let Some(text) = &profile.description {
        lines.push(format!("Load: {text}"));
    }
    for subject in &point.subjects {
        if let Some(obstacle) = point.obstacle(subject) {
            lines.push(format!("{} is skipped: {obstacle}", subject.name));
        }
    }
    lines.push(timeline(first_trial, &able(point)));
    if let Task::Capacity(search) = task {
        lines.push(format!("The search changes the rate from trial to trial, up to {}.", highest(search)));
    }
    lines
}

/// The lines about the curve, the search for headroom and the soak test of a point.
fn plan_of_later_stages(point: &Point) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(curve) = &point.curve {
        let first = per_second(curve.first_per_s);
        let step = Span(curve.step_at(curve.first_per_s));
        lines.push(format!(
            "A curve: each system gets rising rates from {first} on, for {step} each, until it falls behind."
        ));
        if let Some(precision) = curve.precision {
            let length = Span(curve.check_length());
            lines.push(format!("Trials of {length} then locate its end within {:.1} %.", precision * 100.0));
        }
    }
    if let Some(search) = &point.headroom {
        lines.push(format!("Then a search for headroom, up to {}.", highest(search)));
    }
    if !point.holds.is_empty() {
        let holds: Vec<_> =
            point.holds.iter().map(|(name, length)| format!("{name} for {}", Span(*length))).collect();
        lines.push(format!("Then a soak test of {}.", holds.join(", ")));
    }
    lines
}

fn highest(search: &CapacityTask) -> String {
    per_second(search.bounds.to_per_s)
}

/// The subjects that can run the point's load.
fn able(point: &Point) -> Vec<&SubjectRequest> {
    point.subjects.iter().filter(|subject| point.obstacle(subject).is_none()).collect()
}

/// Describes one trial: a line that names the subjects, then the phases, faults and events in order of time.
fn timeline(profile: &Profile, subjects: &[&SubjectRequest]) -> String {
    let mut events = Vec::new();
    let mut start = Duration::ZERO;
    for phase in &profile.phases {
        events.push((start, format!("phase {}: {}", phase.name, describe_phase(phase))));
        start += phase.duration.0;
    }
    for fault in &profile.faults {
        events.push((fault.at.0, format!("fault: {fault}")));
    }
    for (at, what) in profile.consumer_events() {
        events.push((at, format!("consumers: {what}")));
    }
    events.push((start, format!("drain, for at most {}", profile.drain_deadline)));
    events.sort_by_key(|(at, _)| *at);

    let names: Vec<_> = subjects.iter().map(|subject| name_with_replicas(subject)).collect();
    let mut text = format!("Each trial of {}:", names.join(", "));
    for (at, what) in events {
        text += &format!("\n{:>8}  {what}", Span(at).to_string());
    }
    text
}

/// Describes a phase's load, like `500/s for 5s` or `top speed with 100 in flight for 5s`.
fn describe_phase(phase: &Phase) -> String {
    let rate = match (&phase.rate, phase.model, phase.in_flight) {
        (Some(shape), Model::Open, _) => describe_rate(shape),
        (None, Model::Open, _) => {
            let open =
                phase.rates.iter().map(|(workload, shape)| format!("{} of {workload}", describe_rate(shape)));
            let closed = phase
                .closed
                .iter()
                .map(|(workload, count)| format!("top speed with {count} of {workload} in flight"));
            Vec::from_iter(open.chain(closed)).join(" and ")
        }
        (_, _, Some(count)) => format!("top speed with {count} in flight"),
        (_, _, None) => "top speed".to_owned(),
    };
    format!("{rate} for {}", phase.duration)
}

/// Describes the rates of a phase, all in one unit.
fn describe_rate(shape: &RateShape) -> String {
    // Six digits hide the error of a rate that was given per hour.
    let per_s = |rate: &Rate| format!("{}/s", format!("{:.5e}", rate.get()).parse().unwrap_or(rate.get()));
    match shape {
        RateShape::Constant(rate) if rate.get() < 1.0 || rate.to_string().ends_with("/s") => rate.to_string(),
        RateShape::Constant(rate) => per_s(rate),
        RateShape::Ramp { from, to } => format!("a ramp from {} to {}", per_s(from), per_s(to)),
        RateShape::Steps(steps) => format!("steps of {}", Vec::from_iter(steps.iter().map(per_s)).join(", ")),
        RateShape::Series(series) => {
            let length = series.real_time.map(|length| format!("{length} of ")).unwrap_or_default();
            format!("{length}the series, at up to {}/s,", shape.peak_per_s().unwrap_or(0.0))
        }
        RateShape::Spike { base, peak, at, lasts } => {
            format!("{} with a spike of {} ({lasts} from {at} on)", per_s(base), per_s(peak))
        }
        RateShape::Trace(pace) if pace.speed == 1.0 => "the trace at its own pace".to_owned(),
        RateShape::Trace(pace) => format!("the trace at {} times its own pace", pace.speed),
    }
}

/// Returns the subject's name, with its number of replicas if that is known and above 1.
fn name_with_replicas(subject: &SubjectRequest) -> String {
    let replicas = Deployment::from_request(subject).replicas;
    // The store may be one that runs already, with any number of members.
    let is_unknown =
        subject.backend.traits().replicas == Replicas::Members && !subject.overrides.contains_key("replicas");
    if replicas == 1 || is_unknown {
        subject.name.clone()
    } else {
        format!("{} ({replicas} replicas)", subject.name)
    }
}

/// Returns the lines that a run prints about its length before it starts: an estimate, and for a long run a hint at a
/// shorter one.
pub(crate) fn length(experiment: &Experiment) -> Vec<String> {
    let points = &experiment.points;
    let mut lines = vec![estimate(&parts(experiment))];
    let round = round_length(points);
    let curves: Duration = points.iter().map(curve_length).sum();
    let has_fixed_rounds = experiment.profile.trials != Profile::AUTO_TRIALS && experiment.task.is_rounds();
    if has_fixed_rounds && round.saturating_mul(experiment.profile.trials) + curves >= LONG_RUN {
        lines.extend(shorter(experiment, round));
    }
    lines
}

/// Suggests flags that give a first impression sooner, or returns `None` if there are none. `round` is the time of one
/// round.
fn shorter(experiment: &Experiment, round: Duration) -> Option<String> {
    let points = &experiment.points;
    // The full profiles `kv` and `pipeline` have the name of their comparison, and a short twin.
    let steady = format!("{}-steady", experiment.compared);
    if experiment.profile.name == experiment.compared
        && let Some(text) = builtin::text(&steady)
    {
        let profile = Profile::parse(text, &steady).ok()?;
        let total = times(trial_length(&profile), experiment.subjects.len()).saturating_mul(profile.trials);
        return Some(format!("for a first look, `--profile {steady}` measures for about {}", rough(total)));
    }
    let has_curve = points.iter().any(|point| point.curve.is_some());
    if experiment.profile.trials == 1 || has_curve {
        return None;
    }
    Some(format!("for a first look, `--trials 1` takes about {}", rough(round)))
}

/// `each` times `count`, without an overflow.
fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(count.try_into().unwrap_or(u32::MAX))
}

/// Estimates the time of one trial: its load, the time that the workers need to catch up, and the overhead.
fn trial_length(profile: &Profile) -> Duration {
    profile.planned_duration() + time_behind(profile).min(profile.drain_deadline.0) + TRIAL_OVERHEAD
}

/// Estimates the time of one round: a trial of every subject that can run the load, at every point. That of a service
/// includes its wait for dead letters and repeats.
fn round_length(points: &[Point]) -> Duration {
    let mut round = Duration::ZERO;
    for point in points {
        for subject in able(point) {
            let wait = subject
                .service()
                .map_or(Duration::ZERO, |service| service.wait_after_last_message(&point.profile));
            round = round.saturating_add(trial_length(&point.profile)).saturating_add(wait);
        }
    }
    round
}

/// The time that the clients of all subjects take to connect, in one round.
fn connecting_time(point: &Point) -> Duration {
    able(point).iter().map(|subject| subject.connecting_time(&point.profile)).sum()
}

/// Estimates how long the curves of all the point's subjects take; zero without a curve.
fn curve_length(point: &Point) -> Duration {
    let Some(curve) = &point.curve else { return Duration::ZERO };
    let mut length = times(curve.step_at(curve.first_per_s), USUAL_STEPS);
    if curve.precision.is_some() {
        length += times(curve.check_length() + TRIAL_OVERHEAD, USUAL_PROBES);
    }
    times(length, able(point).len())
}

/// One part of a run's time.
struct Part {
    least: Duration,
    most: Duration,
    /// Like `to warm up`.
    purpose: String,
}

impl Part {
    fn about(time: Duration, purpose: &str) -> Self {
        Self { least: time, most: time, purpose: purpose.to_owned() }
    }

    fn up_to(time: Duration, purpose: &str) -> Self {
        Self { least: Duration::ZERO, ..Self::about(time, purpose) }
    }
}

/// Splits the run's expected time into parts: first the rounds or the search, then each other stage that takes time.
fn parts(experiment: &Experiment) -> Vec<Part> {
    let points = &experiment.points;
    let searches = points
        .iter()
        .filter_map(|point| Some(times(point.headroom.as_ref()?.time_limit, point.subjects.len())));
    let holds = points.iter().flat_map(|point| &point.holds).map(|(_, length)| *length);
    let others = [
        Part::about(
            times(long_connecting_time(points), least_rounds(&experiment.profile)),
            "to open topics and connect",
        ),
        Part::up_to(warm_up_time(experiment), "to warm up"),
        Part::about(points.iter().map(curve_length).sum(), "to measure the curve"),
        Part::up_to(searches.sum(), "to search for headroom"),
        Part::about(holds.sum(), "for the soak test"),
    ];
    let mut parts = vec![main_part(experiment)];
    parts.extend(others.into_iter().filter(|part| !part.most.is_zero()));
    parts
}

/// The time of the rounds, or of the capacity search.
fn main_part(experiment: &Experiment) -> Part {
    if let Task::Capacity(search) = &experiment.task {
        return Part::up_to(search.time_limit, "to search");
    }
    let points = &experiment.points;
    let rounds = least_rounds(&experiment.profile);
    let least = times(round_length(points), rounds);
    if may_use_whole_budget(experiment) {
        let most = experiment.profile.budget.0.max(least);
        return Part { least, most, purpose: "for trials until the result is decided".to_owned() };
    }
    let trials: usize = points.iter().map(|point| able(point).len() * rounds).sum();
    let plural = if trials == 1 { "" } else { "s" };
    let at = if points.len() > 1 { format!(" at {} points", points.len()) } else { String::new() };
    Part::about(least, &format!("for {trials} trial{plural}{at}"))
}

fn least_rounds(profile: &Profile) -> usize {
    if profile.trials == Profile::AUTO_TRIALS { TRIALS_MIN } else { profile.trials as usize }
}

fn has_auto_rounds(experiment: &Experiment) -> bool {
    experiment.task.is_rounds() && experiment.profile.trials == Profile::AUTO_TRIALS
}

/// Whether the rounds go on until the result is decided or the time budget is spent. A run with a curve often stops
/// after the least number of rounds instead.
fn may_use_whole_budget(experiment: &Experiment) -> bool {
    has_auto_rounds(experiment)
        && experiment
            .points
            .iter()
            .all(|point| point.curve.is_none() || point.wants_all_rounds(&experiment.gates))
}

/// Returns the longest time that the servers' warm-ups take, without the warm-ups that count against the budget.
fn warm_up_time(experiment: &Experiment) -> Duration {
    let points = &experiment.points;
    // Each soak test has fresh servers, which need a warm-up of their own.
    let mut warm_ups: usize = points.iter().map(|point| point.holds.len()).sum();
    if !may_use_whole_budget(experiment) {
        for index in 0..experiment.subjects.len() {
            warm_ups += sweep::count_deployments(points, index);
        }
    }
    times(WarmUpPlan::from_profile(&experiment.profile, has_auto_rounds(experiment)).limit, warm_ups)
}

/// The time that the clients of one round take to connect; zero if the overhead of a trial covers that at every point.
fn long_connecting_time(points: &[Point]) -> Duration {
    let is_long =
        points.iter().any(|point| connecting_time(point) >= times(TRIAL_OVERHEAD, point.subjects.len()));
    if is_long { points.iter().map(connecting_time).sum() } else { Duration::ZERO }
}

/// The least and the most that the run should take, once its servers have started.
pub(crate) fn forecast(experiment: &Experiment) -> [Duration; 2] {
    total(&parts(experiment))
}

/// The least and the most that these parts take together.
fn total(parts: &[Part]) -> [Duration; 2] {
    let mut least = Duration::ZERO;
    let mut most = Duration::ZERO;
    for part in parts {
        least = least.saturating_add(part.least);
        most = most.saturating_add(part.most);
    }
    [least, most]
}

/// Words the sentence about the run's length: the whole time first, and then each part.
fn estimate(parts: &[Part]) -> String {
    let [least, most] = total(parts);
    let whole = between(least, most);
    let text = match parts {
        [only] => format!("{whole} {}", only.purpose),
        _ => {
            let each =
                parts.iter().map(|part| format!("{} {}", between(part.least, part.most), part.purpose));
            format!("{whole}: {}", each.collect::<Vec<_>>().join(", ").replace("about ", ""))
        }
    };
    format!("this takes {text}; Ctrl-C keeps what was measured")
}

/// Formats a range of time, like `about 40 s`, `about 4 to 6 min` or `up to 15 min`.
pub(crate) fn between(least: Duration, most: Duration) -> String {
    let [low, high] = [least, most].map(rough);
    if least.is_zero() {
        format!("up to {high}")
    } else if low == high {
        format!("about {high}")
    } else {
        // `4 min to 6 min` becomes `4 to 6 min`.
        let shared_unit = high.split_once(' ').and_then(|(_, unit)| low.strip_suffix(unit));
        format!("about {} to {high}", shared_unit.unwrap_or(&low).trim_end())
    }
}

/// Formats a time roughly, like `40 s`, `5 min` or `2 h 5 min`.
fn rough(time: Duration) -> String {
    let seconds = time.as_secs();
    let minutes = seconds.div_ceil(60);
    if seconds < 100 {
        format!("{} s", seconds.max(1))
    } else if minutes < 100 {
        format!("{minutes} min")
    } else {
        format!("{} h {} min", minutes / 60, minutes % 60)
    }
}
