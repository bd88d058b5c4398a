//! A metric over all stored runs: one row per load, machine, subject, durability class and phase, with its change points.

use std::{fmt::Write as _, sync::LazyLock};

use indexmap::IndexMap;
use queuebench_model::{Interval, Metric};
use serde::Serialize;

use crate::{
    conclusion::{Change, changes},
    run::durability,
    text::Scale,
    views::stored::{StoredLimit, StoredPoint, StoredRun, StoredSubject},
};

/// Selects the rows of a history.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HistoryQuery {
    /// The metric, unless the query is [`of_answer`](Self::of_answer).
    pub metric: Metric,
    /// Only this subject.
    pub subject: Option<String>,
    /// Only this phase.
    pub phase: Option<String>,
    follows_answer: bool,
}

impl HistoryQuery {
    /// Selects a metric for every subject and phase.
    pub fn for_metric(metric: Metric) -> Self {
        Self { metric, subject: None, phase: None, follows_answer: false }
    }

    /// Selects the p95 that each run's answer gives: end to end for a queue or a service, and the response time for a store
    /// or a phase without consumers.
    pub fn of_answer() -> Self {
        Self { follows_answer: true, ..Self::for_metric(Metric::EndToEndP95) }
    }
}

/// A figure of one subject in one phase on one machine, run by run.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// Name of the profile, followed by what tells this row from others of that name.
    pub profile: String,
    /// The machine in a few words.
    pub machine: String,
    /// The subject.
    pub subject: String,
    /// The phase.
    pub phase: String,
    /// The metric.
    pub metric: Metric,
    /// In order of time.
    pub points: Vec<Point>,
    /// The lasting changes.
    pub changes: Vec<Change>,
}

/// One run's figure.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Point {
    /// Name of the run's folder.
    pub id: String,
    /// What `--name` called the run.
    pub name: Option<String>,
    /// Whether the run has a page.
    pub has_report: bool,
    /// UTC, RFC 3339.
    pub started_at: String,
    /// Version of the subject.
    pub version: String,
    /// Median over trials and its interval.
    pub interval: Interval,
    #[serde(skip)]
    pub(crate) limit: Option<StoredLimit>,
}

/// One subject and phase of a stored run, with the wanted figure.
struct Found<'r> {
    run: &'r StoredRun,
    point: &'r StoredPoint,
    id: String,
    subject: &'r StoredSubject,
    phase: &'r String,
    metric: Metric,
    interval: Interval,
}

/// The wanted figures, in order of time.
fn find<'r>(runs: &'r [StoredRun], wanted: &HistoryQuery) -> Vec<Found<'r>> {
    static UNKNOWN: LazyLock<[StoredPoint; 1]> = LazyLock::new(Default::default);
    let is = |wanted: &Option<String>, name: &str| wanted.as_deref().is_none_or(|wanted| wanted == name);
    let mut runs: Vec<&StoredRun> = runs.iter().collect();
    runs.sort_by(|a, b| a.started_at.cmp(&b.started_at));
    let points = runs.into_iter().flat_map(|run| {
        // A caller may have deserialized the run from a record.
        let points = if run.points.is_empty() { &UNKNOWN[..] } else { &run.points };
        points.iter().map(move |point| (run, point))
    });
    let mut all = Vec::new();
    for (run, point) in points {
        let (id, subjects) = match &point.own {
            Some((folder, subjects)) => (format!("{}/{folder}", run.id), subjects),
            None => (run.id.clone(), &run.subjects),
        };
        for subject in subjects.iter().filter(|subject| is(&wanted.subject, &subject.name)) {
            for (phase, summary) in subject.summary.iter().filter(|(phase, _)| is(&wanted.phase, phase)) {
                let metric =
                    if wanted.follows_answer { point.latency_metric(phase, summary) } else { wanted.metric };
                if let Some(&interval) = summary.get(&*metric.key()) {
                    all.push(Found { run, point, id: id.clone(), subject, phase, metric, interval });
                }
            }
        }
    }
    all
}

/// A line for each figure that has failed. It is no number, so no row has it.
pub fn failed_figures(runs: &[StoredRun], wanted: &HistoryQuery) -> Vec<String> {
    let mut lines = Vec::new();
    for Found { id, subject, phase, metric, interval, .. } in find(runs, wanted) {
        if interval.as_number().is_none() {
            lines.push(format!("{} in {phase}, {}: failed in {id}", subject.name, metric.title()));
        }
    }
    lines
}

/// The rows of a metric, the longest first.
pub fn history(runs: &[StoredRun], wanted: &HistoryQuery) -> Vec<Row> {
    let mut rows = IndexMap::new();
    for Found { run, point, id, subject, phase, metric, interval } in find(runs, wanted) {
        let Some(interval) = interval.as_number().filter(|interval| interval.median > 0.0) else { continue };
        let profile = [run.profile(), &point.label].join(if point.label.is_empty() { "" } else { ", " });
        let class = point.durability.get(&subject.name).copied().map(durability);
        let key = ((profile.clone(), run.machine(), &subject.name, phase, metric), &point.load, class);
        let row = rows.entry(key).or_insert_with(|| Row {
            profile,
            machine: run.machine(),
            subject: subject.name.clone(),
            phase: phase.clone(),
            metric,
            points: Vec::new(),
            changes: Vec::new(),
        });
        row.points.push(Point {
            id,
            name: run.name.clone(),
            has_report: run.has_report,
            started_at: run.started_at.clone(),
            version: subject.version.clone(),
            interval,
            limit: point.limit(&subject.name, phase, metric).cloned(),
        });
    }
    let keys: Vec<_> = rows.keys().cloned().collect();
    for ((name, load, class), row) in &mut rows {
        let namesakes = || keys.iter().filter(|other| other.0 == *name);
        if let Some(class) = class.filter(|_| namesakes().any(|other| other.2 != *class)) {
            let _ = write!(row.profile, ", ack survives: {class}");
        }
        if namesakes().any(|other| other.1 != *load) {
            let _ = write!(row.profile, ", load {load:.6}");
        }
    }
    let mut rows: Vec<Row> = rows.into_values().collect();
    rows.iter_mut().for_each(Row::find_changes);
    rows.sort_by_key(|row| std::cmp::Reverse(row.points.len()));
    rows
}

impl Row {
    pub(crate) fn medians(&self) -> Vec<f64> {
        self.points.iter().map(|point| point.interval.median).collect()
    }

    fn find_changes(&mut self) {
        self.changes = changes(&self.medians());
    }

    /// `nats in steady-2k, response p95`.
    pub fn title(&self) -> String {
        format!("{} in {}, {}", self.subject, self.phase, self.metric.title())
    }

    pub(crate) fn scale(&self) -> Scale {
        Scale::for_values(self.metric.unit(), self.medians())
    }
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;
    use crate::{conclusion::Concluded, history::to_text, sample};

    fn runs(p95_ms: &[f64]) -> Vec<StoredRun> {
        let (run, _) = sample::run();
        let mut value = serde_json::to_value(&run).unwrap();
        value["conclusion"] = "done".into();
        let of_day = |(day, ms): (usize, &f64)| {
            value["started_at"] = format!("2026-11-{:02}T10:00:00Z", day + 1).into();
            let figure = &mut value["subjects"][1]["summary"]["steady-2k"]["response_p95_us"];
            figure["median"] = (ms * 1e3).into();
            figure["ci95"] = serde_json::Value::Null;
            serde_json::from_value(value.clone()).unwrap()
        };
        p95_ms.iter().enumerate().map(of_day).collect()
    }

    #[test]
    fn another_load_or_durability_has_its_own_row() {
        let mut runs = vec![sample::run().0; 4];
        runs[2].profile["fault"] = serde_json::json!([{ "kind": "kill" }]);
        runs[3].subjects[1].durability = crate::record::Durability::PowerLoss;
        let runs: Vec<_> =
            runs.iter().map(|run| StoredRun::from_run(&Concluded::of_record(run), None)).collect();
        let mut wanted = HistoryQuery::for_metric(Metric::ResponseP95);
        (wanted.subject, wanted.phase) = (Some("nats".into()), Some("steady-2k".into()));
        let rows = history(&runs, &wanted);
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.points.len())), [2, 1, 1]);
        assert_eq!(crate::text::distinct(rows.iter().map(|row| &row.profile)).len(), 3);
    }

    #[test]
    fn the_default_is_the_p95_of_each_answer() {
        let queues = sample::run().0;
        let mut without_consumers = queues.clone();
        without_consumers.profile["phase"] =
            serde_json::json!([{ "name": "steady-2k", "consumers": "paused" }]);
        let mut wanted = HistoryQuery::of_answer();
        wanted.subject = Some("nats".into());
        wanted.phase = Some("steady-2k".into());
        for (run, metric) in [(queues, Metric::EndToEndP95), (without_consumers, Metric::ResponseP95)] {
            let rows = history(&[StoredRun::from_run(&Concluded::of_record(&run), None)], &wanted);
            assert_eq!(rows[0].metric, metric);
            assert_eq!(rows[0].points[0].interval, run.subjects[1].summary["steady-2k"][&*metric.key()]);
        }
        assert_eq!(
            history(&runs(&[1.0]), &wanted)[0].metric,
            Metric::EndToEndP95,
            "also from a plain record"
        );
    }

    #[test]
    fn a_regression_is_marked_at_its_first_run() {
        let runs = runs(&[1.0, 1.02, 0.99, 1.01, 1.5, 1.52, 1.49, 1.51]);
        let mut wanted = HistoryQuery::for_metric(Metric::ResponseP95);
        assert_eq!(history(&runs, &wanted).len(), 4 * 3, "every subject and phase");
        (wanted.subject, wanted.phase) = (Some("nats".into()), Some("steady-2k".into()));
        let rows = history(&runs, &wanted);
        assert_eq!((rows.len(), rows[0].changes.len(), rows[0].changes[0].at), (1, 1, 4));
        let text = to_text(&rows);
        assert!(
            text.starts_with("nats in steady-2k, response p95 (standard; AMD EPYC 7B13, 2 cores)\n"),
            "{text}"
        );
        assert!(
            text.contains("  2026-11-05 10:00       1.50 ms  ")
                && text.contains("◀ 50 % higher from here on"),
            "{text}"
        );
    }
}
