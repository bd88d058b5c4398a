//! Finds the speeds that do not last: a subject that falls behind its load, and a figure that drifts.

use queuebench_model::{Metric, Quantity, Shortfall, Stage};

use crate::{
    conclusion::{
        Lapse, VerdictTable,
        finding::{Detail, Finding, FindingKind},
        statistics::{latency_metric, rate_metric, trends},
    },
    run::Run,
};

/// One for each subject and phase.
pub(super) fn fell_behind(run: &Run, table: &VerdictTable) -> Vec<Finding> {
    // A search offers too much on purpose.
    if run.capacity.is_some() {
        return Vec::new();
    }
    let mut all = Vec::new();
    for phase in run.measured_phases() {
        for subject in &run.subjects {
            let (metric, what) = match table.row(subject, &phase).keeping_up.and_then(|found| found.shortfall)
            {
                Some(Shortfall::Producers) => (Metric::Throughput, "it acknowledged"),
                Some(Shortfall::Consumers) => (Metric::Received, "its consumers took"),
                Some(Shortfall::Failures) | None => continue,
            };
            all.push(Finding {
                stage: Some(Stage::Rounds),
                metric: Some(metric.key().into_owned()),
                value: subject.median(&phase, metric),
                cause: Some(format!("{what} less than was offered in {phase}")),
                ..Finding::new(FindingKind::FellBehind, run, Some(subject))
            });
        }
    }
    all
}

/// One for each subject that fell behind or slowed down only in its hold. Failed requests have a finding of their own.
pub(super) fn lapses_in_holds(run: &Run, table: &VerdictTable) -> Vec<Finding> {
    let mut all = Vec::new();
    for subject in &run.subjects {
        let Some(hold) = &subject.hold else { continue };
        let phase = &hold.trend.phase;
        let (kind, cause) = match table.row(subject, phase).lapse_in_hold {
            Some(Lapse::FellBehind) => (FindingKind::FellBehind, Some("its backlog grew in the soak test")),
            Some(Lapse::SlowedDown) => (FindingKind::SlowedDown, None),
            Some(Lapse::Failed) | None => continue,
        };
        let metric =
            if hold.offered_per_s.is_some() { latency_metric(run, phase) } else { rate_metric(run, phase) };
        all.push(Finding {
            stage: Some(Stage::Holds),
            metric: Some(metric.key().into_owned()),
            value: hold.figure(metric),
            cause: cause.map(str::to_owned),
            ..Finding::new(kind, run, Some(subject))
        });
    }
    all
}

/// One for each figure that drifts in a hold or a long phase.
pub(super) fn drifts(run: &Run) -> Vec<Finding> {
    let mut all = Vec::new();
    for trends in trends(run) {
        for (subject, trend) in &trends.subjects {
            for drift in trend.drifts() {
                all.push(Finding {
                    stage: Some(if trends.is_hold { Stage::Holds } else { Stage::Rounds }),
                    metric: Some(key(drift.quantity).to_owned()),
                    value: Some(drift.to),
                    detail: Detail::Drift { drift: *drift, end_to_end: trend.end_to_end },
                    ..Finding::new(FindingKind::Drift, run, Some(subject))
                });
            }
        }
    }
    all
}

/// As in the `steps` of a hold.
fn key(quantity: Quantity) -> &'static str {
    match quantity {
        Quantity::Rate => "rate_per_s",
        Quantity::Latency => "p95_us",
        Quantity::Memory => "rss_bytes",
        Quantity::Stored => "stored_bytes",
        Quantity::DiskWrites => "disk_bytes_per_s",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        conclusion::{
            Conclusion,
            statistics::drift::tests::{long_run, sawtooth},
        },
        record, sample,
        statistics::summarize,
    };

    fn sentences(run: &record::Run, kind: FindingKind) -> Vec<String> {
        let conclusion = Conclusion::of_record(run);
        assert!(conclusion.passed(), "neither finding fails a run");
        conclusion.findings.iter().filter(|finding| finding.kind == kind).map(Finding::to_string).collect()
    }

    #[test]
    fn a_subject_that_falls_behind_is_a_finding() {
        let (mut run, _) = sample::run();
        assert_eq!(sentences(&run, FindingKind::FellBehind), [""; 0]);
        for trial in &mut run.subjects[1].trials {
            trial.phases[2].achieved_per_s /= 2.0;
        }
        summarize(&mut run);
        assert_eq!(
            sentences(&run, FindingKind::FellBehind),
            ["nats did not keep up: it acknowledged less than was offered in steady-10k."]
        );
    }

    #[test]
    fn each_figure_that_drifts_is_a_finding() {
        let (mut run, _) = sample::run();
        assert_eq!(sentences(&run, FindingKind::Drift), [""; 0]);
        sample::attach(&mut run, &long_run(75, sawtooth));
        let found = sentences(&run, FindingKind::Drift);
        assert_eq!(found.len(), 3);
        assert_eq!(
            found[2],
            "nats drifts in the soak test: its memory rises from 110 to 980 MiB within 75 s."
        );
    }
}
