//! The figures that a report leads with, for a caller that names no phase.

use queuebench_model::{Metric, Subject};

use crate::{
    conclusion::{Objective, VerdictTable},
    run::{Counted, Run},
};

/// Medians over the trials.
#[derive(Clone, Copy, Debug)]
pub struct MainFigures {
    /// p50, p95 and p99.
    pub latencies_us: [Option<f64>; 3],
    /// The interval of the p95; `None` with too few trials.
    pub p95_ci95_us: Option<[f64; 2]>,
    pub throughput_per_s: Option<f64>,
    /// Whether the harness set that rate, so that the subject may carry more.
    pub is_throughput_a_lower_bound: bool,
}

impl MainFigures {
    pub fn from_subject(run: &Run, table: &VerdictTable, subject: &Subject) -> Self {
        let of_latency =
            Objective::from_run(run).map(|objective| objective.phase).or(table.leading.latency_phase());
        let of_throughput = table.leading.throughput_phase.clone().or(of_latency.clone());
        Self::in_phases(
            run,
            table,
            &subject.name,
            &of_latency.unwrap_or_default(),
            &of_throughput.unwrap_or_default(),
        )
    }

    pub fn of_phase(run: &Run, table: &VerdictTable, subject: &Subject, phase: &str) -> Self {
        Self::in_phases(run, table, &subject.name, phase, phase)
    }

    fn in_phases(
        run: &Run,
        table: &VerdictTable,
        subject: &str,
        of_latency: &str,
        of_throughput: &str,
    ) -> Self {
        let figure = |phase, metric: Metric| {
            let metric = if run.counted() == Counted::Operations { metric.for_operations() } else { metric };
            run.subject(subject)?.figure(phase, metric)
        };
        let median = |phase, metric| figure(phase, metric).map(|figure| figure.median);
        let latencies = [Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99];
        Self {
            latencies_us: latencies.map(|metric| median(of_latency, metric)),
            p95_ci95_us: figure(of_latency, Metric::EndToEndP95).and_then(|figure| figure.ci95),
            throughput_per_s: median(of_throughput, Metric::Received),
            is_throughput_a_lower_bound: run
                .subject(subject)
                .is_some_and(|found| table.row(found, of_throughput).doubt.is_limited),
        }
    }
}
