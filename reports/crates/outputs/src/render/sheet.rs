//! One chart being drawn: a plotters area with two axes, and helpers for marks and text.

use std::{cell::RefCell, ops::Range};

use plotters::{
    coord::{
        Shift,
        cartesian::Cartesian2d,
        ranged1d::{DefaultFormatting, KeyPointHint, Ranged},
    },
    drawing::{DrawingArea, IntoDrawingArea as _},
    element::{Circle, DashedPathElement, PathElement, Polygon, Rectangle},
    style::{
        FontStyle, IntoTextStyle as _, ShapeStyle, TextStyle,
        text_anchor::{HPos, Pos, VPos},
    },
};

use super::{
    canvas::{Canvas, FINE},
    hint,
};
use crate::xml::escape;
use crate::{
    axis::{Axis, Tick},
    chart::{Ink, Limit, Line},
};

/// plotters fails only if its backend does or is borrowed twice, and neither happens with a [`Canvas`].
const INFALLIBLE: &str = "drawing into a string cannot fail";

/// Size of a chart in pixels.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub(super) width: u32,
    pub(super) height: u32,
}

/// A chart's id, title and accessible description.
#[derive(Clone, Debug)]
pub(super) struct Caption<'a> {
    /// Unique in the page.
    pub(super) id: &'a str,
    pub(super) title: &'a str,
    pub(super) description: &'a str,
}

/// Inner margins in pixels.
#[derive(Clone, Copy, Debug)]
pub(super) struct Margin {
    pub(super) left: f64,
    pub(super) right: f64,
    pub(super) top: f64,
    pub(super) bottom: f64,
}

/// A chart being drawn.
pub(super) struct Sheet<'a> {
    root: DrawingArea<Canvas<'a>, Shift>,
    plot: DrawingArea<Canvas<'a>, Cartesian2d<Axis, Axis>>,
    /// They follow all that is drawn, so that nothing covers them.
    hints: RefCell<String>,
    pub(super) x: Axis,
    pub(super) y: Axis,
    /// The edges of the plot area, in pixels.
    pub(super) left: f64,
    pub(super) right: f64,
    pub(super) top: f64,
    pub(super) bottom: f64,
}

/// Draws a chart and returns it as one `svg` element.
pub(super) fn chart(
    caption: &Caption<'_>,
    size: Size,
    margin: Margin,
    (x, y): (Axis, Axis),
    draw: impl FnOnce(&Sheet<'_>),
) -> String {
    let mut inside = String::new();
    let hints = {
        let root =
            Canvas::new(&mut inside, (size.width * FINE.unsigned_abs(), size.height * FINE.unsigned_abs()))
                .into_drawing_area();
        let (width, height) = (f64::from(size.width), f64::from(size.height));
        let (left, right) = (margin.left, width - margin.right);
        let (top, bottom) = (margin.top, height - margin.bottom);
        let coordinates =
            Cartesian2d::new(x.clone(), y.clone(), (fine(left)..fine(right), fine(bottom)..fine(top)));
        let plot = root.clone().apply_coord_spec(coordinates);
        let sheet = Sheet { root, plot, hints: RefCell::default(), x, y, left, right, top, bottom };
        draw(&sheet);
        sheet.hints.take()
    };
    // A screen reader does not look into an image.
    let role = if hints.is_empty() { "img" } else { "group" };
    let Caption { id, title, description } = caption;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {}\" role=\"{role}\" \
         aria-labelledby=\"{id}-t {id}-d\"><title id=\"{id}-t\">{}</title><desc id=\"{id}-d\">{}</desc>{inside}{hints}</svg>",
        size.width,
        size.height,
        escape(title),
        escape(description),
    )
}

impl Sheet<'_> {
    /// A part of this sheet between two heights in pixels, with its own y axis. It shows no hints.
    pub(super) fn panel(&self, top: f64, bottom: f64, y: Axis) -> Self {
        let Self { left, right, .. } = *self;
        let area = (fine(left)..fine(right), fine(bottom)..fine(top));
        let plot = self.root.apply_coord_spec(Cartesian2d::new(self.x.clone(), y.clone(), area));
        Self {
            root: self.root.clone(),
            plot,
            hints: RefCell::default(),
            x: self.x.clone(),
            y,
            left,
            right,
            top,
            bottom,
        }
    }

    /// Vertical grid lines with their labels below.
    pub(super) fn x_axis(&self, ticks: &[f64], label: Tick) {
        let mut free_from = f64::NEG_INFINITY;
        for tick in ticks {
            let x = self.x_of(*tick);
            self.segment((x, self.top), (x, self.bottom), Ink::Grid, 1.0);
            let label = label(*tick);
            // Keep the outermost labels inside the chart.
            let half = text_width(&label) / 2.0;
            let width = f64::from(self.root.dim_in_pixel().0) / f64::from(FINE);
            let at = x.clamp(half.min(width / 2.0), (width - half).max(width / 2.0));
            if at - half >= free_from {
                self.text((at, self.bottom + 17.0), HPos::Center, Ink::Dim, false, &label);
                free_from = at + half + 6.0;
            }
        }
    }

    /// Horizontal grid lines with their labels on the left.
    pub(super) fn y_axis(&self, ticks: &[f64], label: Tick) {
        for tick in ticks {
            let y = self.y_of(*tick);
            self.segment((self.left, y), (self.right, y), Ink::Grid, 1.0);
            self.text((self.left - 6.0, y + 4.0), HPos::Right, Ink::Dim, false, &label(*tick));
        }
    }

    /// Labelled lines across the chart, at values of the y axis. Drawn after the curves, so that none runs through a label.
    pub(super) fn limits(&self, limits: &[Limit]) {
        self.limits_labelled_on(HPos::Left, limits);
    }

    pub(super) fn limits_labelled_on(&self, side: HPos, limits: &[Limit]) {
        const LABEL_HEIGHT: f64 = 14.0;
        let lines_y = Vec::from_iter(limits.iter().map(|limit| self.y_of(limit.value)));
        for y in &lines_y {
            self.segment((self.left, *y), (self.right, *y), Ink::Neutral, 1.5);
        }
        let x = if matches!(side, HPos::Right) { self.right } else { self.left + 6.0 };
        let mut baselines: Vec<f64> = Vec::new();
        for (limit, y) in limits.iter().zip(&lines_y) {
            let is_free = |baseline: &f64| {
                (self.top + 10.0..self.bottom).contains(baseline)
                    && lines_y.iter().all(|line| !(baseline - 12.0..baseline + 4.0).contains(line))
                    && baselines.iter().all(|other| (other - baseline).abs() >= LABEL_HEIGHT)
            };
            // The nearest free place, above the line before below it.
            let mut places =
                (0..100).flat_map(|far| [y - 6.0 - f64::from(far), y + LABEL_HEIGHT + f64::from(far)]);
            let baseline = places.find(is_free).unwrap_or(y - 6.0);
            baselines.push(baseline);
            self.text((x, baseline), side, Ink::Text, false, &limit.label);
        }
    }

    /// A line over time, with its gaps.
    pub(super) fn line(&self, line: &Line) {
        for piece in &line.pieces {
            self.curve(piece.clone(), line.ink, line.width, line.opacity);
        }
    }

    /// A line through points in the units of the axes.
    pub(super) fn curve(&self, points: Vec<(f64, f64)>, ink: Ink, width: f64, opacity: f64) {
        let style = stroke(ink, width, opacity);
        if points.len() == 1 {
            self.plot.draw(&Circle::new(points[0], fine(width), style.filled())).expect(INFALLIBLE);
        } else {
            self.plot.draw(&PathElement::new(points, style)).expect(INFALLIBLE);
        }
    }

    /// A filled point in the units of the axes.
    pub(super) fn dot(&self, at: (f64, f64), radius: f64, ink: Ink) {
        self.plot
            .draw(&Circle::new(at, fine(radius), ShapeStyle::from(&ink.color()).filled()))
            .expect(INFALLIBLE);
    }

    /// A filled point at a pixel.
    pub(super) fn pixel_dot(&self, (x, y): (f64, f64), radius: f64, ink: Ink) {
        let style = ShapeStyle::from(&ink.color()).filled();
        self.root.draw(&Circle::new((fine(x), fine(y)), fine(radius), style)).expect(INFALLIBLE);
    }

    /// A hollow point at a pixel.
    pub(super) fn pixel_ring(&self, (x, y): (f64, f64), radius: f64, ink: Ink) {
        self.root
            .draw(&Circle::new((fine(x), fine(y)), fine(radius), stroke(ink, 2.0, 1.0)))
            .expect(INFALLIBLE);
    }

    /// Shows these lines while the point at a pixel is under the pointer or has the focus.
    pub(super) fn hint(&self, at: (f64, f64), lines: &[String]) {
        let width = f64::from(self.root.dim_in_pixel().0) / f64::from(FINE);
        self.hints.borrow_mut().push_str(&hint::markup(at, lines, width));
    }

    /// A translucent polygon through points in the units of the axes.
    pub(super) fn area(&self, corners: Vec<(f64, f64)>, ink: Ink, opacity: f64) {
        self.plot
            .draw(&Polygon::new(corners, ShapeStyle::from(&ink.with_opacity(opacity)).filled()))
            .expect(INFALLIBLE);
    }

    /// A dashed line between two pixels.
    pub(super) fn dashed_segment(&self, from: (f64, f64), to: (f64, f64), ink: Ink) {
        let points = [from, to].map(|(x, y)| (fine(x), fine(y)));
        self.root
            .draw(&DashedPathElement::new(points, fine(3.0), fine(5.0), stroke(ink, 1.5, 1.0)))
            .expect(INFALLIBLE);
    }

    /// A filled polygon through pixels.
    pub(super) fn polygon(&self, corners: impl Iterator<Item = (f64, f64)>, ink: Ink) {
        let corners: Vec<_> = corners.map(|(x, y)| (fine(x), fine(y))).collect();
        self.root.draw(&Polygon::new(corners, ShapeStyle::from(&ink.color()).filled())).expect(INFALLIBLE);
    }

    /// Marks a figure that is in doubt, at a pixel. It looks as large as a dot of this radius.
    pub(super) fn diamond(&self, (x, y): (f64, f64), radius: f64, ink: Ink) {
        let reach = radius * 1.55;
        self.polygon([(x, y - reach), (x + reach, y), (x, y + reach), (x - reach, y)].into_iter(), ink);
    }

    /// A hollow point in the units of the axes.
    pub(super) fn ring(&self, at: (f64, f64), radius: f64, ink: Ink) {
        let style = stroke(ink, 2.0, 1.0);
        self.plot.draw(&Circle::new(at, fine(radius), style)).expect(INFALLIBLE);
    }

    /// A band over the whole height, between two values of the x axis.
    pub(super) fn band(&self, from: f64, to: f64, ink: Ink) {
        let corners = [
            (fine(self.x_of(from)), fine(self.top)),
            (fine(self.x_of(to).max(self.x_of(from) + 2.0)), fine(self.bottom)),
        ];
        self.root.draw(&Rectangle::new(corners, ShapeStyle::from(&ink.color()).filled())).expect(INFALLIBLE);
    }

    /// A straight line between two pixels.
    pub(super) fn segment(&self, from: (f64, f64), to: (f64, f64), ink: Ink, width: f64) {
        self.segment_with(from, to, ink, width, 1.0);
    }

    /// A translucent straight line between two pixels.
    pub(super) fn segment_with(&self, from: (f64, f64), to: (f64, f64), ink: Ink, width: f64, opacity: f64) {
        let style = stroke(ink, width, opacity);
        let points = [from, to].map(|(x, y)| (fine(x), fine(y)));
        self.root.draw(&PathElement::new(points, style)).expect(INFALLIBLE);
    }

    /// Draws text with its baseline at a pixel.
    pub(super) fn text(&self, (x, y): (f64, f64), anchor: HPos, ink: Ink, bold: bool, text: &str) {
        let color = ink.color();
        let style: TextStyle<'_> = ("sans-serif", 12).into_text_style(&self.root).color(&color);
        let style = TextStyle {
            font: if bold { style.font.style(FontStyle::Bold) } else { style.font },
            pos: Pos::new(anchor, VPos::Bottom),
            ..style
        };
        self.root.draw_text(text, &style, (fine(x), fine(y))).expect(INFALLIBLE);
    }

    pub(super) fn x_of(&self, value: f64) -> f64 {
        let (x, _) = self.plot.map_coordinate(&(value, 0.0));
        f64::from(x) / f64::from(FINE)
    }

    pub(super) fn y_of(&self, value: f64) -> f64 {
        let (_, y) = self.plot.map_coordinate(&(0.0, value));
        f64::from(y) / f64::from(FINE)
    }
}

/// Estimates the width of a text in pixels for the usual sans-serif fonts at 12 px. It errs on the wide side, because
/// the reader's machine may have none of the narrow fonts.
pub(super) fn text_width(text: &str) -> f64 {
    unicode_width::UnicodeWidthStr::width(text) as f64 * 6.6
}

/// The same estimate for bold text.
pub(super) fn bold_width(text: &str) -> f64 {
    text_width(text) * 1.2
}

/// Moves labels apart so that none overlaps another and all stay between two bounds.
///
/// Takes the preferred positions in any order and returns the adjusted ones in the same order.
pub(super) fn spread_labels(preferred: &[f64], gap: f64, low: f64, high: f64) -> Vec<f64> {
    let mut order: Vec<usize> = (0..preferred.len()).collect();
    order.sort_by(|a, b| preferred[*a].total_cmp(&preferred[*b]));
    let mut placed = preferred.to_vec();
    let mut floor = low;
    for index in &order {
        placed[*index] = placed[*index].max(floor);
        floor = placed[*index] + gap;
    }
    let mut ceiling = high;
    for index in order.iter().rev() {
        placed[*index] = placed[*index].min(ceiling);
        ceiling = placed[*index] - gap;
    }
    placed
}

#[expect(clippy::cast_possible_truncation, reason = "a few thousand pixels")]
fn fine(pixels: f64) -> i32 {
    (pixels * f64::from(FINE)).round() as i32
}

fn stroke(ink: Ink, width: f64, opacity: f64) -> ShapeStyle {
    ShapeStyle { color: ink.with_opacity(opacity), filled: false, stroke_width: fine(width).unsigned_abs() }
}

impl Ranged for Axis {
    type FormatOption = DefaultFormatting;
    type ValueType = f64;

    fn map(&self, value: &f64, limit: (i32, i32)) -> i32 {
        let (from, to) = (f64::from(limit.0), f64::from(limit.1));
        #[expect(clippy::cast_possible_truncation, reason = "between two i32")]
        let place = (from + (to - from) * self.place(*value)).round() as i32;
        place
    }

    fn key_points<Hint: KeyPointHint>(&self, hint: Hint) -> Vec<f64> {
        self.ticks(hint.max_num_points())
    }

    fn range(&self) -> Range<f64> {
        self.low..self.high
    }
}

#[cfg(test)]
mod tests {
    use super::spread_labels;

    #[test]
    fn labels_keep_their_place_where_there_is_room_and_their_order_where_there_is_not() {
        assert_eq!(spread_labels(&[50.0, 10.0], 14.0, 0.0, 100.0), [50.0, 10.0]);
        assert_eq!(spread_labels(&[98.0, 97.0, 96.0], 14.0, 0.0, 100.0), [100.0, 86.0, 72.0]);
        assert_eq!(spread_labels(&[1.0, 2.0], 14.0, 5.0, 100.0), [5.0, 19.0]);
    }
}
