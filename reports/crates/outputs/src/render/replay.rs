//! A load over time: what was offered and delivered above, and the latency below, with phases and faults across both.

use plotters::style::text_anchor::HPos;

use super::{
    curves,
    dots::shortened,
    marks,
    sheet::{Caption, Margin, Sheet, Size, bold_width, chart, text_width},
};
use crate::{
    axis::{Axis, Tick, latency_tick, rate_tick, trimmed},
    chart::{Band, Curve, Ink, Limit, Line, ReplayPlot, Width},
    numbers::rate,
};

/// The height of a line of text.
const ROW: f64 = 17.0;
const RATE_HEIGHT: f64 = 124.0;
const LATENCY_HEIGHT: f64 = 124.0;
/// The room above a panel for its title.
const TITLE_HEIGHT: f64 = 27.0;
/// Between the upper panel and the title of the lower one.
const GAP: f64 = 10.0;
const AXIS_HEIGHT: f64 = 24.0;
/// A phase's name that is cut any shorter is unreadable.
const NAME_WIDTH_MIN: f64 = 40.0;
const BACKLOG_OPACITY: f64 = 0.13;

pub(super) fn draw(caption: &Caption<'_>, plot: &ReplayPlot, width: Width) -> String {
    let end = |name: &str, line: &Line| {
        Some(Curve::new(name.to_owned(), line.ink, vec![*line.pieces.last()?.last()?]))
    };
    let names: Vec<Curve> = plot.lines.iter().filter_map(|line| end(&line.name, &line.latency_us)).collect();
    // Each name needs a line of its own at the right edge.
    let latency_height = LATENCY_HEIGHT.max(15.0 * names.len() as f64);
    let top = if plot.events.is_empty() { ROW } else { 2.0 * ROW };
    let bottom = AXIS_HEIGHT + f64::from(marks::ROW_HEIGHT) * plot.marks.len() as f64;
    #[expect(clippy::cast_possible_truncation, reason = "a few hundred pixels")]
    let height = (top + 2.0 * TITLE_HEIGHT + GAP + RATE_HEIGHT + latency_height + bottom) as u32;
    let is_wide = width == Width::Wide;
    let size = Size { width: if is_wide { 1200 } else { 344 }, height };
    let tick: Tick = if is_wide { |per_s| format!("{}/s", rate(per_s)) } else { rate_tick };
    let widest_tick =
        plot.rate_axis.ticks(3).into_iter().map(|per_s| text_width(&tick(per_s))).fold(42.0, f64::max);
    let offered = Vec::from_iter(end("offered", &plot.offered));
    let right = curves::margin(&names, width).right.max(curves::margin(&offered, width).right);
    let margin = Margin { left: widest_tick + 8.0, right, top, bottom };
    let latency_axis = Axis::decades(
        plot.lines
            .iter()
            .flat_map(|line| line.latency_us.values())
            .chain(Limit::values(&plot.latency_limits)),
    );

    chart(caption, size, margin, (Axis::linear(0.0, plot.end_s), latency_axis.clone()), |sheet| {
        let rates = sheet.panel(top + TITLE_HEIGHT, top + TITLE_HEIGHT + RATE_HEIGHT, plot.rate_axis.clone());
        let latencies = sheet.panel(sheet.bottom - latency_height, sheet.bottom, latency_axis);
        phases(sheet, &plot.phases);
        events(sheet, &plot.events, size.width.into());
        time_axis(sheet, if is_wide { 12 } else { 4 });
        rates.y_axis(&rates.y.ticks(3), tick);
        latencies.y_axis(&latencies.y.ticks(5), latency_tick);
        for line in &plot.lines {
            for corners in line.backlog.iter().flat_map(|backlog| &backlog.areas) {
                rates.area(corners.clone(), line.rate_per_s.ink, BACKLOG_OPACITY);
            }
        }
        for line in &plot.lines {
            rates.line(&line.rate_per_s);
            latencies.line(&line.latency_us);
        }
        // It lies on top, because a subject that keeps up would cover it.
        rates.line(&plot.offered);
        rates.limits(&plot.rate_limits);
        latencies.limits(&plot.latency_limits);
        backlog_labels(&rates, plot);
        for (panel, title) in [(&rates, &plot.rate_title), (&latencies, &plot.latency_title)] {
            let title = shortened(title, size.width.into());
            panel.text((0.0, panel.top - 11.0), HPos::Left, Ink::Text, false, &title);
        }
        curves::labels(&rates, &offered, width);
        curves::labels(&latencies, &names, width);
        marks::draw(sheet, &plot.marks, size.width.into());
    })
}

/// Writes each backlog's size before the moment at which it was largest. One that finds no room is only in the table.
fn backlog_labels(sheet: &Sheet<'_>, plot: &ReplayPlot) {
    let mut taken: Vec<(f64, f64, f64)> = Vec::new();
    for line in &plot.lines {
        let Some(backlog) = &line.backlog else { continue };
        let (at_s, per_s) = backlog.peak;
        let width = bold_width(&backlog.label);
        let right = (sheet.x_of(at_s) - 4.0).max(sheet.left + width + 4.0);
        let left = right - width;
        let baseline = (sheet.y_of(per_s) - 6.0).max(sheet.top + 12.0);
        let covers =
            |(from, to, y): &(f64, f64, f64)| *from < right && left < *to && (y - baseline).abs() < ROW;
        if !taken.iter().any(covers) {
            sheet.text((right, baseline), HPos::Right, line.rate_per_s.ink, true, &backlog.label);
            taken.push((left, right, baseline));
        }
    }
}

/// Draws where each phase begins, and its name where that fits.
pub(super) fn phases(sheet: &Sheet<'_>, phases: &[Band]) {
    for phase in phases {
        let [from, to] = [phase.start_s, phase.end_s].map(|at_s| sheet.x_of(at_s));
        // A line at the left edge would run through the titles. Pixels are rounded.
        if from > sheet.left + 1.0 {
            sheet.segment((from, sheet.top), (from, sheet.bottom), Ink::Grid, 1.0);
        }
        let room = to - from - 4.0;
        if room >= bold_width(&phase.label).min(NAME_WIDTH_MIN) {
            let name = shortened(&phase.label, room);
            let is_counted = phase.ink != Ink::Dim;
            let ink = if is_counted { Ink::Text } else { Ink::Dim };
            sheet.text(((from + to) / 2.0, 12.0), HPos::Center, ink, is_counted, &name);
        }
    }
}

/// Draws a band for each event, and its label in the row below the phases' names.
pub(super) fn events(sheet: &Sheet<'_>, events: &[Band], width: f64) {
    let mut free_from = 0.0;
    for event in events {
        sheet.band(event.start_s, event.end_s, Ink::Fault);
        // A label moves along its band to make room for the one before.
        let x = sheet.x_of(event.start_s).max(free_from);
        if x <= sheet.x_of(event.end_s) {
            let x = x.min(width - text_width(&event.label)).max(free_from);
            let label = shortened(&event.label, width - x);
            sheet.text((x, sheet.top - 5.0), HPos::Left, Ink::Text, false, &label);
            free_from = x + text_width(&label) + 6.0;
        }
    }
}

/// Without grid lines, which would be taken for the ends of phases.
pub(super) fn time_axis(sheet: &Sheet<'_>, ticks_max: usize) {
    for at_s in sheet.x.ticks(ticks_max) {
        let x = sheet.x_of(at_s);
        sheet.segment((x, sheet.bottom), (x, sheet.bottom + 4.0), Ink::Dim, 1.0);
        sheet.text((x, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &format!("{} s", trimmed(at_s)));
    }
}
