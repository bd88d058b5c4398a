//! Statistics over a run: pure functions of its trials and its seed. Only the conclusion can reach them.

use queuebench_model::{Interval, LoadVerdict, Metric, Phase, PhaseSummary, Subject, TRIALS_MIN, Trial};

use crate::{conclusion::figures::Figures, run::Run, text::distinct};

mod around_fault;
pub(super) mod calm;
mod changes;
mod comparison;
mod curve;
pub(crate) mod drift;
mod failover;
pub(crate) mod fault_cost;
mod fault_set;
mod hold;
mod load;
mod peak;
mod rate_step;
#[cfg(test)]
mod recovery_tests;
mod scaling;
mod stalls;
mod vote;

pub(crate) use around_fault::{drained_s, p95s, recovered_s, windows};
pub(crate) use calm::{describe_disturbance, describe_unmetered_work, is_busy};
pub(crate) use changes::{RUNS_FOR_CHANGE, changes};
pub(crate) use comparison::{Costs, Rule, cost, interval_of, is_decided, verdict};
pub(crate) use drift::{Levels, Trends, step_ranges, trends};
pub(crate) use failover::{FailoverFigure, failover_median, failovers};
pub(crate) use fault_set::{FaultSet, fault_set};
pub(crate) use load::{
    acknowledged_per_s, is_measured, latency_metric, load_of, rate_metric, reading_groups,
};
pub(crate) use peak::{open_load, peak_per_s, slowest_us};
pub(crate) use scaling::{Gain, Limit, Point, Scaling, scalings};
pub(crate) use stalls::pooled;
pub(crate) use vote::{Vote, kept_up_in_most};

pub use calm::{behind_in_calm_trials, short_of_calm_trials};
pub use changes::Change;
pub(crate) use curve::is_mostly_our_delay;
pub use curve::{Curve, CurvePoint};
pub use fault_cost::{find_outages, measure_faults};
pub use hold::attach;
pub(crate) use queuebench_numerics::bootstrap::{self, median};
pub use rate_step::rate_step;
pub use stalls::add_stall_warnings;

fn summarize_phase(run: &Run, subject: &Subject, phase: &str) -> PhaseSummary {
    let figures = Figures::new(run, subject);
    let mut summary = PhaseSummary::new();
    for metric in run.metrics(subject) {
        let values: Vec<f64> = figures.by_round(phase, metric).into_values().collect();
        let seed = bootstrap::seed_of(run.seed, &[&subject.name, phase, &metric.key()]);
        if let Some(interval) = interval(&values, seed) {
            summary.insert(metric.key().into_owned(), interval);
        }
    }
    summary
}

/// Whether a median leaves out this phase of one of the subject's trials.
pub(crate) fn is_skipped(subject: &Subject, phase: &Phase, metric: Metric) -> bool {
    let is_limited = phase.load_verdict == LoadVerdict::GeneratorLimited;
    !matches!(metric, Metric::Errors | Metric::ErrorShare)
        && (phase.is_left_out || is_limited && skips_limited_trials(subject, &phase.name))
}

/// Whether the trials in which the harness was the limit are taken as disturbed. A subject can cause that by filling the
/// cores, so it is done only where the disturbance was not measured, and enough trials remain.
pub(crate) fn skips_limited_trials(subject: &Subject, phase: &str) -> bool {
    let undisturbed =
        measured_as(subject, phase).filter(|(_, phase)| phase.load_verdict != LoadVerdict::GeneratorLimited);
    !subject.is_metered() && undisturbed.count() >= TRIALS_MIN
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
pub(super) fn interval(values: &[f64], seed: u64) -> Option<Interval> {
    let median = median(values)?;
    let ci95 = (values.len() >= TRIALS_MIN).then(|| bootstrap::interval95(values, seed));
    Some(Interval { median, ci95, trials: u32::try_from(values.len()).unwrap_or(u32::MAX) })
}

/// Fills in the summary of each subject and measured phase.
pub(super) fn fill_in_summaries(run: &mut Run) {
    calm::leave_out_disturbed(run);
    for index in 0..run.subjects.len() {
        let subject = &run.subjects[index];
        let mut summary = indexmap::IndexMap::new();
        for phase in distinct(subject.phases().filter(|phase| phase.measured).map(|phase| &phase.name)) {
            summary.insert(phase.to_owned(), summarize_phase(run, subject, phase));
        }
        run.subjects[index].summary = summary;
    }
}

#[cfg(test)]
mod tests;
