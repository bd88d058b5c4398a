//! Says what an experiment will do, and how long that takes.

use std::time::Duration;

use queuebench_reports::sweep::label;

use super::probe::per_second;
use super::question::{TRIAL_OVERHEAD, time_behind};
use super::{CapacityTask, Experiment, Point, Task, remote_servers, sweep};
use crate::profile::{Profile, builtin};
use crate::subject::{Deployment, SubjectRequest};
use crate::units::Span;

/// A run that is planned for longer than this says so, whatever its flags.
const LONG_RUN: Duration = Duration::from_secs(5 * 60);
/// A subject's curve takes about as long as this many steps, with the checks of its highest rate.
const USUAL_STEPS: usize = 55;

/// What `--dry-run` prints.
pub(crate) fn plan(Experiment { spec, axes, points, .. }: &Experiment) -> String {
    let mut lines = Vec::new();
    for point @ Point { profile, subjects, values, headroom, curve, holds, .. } in points {
        lines.extend((!axes.is_empty()).then(|| format!("At {}:", label(axes, values))));
        lines.extend(profile.description.as_ref().map(|text| format!("Load: {text}")));
        lines.extend(
            subjects
                .iter()
                .filter_map(|it| Some(format!("{} is skipped: {}", it.name, it.obstacle(profile)?))),
        );
        match &spec.task {
            Task::Rounds => lines.push(timeline(profile, &able(point))),
            Task::Capacity(search) => {
                lines.push(timeline(&search.probe(profile, search.bounds.from_per_s), &able(point)));
                lines.push(format!(
                    "The search changes the rate from trial to trial, up to {}.",
                    highest(search)
                ));
            }
        }
        if let Some(curve) = curve {
            let first = per_second(curve.first_per_s);
            let step = Span(curve.step_at(curve.first_per_s));
            lines.push(format!("A curve: each subject gets rising rates from {first} on, for {step} each, until it falls behind."));
        }
        lines.extend(
            headroom.as_ref().map(|search| format!("Then a search for headroom, up to {}.", highest(search))),
        );
        let holds: Vec<_> =
            holds.iter().map(|(name, length)| format!("{name} for {}", Span(*length))).collect();
        lines.extend((!holds.is_empty()).then(|| format!("Then a hold of {}.", holds.join(", "))));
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
        _ if subject.backend.is_store() && !subject.overrides.contains_key("replicas") => {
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

/// What a run with a fixed number of rounds says about its length before it starts. A short one without a load of flags
/// says nothing.
pub(crate) fn length(experiment: &Experiment) -> Vec<String> {
    let Experiment { spec, points, has_load_of_flags, .. } = experiment;
    if spec.profile.trials == Profile::AUTO_TRIALS || !matches!(spec.task, Task::Rounds) {
        return Vec::new();
    }
    let round = round_length(points);
    let curves: Duration = points.iter().map(curve_length).sum();
    let is_long = round.saturating_mul(spec.profile.trials) + curves >= LONG_RUN;
    let mut lines = Vec::new();
    if is_long || *has_load_of_flags {
        lines.push(estimate(experiment));
    }
    if is_long {
        lines.extend(shorter(experiment, round));
    }
    lines
}

/// Names a run that gives a first impression sooner.
fn shorter(Experiment { spec, points, .. }: &Experiment, round: Duration) -> Option<String> {
    let steady = format!("{}-steady", spec.compared);
    if spec.profile.name == spec.compared
        && let Some(text) = builtin::text(&steady)
    {
        let profile = Profile::parse(text, &steady).ok()?;
        let total = times(trial_length(&profile), spec.subjects.len()).saturating_mul(profile.trials);
        return Some(format!("for a first look, `--profile {steady}` measures for about {}", rough(total)));
    }
    let has_curve = points.iter().any(|point| point.curve.is_some());
    (spec.profile.trials > 1 && !has_curve)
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

fn curve_length(point: &Point) -> Duration {
    let step = point.curve.as_ref().map_or(Duration::ZERO, |curve| curve.step_at(curve.first_per_s));
    times(step, USUAL_STEPS * able(point).len())
}

/// How long a fixed number of rounds takes, with all that follows them.
fn estimate(Experiment { spec, points, .. }: &Experiment) -> String {
    let trials_of = |point: &Point| able(point).len() * spec.profile.trials as usize;
    let total = rough(round_length(points).saturating_mul(spec.profile.trials));
    let at = if points.len() > 1 { format!(" at {} points", points.len()) } else { String::new() };
    let trials: usize = points.iter().map(trials_of).sum();
    let mut text =
        format!("this takes about {total} for {trials} trial{}{at}", if trials == 1 { "" } else { "s" });
    let servers: usize =
        (0..spec.subjects.len()).map(|at| sweep::deployments(points.iter().map(|it| &it.subjects[at]))).sum();
    let search =
        points.iter().filter_map(|it| Some(times(it.headroom.as_ref()?.time_limit, it.subjects.len()))).sum();
    let holds = points.iter().flat_map(|point| &point.holds).map(|(_, length)| *length).sum();
    // Each hold has fresh servers.
    let servers = servers + points.iter().map(|point| point.holds.len()).sum::<usize>();
    for (bound, time, what) in [
        ("up to", times(spec.profile.warm_up_limit(), servers), "warm up"),
        ("about", points.iter().map(curve_length).sum(), "measure the curve"),
        ("up to", search, "search for headroom"),
        ("about", holds, "hold"),
    ] {
        text.extend((!time.is_zero()).then(|| format!(", plus {bound} {} to {what}", rough(time))));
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
