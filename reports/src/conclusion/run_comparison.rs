//! Compares two runs: matches phases by name and divides each figure of the second run by the first's.
//!
//! Rounds of different runs share no disturbances, so they are not paired.

use queuebench_model::{Interval, Metric, Unit};

use super::{
    Concluded, KEY_METRICS, Subject,
    statistics::{bootstrap, interval},
    table::{Compared, Pairing},
};
use crate::record::ComparisonVerdict;

/// A figure of one subject in two runs.
#[derive(Clone, Debug, PartialEq)]
pub struct RunComparison {
    /// The subject's name in the first run.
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
    /// 95 % interval of the ratio; absent when either run has fewer than three trials.
    pub ci95: Option<[f64; 2]>,
    /// How the second run compares with the first. A figure that leaves out a part of the load cannot win, and one that
    /// the harness held back cannot lose: the verdict is then `NotEnoughData`.
    pub verdict: ComparisonVerdict,
}

impl RunComparison {
    /// The key metrics of one subject, which may have another name in each run, and its tail.
    pub(crate) fn all(runs: [&Concluded; 2], sides: [&Subject; 2]) -> Vec<Self> {
        let metrics = [&[Metric::EndToEndP99][..], &KEY_METRICS].concat();
        shared_phases(runs).iter().flat_map(|phase| in_phase(runs, sides, phase, &metrics)).collect()
    }
}

fn shared_phases(runs: [&Concluded; 2]) -> Vec<String> {
    let [mut phases, of_second] = runs.map(Concluded::measured_phases);
    phases.retain(|phase| of_second.contains(phase));
    phases
}

fn in_phase(
    runs: [&Concluded; 2],
    [a, b]: [&Subject; 2],
    phase: &str,
    metrics: &[Metric],
) -> Vec<RunComparison> {
    // After a capacity search each run was measured at its own rate, so only throughput is comparable.
    let searched = runs.iter().any(|run| run.capacity.is_some());
    let metrics = if searched { &[Metric::Throughput] } else { metrics };
    // What a service's broker acknowledges, and how soon, says nothing of the service.
    let own = metrics.iter().filter_map(|&metric| match metric {
        _ if searched || !b.kind.is_service => Some(metric),
        Metric::Throughput => Some(Metric::Received),
        _ => (!metric.is_response_time()).then_some(metric),
    });
    own.filter_map(|metric| compare_across(runs[0].seed, a, b, phase, metric)).collect()
}

pub(super) fn compare_across(
    seed: u64,
    a: &Subject,
    b: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<RunComparison> {
    let [of_a, of_b] = [a, b].map(|subject| subject.judged(phase, metric));
    let seed = bootstrap::seed_of(seed, &["across runs", &a.name, phase, &metric.key()]);
    let first = interval(&of_a.values(), seed)?;
    let second = interval(&of_b.values(), seed ^ 1)?;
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
    if metric.unit() == Unit::PerSecond && first.median > 0.0 && second.median <= 0.0 {
        // Throughput that fell to zero has no ratio, but must still be reported.
        return Some(comparison(0.0, None, ComparisonVerdict::Worse));
    }
    let Compared { ratio, ci95, verdict } = of_b.compare(&of_a, Pairing::AcrossRuns)?;
    Some(comparison(ratio, ci95, verdict))
}
