//! Several figures over time, one panel below the other, with the phases across all.

use plotters::style::text_anchor::HPos;

use super::{
    curves,
    dots::shortened,
    replay::{events, phases, time_axis},
    sheet::{Caption, Margin, Sheet, Size, bold_width, chart, text_width},
};
use crate::{
    axis::Axis,
    chart::{Curve, Ink, Stack, StackPanel, Width},
};

/// The room for the names of the phases, and for the time axis.
const TOP: f64 = 17.0;
const BOTTOM: f64 = 24.0;
/// The room for the labels of events, below the names of the phases.
const EVENTS_HEIGHT: f64 = 17.0;
/// The room above a panel for its title.
const TITLE_HEIGHT: f64 = 38.0;
const PANEL_HEIGHT: f64 = 84.0;
/// Each label needs a line of its own at the right edge.
const LABEL_HEIGHT: f64 = 15.0;
const TICKS: usize = 4;

pub(super) fn draw(caption: &Caption<'_>, stack: &Stack, width: Width) -> String {
    let height_of = |panel: &StackPanel| PANEL_HEIGHT.max(LABEL_HEIGHT * panel.labels.len() as f64);
    let panels_height: f64 = stack.panels.iter().map(|panel| TITLE_HEIGHT + height_of(panel)).sum();
    let top = if stack.events.is_empty() { TOP } else { TOP + EVENTS_HEIGHT };
    #[expect(clippy::cast_possible_truncation, reason = "a few hundred pixels")]
    let height = (top + panels_height + BOTTOM) as u32;
    let is_wide = width == Width::Wide;
    let size = Size { width: if is_wide { 1200 } else { 344 }, height };
    let ticks = stack.panels.iter().flat_map(|panel| panel.axis.ticks(TICKS).into_iter().map(panel.tick));
    let left = ticks.map(|tick| text_width(&tick)).fold(30.0, f64::max) + 8.0;
    let right =
        stack.panels.iter().map(|panel| curves::margin(&panel.labels, width).right).fold(0.0, f64::max);
    let margin = Margin { left, right, top, bottom: BOTTOM };

    chart(caption, size, margin, (Axis::linear(0.0, stack.end_s), Axis::linear(0.0, 1.0)), |sheet| {
        events(sheet, &stack.events, size.width.into());
        phases(sheet, &stack.phases);
        time_axis(sheet, if is_wide { 12 } else { 4 });
        let mut bottom = top;
        for panel in &stack.panels {
            let top = bottom + TITLE_HEIGHT;
            bottom = top + height_of(panel);
            let part = sheet.panel(top, bottom, panel.axis.clone());
            part.y_axis(&part.y.ticks(TICKS), panel.tick);
            for area in &panel.areas {
                part.area(area.corners.clone(), area.ink, area.opacity);
            }
            panel.lines.iter().for_each(|line| part.line(line));
            // On the left, a label would meet the panel's title, or a latency that rises.
            part.limits_labelled_on(HPos::Right, &panel.limits);
            labels(&part, &panel.labels, width);
            part.text(
                (0.0, top - 9.0),
                HPos::Left,
                Ink::Text,
                false,
                &shortened(&panel.title, size.width.into()),
            );
        }
    })
}

/// A subject's name stands at the right edge. Any other label stands at the end of its line, if it has room there.
fn labels(sheet: &Sheet<'_>, all: &[Curve], width: Width) {
    let mut at_edge = Vec::new();
    for label in all {
        let Some(&(at_s, value)) = label.points.last() else { continue };
        let x = sheet.x_of(at_s) + 6.0;
        if label.ink == Ink::Neutral && x + bold_width(&label.name) < sheet.right {
            sheet.text((x, sheet.y_of(value) + 4.0), HPos::Left, label.ink, true, &label.name);
        } else {
            at_edge.push(Curve::new(label.name.clone(), label.ink, label.points.clone()));
        }
    }
    curves::labels(sheet, &at_edge, width);
}
