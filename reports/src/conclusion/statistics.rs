//! Statistics over a run: pure functions of its trials and its seed. Only the conclusion can reach them.

use std::collections::BTreeMap;

use queuebench_model::{Interval, LoadVerdict, Metric, Phase, PhaseSummary, Subject, TRIALS_MIN, Trial};

use crate::{run::Run, text::distinct};

mod around_fault;
mod calm;
mod changes;
mod comparison;
mod curve;
mod difference;
mod doubt;
pub(crate) mod drift;
mod failed_requests;
mod failover;
pub(crate) mod fault_cost;
mod fault_set;
mod figure;
mod hold;
mod keeping_up;
mod leading;
mod load;
mod peak;
mod rate_step;
#[cfg(test)]
mod recovery_tests;
mod run_comparison;
mod scaling;
mod stalls;
mod vote;

pub(crate) use around_fault::{drained_s, p95s, recovered_s, windows};
pub(crate) use calm::{describe_disturbance, is_busy};
pub(crate) use changes::changes;
pub(crate) use comparison::{Rule, compare, is_decided, judge};
pub(crate) use doubt::own_delay_us;
pub(crate) use drift::{LONG_S, Levels, Trends, step_ranges, trends};
pub(crate) use failed_requests::failed_shares;
pub(crate) use failover::{FailoverFigure, failover_median, failovers};
pub(crate) use fault_set::{FaultSet, fault_set};
pub(crate) use figure::{
    Compared, Figure, Omission, Pairing, Proves, gains_by_failures, has_high_error_share,
};
pub(crate) use keeping_up::{consumers_fell_behind, fell_behind, keeping_up, keeping_up_in, reading_groups};
pub(crate) use leading::{PhaseMetric, latency_metric, ranking_metrics, rate_metric};
pub(crate) use load::{headline_phase, latency_phase, load_of, throughput_phase};
pub(crate) use peak::{open_load, peak_per_s, peak_phase, slowest_us};
pub(crate) use run_comparison::{compare_across, comparisons_across};
pub(crate) use scaling::{Point, Scaling, scalings};
pub(crate) use stalls::pooled;
pub(crate) use vote::Vote;

pub use calm::{behind_in_calm_trials, short_of_calm_trials};
pub use changes::Change;
pub use curve::{Curve, CurvePoint};
pub use fault_cost::measure_faults;
pub use hold::attach;
pub(crate) use queuebench_numerics::bootstrap::{self, median};
pub use rate_step::rate_step;
pub use stalls::add_stall_warnings;

pub use comparison::KEY_METRICS;
pub use run_comparison::RunComparison;

fn summarize_phase(seed: u64, subject: &Subject, phase: &str) -> PhaseSummary {
    let mut summary = PhaseSummary::new();
    for metric in Metric::all() {
        let values: Vec<f64> = by_round(subject, phase, metric).into_values().collect();
        if let Some(interval) =
            interval(&values, bootstrap::seed_of(seed, &[&subject.name, phase, metric.key()]))
        {
            summary.insert(metric.key().to_owned(), interval);
        }
    }
    summary
}

/// A metric's value in each round in which it was measured.
///
/// Skips the rounds that are left out as disturbed. Error metrics always include every round.
pub(crate) fn by_round(subject: &Subject, phase: &str, metric: Metric) -> BTreeMap<u32, f64> {
    let all = matches!(metric, Metric::Errors | Metric::ErrorShare);
    let skips_limited = skips_limited_trials(subject, phase);
    let is_skipped = |phase: &Phase| {
        phase.is_left_out || skips_limited && phase.load_verdict == LoadVerdict::GeneratorLimited
    };
    let values: BTreeMap<u32, f64> = measured_as(subject, phase)
        .filter(|(_, phase)| all || !is_skipped(phase))
        .filter_map(|(trial, phase)| Some((trial.index, metric.read(subject.provisioner, trial, phase)?)))
        .filter(|(_, value)| value.is_finite())
        .collect();
    // A subject that did not recover in most trials has no median time to recover. The other trials would flatter it.
    if metric == Metric::Recovery
        && !Vote::new(values.len(), by_round(subject, phase, Metric::Unavailable).len()).is_most()
    {
        return BTreeMap::new();
    }
    values
}

/// Whether the trials in which the harness was the limit are taken as disturbed. A subject can cause that by filling the
/// cores, so it is done only where the disturbance was not measured, and enough trials remain.
pub(crate) fn skips_limited_trials(subject: &Subject, phase: &str) -> bool {
    let undisturbed =
        measured_as(subject, phase).filter(|(_, phase)| phase.load_verdict != LoadVerdict::GeneratorLimited);
    !subject.is_metered() && undisturbed.count() >= TRIALS_MIN
}

/// Whether the harness was the bottleneck in most of the trials that count, so the figures may understate the subject.
pub(crate) fn is_limited(subject: &Subject, phase: &str) -> bool {
    let limited =
        Vote::in_phase(subject, phase, |_, phase| phase.load_verdict == LoadVerdict::GeneratorLimited);
    limited.is_most() && !skips_limited_trials(subject, phase)
}

/// The median share of a phase's messages that were never sent, if there are any. They would have been the slowest.
pub(crate) fn unsent_share(subject: &Subject, phase: &str) -> Option<f64> {
    let share = |phase: &Phase| phase.unsent as f64 / (phase.unsent + phase.ended()).max(1) as f64;
    median(&subject.counted(phase).map(|(_, phase)| share(phase)).collect::<Vec<_>>())
        .filter(|share| *share > 0.0)
}

/// Whether a figure is only a lower bound, because the outage outlasted the phase in half of the trials. It then proves no
/// limit.
pub(crate) fn is_lower_bound(subject: &Subject, phase: &str, metric: Metric) -> bool {
    Vote::in_phase(subject, phase, |trial, phase| metric.outlasts_load(trial, phase)).is_half()
}

/// The measured phases of that name, with their trials.
pub(crate) fn measured_as<'s>(
    subject: &'s Subject,
    name: &str,
) -> impl Iterator<Item = (&'s Trial, &'s Phase)> {
    subject.trials.iter().filter_map(move |trial| {
        Some((trial, trial.phases.iter().find(|phase| phase.name == name && phase.measured)?))
    })
}

/// Median and interval; `None` if there are no values.
fn interval(values: &[f64], seed: u64) -> Option<Interval> {
    let median = median(values)?;
    let ci95 = (values.len() >= TRIALS_MIN).then(|| bootstrap::interval95(values, seed));
    Some(Interval { median, ci95, trials: u32::try_from(values.len()).unwrap_or(u32::MAX) })
}

/// Fills in the summary of each subject and measured phase, and the paired comparisons.
pub(crate) fn fill_in(run: &mut Run) {
    calm::leave_out_disturbed(run);
    let seed = run.seed;
    for subject in &mut run.subjects {
        let mut summary = indexmap::IndexMap::new();
        for phase in distinct(subject.phases().filter(|phase| phase.measured).map(|phase| &phase.name)) {
            summary.insert(phase.to_owned(), summarize_phase(seed, subject, phase));
        }
        subject.summary = summary;
    }
    run.comparisons = comparison::compare_all(run);
}

#[cfg(test)]
mod tests;
