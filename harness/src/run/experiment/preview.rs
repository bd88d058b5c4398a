//! Says what an experiment will do, and how long that takes.

use std::time::Duration;

use queuebench_model::TRIALS_MIN;
use queuebench_reports::sweep::label;

use super::probe::per_second;
use super::question::{TRIAL_OVERHEAD, time_behind};
use super::{CapacityTask, Experiment, Point, Task, remote_servers, service, sweep};
use crate::profile::{Profile, builtin};
use crate::run::testbed::warm_up::WarmUpPlan;
use crate::subject::{Deployment, Replicas, SubjectRequest};
use crate::units::Span;

/// A run that is planned for longer than this names a shorter one.
const LONG_RUN: Duration = Duration::from_secs(5 * 60);
/// A subject's curve takes about as long as this many steps, with the checks of its highest rate.
const USUAL_STEPS: usize = 65;

/// What `--dry-run` prints.
pub(crate) fn plan(experiment: &Experiment) -> String {
    let Experiment { axes, points, .. } = experiment;
    let mut lines = Vec::new();
    for point @ Point { profile, subjects, values, headroom, curve, holds, .. } in points {
        lines.extend((!axes.is_empty()).then(|| format!("At {}:", label(axes, values))));
        lines.extend(profile.description.as_ref().map(|text| format!("Load: {text}")));
        lines.extend(
            subjects
                .iter()
                .filter_map(|it| Some(format!("{} is skipped: {}", it.name, it.obstacle(profile)?))),
        );
        match &experiment.task {
            Task::Rounds => lines.push(timeline(profile, &able(point))),
            Task::Capacity(search) => {
                lines.push(timeline(&search.probe(profile, search.bounds.from_per_s), &able(point)));
                lines.push(format!(
                    "The search changes the rate from trial to trial, up to {}.",
                    highest(search)
                ));
            }
        }
        lines.extend(service::preview(profile, subjects, point.has_more_trials(&experiment.task)));
        if let Some(curve) = curve {
            let first = per_second(curve.first_per_s);
            let step = Span(curve.step_at(curve.first_per_s));
            lines.push(format!("A curve: each system gets rising rates from {first} on, for {step} each, until it falls behind."));
        }
        lines.extend(
            headroom.as_ref().map(|search| format!("Then a search for headroom, up to {}.", highest(search))),
        );
        let holds: Vec<_> =
            holds.iter().map(|(name, length)| format!("{name} for {}", Span(*length))).collect();
        lines.extend((!holds.is_empty()).then(|| format!("Then a soak test of {}.", holds.join(", "))));
    }
    lines.join("\n")
}

fn highest(search: &CapacityTask) -> String {
    per_second(search.bounds.to_per_s)
}

fn able(point: &Point) -> Vec<&SubjectRequest> {
    point.subjects.iter().filter(|subject| subject.obstacle(&point.profile).is_none()).collect()
}

/// The subjects, then phases, faults and events in order of time.
fn timeline(profile: &Profile, subjects: &[&SubjectRequest]) -> String {
    let names = subjects.iter().map(|subject| match Deployment::of(subject).replicas {
        1 => subject.name.clone(),
        // The store may be one that runs already, with any number of members.
        _ if subject.backend.traits().replicas == Replicas::Members
            && !subject.overrides.contains_key("replicas") =>
        {
            subject.name.clone()
        }
        replicas => format!("{} ({replicas} replicas)", subject.name),
    });
    let (mut events, mut at) = (Vec::new(), Duration::ZERO);
    for phase in &profile.phases {
        events.push((at, format!("phase {}: {}", phase.name, remote_servers::load(phase))));
        at += phase.duration.0;
    }
    events.extend(profile.timeline().iter().map(|fault| (fault.at.0, format!("fault: {fault}"))));
    events.extend(profile.consumer_events().into_iter().map(|(at, what)| (at, format!("consumers: {what}"))));
    events.push((at, format!("drain, for at most {}", profile.drain_deadline)));
    events.sort_by_key(|(at, _)| *at);
    let lines = events.iter().map(|(at, what)| format!("{:>8}  {what}", Span(*at).to_string()));
    let head = format!("Each trial of {}:", names.collect::<Vec<_>>().join(", "));
    std::iter::once(head).chain(lines).collect::<Vec<_>>().join("\n")
}

/// What a run says about its length before it starts.
pub(crate) fn length(experiment: &Experiment) -> Vec<String> {
    let points = &experiment.points;
    let mut lines = vec![estimate(&parts(experiment))];
    let round = round_length(points);
    let curves: Duration = points.iter().map(curve_length).sum();
    let has_fixed_rounds =
        experiment.profile.trials != Profile::AUTO_TRIALS && matches!(experiment.task, Task::Rounds);
    if has_fixed_rounds && round.saturating_mul(experiment.profile.trials) + curves >= LONG_RUN {
        lines.extend(shorter(experiment, round));
    }
    lines
}

/// Names a run that gives a first impression sooner.
fn shorter(experiment: &Experiment, round: Duration) -> Option<String> {
    let points = &experiment.points;
    let steady = format!("{}-steady", experiment.compared);
    if experiment.profile.name == experiment.compared
        && let Some(text) = builtin::text(&steady)
    {
        let profile = Profile::parse(text, &steady).ok()?;
        let total = times(trial_length(&profile), experiment.subjects.len()).saturating_mul(profile.trials);
        return Some(format!("for a first look, `--profile {steady}` measures for about {}", rough(total)));
    }
    let has_curve = points.iter().any(|point| point.curve.is_some());
    (experiment.profile.trials > 1 && !has_curve)
        .then(|| format!("for a first look, `--trials 1` takes about {}", rough(round)))
}

fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(count.try_into().unwrap_or(u32::MAX))
}

fn trial_length(profile: &Profile) -> Duration {
    profile.planned_duration() + time_behind(profile).min(profile.drain_deadline.0) + TRIAL_OVERHEAD
}

/// One trial of every subject at every point.
fn round_length(points: &[Point]) -> Duration {
    points.iter().map(|point| times(trial_length(&point.profile), able(point).len())).sum()
}

/// That of one round.
fn connecting_time(point: &Point) -> Duration {
    able(point).iter().map(|subject| subject.connecting_time(&point.profile)).sum()
}

fn curve_length(point: &Point) -> Duration {
    let step = point.curve.as_ref().map_or(Duration::ZERO, |curve| curve.step_at(curve.first_per_s));
    times(step, USUAL_STEPS * able(point).len())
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

/// The trials that give the figures, and all that comes with them.
fn parts(experiment: &Experiment) -> Vec<Part> {
    let points = &experiment.points;
    let profile = &experiment.profile;
    let is_auto = profile.trials == Profile::AUTO_TRIALS;
    let rounds = if is_auto { TRIALS_MIN } else { profile.trials as usize };
    let servers: usize = (0..experiment.subjects.len())
        .map(|at| sweep::deployments(points.iter().map(|point| &point.subjects[at])))
        .sum();
    // Each hold has fresh servers.
    let held: usize = points.iter().map(|point| point.holds.len()).sum();
    let mut warm_ups = servers + held;
    let main = match &experiment.task {
        Task::Capacity(search) => Part::up_to(search.time_limit, "to search"),
        Task::Rounds
            if is_auto
                && points
                    .iter()
                    .all(|point| point.curve.is_none() || point.wants_all_rounds(&experiment.gates)) =>
        {
            // The budget includes the first warm-ups.
            warm_ups = held;
            let least = times(round_length(points), rounds);
            Part {
                least,
                most: profile.budget.0.max(least),
                purpose: "for trials until the result is decided".to_owned(),
            }
        }
        Task::Rounds => {
            let trials: usize = points.iter().map(|point| able(point).len() * rounds).sum();
            let at = if points.len() > 1 { format!(" at {} points", points.len()) } else { String::new() };
            let purpose = format!("for {trials} trial{}{at}", if trials == 1 { "" } else { "s" });
            Part::about(times(round_length(points), rounds), &purpose)
        }
    };
    let warm_up = WarmUpPlan::from_profile(profile, is_auto && matches!(experiment.task, Task::Rounds)).limit;
    let searches = points
        .iter()
        .filter_map(|point| Some(times(point.headroom.as_ref()?.time_limit, point.subjects.len())));
    let holds = points.iter().flat_map(|point| &point.holds).map(|(_, length)| *length);
    let connecting: Duration = points.iter().map(connecting_time).sum();
    let connects_long =
        points.iter().any(|point| connecting_time(point) >= times(TRIAL_OVERHEAD, point.subjects.len()));
    let others = [
        Part::about(times(connecting, rounds * usize::from(connects_long)), "to open topics and connect"),
        Part::up_to(times(warm_up, warm_ups), "to warm up"),
        Part::about(points.iter().map(curve_length).sum(), "to measure the curve"),
        Part::up_to(searches.sum(), "to search for headroom"),
        Part::about(holds.sum(), "for the soak test"),
    ];
    std::iter::once(main).chain(others.into_iter().filter(|part| !part.most.is_zero())).collect()
}

/// The least and the most that the run should take, once its servers have started.
pub(crate) fn forecast(experiment: &Experiment) -> [Duration; 2] {
    total(&parts(experiment))
}

fn total(parts: &[Part]) -> [Duration; 2] {
    let sum =
        |time: fn(&Part) -> Duration| parts.iter().map(time).fold(Duration::ZERO, Duration::saturating_add);
    [sum(|part| part.least), sum(|part| part.most)]
}

/// The whole time first, and then its parts.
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

/// Like `about 40 s`, `about 4 to 6 min` or `up to 15 min`.
pub(crate) fn between(least: Duration, most: Duration) -> String {
    let [low, high] = [least, most].map(rough);
    if least.is_zero() {
        format!("up to {high}")
    } else if low == high {
        format!("about {high}")
    } else {
        let shared_unit = high.split_once(' ').and_then(|(_, unit)| low.strip_suffix(unit));
        format!("about {} to {high}", shared_unit.unwrap_or(&low).trim_end())
    }
}

fn rough(time: Duration) -> String {
    match (time.as_secs(), time.as_secs().div_ceil(60)) {
        (seconds @ ..100, _) => format!("{} s", seconds.max(1)),
        (_, minutes @ ..100) => format!("{minutes} min"),
        (_, minutes) => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}
