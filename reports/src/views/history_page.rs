//! The page of a metric over time. It names the run with which each lasting change began.

use std::path::Path;

use queuebench_model::{Direction, Unit};
use queuebench_outputs::chart::{Chart, HistoryPlot, Plot};
use serde::Serialize;

use super::{
    chart::{estimate, tick_of},
    history::{Point, Row},
    limits,
    listings::{bars, link},
    palette::Palette,
};
use crate::{
    conclusion::{Change, DrawnLimit, RUNS_FOR_CHANGE},
    record::folder::REPORT_FILE,
    text::{Scale, and, bounds, capitalized, distinct, ratio, when},
    words::marks::marked,
};

/// Runs that differ by this factor are not called unchanged, even if no change is proven.
const WIDE_FACTOR: f64 = 1.5;
/// The heading has at most so many sentences. The others stand below it.
const HEADING_SENTENCES_MAX: usize = 2;

#[derive(Debug, Serialize)]
pub(crate) struct History {
    title: String,
    /// The metric.
    topic: String,
    heading: Vec<Sentence>,
    further: Vec<Sentence>,
    rows: Vec<ShownRow>,
}

/// A sentence that may name a run in its middle.
#[derive(Debug, Serialize)]
struct Sentence {
    before: String,
    run: Option<RunLink>,
    after: String,
}

#[derive(Debug, Serialize)]
struct RunLink {
    /// Its name, or else its time.
    label: String,
    /// `None` if it has no page.
    href: Option<String>,
}

#[derive(Debug, Serialize)]
struct ShownRow {
    chart: Chart,
    /// The latest first.
    runs: Vec<ShownRun>,
}

#[derive(Debug, Serialize)]
struct ShownRun {
    link: RunLink,
    /// `None` if the label of its link is its time.
    when: Option<String>,
    version: String,
    figure: String,
    change: Option<String>,
}

impl From<String> for Sentence {
    fn from(before: String) -> Self {
        Self { before, run: None, after: String::new() }
    }
}

impl RunLink {
    fn to_point(point: &Point, runs_folder: &Path) -> Self {
        let path = runs_folder.join(&point.id).join(REPORT_FILE);
        let parts = Vec::from_iter(path.iter().map(|part| link(&part.to_string_lossy())));
        Self { label: label(point), href: point.has_report.then(|| parts.join("/")) }
    }
}

fn label(point: &Point) -> String {
    point.name.clone().unwrap_or_else(|| when(&point.started_at))
}

impl History {
    /// `runs_folder` is the way from the page to the folder of the runs.
    pub(crate) fn from_rows(rows: &[Row], runs_folder: &Path) -> Self {
        let titles = Vec::from_iter(rows.iter().map(|row| row.metric.title()));
        let titles = distinct(&titles);
        let metric = if titles.is_empty() { "Nothing".to_owned() } else { and(&titles) };
        let mut heading = sentences(rows, runs_folder);
        let further = heading.split_off(heading.len().min(HEADING_SENTENCES_MAX));
        let palette = Palette::of_names(rows.iter().map(|row| row.subject.as_str()));
        let shown = rows.iter().enumerate().map(|(index, row)| shown(index, row, runs_folder, &palette));
        Self {
            title: format!("{metric} over time · queuebench"),
            topic: capitalized(&metric),
            heading,
            further,
            rows: shown.collect(),
        }
    }
}

/// The page's sentences as lines of text.
pub(crate) fn verdict(rows: &[Row]) -> String {
    let mut text = String::new();
    for Sentence { before, run, after } in sentences(rows, Path::new("")) {
        text.extend([before, run.map(|run| run.label).unwrap_or_default(), after + "\n"]);
    }
    text
}

/// The lasting changes with the latest first, then what may hide one, and else that there is none.
fn sentences(rows: &[Row], runs_folder: &Path) -> Vec<Sentence> {
    let mut changes =
        Vec::from_iter(rows.iter().flat_map(|row| row.changes.iter().map(move |change| (row, change))));
    changes.sort_by_key(|(row, change)| std::cmp::Reverse(&row.points[change.at].started_at));
    let mut all =
        Vec::from_iter(changes.into_iter().map(|(row, change)| of_change(row, change, runs_folder)));
    all.extend(rows.iter().filter_map(of_wide_spread));

    let short_rows = rows.iter().filter(|row| row.points.len() < RUNS_FOR_CHANGE).count();
    if short_rows == rows.len() {
        let text =
            format!("too few runs to tell whether it changed. That takes {RUNS_FOR_CHANGE} under one load.");
        all.insert(0, text.into());
        return all;
    }
    if all.is_empty() {
        let has_one_load = rows.iter().all(|row| row.profile == rows[0].profile);
        let scope = if has_one_load {
            ""
        } else {
            " under one load. The runs had different loads, which are not compared"
        };
        all.push(format!("no lasting change{scope}.").into());
    }
    if short_rows > 0 {
        all.push(format!("{short_rows} of the {} charts have too few runs to tell.", rows.len()).into());
    }
    all
}

fn of_change(row: &Row, change: &Change, runs_folder: &Path) -> Sentence {
    let is_worse = (change.ratio > 1.0) == (row.metric.better() == Direction::Lower);
    let is_speed = row.metric.is_latency() || row.metric.unit() == Unit::PerSecond;
    let word = match (is_speed, is_worse) {
        (true, true) => "slower",
        (true, false) => "faster",
        (false, true) => "worse",
        (false, false) => "better",
    };
    let is_latest = row.changes.last() == Some(change);
    let (verb, since) = if is_latest { ("is", "since") } else { ("got", "with") };
    Sentence {
        before: format!("{} in {} {verb} {word} {since} ", row.subject, row.phase),
        run: Some(RunLink::to_point(&row.points[change.at], runs_folder)),
        after: format!(" ({}).", ratio::against(change.ratio)),
    }
}

/// Says that the runs since the last change differ widely, if they do.
fn of_wide_spread(row: &Row) -> Option<Sentence> {
    let first = row.changes.last().map_or(0, |change| change.at);
    let (lowest, highest) = bounds(row.medians().into_iter().skip(first));
    if highest < WIDE_FACTOR * lowest {
        return None;
    }
    let [lowest, highest] = [lowest, highest].map(|figure| Scale::alone(row.metric.unit(), figure));
    let Row { subject, phase, .. } = row;
    Some(format!("{subject} in {phase} varies from {lowest} to {highest}; too few runs agree to tell whether a change lasts.").into())
}

fn shown(index: usize, row: &Row, runs_folder: &Path, palette: &Palette) -> ShownRow {
    let bars = bars(row);
    let mut points = Vec::new();
    let mut runs = Vec::new();
    for (point, bar) in row.points.iter().zip(bars.bars) {
        points.push(([label(point), bar.label.clone()], estimate(point.interval)));
        runs.push(ShownRun {
            link: RunLink::to_point(point, runs_folder),
            when: point.name.as_ref().map(|_| when(&point.started_at)),
            version: point.version.clone(),
            figure: marked(bar.label, point.limit.as_ref().is_some_and(|limit| limit.is_missed)),
            change: bar.change,
        });
    }
    runs.reverse();
    let latest_limit = row.points.last().and_then(|point| point.limit.as_ref());
    let plot = HistoryPlot {
        limits: Vec::from_iter(
            latest_limit.map(|limit| limits::line(&DrawnLimit::for_all(row.metric, limit.value))),
        ),
        ink: palette.ink(&row.subject),
        points,
        changes: row.changes.iter().map(|change| (change.at, ratio::against(change.ratio))).collect(),
        tick: tick_of(row.metric.unit()),
    };
    let description = "A dot for each run with its interval; a line marks a lasting change.";
    let chart = Chart::new(&format!("chart-history-{index}"), &row.title(), description, Plot::History(plot));
    ShownRow { chart: chart.with_caption(&bars.title), runs }
}

#[cfg(test)]
mod tests {
    use queuebench_model::{Interval, Metric};

    use super::*;

    fn said(p95_ms: &[f64]) -> String {
        let point = |(number, ms): (usize, &f64)| Point {
            id: format!("run {number}"),
            name: Some(format!("build-{number}")),
            has_report: true,
            started_at: format!("2026-11-05T10:{number:02}:00Z"),
            version: String::new(),
            interval: Interval { median: ms * 1e3, ci95: None, trials: 1 },
            limit: None,
        };
        let mut row = Row {
            profile: String::new(),
            machine: String::new(),
            subject: "nats".to_owned(),
            phase: "steady".to_owned(),
            metric: Metric::EndToEndP95,
            points: (3..).zip(p95_ms).map(point).collect(),
            changes: Vec::new(),
        };
        row.changes = crate::conclusion::changes(&row.medians());
        let words = |Sentence { before, run, after }: Sentence| {
            let run = run.map(|run| format!("[{}]({})", run.label, run.href.unwrap()));
            format!("{before}{}{after}", run.unwrap_or_default())
        };
        Vec::from_iter(sentences(&[row], Path::new("../runs")).into_iter().map(words)).join(" ")
    }

    #[test]
    fn it_names_and_links_the_run_with_which_a_change_began() {
        assert_eq!(
            said(&[25.0, 29.0, 189.0, 187.0, 187.0, 182.0]),
            "nats in steady is slower since [build-5](../runs/run%205/index.html) (7 times higher)."
        );
    }

    #[test]
    fn it_denies_no_change_that_it_cannot_judge() {
        assert_eq!(said(&[25.0, 26.0, 25.0, 27.0]), "no lasting change.");
        assert!(said(&[25.0, 26.0, 25.0]).starts_with("too few runs to tell"));
        assert!(
            said(&[25.0, 26.0, 25.0, 27.0, 189.0])
                .starts_with("nats in steady varies from 25.0 ms to 189 ms;")
        );
    }
}
