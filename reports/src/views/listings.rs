//! Many runs, for a page and for a terminal: their list, and a metric over time.

use queuebench_outputs::{
    chart::{Chart, HistoryPlot, Plot},
    listings::{Bar, Bars, ListedRun},
};
use serde::Serialize;

use crate::{
    text::{and, capitalized, distinct, plural, ratio, when},
    views::{
        chart::{estimate, tick_of},
        history::Row,
        palette::Palette,
        stored::StoredRun,
    },
};

/// The index page.
#[derive(Debug, Serialize)]
pub(crate) struct Index {
    title: String,
    headline: String,
    runs: Vec<Listed>,
}

#[derive(Debug, Serialize)]
struct Listed {
    when: String,
    name: Option<String>,
    profile: String,
    /// Relative to the folder of the runs; absent where there is no report.
    link: Option<String>,
    subjects: String,
    machine: String,
    headline: String,
    state: &'static str,
}

impl Index {
    pub(crate) fn from_runs(runs: &[StoredRun]) -> Self {
        let listed = |run: &StoredRun| Listed {
            when: when(&run.started_at),
            name: run.name.clone(),
            profile: run.profile().to_owned(),
            link: run.has_report.then(|| format!("{}/index.html", link(&run.id))),
            subjects: and(&run.subject_names()),
            machine: run.machine(),
            headline: run.headline.clone(),
            state: run.state(),
        };
        Self {
            title: "Stored runs · queuebench".to_owned(),
            headline: plural(runs.len(), "stored run"),
            runs: runs.iter().map(listed).collect(),
        }
    }
}

pub(crate) fn listed_run(run: &StoredRun) -> ListedRun<'_> {
    ListedRun {
        started_at: &run.started_at,
        state: run.state(),
        id: &run.id,
        name: run.name.as_deref(),
        headline: &run.headline,
    }
}

/// Percent-encodes a folder's name for a URL.
fn link(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// A metric over time.
#[derive(Debug, Serialize)]
pub(crate) struct History {
    title: String,
    headline: String,
    charts: Vec<Chart>,
}

impl History {
    pub(crate) fn from_rows(rows: &[Row]) -> Self {
        let titles = Vec::from_iter(rows.iter().map(|row| row.metric.title()));
        let titles = distinct(&titles);
        let metric = if titles.is_empty() { "Nothing".to_owned() } else { and(&titles) };
        let changed: Vec<String> = rows
            .iter()
            .flat_map(|row| row.changes.iter().map(move |change| (row, change)))
            .map(|(row, change)| {
                let day = row.points[change.at].started_at.get(..10).unwrap_or_default().to_owned();
                format!("{} in {} is {} since {day}", row.subject, row.phase, ratio::against(change.ratio))
            })
            .collect();
        let headline = match changed.len() {
            0 => format!("{metric}: no lasting change."),
            _ => format!("{metric}: {}.", changed.join("; ")),
        };
        let palette = Palette::of_names(rows.iter().map(|row| row.subject.as_str()));
        let charts = rows.iter().enumerate().map(|(at, row)| history_chart(at, row, &palette));
        Self {
            title: format!("{metric} over time · queuebench"),
            headline: capitalized(&headline),
            charts: charts.collect(),
        }
    }
}

/// A timestamp as days since 1970; 0 if it cannot be parsed.
fn day(started_at: &str) -> f64 {
    let moment = started_at.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second);
    moment as f64 / 86_400.0
}

fn history_chart(at: usize, row: &Row, palette: &Palette) -> Chart {
    let plot = HistoryPlot {
        ink: palette.ink(&row.subject),
        points: row.points.iter().map(|point| (day(&point.started_at), estimate(point.interval))).collect(),
        changes: row.changes.iter().map(|change| (change.at, ratio::against(change.ratio))).collect(),
        tick: tick_of(row.metric.unit()),
    };
    let Bars { title: caption, bars } = bars(row);
    let cells = row.points.iter().zip(bars).map(|(point, bar)| {
        vec![point.id.clone(), point.version.clone(), bar.label, bar.change.unwrap_or_default()]
    });
    let description = "A dot for each run with its interval; a line marks a lasting change.";
    let chart = Chart::new(&format!("chart-history-{at}"), &row.title(), description, Plot::History(plot));
    chart.with_caption(&caption).with_data(&["Run", "Version", "Median", "Changed"], cells)
}

pub(crate) fn bars(row: &Row) -> Bars<'_> {
    let scale = row.scale();
    let mut bars = Vec::new();
    for (place, point) in row.points.iter().enumerate() {
        let change = row.changes.iter().find(|change| change.at == place);
        bars.push(Bar {
            started_at: &point.started_at,
            value: point.interval.median,
            label: scale.labelled(&point.interval),
            change: change.map(|change| ratio::against(change.ratio)),
        });
    }
    Bars { title: format!("{} ({}; {})", row.title(), row.profile, row.machine), bars }
}
