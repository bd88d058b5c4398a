//! The page of a sweep: for each metric a line per subject, and each point's own answer.

use indexmap::IndexSet;
use minijinja::{Value, context};
use plotters::style::text_anchor::HPos;

use super::{
    axis::{Axis, count_tick, latency_tick, percent_tick, rate_tick},
    canvas::Ink,
    curves::{self, Curve, Width},
    dots::shortened,
    page::{self, Chart, Table, Variant},
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
    stages,
};
use crate::{
    conclusion::sweep::{self, Measure, Slice, Sweep},
    facts::{AckPromise, promise::provisioner},
    outputs::render::palette::Palette,
    statistics::{Direction, Unit, is_limited},
    text::{capitalized, figures::bounds, plural},
    words::{key_settings::key_settings, summary_table::SummaryTable},
};

/// The share of the x axis that stays free at each end.
const PADDING: f64 = 0.05;
/// The share of the x axis over which the subjects of one point are spread, so that their intervals stay apart.
const SPREAD: f64 = 0.03;
/// Values that span this factor get a logarithmic axis.
const LOG_SPAN: f64 = 8.0;

pub(super) fn context(sweep: &Sweep) -> Value {
    let whole = &sweep.whole;
    let palette = Palette::of(sweep.runs());
    let trials = sweep.runs().flat_map(crate::record::Run::trials).count();
    let meta = [
        plural(sweep.points.len(), "point"),
        plural(trials, "interleaved trial"),
        plural(whole.environment.cores as usize, "core"),
        page::when(&whole.started_at),
    ];
    let subjects = sweep.subjects().into_iter().map(|name| {
        let all = || sweep.runs().filter_map(|run| Some((run, run.subject(name)?)));
        // A swept key may change any of these.
        let variants = |texts: IndexSet<String>| Vec::from_iter(texts);
        context! {
            name,
            place => palette.place(name),
            how => variants(all().map(|(_, it)| format!("{} {}", provisioner(it.provisioner), it.version)).collect()).join(", "),
            survives => variants(all().map(|(_, it)| AckPromise::of(it).survives()).collect()).join(", or "),
            settings => all().next().map(|(run, it)| key_settings(run, it)),
        }
    });
    let points = (1..).zip(&sweep.points).map(|(number, point)| {
        stages::point(
            &format!("point-{number}"),
            &sweep::label(&sweep.axes, &point.values),
            &sweep.concluded(point),
            &palette,
        )
    });
    context! {
        title => format!("{} · queuebench", sweep.name()),
        crumbs => format!("queuebench · {}", sweep.name()),
        meta,
        summary => sweep.summary(),
        delivery => sweep.delivery_table().map(|table| plain_table("Delivery".to_owned(), table)),
        leading => charts(sweep, &sweep.leading(), "sweep"),
        secondary => charts(sweep, &sweep.secondary(), "more"),
        load => sweep.runs().next().map(page::load),
        subjects => subjects.collect::<Value>(),
        points => points.collect::<Value>(),
    }
}

/// One chart for each measure and each value of the second key. The ids begin with `prefix`.
pub(super) fn charts(sweep: &Sweep, measures: &[Measure], prefix: &str) -> Vec<Chart> {
    let mut charts = Vec::new();
    for measure in measures {
        for slice in sweep.slices() {
            let with = if slice.label.is_empty() { String::new() } else { format!(", {}", slice.label) };
            let title = format!("{}{with}", capitalized(&sweep.title(measure)));
            let better = if measure.metric.better() == Direction::Lower { "lower" } else { "higher" };
            let id = format!("chart-{prefix}-{}-{}", charts.len() + 1, measure.metric.key());
            let description =
                format!("One line for each subject over {}, with intervals.", sweep.axes[0].key);
            let caption = Caption { id: &id, title: &title, description: &description };
            let variants = Variant::for_widths(&caption, &Width::BOTH, &|caption, width| {
                draw(caption, sweep, measure, &slice, width)
            });
            let caption = format!("{title} ({better} is better)");
            charts.push(Chart {
                caption,
                variants,
                table: plain_table(title, sweep.table(measure, slice.points)),
            });
        }
    }
    charts
}

fn plain_table(caption: String, table: SummaryTable) -> Table {
    let cell = |(value, interval): (String, String)| {
        if interval.is_empty() { value } else { format!("{value} ({interval})") }
    };
    let rows = table.rows.into_iter().map(|row| row.into_iter().map(cell).collect()).collect();
    Table { caption, head: table.head, rows }
}

fn draw(caption: &Caption<'_>, sweep: &Sweep, measure: &Measure, slice: &Slice<'_>, width: Width) -> String {
    let (positions, palette, names) =
        (positions(&sweep.axes[0]), Palette::of(sweep.runs()), sweep.subjects());
    let mut curves = Vec::new();
    let mut marks = Vec::new();
    for (index, name) in names.iter().enumerate() {
        let shift = SPREAD * ((index as f64 + 0.5) / names.len() as f64 - 0.5);
        let line = slice.points.iter().zip(&positions).map(|(point, x)| {
            let is_doubted =
                is_limited(point.run.subject(name)?, &measure.phase) || !sweep.about(point, name)?.is_sound();
            Some((x + shift, point.figure(name, measure)?, is_doubted))
        });
        let line: Vec<_> = line.collect();
        let medians = line.iter().flatten().map(|(x, figure, _)| (*x, figure.median)).collect();
        curves.push(Curve::new((*name).to_owned(), Ink::Subject(palette.place(name)), medians));
        marks.push(line);
    }
    let objective = sweep.objective().filter(|objective| objective.phase == measure.phase);
    let limit = objective
        .and_then(|it| Some(it.conditions.iter().find(|slo| slo.metric() == measure.metric)?.limit()));
    // All charts of one measure share their scale.
    let y = Axis::of(sweep.figures(measure).flat_map(crate::record::Interval::values).chain(limit));
    let size = if width == Width::Wide {
        Size { width: 600, height: 330 }
    } else {
        Size { width: 344, height: 280 }
    };
    let margin = Margin { bottom: 42.0, ..curves::margin(&curves, width) };
    chart(caption, size, margin, (Axis::linear(-PADDING, 1.0 + PADDING), y), |sheet| {
        x_axis(sheet, &sweep.axes[0], &positions);
        sheet.y_axis(&sheet.y.ticks(6), tick(measure.metric.unit()));
        if let Some(y) = limit.map(|limit| sheet.y_of(limit)) {
            sheet.segment((sheet.left, y), (sheet.right, y), Ink::Neutral, 1.5);
            sheet.text((sheet.left + 6.0, y - 6.0), HPos::Left, Ink::Text, false, "objective");
        }
        for (line, &Curve { ink, .. }) in marks.iter().zip(&curves) {
            // A point without a figure leaves a gap.
            for stretch in line.split(Option::is_none).filter(|stretch| stretch.len() > 1) {
                sheet.curve(
                    stretch.iter().flatten().map(|(x, figure, _)| (*x, figure.median)).collect(),
                    ink,
                    2.0,
                    0.85,
                );
            }
            for &(x, figure, is_doubted) in line.iter().flatten() {
                if let Some(ends) = figure.ci95 {
                    sheet.curve(ends.map(|y| (x, y)).into(), ink, 4.0, 0.4);
                }
                let mark = if is_doubted { Sheet::ring } else { Sheet::dot };
                mark(sheet, (x, figure.median), 3.5, ink);
            }
        }
        curves::labels(sheet, &curves, width);
    })
}

/// Each value's place from 0 to 1. Words are spaced evenly.
fn positions(axis: &sweep::Axis) -> Vec<f64> {
    let mut places =
        axis.numbers.clone().unwrap_or_else(|| (0..axis.values.len()).map(|at| at as f64).collect());
    let (low, high) = bounds(places.iter().copied());
    if axis.numbers.is_some() && high / low >= LOG_SPAN && places.iter().all(|number| *number >= 0.0) {
        // Zero has no logarithm, so it stands a step before the least value.
        places.iter_mut().for_each(|number| *number = number.max(low / 3.0).ln());
    }
    let (first, span) = (places[0], places[places.len() - 1] - places[0]);
    places.iter().map(|place| if span > 0.0 { (place - first) / span } else { 0.5 }).collect()
}

fn x_axis(sheet: &Sheet<'_>, axis: &sweep::Axis, positions: &[f64]) {
    let mut free_from = f64::NEG_INFINITY;
    for (value, x) in axis.values.iter().zip(positions.iter().map(|position| sheet.x_of(*position))) {
        sheet.segment((x, sheet.top), (x, sheet.bottom), Ink::Grid, 1.0);
        let label = shortened(value, 120.0);
        let half = text_width(&label) / 2.0;
        if x - half >= free_from {
            sheet.text((x, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &label);
            free_from = x + half + 6.0;
        }
    }
    let middle = f64::midpoint(sheet.left, sheet.right);
    sheet.text((middle, sheet.bottom + 36.0), HPos::Center, Ink::Text, false, &shortened(&axis.key, 280.0));
}

fn tick(unit: Unit) -> fn(f64) -> String {
    match unit {
        Unit::Microseconds => latency_tick,
        Unit::PerSecond => rate_tick,
        Unit::Bytes => |bytes| count_tick(bytes) + "B",
        Unit::Messages => count_tick,
        Unit::Share => percent_tick,
    }
}
