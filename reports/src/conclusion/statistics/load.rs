//! Describes the load of a phase, and the figures that a user gets of it.

use queuebench_model::{Metric, Model, Subject};

use super::median;
use crate::{
    run::{Counted, Run},
    text::rate,
};

/// Describes a phase's load: "at 2,000 messages/s", "with 256 in flight", or the phase's name. A store's phases always
/// use the name, because only the name identifies the operations.
pub(crate) fn load_of(run: &Run, phase: &str) -> String {
    if run.capacity.is_some() {
        return "at each one's highest rate".to_owned();
    }
    if run.counted() == Counted::Operations || run.rate_varies(phase) {
        return format!("in {phase}");
    }
    let Some(first) = run.phases_named(phase).next() else { return phase.to_owned() };
    match (first.model, run.asked_per_s(phase), first.in_flight) {
        (Model::Open, Some(offered @ f64::MIN_POSITIVE..), _)
            if shares_rate_with_other_payload(run, phase) =>
        {
            format!("at {} messages/s in {phase}", rate(offered))
        }
        (Model::Open, Some(0.0), _) => "while nothing is sent".to_owned(),
        (Model::Open, Some(offered), _) => format!("at {} messages/s", rate(offered)),
        (Model::Closed, _, Some(in_flight)) => format!("with {in_flight} in flight"),
        (Model::Closed, ..) => "at full load".to_owned(),
        (Model::Open, ..) => format!("in {phase}"),
    }
}

/// Whether the rate does not identify a phase, since another measured one sends other messages at that rate.
fn shares_rate_with_other_payload(run: &Run, phase: &str) -> bool {
    if run.planned(phase).is_none() {
        return false;
    }
    let payload = run.profile.payload_in(phase);
    let per_s = run.asked_per_s(phase);
    let mut measured = run.profile.phases.iter().filter(|other| other.is_measured);
    measured
        .any(|other| run.profile.payload_in(&other.name) != payload && run.asked_per_s(&other.name) == per_s)
}

/// The p95 that a user gets: end to end if consumers run and their latency is known, otherwise the response time.
pub(crate) fn latency_metric(run: &Run, phase: &str) -> Metric {
    // The response time of a service is that of its broker.
    if run.kind().is_service || reaches_consumers(run, phase, Metric::EndToEndP95) {
        Metric::EndToEndP95
    } else {
        Metric::ResponseP95
    }
}

/// The rate that a user gets: what is delivered if consumers run, otherwise what is acknowledged.
pub(crate) fn rate_metric(run: &Run, phase: &str) -> Metric {
    if reaches_consumers(run, phase, Metric::Received) { Metric::Received } else { Metric::Throughput }
}

fn reaches_consumers(run: &Run, phase: &str, metric: Metric) -> bool {
    run.counted() == Counted::Messages && run.consumes_in(phase) && is_measured(run, phase, metric)
}

pub(crate) fn is_measured(run: &Run, phase: &str, metric: Metric) -> bool {
    run.subjects
        .iter()
        .any(|subject| subject.figure(phase, metric).is_some() || subject.has_failed(phase, metric))
}

/// How many consumer groups read in a phase; `None` if nothing does.
pub(crate) fn reading_groups(run: &Run, phase: &str) -> Option<u64> {
    (run.counted() == Counted::Messages && run.consumes_in(phase)).then_some(run.profile.consumer_groups)
}

/// What a queue, or the broker of a service, acknowledged in the median trial.
pub(crate) fn acknowledged_per_s(subject: &Subject, phase: &str) -> Option<f64> {
    median(&Vec::from_iter(subject.counted(phase).map(|(_, phase)| phase.achieved_per_s)))
}
