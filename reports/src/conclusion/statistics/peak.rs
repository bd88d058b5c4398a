//! Tells a replay from other runs.
//!
//! A *replay* is one open load whose rate changes or that meets a fault. Its phases follow each other on one clock, so they
//! are judged as a whole.

use queuebench_model::Model;

use super::latency_metric;
use crate::run::Run;

/// The measured phases, if they are one open load that consumers read all the time. A search, a curve and an objective ask
/// questions of their own.
pub(crate) fn open_load(run: &Run) -> Option<Vec<String>> {
    let has_own_question = run.capacity.is_some()
        || run.subjects.iter().any(|subject| subject.objective.is_some() || !subject.curve.steps.is_empty());
    let phases = run.measured_phases();
    let is_open = |name: &String| run.phases_named(name).all(|phase| phase.model == Model::Open);
    let operation = |name: &str| run.planned(name).and_then(|phase| phase.operation.as_ref());
    let is_separate =
        |name: &String| operation(name) != operation(&phases[0]) || run.profile.waits_before(name);
    let is_one_load =
        !phases.is_empty() && phases.iter().all(is_open) && !phases[1..].iter().any(is_separate);
    let has_pause = run.trials().any(|trial| trial.backlog.is_some());
    (is_one_load && !has_own_question && !has_pause).then_some(phases)
}

/// The p95 of the slowest subject in a phase.
pub(crate) fn slowest_us(run: &Run, phase: &str) -> f64 {
    let metric = latency_metric(run, phase);
    run.subjects.iter().filter_map(|subject| subject.median(phase, metric)).fold(0.0, f64::max)
}

/// The highest rate that the profile names for a phase. For a trace, that is its mean.
pub(crate) fn peak_per_s(run: &Run, phase: &str) -> f64 {
    let planned = run.planned(phase).and_then(|planned| planned.peak_per_s);
    planned.or_else(|| run.phases_named(phase).find_map(|phase| phase.offered_per_s)).unwrap_or(0.0)
}
