//! Chooses the columns of the answer's tables, and names them.

use crate::{
    facts::{Counted, WorkTime},
    record::Run,
    statistics::{
        Metric, Unit,
        leading::{PhaseMetric, cost_columns, is_leading, latency_metric, ranking_metrics, rate_metric},
        load::{headline_phase, latency_phase, throughput_phase},
    },
    text::figures::with_unit,
};

mod capacity;
mod program;

pub(crate) use capacity::CapacityCell;
pub(crate) use program::ProgramColumn;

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
    if crate::words::hold::held(run).is_some() || !ProgramColumn::of(run).is_empty() {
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

/// Describes what consumers do with a message, like `5ms of work` and `10% of attempts failing`.
pub(crate) fn work_words(run: &Run) -> Vec<String> {
    let work = run.work();
    let time = work.time.map(|time| match time {
        WorkTime::Fixed(time) => format!("{time} of work"),
        WorkTime::Spread { median, p99 } => format!("{median} of work (p99 {p99})"),
    });
    let facts = [
        time,
        work.delay.map(|delay| format!("{delay} of delay")),
        work.fail.map(|share| format!("{share} of attempts failing")),
        work.always_fail.map(|share| format!("{share} of messages always failing")),
    ];
    facts.into_iter().flatten().collect()
}
