//! Compares two runs by what a user gets: each subject's p95 and its throughput.

use queuebench_model::{Interval, Metric, TRIALS_MIN};

use super::{
    Concluded, CurvePoint, Curves, RunComparison, SubjectCurve,
    run_comparison::compare_across,
    table::{Compared, Figure, Pairing},
};
use crate::{record::ComparisonVerdict, run::Counted, text::rate};

/// One of the figures that an answer leads with, in two runs.
pub(crate) struct MainChange {
    /// Like `at 500 messages/s`.
    pub(crate) load: String,
    /// Its phase is empty for a figure of a curve.
    pub(crate) comparison: RunComparison,
}

/// By the figures that the first run's answer ranks.
pub(super) fn in_rounds(first: &Concluded, second: &Concluded) -> Vec<MainChange> {
    let (events, usual) = first.ranking_metrics();
    let mut measures = [usual, events].concat();
    // After a capacity search each run was measured at its own rate, so only throughput is comparable.
    if first.capacity.is_some() || second.capacity.is_some() {
        measures = first.measured_phases().into_iter().map(|phase| (Metric::Throughput, phase)).collect();
    }
    let mut changes = Vec::new();
    for before in &first.subjects {
        let Some(after) = second.subject(&before.name) else { continue };
        for (metric, phase) in &measures {
            let Some(comparison) = compare_across(first.seed, before, after, phase, *metric) else {
                continue;
            };
            let load = first.load_of(phase);
            let load = if load == second.load_of(phase) { load } else { format!("in {phase}") };
            changes.push(MainChange { load, comparison });
        }
    }
    changes
}

/// By the p95 at the rates of the first run's table, and by the highest rate that was kept.
pub(super) fn on_curves(first: &Curves, second: &Curves) -> Vec<MainChange> {
    let [latency, carried] = match first.counted {
        Counted::Messages => [Metric::EndToEndP95, Metric::Received],
        Counted::Operations => [Metric::ResponseP95, Metric::Throughput],
    };
    let mut changes = Vec::new();
    for before in first.main_subjects() {
        let Some(after) = second.subject(&before.name) else { continue };
        for rate_per_s in first.table_rates_per_s() {
            let load = format!("at {} {}/s", rate(rate_per_s), first.counted.many());
            let comparison = p95_at(before, after, rate_per_s, latency);
            changes.extend(comparison.map(|comparison| MainChange { load, comparison }));
        }
        let load = "on the curve".to_owned();
        changes.extend(throughput(before, after, carried).map(|comparison| MainChange { load, comparison }));
    }
    changes
}

/// `None` unless the subject kept up with the rate in both runs.
fn p95_at(
    before: &SubjectCurve,
    after: &SubjectCurve,
    rate_per_s: f64,
    metric: Metric,
) -> Option<RunComparison> {
    let first = before.curve.at(rate_per_s).filter(|point| point.kept_up())?;
    let second = after.curve.at(rate_per_s).filter(|point| point.kept_up())?;
    let figure = |point: &CurvePoint| Figure::of_values(metric, point.steps.iter().map(|step| step.p95_us));
    let Compared { ratio, ci95, verdict } = figure(second).compare(&figure(first), Pairing::AcrossRuns)?;
    Some(RunComparison {
        subject: before.name.clone(),
        phase: String::new(),
        metric,
        first: first.p95_us()?,
        second: second.p95_us()?,
        ratio,
        ci95,
        verdict,
    })
}

/// Two runs of one subject often end a step apart. So one is better only if it kept up with a rate above the one at which
/// the other fell behind.
fn throughput(before: &SubjectCurve, after: &SubjectCurve, metric: Metric) -> Option<RunComparison> {
    let first = before.curve.last_kept()?;
    let second = after.curve.last_kept()?;
    let outlasts = |kept: &CurvePoint, other: &SubjectCurve| {
        other.curve.first_behind().is_some_and(|end| end.offered_per_s < kept.offered_per_s)
    };
    let verdict = if first.trials.min(second.trials) < TRIALS_MIN {
        ComparisonVerdict::NotEnoughData
    } else if outlasts(second, before) {
        ComparisonVerdict::Better
    } else if outlasts(first, after) {
        ComparisonVerdict::Worse
    } else {
        ComparisonVerdict::Same
    };
    let figure = |point: &CurvePoint| Interval {
        median: point.offered_per_s,
        ci95: None,
        trials: point.trials.try_into().unwrap_or(u32::MAX),
    };
    Some(RunComparison {
        subject: before.name.clone(),
        phase: String::new(),
        metric,
        first: figure(first),
        second: figure(second),
        ratio: second.offered_per_s / first.offered_per_s,
        ci95: None,
        verdict,
    })
}
