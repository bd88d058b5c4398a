//! A chart as values: its series, its axes and its words. `render` decides where each pixel goes.

use serde::Serialize;

use crate::{
    axis::{Axis, Tick},
    numbers::bounds,
};

/// A median, with its 95 % interval if it has one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    pub median: f64,
    pub ci95: Option<[f64; 2]>,
}

impl Estimate {
    /// The lower bound, the median and the upper bound. Without bounds, all three are the median.
    pub fn values(self) -> [f64; 3] {
        let [low, high] = self.ci95.unwrap_or([self.median; 2]);
        [low, self.median, high]
    }

    /// The same in a unit that is `factor` times as large.
    #[must_use]
    pub fn in_unit(self, factor: f64) -> Self {
        Self { median: self.median / factor, ci95: self.ci95.map(|ci95| ci95.map(|bound| bound / factor)) }
    }
}

/// A plain table: the first column names the row.
#[derive(Debug, Default, Serialize)]
pub struct CaptionedTable {
    pub caption: String,
    pub head: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl CaptionedTable {
    pub fn new(caption: &str, head: &[impl AsRef<str>], rows: impl IntoIterator<Item = Vec<String>>) -> Self {
        let head = head.iter().map(|cell| cell.as_ref().to_owned()).collect();
        Self { caption: caption.to_owned(), head, rows: rows.into_iter().collect() }
    }
}

#[derive(Debug)]
pub struct Chart {
    /// Unique in the page.
    pub id: String,
    /// With the description, for a screen reader.
    pub title: String,
    pub description: String,
    /// It stands above the chart.
    pub caption: String,
    /// It is drawn once for each. Empty if one size fits every page.
    pub widths: &'static [Width],
    pub plot: Plot,
    /// Its data.
    pub table: CaptionedTable,
}

impl Chart {
    /// A chart of one size, with its title as its caption.
    pub fn new(id: &str, title: &str, description: &str, plot: Plot) -> Self {
        Self {
            id: id.to_owned(),
            title: title.to_owned(),
            description: description.to_owned(),
            caption: title.to_owned(),
            widths: &[],
            plot,
            table: CaptionedTable::default(),
        }
    }

    pub fn with_caption(self, caption: &str) -> Self {
        Self { caption: caption.to_owned(), ..self }
    }

    pub fn with_widths(self, widths: &'static [Width]) -> Self {
        Self { widths, ..self }
    }

    pub fn with_data(self, head: &[impl AsRef<str>], rows: impl IntoIterator<Item = Vec<String>>) -> Self {
        Self { table: CaptionedTable::new(&self.title, head, rows), ..self }
    }
}

/// A labelled line across a plot, at a limit that the user has set.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    pub value: f64,
    pub label: String,
}

impl Limit {
    /// What an axis has to hold.
    pub fn values(all: &[Self]) -> impl Iterator<Item = f64> {
        all.iter().map(|limit| limit.value)
    }

    /// The same lines in a unit that is `factor` times as large.
    pub fn in_unit(all: &[Self], factor: f64) -> Vec<Self> {
        all.iter().map(|limit| Self { value: limit.value / factor, label: limit.label.clone() }).collect()
    }
}

/// The page width that a chart is drawn for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Width {
    Wide,
    Narrow,
}

impl Width {
    pub const BOTH: &[Self] = &[Self::Wide, Self::Narrow];
}

/// What a mark stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ink {
    /// The subject with this palette index.
    Subject(u8),
    /// The same subject in an earlier run. Its lines and points are pale.
    Earlier(u8),
    /// Grid lines.
    Grid,
    /// Tick labels and notes.
    Dim,
    /// Labels.
    Text,
    /// The band of an unmeasured phase.
    Phase,
    /// The band of a fault.
    Fault,
    /// Anything that is not a subject, such as the harness.
    Neutral,
}

#[derive(Debug)]
pub enum Plot {
    Dots(Dots),
    /// Points are (quantile, µs), up to the `highest` quantile.
    Percentiles {
        curves: Vec<Curve>,
        highest: f64,
        limits: Vec<Limit>,
    },
    /// Points are (messages per second that were carried, µs).
    Rates {
        curves: Vec<Curve>,
        limits: Vec<Limit>,
    },
    LoadCurve(LoadCurve),
    Parts(Parts),
    Panel(Panel),
    Timeline(Timeline),
    Replay(ReplayPlot),
    Stack(Stack),
    Scaling(ScalingPlot),
    Sweep(SweepPlot),
    History(HistoryPlot),
    Bars(Bars),
}

/// A few operations over time, one in each row.
#[derive(Debug)]
pub struct Bars {
    pub ink: Ink,
    pub rows: Vec<Bar>,
}

/// Its times count from the start of the first.
#[derive(Debug)]
pub struct Bar {
    pub label: String,
    pub start_ms: f64,
    /// `None` if it may still go on.
    pub end_ms: Option<f64>,
}

/// One row per subject: a dot with its interval on a shared axis.
#[derive(Debug)]
pub struct Dots {
    pub rows: Vec<Dot>,
    /// Each stands above the row of its index.
    pub headings: Vec<(usize, String)>,
    pub limits: Vec<Limit>,
    /// How many such charts share a row of a wide page.
    pub in_a_row: usize,
    pub axis: Axis,
    pub tick: Tick,
}

#[derive(Debug)]
pub struct Dot {
    pub name: String,
    pub ink: Ink,
    /// `None` when the subject has no such figure.
    pub interval: Option<Estimate>,
    /// The figure as written beside the dot.
    pub text: String,
}

impl Dots {
    /// Three in a row, on an axis that holds all of `rows` and `limits`.
    pub fn new(rows: Vec<Dot>, limits: Vec<Limit>, tick: Tick) -> Self {
        let figures = rows.iter().filter_map(|row| row.interval).flat_map(Estimate::values);
        let axis = Axis::for_values(figures.chain(Limit::values(&limits)));
        Self { rows, headings: Vec::new(), limits, in_a_row: 3, axis, tick }
    }
}

/// One subject's curve.
#[derive(Debug)]
pub struct Curve {
    pub name: String,
    pub ink: Ink,
    pub points: Vec<(f64, f64)>,
    /// Whether each point is drawn as a ring.
    pub hollow: Vec<bool>,
    pub opacity: f64,
}

impl Curve {
    /// An opaque curve with filled points.
    pub fn new(name: String, ink: Ink, points: Vec<(f64, f64)>) -> Self {
        Self { name, ink, hollow: vec![false; points.len()], points, opacity: 1.0 }
    }

    /// An opaque curve through (x, y, hollow) points.
    pub fn with_hollow(name: String, ink: Ink, points: &[(f64, f64, bool)]) -> Self {
        let (points, hollow) = points.iter().map(|&(x, y, hollow)| ((x, y), hollow)).unzip();
        Self { name, ink, points, hollow, opacity: 1.0 }
    }
}

/// Where the time of one subject goes, on an axis that it shares with the others.
#[derive(Debug)]
pub struct Parts {
    pub subject: String,
    pub ink: Ink,
    pub parts: Vec<Part>,
    pub axis: Axis,
}

/// One kind of latency.
#[derive(Clone, Debug)]
pub struct Part {
    pub name: &'static str,
    /// p50, p95 and p99 in microseconds, and the p95 in words; `None` when nothing was recorded.
    pub us: Option<([f64; 3], String)>,
    /// Those on one of its three percentiles.
    pub limits: Vec<Limit>,
}

/// One line over time.
#[derive(Debug)]
pub struct Line {
    /// The line's segments between gaps.
    pub pieces: Vec<Vec<(f64, f64)>>,
    pub ink: Ink,
    pub width: f64,
    pub opacity: f64,
}

impl Line {
    /// A line through points; a missing one leaves a gap.
    pub fn through(
        points: impl Iterator<Item = Option<(f64, f64)>>,
        ink: Ink,
        width: f64,
        opacity: f64,
    ) -> Self {
        let points: Vec<_> = points.map(|point| point.filter(|(_, value)| value.is_finite())).collect();
        let pieces = points.split(Option::is_none).filter(|piece| !piece.is_empty());
        Self {
            pieces: pieces.map(|piece| piece.iter().flatten().copied().collect()).collect(),
            ink,
            width,
            opacity,
        }
    }

    pub fn values(&self) -> impl Iterator<Item = f64> {
        self.pieces.iter().flatten().map(|(_, value)| *value)
    }
}

/// A stretch of time, or a moment.
#[derive(Clone, Debug)]
pub struct Band {
    pub start_s: f64,
    pub end_s: f64,
    pub label: String,
    pub ink: Ink,
}

impl Band {
    pub fn new(start_s: f64, end_s: f64, label: &str, ink: Ink) -> Self {
        Self { start_s, end_s, label: label.to_owned(), ink }
    }
}

/// One subject over time, on axes that it shares with the others.
#[derive(Debug)]
pub struct Panel {
    pub name: String,
    pub ink: Ink,
    pub lines: Vec<Line>,
    /// Only those with [`Ink::Phase`] are filled.
    pub phases: Vec<Band>,
    pub faults: Vec<Band>,
    pub limits: Vec<Limit>,
    pub end_s: f64,
    pub axis: Axis,
    pub tick: Tick,
}

/// One figure of all subjects over time.
#[derive(Debug)]
pub struct Timeline {
    /// Each with its subject's name.
    pub lines: Vec<(String, Line)>,
    /// In order of time.
    pub bands: Vec<Band>,
    pub marks: Vec<Marks>,
    pub limits: Vec<Limit>,
    pub end_s: f64,
    pub axis: Axis,
    pub tick: Tick,
}

/// When the messages of one subject and fate were acknowledged or sent.
#[derive(Clone, Debug)]
pub struct Marks {
    /// Like `nats: 200 lost`.
    pub label: String,
    pub times_s: Vec<[f64; 2]>,
    pub ink: Ink,
}

impl Timeline {
    /// Without bands and marks, on an axis that holds all of `lines` and `limits`.
    pub fn new(lines: Vec<(String, Line)>, limits: Vec<Limit>, end_s: f64, tick: Tick) -> Self {
        let values = lines.iter().flat_map(|(_, line)| line.values());
        let axis = Axis::for_values(values.chain(Limit::values(&limits)));
        Self { lines, bands: Vec::new(), marks: Vec::new(), limits, end_s, axis, tick }
    }

    /// Gives it a linear axis from zero to a little above `highest` and its limits.
    pub fn scale_to(&mut self, highest: f64) {
        self.axis = Axis::linear(0.0, 1.05 * Limit::values(&self.limits).fold(highest, f64::max));
    }

    pub fn peak(&self) -> f64 {
        bounds(self.lines.iter().flat_map(|(_, line)| line.values())).1
    }

    /// `None` if no line has a value. `written` formats a value for the table.
    pub fn chart(self, id: &str, title: &str, written: &dyn Fn(f64) -> String) -> Option<Chart> {
        self.lines.iter().find(|(_, line)| !line.pieces.is_empty())?;
        let events = self.bands.iter().filter(|band| !band.label.is_empty());
        let events: String =
            events.map(|band| format!("; {} at {:.1} s", band.label, band.start_s)).collect();
        let mut rows = Vec::new();
        for Marks { label, times_s, .. } in &self.marks {
            rows.extend(
                times_s
                    .iter()
                    .map(|[from, to]| vec![label.clone(), format!("{from:.2} to {to:.2}"), String::new()]),
            );
        }
        for (name, line) in &self.lines {
            let points = line.pieces.iter().flatten();
            rows.extend(
                points.map(|(at_s, value)| vec![name.clone(), format!("{at_s:.2}"), written(*value)]),
            );
        }
        let chart =
            Chart::new(id, title, &format!("One line per system over time{events}."), Plot::Timeline(self));
        Some(chart.with_widths(Width::BOTH).with_data(&["System", "At s", "Value"], rows))
    }
}

/// A load over time in two panels: the rates above, and the latencies below.
#[derive(Debug)]
pub struct ReplayPlot {
    pub offered: Line,
    pub lines: Vec<ReplayLine>,
    /// In order of time. Those with [`Ink::Phase`] are shaded.
    pub phases: Vec<Band>,
    /// Faults, and what the profile does to the consumers. In order of time.
    pub events: Vec<Band>,
    pub marks: Vec<Marks>,
    pub end_s: f64,
    pub rate_axis: Axis,
    pub rate_title: String,
    pub rate_limits: Vec<Limit>,
    pub latency_title: String,
    pub latency_limits: Vec<Limit>,
}

#[derive(Debug)]
pub struct ReplayLine {
    pub name: String,
    pub rate_per_s: Line,
    pub latency_us: Line,
    /// Only for a subject that fell behind.
    pub backlog: Option<Backlog>,
}

/// Where a subject delivered less than was offered.
#[derive(Debug)]
pub struct Backlog {
    /// The corners of each area between the two rates, in the units of the axes.
    pub areas: Vec<Vec<(f64, f64)>>,
    /// When the backlog was largest, and the rate that was delivered then.
    pub peak: (f64, f64),
    /// Like `3,600 behind`.
    pub label: String,
}

/// Panels on one time axis.
#[derive(Debug)]
pub struct Stack {
    pub panels: Vec<StackPanel>,
    /// In order of time.
    pub phases: Vec<Band>,
    /// In order of time.
    pub events: Vec<Band>,
    pub end_s: f64,
}

#[derive(Debug)]
pub struct StackPanel {
    pub title: String,
    pub axis: Axis,
    pub tick: Tick,
    pub areas: Vec<Area>,
    /// The last lies on top.
    pub lines: Vec<Line>,
    /// Each stands at the right edge, level with its only point.
    pub labels: Vec<Curve>,
    pub limits: Vec<Limit>,
}

impl StackPanel {
    /// Without lines.
    pub fn new(title: &str, axis: Axis, tick: Tick, limits: Vec<Limit>) -> Self {
        let title = title.to_owned();
        Self { title, axis, tick, areas: Vec::new(), lines: Vec::new(), labels: Vec::new(), limits }
    }

    /// Names a line at its end, if it has any point.
    pub fn label(&mut self, name: &str, line: &Line) {
        if let Some(end) = line.pieces.last().and_then(|piece| piece.last()) {
            self.labels.push(Curve::new(name.to_owned(), line.ink, vec![*end]));
        }
    }
}

#[derive(Debug)]
pub struct Area {
    /// In the units of the axes.
    pub corners: Vec<(f64, f64)>,
    pub ink: Ink,
    pub opacity: f64,
}

impl Area {
    pub fn between(above: &[(f64, f64)], below: &[(f64, f64)], ink: Ink, opacity: f64) -> Self {
        Self { corners: above.iter().chain(below.iter().rev()).copied().collect(), ink, opacity }
    }
}

/// Latency against the offered rate.
#[derive(Debug)]
pub struct LoadCurve {
    pub lines: Vec<LoadLine>,
    /// The harness's own share of a latency, by rising rate. It is shaded.
    pub own_delay_us: Vec<(f64, f64)>,
    pub limits: Vec<Limit>,
    pub rate_title: String,
    /// The words for a point that is kept, and for one that is not.
    pub legend: [&'static str; 2],
}

#[derive(Debug)]
pub struct LoadLine {
    pub name: String,
    pub ink: Ink,
    /// By rising rate.
    pub points: Vec<LoadPoint>,
}

#[derive(Debug)]
pub struct LoadPoint {
    pub rate_per_s: f64,
    /// With the range of its trials.
    pub latency_us: Estimate,
    /// Whether the subject kept up, or met the objective.
    pub is_kept: bool,
    /// Whether the machine or the harness had a part in its figure.
    pub is_limited: bool,
    /// Its values, line by line. The first is a heading.
    pub hint: Vec<String>,
}

/// Throughput by number of processors.
#[derive(Debug)]
pub struct ScalingPlot {
    pub ink: Ink,
    /// Processors, messages per second, and the p95 in microseconds.
    pub points: Vec<(f64, f64, Option<f64>)>,
    /// The fitted law; empty without one.
    pub fitted: Vec<(f64, f64)>,
    pub limits: Vec<Limit>,
}

/// One figure along the first key of a sweep.
#[derive(Debug)]
pub struct SweepPlot {
    pub key: String,
    /// Each value of the key, with its place from 0 to 1.
    pub values: Vec<(String, f64)>,
    /// Whether the values are quantities. Nothing lies between two words, so no line joins them.
    pub is_continuous: bool,
    pub lines: Vec<SweepLine>,
    pub limits: Vec<Limit>,
    pub axis: Axis,
    pub tick: Tick,
}

#[derive(Debug)]
pub struct SweepLine {
    pub name: String,
    pub ink: Ink,
    /// For each value, the figure and whether it is in doubt.
    pub figures: Vec<Option<(Estimate, bool)>>,
}

/// One figure, run by run.
#[derive(Debug)]
pub struct HistoryPlot {
    pub ink: Ink,
    /// In order of time, each with its run's name or date and its figure in words.
    pub points: Vec<([String; 2], Estimate)>,
    /// The index of the first point after each lasting change, and the change in words.
    pub changes: Vec<(usize, String)>,
    /// Those of the latest run.
    pub limits: Vec<Limit>,
    pub tick: Tick,
}
