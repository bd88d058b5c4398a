//! Latency against throughput: one mark per subject with both intervals, and one shape per promise.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Sheet, Size, bold_width, chart, text_width},
};
use crate::{
    axis::{Axis, latency_tick, rate_tick},
    chart::{Ink, Mark, Scatter, Width},
};

/// The height of a line of text.
const LINE: f64 = 15.0;
/// With more marks the chart is higher.
const FEW: usize = 6;
/// The corners of each group's shape; a circle has none.
const SHAPES: [&[(f64, f64)]; 6] = [
    &[],
    &[(0.0, -7.5), (7.5, 0.0), (0.0, 7.5), (-7.5, 0.0)],
    &[(-5.5, -5.5), (5.5, -5.5), (5.5, 5.5), (-5.5, 5.5)],
    &[(0.0, -7.5), (7.0, 5.5), (-7.0, 5.5)],
    &[(0.0, 7.5), (7.0, -5.5), (-7.0, -5.5)],
    &[(7.5, 0.0), (-5.5, 7.0), (-5.5, -7.0)],
];

/// The room that a text or a mark takes: its left and right end, and its middle line.
#[derive(Clone, Copy)]
struct Room {
    left: f64,
    right: f64,
    y: f64,
}

impl Room {
    fn meets(self, other: Self) -> bool {
        self.left < other.right && other.left < self.right && (self.y - other.y).abs() < LINE
    }
}

impl Scatter {
    pub(super) fn draw(&self, caption: &Caption<'_>, width: Width) -> String {
        let is_wide = width == Width::Wide;
        let more = if self.marks.len() > FEW { 140 } else { 0 };
        let size = if is_wide {
            Size { width: 1200, height: 240 + more }
        } else {
            Size { width: 344, height: 310 + more }
        };
        // A narrow chart has its legend below, one group to a line.
        let legend_lines = if is_wide { 0.0 } else { self.legend.len() as f64 };
        let margin = Margin { left: 56.0, right: 6.0, top: 26.0, bottom: 40.0 + legend_lines * (LINE + 3.0) };
        let axes = (
            Axis::of(self.marks.iter().flat_map(|mark| mark.rate.values())),
            Axis::of(self.marks.iter().flat_map(|mark| mark.latency.values())),
        );
        chart(caption, size, margin, axes, |sheet| {
            sheet.x_axis(&sheet.x.ticks(if is_wide { 8 } else { 4 }), rate_tick);
            sheet.y_axis(&sheet.y.ticks(6), latency_tick);
            let title = |text: &str, better: &str| {
                if is_wide { format!("{text} ({better} is better)") } else { shortened(text, 330.0) }
            };
            sheet.text((0.0, 13.0), HPos::Left, Ink::Text, true, &title(&self.latency_title, "lower"));
            sheet.text(
                (sheet.right, sheet.bottom + 35.0),
                HPos::Right,
                Ink::Text,
                true,
                &title(&self.rate_title, "further right"),
            );
            self.draw_legend(sheet, is_wide);
            for mark in &self.marks {
                let [left, x, right] = mark.rate.values().map(|rate| sheet.x_of(rate));
                let [low, y, high] = mark.latency.values().map(|us| sheet.y_of(us));
                sheet.segment_with((left, y), (right, y), mark.ink, 2.0, 0.35);
                sheet.segment_with((x, low), (x, high), mark.ink, 2.0, 0.35);
            }
            self.draw_marks(sheet);
        })
    }

    fn draw_legend(&self, sheet: &Sheet<'_>, is_wide: bool) {
        let step = |label: &String| text_width(label) + 30.0;
        let (mut x, mut y) = if is_wide {
            (sheet.right + 18.0 - self.legend.iter().map(step).sum::<f64>(), 9.0)
        } else {
            (8.0, sheet.bottom + 49.0)
        };
        for (group, label) in self.legend.iter().enumerate() {
            shape(sheet, (x, y), group, Ink::Dim);
            sheet.text((x + 12.0, y + 4.0), HPos::Left, Ink::Dim, false, label);
            if is_wide { x += step(label) } else { y += LINE + 3.0 }
        }
    }

    /// Draws each mark, and its name in the nearest free place. A line leads to a name that is not beside its mark.
    fn draw_marks(&self, sheet: &Sheet<'_>) {
        let centre = |mark: &Mark| (sheet.x_of(mark.rate.median), sheet.y_of(mark.latency.median));
        let mut taken: Vec<Room> =
            self.marks.iter().map(centre).map(|(x, y)| Room { left: x - 7.0, right: x + 7.0, y }).collect();
        for mark in &self.marks {
            let ((x, y), name) = (centre(mark), shortened(&mark.name, 150.0));
            let length = bold_width(&name);
            let room = |left: f64, y| {
                let left = left.clamp(sheet.left, sheet.right - length);
                Room { left, right: left + length, y }
            };
            let heights = (1..40).flat_map(|step| [-9.0, 9.0].map(|way| y + way * f64::from(step)));
            let place = heights
                .filter(|y| (sheet.top..sheet.bottom - 4.0).contains(y))
                .flat_map(|y| [room(x + 9.0, y), room(x - 9.0 - length, y)])
                .find(|place| !taken.iter().any(|other| other.meets(*place)))
                .unwrap_or_else(|| room(x + 9.0, y));
            taken.push(place);
            let (end, anchor) =
                if place.right < x { (place.right, HPos::Right) } else { (place.left, HPos::Left) };
            if (place.y - y).abs() > LINE {
                sheet.segment((x, y), (x.clamp(place.left, place.right), place.y), mark.ink, 0.7);
            }
            shape(sheet, (x, y), mark.group, mark.ink);
            sheet.text((end, place.y + 4.0), anchor, mark.ink, true, &name);
        }
    }
}

fn shape(sheet: &Sheet<'_>, (x, y): (f64, f64), group: usize, ink: Ink) {
    match SHAPES[group % SHAPES.len()] {
        [] => sheet.pixel_dot((x, y), 6.0, ink),
        corners => sheet.polygon(corners.iter().map(|(dx, dy)| (x + dx, y + dy)), ink),
    }
}
