//! Compares the subjects of one run, which took turns in the same rounds.

use queuebench_model::{Metric, Subject};

use super::{
    own_choice::Stake,
    statistics::Rule,
    table::{Compared, Pairing, VerdictTable},
};
use crate::{
    record::{Comparison, ComparisonVerdict},
    run::Run,
};

/// The metrics on which subjects are compared.
pub const KEY_METRICS: [Metric; 9] = [
    Metric::Throughput,
    Metric::ResponseP50,
    Metric::ResponseP95,
    Metric::ResponseP99,
    Metric::EndToEndP95,
    Metric::CpuPerMessage,
    Metric::RssPeak,
    Metric::DrainTime,
    Metric::Recovery,
];

/// Every pair of subjects, on every key metric, in every measured phase that both went through.
pub(super) fn of_all(run: &Run, table: &VerdictTable) -> Vec<Comparison> {
    let mut comparisons = Vec::new();
    let pairing = Pairing::InRounds(Rule::for_run(run));
    // After a capacity search each subject was measured at its own rate, so only throughput is comparable.
    let metrics = if run.capacity.is_some() {
        vec![Metric::Throughput]
    } else {
        [&KEY_METRICS[..], &[Metric::Received, Metric::PhaseCpuPerMessage, Metric::FaultP95]].concat()
    };
    for phase in run.measured_phases() {
        for &metric in &metrics {
            let figures = Vec::from_iter(
                run.subjects.iter().map(|subject| (subject, table.figure(run, subject, &phase, metric))),
            );
            for (index, (a, of_a)) in figures.iter().enumerate() {
                for (b, of_b) in figures[index + 1..].iter().filter(|(b, _)| are_comparable(a, b, metric)) {
                    let Some(Compared { ratio, ci95, verdict }) = of_a.compare(of_b, pairing) else {
                        continue;
                    };
                    let owes_lead = |better, worse| {
                        let [better, worse] =
                            [better, worse].map(|it| Stake::in_figure(table, it, &phase, metric));
                        better.zip(worse).is_some_and(|(better, worse)| better.owes_lead_to_us(&worse))
                    };
                    let verdict = match verdict {
                        ComparisonVerdict::Better if owes_lead(a, b) => ComparisonVerdict::NotEnoughData,
                        ComparisonVerdict::Worse if owes_lead(b, a) => ComparisonVerdict::NotEnoughData,
                        verdict => verdict,
                    };
                    comparisons.push(Comparison {
                        metric: metric.key().into_owned(),
                        phase: phase.clone(),
                        a: a.name.clone(),
                        b: b.name.clone(),
                        ratio,
                        ci95,
                        verdict,
                    });
                }
            }
        }
    }
    comparisons
}

/// An embedded subject's CPU and memory contain the harness's, and the memory of a shared server is nobody's own.
pub(super) fn are_comparable(a: &Subject, b: &Subject, metric: Metric) -> bool {
    let is_shared = !a.shares_server_with.is_empty() || !b.shares_server_with.is_empty();
    !(metric.is_cost() && a.is_embedded() != b.is_embedded() || metric == Metric::RssPeak && is_shared)
}
