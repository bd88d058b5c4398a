//! Pages over many runs: a list that links their reports, and a metric over time.

use plotters::style::text_anchor::HPos;
use serde::Serialize;

use super::{
    axis::{Axis, count_tick, latency_tick, rate_tick},
    canvas::Ink,
    page::{Chart, Table, Variant, when},
    sheet::{Caption, Margin, Size, chart},
};
use crate::{
    outputs::{history::Row, render::palette::Palette, stored::StoredRun},
    statistics::Unit,
    text::{and, plural, ratio},
};

/// The index page.
#[derive(Debug, Serialize)]
pub(super) struct Index {
    title: String,
    headline: String,
    runs: Vec<Listed>,
}

#[derive(Debug, Serialize)]
struct Listed {
    when: String,
    profile: String,
    /// Relative to the folder of the runs; absent where there is no report.
    link: Option<String>,
    subjects: String,
    machine: String,
    headline: String,
    state: &'static str,
}

impl Index {
    pub(super) fn of(runs: &[StoredRun]) -> Self {
        let listed = |run: &StoredRun| Listed {
            when: when(&run.started_at),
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

/// Percent-encodes a folder's name for a URL.
fn link(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// A metric over time.
#[derive(Debug, Serialize)]
pub(super) struct History {
    title: String,
    headline: String,
    charts: Vec<Chart>,
}

const SIZE: Size = Size { width: 560, height: 200 };
const MARGIN: Margin = Margin { left: 56.0, right: 16.0, top: 24.0, bottom: 24.0 };

impl History {
    pub(super) fn of(rows: &[Row]) -> Self {
        let metric = rows.first().map_or("Nothing", |row| row.metric.title());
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
            headline: crate::text::capitalized(&headline),
            charts: charts.collect(),
        }
    }
}

/// A timestamp as days since 1970; 0 if it cannot be parsed.
fn day(started_at: &str) -> f64 {
    let moment = started_at.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second);
    moment as f64 / 86_400.0
}

fn day_tick(days: f64) -> String {
    #[expect(clippy::cast_possible_truncation, reason = "seconds since 1970")]
    let moment = jiff::Timestamp::from_second((days * 86_400.0) as i64);
    moment.map_or_else(|_| String::new(), |moment| moment.strftime("%-d %b").to_string())
}

fn history_chart(at: usize, row: &Row, palette: &Palette) -> Chart {
    let tick = match row.metric.unit() {
        Unit::PerSecond => rate_tick,
        Unit::Microseconds => latency_tick,
        _ => count_tick,
    };
    let ink = Ink::Subject(palette.place(&row.subject));
    let days: Vec<f64> = row.points.iter().map(|point| day(&point.started_at)).collect();
    let (first, last) = (days.first().copied().unwrap_or(0.0), days.last().copied().unwrap_or(0.0));
    // Padding before the first and after the last run keeps their dots inside the chart.
    let padding = ((last - first) * 0.03).max(0.02);
    let x = Axis::linear(first - padding, last + padding);
    let y = Axis::of(row.points.iter().flat_map(|point| point.interval.values()));
    let (id, title) = (format!("chart-history-{at}"), row.title());
    let description = "A dot for each run with its interval; a line marks a lasting change.";
    let svg = chart(&Caption { id: &id, title: &title, description }, SIZE, MARGIN, (x, y), |sheet| {
        sheet.y_axis(&sheet.y.ticks(5), tick);
        sheet.x_axis(&sheet.x.ticks(5), day_tick);
        for change in &row.changes {
            let x = f64::midpoint(sheet.x_of(days[change.at - 1]), sheet.x_of(days[change.at]));
            sheet.segment((x, sheet.top), (x, sheet.bottom), Ink::Text, 1.0);
            let beyond_middle = x > f64::midpoint(sheet.left, sheet.right);
            let (x, side) = if beyond_middle { (x - 4.0, HPos::Right) } else { (x + 4.0, HPos::Left) };
            sheet.text((x, sheet.top - 6.0), side, Ink::Text, true, &ratio::against(change.ratio));
        }
        for (day, point) in days.iter().zip(&row.points) {
            if let Some([low, high]) = point.interval.ci95 {
                let x = sheet.x_of(*day);
                sheet.segment_with((x, sheet.y_of(low)), (x, sheet.y_of(high)), ink, 2.0, 0.5);
            }
            sheet.dot((*day, point.interval.median), 3.0, ink);
        }
    });
    let scale = row.scale();
    let cells = row.points.iter().enumerate().map(|(place, point)| {
        let change = row.changes.iter().find(|change| change.at == place);
        vec![
            point.id.clone(),
            point.version.clone(),
            scale.labelled(&point.interval),
            change.map_or_else(String::new, |change| ratio::against(change.ratio)),
        ]
    });
    let table = Table::new(&title, &["Run", "Version", "Median", "Changed"], cells.collect());
    let caption = format!("{title} ({}; {})", row.profile, row.machine);
    Chart { caption, variants: Variant::only(id, svg), table }
}
