//! Latency against the offered rate: a line for each subject, with the range of its trials and the values of each point.

use plotters::style::text_anchor::HPos;

use super::{
    curves,
    dots::shortened,
    hint::TARGET_RADIUS,
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
};
use crate::{
    axis::{Axis, Tick, count_tick, latency_tick},
    chart::{Curve, Ink, Limit, LoadCurve, LoadLine, LoadPoint, Width},
    numbers::{bounds, magnitude, rate},
};

const RADIUS: f64 = 3.6;
const LEGEND_ROW: f64 = 17.0;
/// The room of a mark in the legend, and the gap after its label.
const LEGEND_PADDING: f64 = 30.0;
/// On a phone, more names than this would cover the lines, so the legend has them.
const NARROW_NAMES_MAX: usize = 3;
const BAND_OPACITY: f64 = 0.13;
const OWN_DELAY_OPACITY: f64 = 0.16;

#[derive(Clone, Copy)]
enum Shape {
    Dot,
    Diamond,
    Ring,
    Shade,
}

impl LoadPoint {
    fn shape(&self) -> Shape {
        match (self.is_kept, self.is_limited) {
            (false, _) => Shape::Ring,
            (true, true) => Shape::Diamond,
            (true, false) => Shape::Dot,
        }
    }

    fn place(&self) -> (f64, f64) {
        (self.rate_per_s, self.latency_us.median)
    }
}

pub(super) fn draw(caption: &Caption<'_>, plot: &LoadCurve, width: Width) -> String {
    let size = match width {
        Width::Wide => Size { width: 1200, height: 310 },
        Width::Narrow => Size { width: 344, height: 360 },
    };
    let points = || plot.lines.iter().flat_map(|line| &line.points);
    let (lowest, highest) = bounds(points().map(|point| point.rate_per_s));
    // The band of a rate that was not kept up with is not drawn.
    let drawn = |point: &LoadPoint| {
        if point.is_kept { point.latency_us.values() } else { [point.latency_us.median; 3] }
    };
    let axes = (
        Axis::log(lowest / 1.15, highest * 1.15),
        Axis::decades(points().flat_map(drawn).chain(Limit::values(&plot.limits))),
    );
    let is_crowded = width == Width::Narrow && plot.lines.len() > NARROW_NAMES_MAX;
    let (in_legend, at_points) = plot.lines.split_at(if is_crowded { plot.lines.len() } else { 0 });
    let named: Vec<Curve> = at_points.iter().map(named).collect();
    let legend = legend(plot, in_legend, f64::from(size.width));
    let rows = legend.last().map_or(0.0, |entry| entry.place.1);
    let margin = Margin { top: rows + 14.0, bottom: 42.0, ..curves::margin(&named, width) };
    chart(caption, size, margin, axes, |sheet| {
        own_delay(sheet, &plot.own_delay_us);
        let tick: Tick = if width == Width::Wide { rate } else { count_tick };
        sheet.x_axis(&rate_ticks(lowest, highest, width), tick);
        sheet.y_axis(&sheet.y.ticks(7), latency_tick);
        sheet.text(
            ((sheet.left + sheet.right) / 2.0, sheet.bottom + 36.0),
            HPos::Center,
            Ink::Dim,
            false,
            &plot.rate_title,
        );
        for line in &plot.lines {
            band(sheet, line);
        }
        for line in &plot.lines {
            draw_line(sheet, line);
        }
        sheet.limits(&plot.limits);
        hints(sheet, &Vec::from_iter(points()));
        curves::labels_at_points(sheet, &named, width);
        for LegendEntry { shape, ink, label, place: (x, y) } in &legend {
            draw_shape(sheet, (x + 5.0, y - 4.0), *shape, *ink);
            sheet.text((x + 15.0, *y), HPos::Left, *ink, false, label);
        }
    })
}

fn named(line: &LoadLine) -> Curve {
    Curve::new(line.name.clone(), line.ink, line.points.iter().map(LoadPoint::place).collect())
}

struct LegendEntry {
    shape: Shape,
    ink: Ink,
    label: String,
    place: (f64, f64),
}

/// The names of `lines`, and each shape that the chart has. A narrow chart needs several rows.
fn legend(plot: &LoadCurve, lines: &[LoadLine], width: f64) -> Vec<LegendEntry> {
    let points = || plot.lines.iter().flat_map(|line| &line.points);
    let entries = [
        (Shape::Dot, plot.legend[0], true),
        (
            Shape::Diamond,
            "busy cores, or queuebench's limit",
            points().any(|point| point.is_kept && point.is_limited),
        ),
        (Shape::Ring, plot.legend[1], points().any(|point| !point.is_kept)),
        (Shape::Shade, "queuebench's delay in sending", plot.own_delay_us.len() > 1),
    ];
    let mut placed = Vec::new();
    let (mut x, mut y) = (0.0, 12.0);
    let names =
        lines.iter().map(|line| (Shape::Dot, line.ink, shortened(&line.name, width - LEGEND_PADDING)));
    let drawn = entries.into_iter().filter(|(.., is_drawn)| *is_drawn);
    for (shape, ink, label) in names.chain(drawn.map(|(shape, label, _)| (shape, Ink::Dim, label.to_owned())))
    {
        let room = text_width(&label) + LEGEND_PADDING;
        if x > 0.0 && x + room > width {
            x = 0.0;
            y += LEGEND_ROW;
        }
        placed.push(LegendEntry { shape, ink, label, place: (x, y) });
        x += room;
    }
    placed
}

/// Round rates, or the two ends if few lie between them.
fn rate_ticks(lowest: f64, highest: f64, width: Width) -> Vec<f64> {
    let is_crowded = width == Width::Narrow && highest / lowest > 50.0;
    let digits: &[f64] = if is_crowded { &[1.0] } else { &[1.0, 2.0, 5.0] };
    let all = (magnitude(lowest)..=magnitude(highest))
        .flat_map(|power| digits.iter().map(move |digit| digit * 10_f64.powi(power)));
    let ticks: Vec<f64> = all.filter(|tick| (lowest..=highest).contains(tick)).collect();
    if ticks.len() > 1 { ticks } else { vec![lowest, highest] }
}

fn own_delay(sheet: &Sheet<'_>, delays_us: &[(f64, f64)]) {
    if let [(from, _), .., (to, _)] = delays_us {
        let floor = [(*to, sheet.y.low), (*from, sheet.y.low)];
        sheet.area(delays_us.iter().copied().chain(floor).collect(), Ink::Dim, OWN_DELAY_OPACITY);
    }
}

fn band(sheet: &Sheet<'_>, line: &LoadLine) {
    for kept in line.points.split(|point| !point.is_kept).filter(|kept| kept.len() > 1) {
        let low = kept.iter().map(|point| (point.rate_per_s, point.latency_us.values()[0]));
        let high = kept.iter().rev().map(|point| (point.rate_per_s, point.latency_us.values()[2]));
        sheet.area(low.chain(high).collect(), line.ink, BAND_OPACITY);
    }
}

fn draw_line(sheet: &Sheet<'_>, line: &LoadLine) {
    let pixel = |point: &LoadPoint| (sheet.x_of(point.rate_per_s), sheet.y_of(point.latency_us.median));
    for pair in line.points.windows(2) {
        if pair[0].is_kept && pair[1].is_kept {
            sheet.segment(pixel(&pair[0]), pixel(&pair[1]), line.ink, 2.2);
        } else {
            sheet.dashed_segment(pixel(&pair[0]), pixel(&pair[1]), line.ink);
        }
    }
    for point in &line.points {
        draw_shape(sheet, pixel(point), point.shape(), line.ink);
    }
}

/// The pointer reaches only the upper one of two points that lie on one another, so its hint has the other too.
fn hints(sheet: &Sheet<'_>, points: &[&LoadPoint]) {
    let pixel = |point: &LoadPoint| (sheet.x_of(point.rate_per_s), sheet.y_of(point.latency_us.median));
    for (index, point) in points.iter().enumerate() {
        let (x, y) = pixel(point);
        let mut lines = point.hint.clone();
        for (other_index, other) in points.iter().enumerate() {
            let (other_x, other_y) = pixel(other);
            if other_index != index && (x - other_x).hypot(y - other_y) <= TARGET_RADIUS {
                lines.push(format!("also {}", other.hint[..other.hint.len().min(2)].join(": ")));
            }
        }
        sheet.hint((x, y), &lines);
    }
}

fn draw_shape(sheet: &Sheet<'_>, (x, y): (f64, f64), shape: Shape, ink: Ink) {
    match shape {
        Shape::Dot => sheet.pixel_dot((x, y), RADIUS, ink),
        Shape::Ring => sheet.pixel_ring((x, y), RADIUS + 0.4, ink),
        Shape::Diamond => sheet.diamond((x, y), RADIUS, ink),
        Shape::Shade => sheet.segment_with((x - 2.0, y), (x + 2.0, y), ink, 10.0, OWN_DELAY_OPACITY * 1.5),
    }
}
