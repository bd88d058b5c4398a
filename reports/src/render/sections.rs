//! The chart sections of the page, in reading order.

use super::{
    axis::{Axis, latency_tick, mebibyte_tick, rate_tick},
    canvas::Ink,
    dots,
    page::{Chart, Section, Table, Variant},
    sheet::Caption,
};
use crate::{
    histograms::Histograms,
    load::{load_of, phases_of},
    palette::Palette,
    record::{Interval, Model, Run, Subject},
    scale::{Scale, column_scale},
    statistics::{Metric, Unit, measured_phases},
    words::{Counted, or_dash, plural},
};

mod capacity;
mod failover;
mod latency;
mod over_time;
mod rate;
mod scaling;

pub(super) use latency::{percentile_points, rarest};

/// Formats a tick label.
type Tick = fn(f64) -> String;

pub(super) fn all(run: &Run, histograms: &Histograms, palette: &Palette) -> Vec<Section> {
    let sections = Sections { run, counted: Counted::of(run), histograms, palette };
    let mut drawn: Vec<Section> = Vec::new();
    drawn.extend(sections.capacity());
    drawn.extend(sections.response());
    drawn.extend(sections.throughput());
    drawn.extend(sections.failovers());
    drawn.extend(sections.scaling());
    drawn.extend(sections.over_time());
    drawn.extend(sections.by_percentile());
    drawn.extend(sections.parts());
    if run.capacity.is_none() {
        drawn.extend(sections.by_rate());
    }
    drawn.extend(sections.cost());
    drawn.extend(sections.cores());
    drawn.extend(sections.backlog());
    drawn.extend(sections.storage());
    drawn
}

struct Sections<'a> {
    run: &'a Run,
    counted: Counted,
    histograms: &'a Histograms,
    palette: &'a Palette,
}

impl Sections<'_> {
    fn ink(&self, subject: &Subject) -> Ink {
        Ink::Subject(self.palette.place(&subject.name))
    }

    /// One chart with a dot per subject; `None` when no subject has the figure.
    fn dots(
        &self,
        id: &str,
        caption: String,
        phase: &str,
        metric: Metric,
        axis: Option<Axis>,
        tick: Tick,
    ) -> Option<Chart> {
        let scale = column_scale(self.run, phase, metric);
        let rows: Vec<dots::Row> = self
            .run
            .subjects
            .iter()
            .map(|subject| {
                let interval = subject.figure(phase, metric);
                let text =
                    interval.map_or_else(|| "not measured".to_owned(), |interval| scale.labelled(&interval));
                // Plot bytes in the displayed unit, so that the ticks are round numbers.
                let interval =
                    interval.map(|i| if metric.unit() == Unit::Bytes { in_unit(i, scale) } else { i });
                dots::Row { name: subject.name.clone(), ink: self.ink(subject), interval, text }
            })
            .collect();
        if rows.iter().all(|row| row.interval.is_none()) {
            return None;
        }
        let axis = axis.unwrap_or_else(|| Axis::of(dots::extent(&rows)));
        let title = format!("{}, {caption}", self.counted.metric(metric));
        let svg = dots::draw(
            &Caption { id, title: &title, description: "One dot per subject with its interval." },
            &rows,
            axis,
            tick,
        );
        let cells = rows.iter().zip(&self.run.subjects).map(|(row, subject)| {
            let interval = subject.figure(phase, metric);
            let bounds = interval.and_then(|interval| scale.figure(&interval).interval);
            vec![
                row.name.clone(),
                row.text.clone(),
                or_dash(bounds),
                interval.map_or(0, |interval| interval.trials).to_string(),
            ]
        });
        let table = Table::new(&title, &["Subject", "Median", "Interval", "Trials"], cells.collect());
        Some(Chart { caption, variants: Variant::only(id.to_owned(), svg), table })
    }

    /// The axis that some phases and metrics share.
    fn shared_axis(&self, phases: &[String], metrics: &[Metric]) -> Axis {
        let intervals = self.run.subjects.iter().flat_map(|subject| {
            let summaries = phases.iter().filter_map(|phase| subject.summary.get(phase));
            summaries.flat_map(|summary| metrics.iter().filter_map(|metric| summary.get(metric.key())))
        });
        Axis::of(intervals.flat_map(|interval| interval.values()))
    }

    fn response(&self) -> Option<Section> {
        let phases = measured_phases(self.run);
        let axis = self.shared_axis(&phases, &[Metric::ResponseP95]);
        let mut charts = Vec::new();
        for (index, phase) in phases.iter().enumerate() {
            let id = format!("chart-response-{index}");
            let caption = self.phase_caption(phase);
            let axis = Some(axis.clone());
            charts.extend(self.dots(&id, caption, phase, Metric::ResponseP95, axis, latency_tick));
        }
        section(
            "response",
            "Response time, p95",
            &format!(
                "From the moment {} was due until its {}, including queueing time. Lower is better. Bars are \
                 intervals over trials; all charts share one scale.",
                self.counted.a(),
                self.counted.answer()
            ),
            "three",
            charts,
        )
    }

    fn throughput(&self) -> Option<Section> {
        let measured = measured_phases(self.run);
        let saturated: Vec<String> = measured
            .iter()
            .filter(|name| {
                phases_of(self.run, name).any(|phase| phase.model == Model::Closed || phase.fell_short())
            })
            .cloned()
            .collect();
        let mut text = match self.counted {
            Counted::Messages => {
                "Messages per second, acknowledged to the producers and received by the consumers. Higher is better."
            }
            Counted::Operations => "Completed operations per second. Higher is better.",
        }
        .to_owned();
        let shown = if saturated.is_empty() { measured.clone() } else { saturated };
        if shown.len() < measured.len() {
            text.push_str(" Every subject carried the offered rate in the other phases.");
        }
        let mut charts = Vec::new();
        for (index, phase) in shown.iter().enumerate() {
            let caption = self.phase_caption(phase);
            if self.counted == Counted::Operations {
                let id = format!("chart-throughput-{index}");
                charts.extend(self.dots(&id, caption, phase, Metric::Throughput, None, rate_tick));
                continue;
            }
            let metrics = [(Metric::Throughput, "acknowledged"), (Metric::Received, "received")];
            let axis = self.shared_axis(std::slice::from_ref(phase), &metrics.map(|(metric, _)| metric));
            for (metric, word) in metrics {
                let id = format!("chart-throughput-{index}-{word}");
                let caption = format!("{caption}, {word}");
                charts.extend(self.dots(&id, caption, phase, metric, Some(axis.clone()), rate_tick));
            }
        }
        // Put the acknowledged and received charts of a phase side by side.
        let layout = if self.counted == Counted::Messages { "two" } else { "three" };
        section("throughput", "Throughput", &text, layout, charts)
    }

    fn phase_caption(&self, phase: &str) -> String {
        if self.counted == Counted::Operations {
            let first = phases_of(self.run, phase).next();
            let load = first.and_then(|first| match (first.model, first.offered_per_s, first.in_flight) {
                (Model::Open, Some(offered), _) => Some(format!("{}/s", crate::figures::rate(offered))),
                (Model::Closed, _, Some(clients)) => {
                    Some(plural(usize::try_from(clients).unwrap_or(usize::MAX), "client"))
                }
                _ => None,
            });
            return load.map_or_else(|| phase.to_owned(), |load| format!("{phase}: {load}"));
        }
        let load = load_of(self.run, phase);
        if load.ends_with(phase) { phase.to_owned() } else { format!("{phase}: {load}") }
    }

    fn cost(&self) -> Option<Section> {
        let phase = measured_phases(self.run).into_iter().next()?;
        let mut charts = Vec::new();
        let cpu = format!("CPU per acknowledged {}", self.counted.one());
        let wanted: [(&str, String, Metric, Tick); 2] = [
            ("chart-cpu", cpu, Metric::CpuPerMessage, latency_tick),
            ("chart-memory", "Highest resident memory".to_owned(), Metric::RssPeak, mebibyte_tick),
        ];
        for (id, caption, metric, tick) in wanted {
            charts.extend(self.dots(id, caption, &phase, metric, None, tick));
        }
        section(
            "cost",
            "What it costs",
            "CPU and memory of the subject's processes over a whole trial. Lower is better. An embedded subject's \
             figures include the harness.",
            "three",
            charts,
        )
    }
}

fn section(
    id: &'static str,
    title: &str,
    text: &str,
    layout: &'static str,
    charts: Vec<Chart>,
) -> Option<Section> {
    (!charts.is_empty()).then(|| Section {
        id,
        title: title.to_owned(),
        text: text.to_owned(),
        layout,
        charts,
    })
}

fn in_unit(interval: Interval, scale: Scale) -> Interval {
    Interval {
        median: interval.median / scale.factor,
        ci95: interval.ci95.map(|ci95| ci95.map(|bound| bound / scale.factor)),
        ..interval
    }
}
