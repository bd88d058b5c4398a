//! Turns figures of a run into the parts of a chart, and groups charts into sections.

use queuebench_model::{Direction, Interval, Metric, Unit, Window};
use queuebench_outputs::{
    axis::{Tick, count_tick, latency_tick, percent_tick, rate_tick},
    chart::{Chart, Estimate, Ink, Line},
};
use serde::Serialize;

use crate::conclusion::TrialSeries;

/// A heading, an explanation of what is measured, and the charts.
#[derive(Debug, Serialize)]
pub(super) struct Section {
    pub(super) id: &'static str,
    pub(super) title: String,
    pub(super) text: String,
    /// Charts per row on a wide page: `one`, `two`, `three` or `four`; `pair` is two that have a variant for each width.
    pub(super) layout: &'static str,
    pub(super) charts: Vec<Chart>,
    /// What the charts show, in sentences.
    pub(super) findings: Vec<String>,
}

/// `None` without charts.
pub(super) fn section(
    id: &'static str,
    title: &str,
    text: &str,
    layout: &'static str,
    charts: Vec<Chart>,
) -> Option<Section> {
    let findings = Vec::new();
    (!charts.is_empty()).then(|| Section {
        id,
        title: title.to_owned(),
        text: text.to_owned(),
        layout,
        charts,
        findings,
    })
}

/// Like `Throughput (higher is better)`.
pub(super) fn with_direction(title: &str, metric: Metric) -> String {
    format!("{title} ({} is better)", if metric.better() == Direction::Lower { "lower" } else { "higher" })
}

/// The labels that suit a unit. Bytes are plain numbers, so they are best plotted in the unit of a `Scale`.
pub(super) fn tick_of(unit: Unit) -> Tick {
    match unit {
        Unit::Microseconds => latency_tick,
        Unit::PerSecond => rate_tick,
        Unit::Share => percent_tick,
        Unit::Bytes | Unit::Messages => count_tick,
    }
}

/// What an output gets of it.
pub(super) fn estimate(interval: Interval) -> Estimate {
    Estimate { median: interval.median, ci95: interval.ci95 }
}

/// What an axis has to hold: the median and both bounds.
pub(super) fn extent(interval: Interval) -> [f64; 3] {
    estimate(interval).values()
}

/// A line through the middle of each window; windows without a value leave a gap.
pub(super) fn window_line(
    trial: &TrialSeries,
    value: impl Fn(&Window) -> Option<f64>,
    ink: Ink,
    width: f64,
    opacity: f64,
) -> Line {
    let half = trial.series.window_s / 2.0;
    let points = trial.series.windows.iter().map(|window| Some((window.start_s + half, value(window)?)));
    Line::through(points, ink, width, opacity)
}
