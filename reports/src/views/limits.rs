//! The labelled lines that a chart draws at the user's limits.

use queuebench_model::{Metric, Unit};
use queuebench_outputs::{axis::latency_tick, chart::Limit};

use crate::{
    conclusion::{Concluded, DrawnLimit, Subject},
    text::{Scale, and},
};

/// For a chart of one metric, in one phase or in all.
pub(super) fn lines(run: &Concluded, phase: Option<&str>, metric: Metric) -> Vec<Limit> {
    run.drawn_limits(phase, metric).iter().map(line).collect()
}

/// For a chart of what one consumer group gets. A limit is on the sum of all groups.
pub(super) fn lines_for_one_group(run: &Concluded, metric: Metric) -> Vec<Limit> {
    let groups = run.profile.consumer_groups;
    let mut all = lines(run, None, metric);
    if metric == Metric::Received && groups > 1 {
        for limit in &mut all {
            limit.value /= groups as f64;
            limit.label += &format!(", divided among {groups} groups");
        }
    }
    all
}

/// For a chart of every percentile of the latency to which `like` belongs.
pub(super) fn lines_of_percentiles(run: &Concluded, phase: Option<&str>, like: Metric) -> Vec<Limit> {
    let metrics = run.limited_percentiles(like);
    let drawn = metrics.into_iter().flat_map(|metric| run.drawn_limits(phase, metric));
    // The chart's title says which latency it is.
    drawn
        .map(|limit| line_with_name(&limit, limit.metric.title().rsplit(' ').next().unwrap_or_default()))
        .collect()
}

/// For a chart of one subject.
pub(super) fn lines_of_subject(
    run: &Concluded,
    subject: &Subject,
    phase: Option<&str>,
    metrics: &[Metric],
) -> Vec<Limit> {
    let drawn = metrics.iter().flat_map(|metric| run.drawn_limits(phase, *metric));
    let own = drawn.filter_map(|limit| limit.of_subject(&subject.name));
    own.map(
        |limit| if metrics.len() > 1 { line_with_name(&limit, &limit.metric.title()) } else { line(&limit) },
    )
    .collect()
}

/// Like `limit 10 ms for redis`.
pub(super) fn line(limit: &DrawnLimit) -> Limit {
    Limit { value: limit.value, label: format!("limit {}{}", amount(limit), scope(limit)) }
}

/// Like `limit of p99 for redis: 10 ms`, for a chart of several metrics.
fn line_with_name(limit: &DrawnLimit, name: &str) -> Limit {
    Limit { value: limit.value, label: format!("limit of {name}{}: {}", scope(limit), amount(limit)) }
}

fn amount(limit: &DrawnLimit) -> String {
    match limit.metric.unit() {
        // One from a baseline has many digits.
        Unit::Microseconds => latency_tick(format!("{:.2e}", limit.value).parse().unwrap_or(limit.value)),
        unit => Scale::alone(unit, limit.value),
    }
}

/// Like ` for redis in sale`. Empty if the limit holds for all that a chart shows.
fn scope(limit: &DrawnLimit) -> String {
    let mut scope = String::new();
    if !limit.subjects.is_empty() {
        scope += &format!(" for {}", and(&limit.subjects));
    }
    if let Some(phase) = &limit.phase {
        scope += &format!(" in {phase}");
    }
    scope
}

#[cfg(test)]
mod tests;
