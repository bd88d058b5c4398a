//! Chooses the metrics that the answer ranks by and that its tables show.

use crate::{
    load::{headline_phase, latency_phase, throughput_phase},
    record::Run,
    statistics::{Metric, measured_phases},
    words::Counted,
};

/// A metric in a phase.
type PhaseMetric = (Metric, String);

/// Returns the metrics to rank by: those of events (recovery, drain time), and those of normal operation (response
/// time, throughput).
pub(crate) fn ranking_metrics(run: &Run) -> (Vec<PhaseMetric>, Vec<PhaseMetric>) {
    let has =
        |metric, phase: &str| run.subjects.iter().any(|subject| subject.figure(phase, metric).is_some());
    let first = |metric: Metric| {
        measured_phases(run).into_iter().find(|phase| has(metric, phase)).map(|phase| (metric, phase))
    };
    let events = [Metric::Recovery, Metric::DrainTime].into_iter().filter_map(first).collect();
    let latency = headline_phase(run).map(|phase| (Metric::ResponseP95, phase));
    let throughput = throughput_phase(run).map(|phase| (Metric::Throughput, phase));
    (events, latency.into_iter().chain(throughput).collect())
}

/// The columns of the answer: a metric in the phase that shows it best.
pub(crate) fn answer_columns(run: &Run) -> Vec<(Metric, String)> {
    let highest = throughput_phase(run).or_else(|| headline_phase(run));
    let (mut columns, _) = ranking_metrics(run);
    if let Some(phase) = latency_phase(run) {
        columns.extend([(Metric::ResponseP95, phase.clone()), (Metric::ResponseP99, phase)]);
    }
    if let Some(phase) = highest {
        columns.extend([(Metric::Throughput, phase.clone())]);
        columns.extend([(Metric::CpuPerMessage, phase.clone()), (Metric::RssPeak, phase)]);
    }
    columns
}

/// The columns of the summary tables. After a capacity search, the rate that it found replaces the throughput.
pub(crate) fn summary_columns(run: &Run) -> Vec<(Metric, String)> {
    let mut columns = answer_columns(run);
    columns.retain(|(metric, _)| run.capacity.is_none() || *metric != Metric::Throughput);
    columns
}

impl Counted {
    /// A metric's heading for a narrow column, with its unit.
    pub(crate) fn short_heading(self, metric: Metric, unit: &str) -> String {
        match metric {
            Metric::Throughput => format!("{}/s", self.many()),
            Metric::CpuPerMessage => format!("CPU {unit}/{}", self.one()),
            Metric::RssPeak => format!("memory {unit}"),
            Metric::ResponseP95 => format!("p95 {unit}"),
            Metric::ResponseP99 => format!("p99 {unit}"),
            Metric::Recovery => format!("recovers in {unit}"),
            Metric::DrainTime => format!("drains in {unit}"),
            other => format!("{} {unit}", other.title()),
        }
    }

    /// A metric in words.
    pub(crate) fn metric(self, metric: Metric) -> &'static str {
        match (self, metric) {
            (Self::Operations, Metric::CpuPerMessage) => "CPU per operation",
            _ => metric.title(),
        }
    }
}
