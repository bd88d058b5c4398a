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
        let (latencies, throughput) = if Counted::of(run) == Counted::Operations {
            ([Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99], Metric::Throughput)
        } else {
            ([Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99], Metric::Received)
        };
        let median = |phase: &Option<String>, metric| Some(subject.figure(phase.as_ref()?, metric)?.median);
        let phase = Objective::of(run).map(|it| it.phase).or_else(|| latency_phase(run));
        Self {
            latencies_us: latencies.map(|metric| median(&phase, metric)),
            throughput_per_s: median(&throughput_phase(run).or(phase), throughput),
        }
    }
}
