//! Finds what a median over short trials hides: a checkpoint, collection or flush that hits only a few of them.

use hdrhistogram::Histogram;
use queuebench_model::{Metric, Model, Subject};

use super::calm;
use crate::{
    histograms::{Histograms, Kind, value_at_quantile},
    run::{Run, Warning, WarningCode},
    text::millis,
};

/// A median hides stalls if the percentile of all messages is this many times higher.
const HIDDEN_FACTOR: f64 = 3.0;
/// A smaller difference is no stall: one time slice of another thread explains it.
const STALL_MIN_US: f64 = 4_000.0;

/// The most serious first.
const TAILS: [(WarningCode, Metric, Kind, f64); 4] = [
    (WarningCode::Stalls, Metric::EndToEndP95, Kind::EndToEnd, 0.95),
    (WarningCode::Stalls, Metric::ResponseP95, Kind::Response, 0.95),
    (WarningCode::RareStalls, Metric::EndToEndP99, Kind::EndToEnd, 0.99),
    (WarningCode::RareStalls, Metric::ResponseP99, Kind::Response, 0.99),
];

/// The latencies of all trials that count, in one histogram.
pub(crate) fn pooled(
    histograms: &Histograms,
    subject: &Subject,
    phase: &str,
    kind: Kind,
) -> Option<Histogram<u64>> {
    let rounds: Vec<u32> = subject.counted(phase).map(|(trial, _)| trial.index).collect();
    histograms.merged_where(&subject.name, phase, kind, &|round| rounds.contains(&round))
}

/// Warns of each subject whose medians hide stalls on a calm machine.
pub fn add_stall_warnings(run: &mut Run, histograms: &Histograms) {
    let mut phases = run.measured_phases();
    phases.retain(|phase| calm::is_calm(run, phase));
    let metered = run.subjects.iter().filter(|subject| subject.is_metered());
    let found: Vec<_> = metered.filter_map(|subject| worst_stall(subject, &phases, histograms)).collect();
    run.warnings.retain(|known| !known.is(WarningCode::Stalls) && !known.is(WarningCode::RareStalls));
    run.warnings.extend(found);
}

fn worst_stall(subject: &Subject, phases: &[String], histograms: &Histograms) -> Option<Warning> {
    let find = |phase: &str, (code, metric, kind, quantile): (WarningCode, Metric, Kind, f64)| {
        subject
            .counted(phase)
            .find(|(trial, phase)| trial.faults.is_empty() && phase.model == Model::Open)?;
        let median_us = subject.median(phase, metric)?;
        let pooled_us = value_at_quantile(&pooled(histograms, subject, phase, kind)?, quantile) as f64 / 1e3;
        let text = format!(
            "{} was far slower in some undisturbed trials of {phase}: its {} is {} ms over all of them, and {} ms in \
             the median trial.",
            subject.name,
            metric.title(),
            millis(pooled_us),
            millis(median_us)
        );
        let is_hidden = pooled_us > (HIDDEN_FACTOR * median_us).max(median_us + STALL_MIN_US);
        is_hidden.then(|| Warning::of_phase(code, subject, phase, text))
    };
    TAILS.iter().find_map(|tail| phases.iter().find_map(|phase| find(phase, *tail)))
}
