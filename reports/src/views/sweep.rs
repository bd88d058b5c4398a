//! The page of a sweep: for each metric a line per subject, and each point's own answer.

use indexmap::IndexSet;
use minijinja::{Value, context, value::Serde};
use queuebench_model::{Metric, Unit};
use queuebench_outputs::{
    axis::{Axis, count_tick},
    chart::{CaptionedTable, Chart, Limit, Plot, SweepLine, SweepPlot, Width},
    summary::SummaryTable,
};

use super::{again::Again, curve, limits, page, sections, stages};
use crate::{
    conclusion::sweep::{self, Measure, Point, Slice, Sweep},
    record::folder::REPORT_FILE,
    text::{and, bounds, capitalized, plural, when},
    views::{
        chart::{estimate, extent, tick_of, with_direction},
        palette::Palette,
    },
    words::title::origin,
};

mod points;

/// Values that span this factor get a logarithmic axis.
const LOG_SPAN: f64 = 8.0;

pub(crate) fn context(sweep: &Sweep) -> Value {
    let whole = &sweep.whole;
    let palette = Palette::for_runs(sweep.each());
    let is_of_workloads = sweep.is_of_workloads();
    // A trial has all workloads.
    let at_once = sweep.each().map(|run| run.profile.workload_names().len()).fold(1, usize::max);
    let trials = sweep.each().flat_map(|run| run.trials()).count() / at_once;
    let heading = if is_of_workloads {
        format!("{} at the same time", and(&sweep.axes[0].values))
    } else {
        format!("A sweep over {}", and(&Vec::from_iter(sweep.axes.iter().map(|axis| axis.key.as_str()))))
    };
    let meta = [
        plural(sweep.points.len(), if is_of_workloads { "workload" } else { "point" }),
        plural(trials, "interleaved trial") + " in all",
        plural(whole.environment.cores as usize, "core"),
        when(&whole.started_at),
    ];
    let subjects = sweep.subjects().into_iter().map(|name| {
        let all = || sweep.each().filter_map(|run| Some((run, run.subject(name)?)));
        // A swept key may change any of these.
        let variants = |texts: IndexSet<String>| Vec::from_iter(texts);
        context! {
            name,
            place => Serde(palette.place(name)),
            how => variants(all().map(|(_, it)| origin(it, " ")).collect()).join(", "),
            has_promise => all().all(|(_, subject)| subject.kind.has_promise),
            survives => survives(sweep, name),
            settings => Serde(sweep.settings_of(name, |_| None).unwrap_or_default()),
        }
    });
    let columns = points::columns(sweep);
    let tabled = Vec::from_iter(columns.iter().map(|(measure, scale)| (measure.metric, *scale)));
    let points = sweep.points.iter().map(|point| {
        let title = sweep::label(&sweep.axes, &point.values);
        let link = format!("{}/{REPORT_FILE}", point.folder);
        stages::point(&points::id(point), &title, &link, &point.run, &tabled, &palette)
    });
    let (mut drawn, mut secondary) = (sweep.leading(), sweep.secondary());
    // Charts stand in pairs, and the tail fills a free place.
    if !is_of_workloads && drawn.len() * sweep.slices().count() % 2 == 1 && !secondary.is_empty() {
        let is_tail = |it: &Measure| matches!(it.metric, Metric::EndToEndP99 | Metric::ResponseP99);
        drawn.push(secondary.remove(secondary.iter().position(is_tail).unwrap_or(0)));
    }
    context! {
        title => format!("{} · queuebench", sweep.name()),
        heading,
        is_of_workloads,
        crumbs => format!("queuebench · {}", sweep.name()),
        meta => Serde(meta),
        summary => Serde(sweep.summary()),
        verdicts => Serde(Vec::from_iter(sweep.verdict_tables().map(|(title, table)| plain_table(title, table)))),
        curves => Serde(curve_charts(sweep)),
        leading => Serde(if is_of_workloads { over_time(sweep) } else { charts(sweep, &drawn, "sweep") }),
        table => points::table(sweep, &columns, &palette),
        again => Serde(Again::of_sweep(sweep)),
        secondary => Serde(charts(sweep, &secondary, "more")),
        load => Serde(sweep.each().next().map(page::load)),
        subjects => subjects.collect::<Value>(),
        points => points.collect::<Value>(),
    }
}

/// What a subject's acknowledgements survive, with the points if that differs among them.
fn survives(sweep: &Sweep, name: &str) -> String {
    let at = |point: &Point| Some(point.run.subject(name)?.promise.survives());
    let all = IndexSet::<_>::from_iter(sweep.points.iter().filter_map(at));
    let with_places = |text: &String| match sweep.places(|point| at(point).as_ref() == Some(text)) {
        Some(places) if all.len() > 1 => format!("{text} {places}"),
        _ => text.clone(),
    };
    and(&Vec::from_iter(all.iter().map(with_places)))
}

/// Each workload's latency and rate.
fn over_time(sweep: &Sweep) -> Vec<Chart> {
    sections::of_workloads(&Vec::from_iter(sweep.each()), &Palette::for_runs(sweep.each()))
}

pub(crate) fn leading_charts(sweep: &Sweep) -> Vec<Chart> {
    if sweep.is_of_workloads() {
        return over_time(sweep);
    }
    curve_charts(sweep).into_iter().chain(charts(sweep, &sweep.leading(), "sweep")).collect()
}

/// A sweep over the rate gets the chart of a curve, once for each value of the second key.
fn curve_charts(sweep: &Sweep) -> Vec<Chart> {
    let palette = Palette::for_runs(sweep.each());
    let mut charts = Vec::new();
    for slice in sweep.slices() {
        let Some(curves) = sweep.curves(&slice) else { continue };
        let title = if slice.label.is_empty() {
            curve::TITLE.to_owned()
        } else {
            format!("{}, {}", curve::TITLE, slice.label)
        };
        let id = if charts.is_empty() {
            "chart-curve".to_owned()
        } else {
            format!("chart-curve-{}", charts.len() + 1)
        };
        let limits = limits_of(sweep, None, curve::metric(curves.counted));
        charts.push(curve::chart(&id, &title, &curves, limits, &palette));
    }
    charts
}

/// One chart for each measure and each value of the second key. The ids begin with `prefix`.
fn charts(sweep: &Sweep, measures: &[Measure], prefix: &str) -> Vec<Chart> {
    let mut charts = Vec::new();
    for measure in measures {
        for slice in sweep.slices() {
            let with = if slice.label.is_empty() { String::new() } else { format!(", {}", slice.label) };
            let title = format!("{}{with}", capitalized(&sweep.title(measure)));
            let id = format!("chart-{prefix}-{}-{}", charts.len() + 1, measure.metric.key());
            let description = format!(
                "The figure of each system at each value of {}, with confidence intervals.",
                sweep.axes[0].key
            );
            let table = plain_table(title.clone(), sweep.table(measure, slice.points));
            let chart = Chart::new(&id, &title, &description, Plot::Sweep(plot(sweep, measure, &slice)));
            let chart = chart.with_caption(&with_direction(&title, measure.metric)).with_widths(Width::BOTH);
            charts.push(Chart { table, ..chart });
        }
    }
    charts
}

/// Those of the first point that has any.
fn limits_of(sweep: &Sweep, phase: Option<&str>, metric: Metric) -> Vec<Limit> {
    let mut of_points = sweep.each().map(|run| limits::lines(run, phase, metric));
    of_points.find(|limits| !limits.is_empty()).unwrap_or_default()
}

fn plain_table(caption: String, table: SummaryTable) -> CaptionedTable {
    let cell = |(value, interval): (String, String)| {
        if interval.is_empty() { value } else { format!("{value} ({interval})") }
    };
    let rows = table.rows.into_iter().map(|row| row.into_iter().map(cell).collect()).collect();
    CaptionedTable { caption, head: table.head, rows }
}

fn plot(sweep: &Sweep, measure: &Measure, slice: &Slice<'_>) -> SweepPlot {
    let palette = Palette::for_runs(sweep.each());
    let line = |name: &str| {
        let figure = |point: &Point| {
            let is_doubted = point.run.subject(name)?.row(&measure.phase).doubt.is_limited
                || !point.about(name)?.is_sound();
            Some((estimate(point.figure(name, measure)?), is_doubted))
        };
        SweepLine {
            name: name.to_owned(),
            ink: palette.ink(name),
            figures: slice.points.iter().map(figure).collect(),
        }
    };
    let limits = limits_of(sweep, Some(&measure.phase), measure.metric);
    let axis = &sweep.axes[0];
    SweepPlot {
        key: axis.key.clone(),
        values: axis.values.iter().cloned().zip(positions(axis)).collect(),
        is_continuous: axis.numbers.is_some(),
        lines: sweep.subjects().into_iter().map(line).collect(),
        // All charts of one measure share their scale.
        axis: Axis::for_values(sweep.figures(measure).flat_map(extent).chain(Limit::values(&limits))),
        limits,
        tick: match measure.metric.unit() {
            Unit::Bytes => |bytes| count_tick(bytes) + "B",
            unit => tick_of(unit),
        },
    }
}

/// Each value's place from 0 to 1. A word stands in the middle of an equal part.
fn positions(axis: &sweep::Axis) -> Vec<f64> {
    let Some(mut places) = axis.numbers.clone() else {
        return (0..axis.values.len()).map(|at| (at as f64 + 0.5) / axis.values.len() as f64).collect();
    };
    let (low, high) = bounds(places.iter().copied());
    if high / low >= LOG_SPAN && places.iter().all(|number| *number >= 0.0) {
        // Zero has no logarithm, so it stands a step before the least value.
        places.iter_mut().for_each(|number| *number = number.max(low / 3.0).ln());
    }
    let (first, span) = (places[0], places[places.len() - 1] - places[0]);
    places.iter().map(|place| if span > 0.0 { (place - first) / span } else { 0.5 }).collect()
}
