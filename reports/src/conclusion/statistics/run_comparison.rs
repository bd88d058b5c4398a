//! Compares two runs: matches subjects and phases by name and divides each figure of the second run by the first's.
//!
//! Rounds of different runs share no disturbances, so they are not paired. The interval is that of the difference
//! between the means of the logarithms.

use queuebench_model::{Interval, Metric, NOISE_THRESHOLD, Subject, TRIALS_MIN};

use super::{bootstrap, comparison, difference};
use crate::{
    conclusion::statistics::{KEY_METRICS, by_round},
    record::ComparisonVerdict,
    run::Run,
};

/// A figure of one subject in two runs.
#[derive(Clone, Debug, PartialEq)]
pub struct RunComparison {
    /// The subject's name in both runs.
    pub subject: String,
    /// The phase's name in both runs.
    pub phase: String,
    /// The metric.
    pub metric: Metric,
    /// In the first run.
    pub first: Interval,
    /// In the second run.
    pub second: Interval,
    /// The second run's figure divided by the first's.
    pub ratio: f64,
    /// 95 % interval of the ratio (Welch); absent when either run has fewer than three trials.
    pub ci95: Option<[f64; 2]>,
    /// How the second run compares with the first.
    pub verdict: ComparisonVerdict,
}

pub(crate) fn comparisons_across(first: &Run, second: &Run) -> Vec<RunComparison> {
    let mut found = Vec::new();
    let phases = second.measured_phases();
    // After a capacity search each run was measured at its own rate, so only throughput is comparable.
    let searched = first.capacity.is_some() || second.capacity.is_some();
    let metrics = if searched { &[Metric::Throughput][..] } else { &KEY_METRICS };
    for phase in first.measured_phases().iter().filter(|phase| phases.contains(phase)) {
        for a in &first.subjects {
            let Some(b) = second.subject(&a.name) else { continue };
            found
                .extend(metrics.iter().filter_map(|metric| compare_across(first.seed, a, b, phase, *metric)));
        }
    }
    found
}

pub(crate) fn compare_across(
    seed: u64,
    a: &Subject,
    b: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<RunComparison> {
    let (of_a, of_b) = (values(a, phase, metric), values(b, phase, metric));
    let seed = bootstrap::seed_of(seed, &["across runs", &a.name, phase, metric.key()]);
    let (first, second) = (super::interval(&of_a, seed)?, super::interval(&of_b, seed ^ 1)?);
    let comparison = |ratio, ci95, verdict| RunComparison {
        subject: a.name.clone(),
        phase: phase.to_owned(),
        metric,
        first,
        second,
        ratio,
        ci95,
        verdict,
    };
    if metric == Metric::Throughput && first.median > 0.0 && second.median <= 0.0 {
        // Throughput that fell to zero has no ratio, but must still be reported.
        return Some(comparison(0.0, None, ComparisonVerdict::Worse));
    }
    let (ratio, ci95) = ratio_across(a, b, phase, metric)?;
    let verdict = ci95.map_or(ComparisonVerdict::NotEnoughData, |ci95| {
        comparison::verdict(ci95, metric.better(), NOISE_THRESHOLD)
    });
    Some(comparison(ratio, ci95, verdict))
}

/// The ratio of a subject's figure to that in an earlier run, with its interval if both have enough trials. `None` if
/// either median is missing or zero.
pub(crate) fn ratio_across(
    earlier: &Subject,
    later: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<(f64, Option<[f64; 2]>)> {
    ratio_of(&values(earlier, phase, metric), &values(later, phase, metric))
}

/// The same for the trials' values themselves.
pub(crate) fn ratio_of(below: &[f64], above: &[f64]) -> Option<(f64, Option<[f64; 2]>)> {
    let first = bootstrap::median(below)?;
    let second = bootstrap::median(above)?;
    if first <= 0.0 || second <= 0.0 {
        return None;
    }
    let ratio = second / first;
    // Zero has no logarithm, so a trial with the value zero counts as a very small value.
    let logarithms =
        |values: &[f64]| -> Vec<f64> { values.iter().map(|value| value.max(1e-3).ln()).collect() };
    let enough = below.len().min(above.len()) >= TRIALS_MIN;
    let ci95 = enough.then(|| {
        let interval = difference::unpaired95(&logarithms(below), &logarithms(above));
        difference::widened_to(interval, ratio.ln()).map(f64::exp)
    });
    Some((ratio, ci95))
}

fn values(subject: &Subject, phase: &str, metric: Metric) -> Vec<f64> {
    by_round(subject, phase, metric).into_values().collect()
}
