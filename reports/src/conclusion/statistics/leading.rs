//! Chooses the metrics that the answer ranks by.

use queuebench_model::{Metric, Model};

use crate::{
    conclusion::statistics::{headline_phase, peak_phase, throughput_phase},
    run::{Counted, Run},
};

/// A metric in a phase.
pub(crate) type PhaseMetric = (Metric, String);

/// Returns the metrics to rank by: those of events (recovery, drain time), and those of normal operation (latency,
/// throughput).
pub(crate) fn ranking_metrics(run: &Run) -> (Vec<PhaseMetric>, Vec<PhaseMetric>) {
    let first = |metric: Metric| {
        run.measured_phases()
            .into_iter()
            .find(|phase| is_measured(run, phase, metric))
            .map(|phase| (metric, phase))
    };
    let events = [Metric::Recovery, Metric::DrainTime].into_iter().filter_map(first).collect();
    let latency =
        peak_phase(run).or_else(|| headline_phase(run)).map(|phase| (latency_metric(run, &phase), phase));
    // At an open rate, nobody has the highest throughput: a subject keeps up, or it does not.
    let is_closed = |name: &String| run.phases_named(name).any(|phase| phase.model == Model::Closed);
    let throughput = throughput_phase(run).filter(is_closed).map(|phase| (rate_metric(run, &phase), phase));
    (events, latency.into_iter().chain(throughput).collect())
}

/// The p95 that a user gets: end to end if consumers run and their latency is known, otherwise the response time.
pub(crate) fn latency_metric(run: &Run, phase: &str) -> Metric {
    if reaches_consumers(run, phase, Metric::EndToEndP95) { Metric::EndToEndP95 } else { Metric::ResponseP95 }
}

/// The rate that a user gets: what is delivered if consumers run, otherwise what is acknowledged.
pub(crate) fn rate_metric(run: &Run, phase: &str) -> Metric {
    if reaches_consumers(run, phase, Metric::Received) { Metric::Received } else { Metric::Throughput }
}

fn reaches_consumers(run: &Run, phase: &str, metric: Metric) -> bool {
    run.counted() == Counted::Messages && run.consumes_in(phase) && is_measured(run, phase, metric)
}

fn is_measured(run: &Run, phase: &str, metric: Metric) -> bool {
    run.subjects.iter().any(|subject| subject.figure(phase, metric).is_some())
}
