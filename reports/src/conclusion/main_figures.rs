//! The figures that a report leads with, for a caller that names no phase.

use crate::{
    conclusion::objective::Objective,
    facts::Counted,
    record::{Run, Subject},
    statistics::{
        Metric,
        load::{latency_phase, throughput_phase},
    },
};

/// Medians over the trials.
#[derive(Clone, Copy, Debug)]
pub struct MainFigures {
    /// p50, p95 and p99.
    pub latencies_us: [Option<f64>; 3],
    pub throughput_per_s: Option<f64>,
}

impl MainFigures {
    pub fn of(run: &Run, subject: &Subject) -> Self {
        let of_latency = Objective::of(run).map(|objective| objective.phase).or_else(|| latency_phase(run));
        let of_throughput = throughput_phase(run).or(of_latency.clone());
        let in_phase = |phase: Option<String>| Self::of_phase(run, subject, &phase.unwrap_or_default());
        Self {
            latencies_us: in_phase(of_latency).latencies_us,
            throughput_per_s: in_phase(of_throughput).throughput_per_s,
        }
    }

    pub fn of_phase(run: &Run, subject: &Subject, phase: &str) -> Self {
        let (latencies, throughput) = if Counted::of(run) == Counted::Operations {
            ([Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99], Metric::Throughput)
        } else {
            ([Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99], Metric::Received)
        };
        let median = |metric| Some(subject.figure(phase, metric)?.median);
        Self { latencies_us: latencies.map(median), throughput_per_s: median(throughput) }
    }
}
