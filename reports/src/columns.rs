//! Chooses the metrics that the answer ranks by and that its tables show.

use crate::{
    figures::with_unit,
    load::{headline_phase, latency_phase, throughput_phase},
    record::Run,
    statistics::{Metric, Unit, measured_phases},
    words::Counted,
};

mod capacity;
mod program;

pub(crate) use capacity::CapacityCell;
pub(crate) use program::ProgramColumn;

/// A metric in a phase.
type PhaseMetric = (Metric, String);

/// Returns the metrics to rank by: those of events (recovery, drain time), and those of normal operation (latency,
/// throughput).
pub(crate) fn ranking_metrics(run: &Run) -> (Vec<PhaseMetric>, Vec<PhaseMetric>) {
    let first = |metric: Metric| {
        measured_phases(run)
            .into_iter()
            .find(|phase| is_measured(run, phase, metric))
            .map(|phase| (metric, phase))
    };
    let events = [Metric::Recovery, Metric::DrainTime].into_iter().filter_map(first).collect();
    let latency = headline_phase(run).map(|phase| (latency_metric(run, &phase), phase));
    let throughput = throughput_phase(run).map(|phase| (rate_metric(run, &phase), phase));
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
    Counted::of(run) == Counted::Messages && run.consumes_in(phase) && is_measured(run, phase, metric)
}

fn is_measured(run: &Run, phase: &str, metric: Metric) -> bool {
    run.subjects.iter().any(|subject| subject.figure(phase, metric).is_some())
}

/// CPU, disk, network and memory. They are those of the latency's phase, in which all subjects have one rate.
pub(crate) fn cost_columns(run: &Run) -> Vec<PhaseMetric> {
    let Some(phase) = latency_phase(run) else { return Vec::new() };
    // A very short phase has no samples of its own.
    let cpu = if is_measured(run, &phase, Metric::PhaseCpuPerMessage) {
        Metric::PhaseCpuPerMessage
    } else {
        Metric::CpuPerMessage
    };
    [cpu, Metric::DiskPerMessage, Metric::NetworkPerMessage, Metric::RssPeak]
        .map(|metric| (metric, phase.clone()))
        .into()
}

/// The columns of the answer: what a user gets, each with the acknowledgement beside it, then CPU and memory.
pub(crate) fn answer_columns(run: &Run) -> Vec<PhaseMetric> {
    let (mut columns, _) = ranking_metrics(run);
    if let Some(phase) = latency_phase(run) {
        let metrics: &[Metric] = match latency_metric(run, &phase) {
            Metric::EndToEndP95 => &[Metric::EndToEndP95, Metric::EndToEndP99, Metric::ResponseP95],
            _ => &[Metric::ResponseP95, Metric::ResponseP99],
        };
        columns.extend(metrics.iter().map(|metric| (*metric, phase.clone())));
    }
    if let Some(phase) = throughput_phase(run).or_else(|| headline_phase(run)) {
        columns.extend([(rate_metric(run, &phase), phase.clone()), (Metric::Throughput, phase)]);
        columns.dedup();
    }
    let is_bytes = |metric: &Metric| matches!(metric, Metric::DiskPerMessage | Metric::NetworkPerMessage);
    columns.extend(cost_columns(run).into_iter().filter(|(metric, _)| !is_bytes(metric)));
    columns
}

/// The columns of the summary tables. After a capacity search, the rate that it found replaces the throughput.
pub(crate) fn summary_columns(run: &Run) -> Vec<PhaseMetric> {
    let mut columns = answer_columns(run);
    columns.retain(|(metric, _)| run.capacity.is_none() || metric.unit() != Unit::PerSecond);
    // The held figures, or those of a program, take the place of the acknowledgements'.
    if crate::hold::held(run).is_some() || !ProgramColumn::of(run).is_empty() {
        columns.retain(|(metric, phase)| {
            !matches!(metric, Metric::ResponseP95 | Metric::Throughput) || is_leading(run, phase, *metric)
        });
    }
    columns
}

impl Counted {
    /// A metric's name above a column.
    pub(crate) fn heading(self, metric: Metric) -> &'static str {
        match (self, metric) {
            (Self::Messages, Metric::Throughput) => "acked",
            (_, Metric::Received) => "delivered",
            (_, Metric::CpuPerMessage | Metric::PhaseCpuPerMessage) => "CPU",
            (_, Metric::RssPeak) => "memory",
            _ => metric.title(),
        }
    }

    /// A metric's heading for a narrow column, with its unit.
    pub(crate) fn short_heading(self, metric: Metric, unit: &str) -> String {
        match metric {
            Metric::Throughput if self == Self::Operations => "operations/s".to_owned(),
            Metric::CpuPerMessage | Metric::PhaseCpuPerMessage => format!("CPU {unit} per {}", self.one()),
            Metric::Recovery => format!("recovers in {unit}"),
            Metric::DrainTime => format!("drains in {unit}"),
            _ => with_unit(self.heading(metric), unit),
        }
    }

    /// A metric in words.
    pub(crate) fn metric(self, metric: Metric) -> String {
        metric.title().replace(Self::Messages.one(), self.one())
    }
}

/// Whether a metric is the latency or the rate that a user gets in a phase.
pub(crate) fn is_leading(run: &Run, phase: &str, metric: Metric) -> bool {
    metric == latency_metric(run, phase) || metric == rate_metric(run, phase)
}
