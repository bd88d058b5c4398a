//! Splits a point with several workloads into one point for each, and refuses what such a run cannot do.
//!
//! In the run's folder the workloads are the last axis of a sweep. So each has a complete record, and is judged by itself.

use queuebench_harness::profile::{Profile, RateShape};
use queuebench_reports::gate::Slo;
use queuebench_reports::sweep::{AXES_MAX, Axis, POINTS_MAX};

use super::point::Point;
use super::question::Questions;
use super::usage::Usage;

/// Returns the axes with that of the workloads, and a point for each of their combinations. A run with a single
/// `[workload]` stays as it is.
pub(crate) fn split(axes: &[Axis], points: Vec<Point>) -> anyhow::Result<(Vec<Axis>, Vec<Point>)> {
    let names = Vec::from_iter(points[0].profile.workloads.keys().cloned());
    if names.is_empty() {
        return Ok((axes.to_vec(), points));
    }
    let mut by_workload = vec![Vec::new(); names.len()];
    for point in &points {
        let all_per_s = highest_rate_per_s(&point.profile);
        for (index, mut profile) in point.profile.each_workload().into_iter().enumerate() {
            profile.take_lengths_from_files()?;
            profile.note_length_of_trace()?;
            profile.share_pacing_slack(all_per_s);
            let values = [&point.values[..], &names[index..=index]].concat();
            let objective = point.objectives_of_workloads.get(index).cloned().flatten();
            by_workload[index].push(Point { values, profile, objective, ..point.clone() });
        }
    }
    // The first axis changes fastest.
    Ok(([axes, &[Axis::of_workloads(names)]].concat(), by_workload.concat()))
}

/// Returns the highest sum of the workloads' peak rates in a phase.
fn highest_rate_per_s(profile: &Profile) -> f64 {
    let sums =
        profile.phases.iter().map(|phase| phase.rates.values().filter_map(RateShape::peak_per_s).sum());
    sums.fold(0.0, f64::max)
}

/// Refuses a sweep that leaves no room for the axis of the workloads, or that changes their names.
pub(super) fn check_sweep(profile: &Profile, axes: &[Axis], points: &[Point]) -> Result<(), Usage> {
    let names = || profile.workloads.keys();
    Usage::check(|flags| {
        let problem = if profile.workloads.is_empty() {
            return None;
        } else if axes.len() >= AXES_MAX {
            "one key, since the workloads are the other axis".to_owned()
        } else if points.len() * names().len() > POINTS_MAX {
            format!("at most {} values", POINTS_MAX / names().len())
        } else if points.iter().any(|point| !point.profile.workloads.keys().eq(names())) {
            "the same workloads at every point".to_owned()
        } else {
            return None;
        };
        Some(format!("{}: with [workloads], want {problem}", flags.sweep))
    })
}

/// Gives each workload of the point its objective. A curve, a soak test and a search for headroom follow a single rate, so
/// the point gets none.
pub(super) fn ask(questions: &Questions<'_>, point: &mut Point) -> Result<(), Usage> {
    let options = questions.options;
    Usage::check(|names| {
        let flag = if options.curve == Some(true) {
            "--curve"
        } else if options.hold.is_some_and(|length| !length.0.is_zero()) {
            names.hold
        } else if options.headroom.is_some_and(|factor| factor > 1.0) {
            "--headroom"
        } else {
            return None;
        };
        Some(format!(
            "{flag} cannot be combined with [workloads]; `queuebench capacity` scales all their rates together"
        ))
    })?;
    for mut profile in point.profile.each_workload() {
        profile.take_lengths_from_files().map_err(|error| Usage::new(error.to_string()))?;
        let mut conditions = options.slo.clone();
        if profile.workload.groups == 0 {
            // Its messages end with their acknowledgement, so a latency of the objective is its response time.
            conditions = conditions.iter().map(Slo::for_operations).collect();
            conditions.retain(|slo| !slo.needs_consumers());
        }
        point.objectives_of_workloads.push(super::question::objective(&conditions, &profile)?);
    }
    Ok(())
}

/// Returns each workload's name, and its share of the rate that a search scales. The shares are those of the measured phase
/// with the highest rate, of the phases in which all send. A changing rate counts with its mean.
pub(crate) fn shares(profile: &Profile) -> Result<Vec<(String, f64)>, Usage> {
    let mut each = profile.each_workload();
    for own in &mut each {
        own.take_lengths_from_files().map_err(|error| Usage::new(error.to_string()))?;
    }
    let mut highest: Vec<f64> = Vec::new();
    for (index, phase) in profile.phases.iter().enumerate().filter(|(_, phase)| phase.measured) {
        let per_s = |own: &Profile| {
            own.planned_messages(&own.phases[index]).unwrap_or(0.0) / phase.duration.0.as_secs_f64()
        };
        let rates = Vec::from_iter(each.iter().map(per_s));
        if rates.iter().all(|per_s| *per_s > 0.0) && rates.iter().sum::<f64>() > highest.iter().sum() {
            highest = rates;
        }
    }
    if highest.is_empty() {
        return Err(Usage::new(format!(
            "a search scales the `rates` of a measured phase in which all workloads send, and profile {} has none",
            profile.name
        )));
    }
    let total: f64 = highest.iter().sum();
    Ok(profile.workloads.keys().cloned().zip(highest.iter().map(|per_s| per_s / total)).collect())
}

/// Returns the most messages a second, of all workloads together, that leave the workers of each able to finish its share.
pub(super) fn worker_limit_per_s(profile: &Profile) -> Result<Option<f64>, Usage> {
    if profile.workloads.is_empty() {
        return Ok(profile.worker_limit_per_s());
    }
    let each = profile.each_workload().into_iter().zip(shares(profile)?);
    Ok(each.filter_map(|(own, (_, share))| Some(own.worker_limit_per_s()? / share)).reduce(f64::min))
}
