//! The figures and counts of a run, as each format for other tools needs them.
//!
//! Dashboards key their series by subject, phase and metric. These names come from the record, and stay the same from run
//! to run.

use std::collections::BTreeSet;

use hdrhistogram::Histogram;
use queuebench_model::{Direction, Interval, Metric, Unit};
use queuebench_outputs::{
    chart::Estimate,
    export::{bencher, csv, dashboard, openmetrics},
};

use crate::{
    conclusion::{Concluded, Subject},
    histograms::{Histograms, Kind, new_histogram},
    run::{durability, provisioner},
    views::chart::estimate,
};

/// Every summarized figure, with its subject and phase. One that has failed is infinite.
fn all_figures(run: &Concluded) -> impl Iterator<Item = (&Subject, &str, Metric, Interval)> {
    let mut all = Vec::new();
    for subject in &run.subjects {
        for (phase, summary) in &subject.summary {
            let known = summary.iter().filter_map(|(key, figure)| Some((key.parse().ok()?, *figure)));
            all.extend(known.map(|(metric, figure)| (subject, phase.as_str(), metric, figure)));
        }
    }
    all.into_iter()
}

/// The figures that are numbers. A dashboard has no word for the others, so its series gets a gap.
fn figures(run: &Concluded) -> impl Iterator<Item = (&Subject, &str, Metric, Interval)> {
    all_figures(run)
        .filter_map(|(subject, phase, metric, figure)| Some((subject, phase, metric, figure.as_number()?)))
}

/// `swept` has the values of a sweep at this point.
pub(crate) fn csv_rows<'r>(run: &'r Concluded, swept: &'r [String]) -> impl Iterator<Item = csv::Row<'r>> {
    all_figures(run).map(move |(subject, phase, metric, interval)| csv::Row {
        run: &run.id,
        subject: &subject.name,
        version: &subject.version,
        provisioner: provisioner(subject.provisioner),
        durability: durability(subject.durability),
        phase,
        metric: metric.key().into_owned(),
        estimate: estimate(interval),
        trials: interval.trials,
        swept,
    })
}

pub(crate) fn dashboard_entries(
    run: &Concluded,
    direction: Direction,
) -> impl Iterator<Item = dashboard::Entry> {
    let wanted = figures(run).filter(move |(_, _, metric, _)| metric.better() == direction);
    wanted.map(|(subject, phase, metric, interval)| {
        // The unit depends only on the metric, so a series keeps its unit when the values change.
        let (factor, unit) = match metric.unit() {
            Unit::Microseconds => (1e3, "ms"),
            Unit::Bytes => (1_048_576.0, "MiB"),
            Unit::PerSecond => (1.0, "messages/s"),
            Unit::Messages => (1.0, "messages"),
            Unit::Share => (0.01, "%"),
        };
        // A dashboard finds a series by its name, and the CPU of the whole trial has the same title.
        let title = if metric == Metric::PhaseCpuPerMessage {
            "CPU per message in the phase".into()
        } else {
            metric.title()
        };
        dashboard::Entry {
            name: format!("{}/{}/{phase} {title}", subject.name, run.profile.name),
            unit,
            estimate: estimate(interval).in_unit(factor),
            trials: interval.trials,
        }
    })
}

pub(crate) fn bencher_measurements(run: &Concluded) -> impl Iterator<Item = bencher::Measurement> {
    figures(run).map(|(subject, phase, metric, Interval { median, ci95, .. })| {
        // Bencher defines `latency` in nanoseconds and `throughput` in operations per second. Five further measures
        // have names in that style, which users' series depend on.
        let key = metric.key();
        let (measure, factor) = match metric {
            Metric::ResponseP50 => ("latency", 1e3),
            Metric::ResponseP95 => ("p95-latency", 1e3),
            Metric::ResponseP99 => ("p99-latency", 1e3),
            Metric::EndToEndP95 => ("p95-end-to-end-latency", 1e3),
            Metric::Throughput => ("throughput", 1.0),
            Metric::CpuPerMessage => ("cpu-ns-per-message", 1e3),
            Metric::RssPeak => ("memory-peak-bytes", 1.0),
            _ => (&*key, 1.0),
        };
        bencher::Measurement {
            benchmark: format!("{}/{}/{phase}", subject.name, run.profile.name),
            measure: measure.to_owned(),
            estimate: Estimate {
                median: median * factor,
                ci95: ci95.map(|ci95| ci95.map(|bound| bound * factor)),
            },
        }
    })
}

pub(crate) fn openmetrics_run<'r>(run: &'r Concluded, histograms: &Histograms) -> openmetrics::Run<'r> {
    let mut systems = Vec::new();
    for (subject, concluded) in run.each() {
        let counts = concluded.counts;
        let throughput =
            |phase: &'r String| Some((phase.as_str(), subject.median(phase, Metric::Throughput)?));
        systems.push(openmetrics::System {
            name: &subject.name,
            version: &subject.version,
            sent: counts.attempted,
            acknowledged: counts.acknowledged,
            received: counts.received,
            lost: counts.lost,
            duplicated: counts.duplicated,
            reordered: counts.reordered,
            unknown: counts.unknown,
            throughputs_per_s: subject.summary.keys().filter_map(throughput).collect(),
            latencies: latencies(run, subject, histograms),
        });
    }
    let commit = run.environment.git_commit.as_deref().unwrap_or_default();
    openmetrics::Run { id: &run.id, profile: &run.profile.name, commit, systems }
}

/// The latencies of each measured phase, with all trials merged.
fn latencies(run: &Concluded, subject: &Subject, histograms: &Histograms) -> Vec<openmetrics::Latency> {
    let stages = [
        (Kind::Response, "publish"),
        (Kind::EndToEnd, "e2e"),
        (Kind::ScheduleLag, "schedule"),
        (Kind::Service, "service"),
    ];
    let mut all = Vec::new();
    for phase in BTreeSet::from_iter(run.measured_phases()) {
        for (kind, stage) in stages {
            if let Some(histogram) = distribution(subject, histograms, &phase, kind) {
                all.push(openmetrics::Latency { phase: phase.clone(), stage, histogram });
            }
        }
    }
    all
}

/// The latencies of all trials, with the messages that failed; `None` if there is none of either.
fn distribution(
    subject: &Subject,
    histograms: &Histograms,
    phase: &str,
    kind: Kind,
) -> Option<Histogram<u64>> {
    let mut histogram = histograms.merged(&subject.name, phase, kind).unwrap_or_else(new_histogram);
    subject.add_failures(&mut histogram, phase, kind, |_| true);
    if histogram.is_empty() { None } else { Some(histogram) }
}

/// A histogram for each subject, phase and kind, with all trials merged. Its name is like `kafka/steady/response`.
pub(crate) fn distributions<'r>(
    run: &'r Concluded,
    histograms: &'r Histograms,
) -> impl Iterator<Item = (String, Histogram<u64>)> {
    let keys: BTreeSet<(&str, &str, Kind)> =
        histograms.keys().map(|key| (key.subject.as_str(), key.phase.as_str(), key.kind)).collect();
    keys.into_iter().filter_map(|(name, phase, kind)| {
        let subject = run.subjects.iter().find(|subject| subject.name == name)?;
        Some((format!("{name}/{phase}/{kind}"), distribution(subject, histograms, phase, kind)?))
    })
}
