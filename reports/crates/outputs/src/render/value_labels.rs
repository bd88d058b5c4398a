//! Places the value labels of horizontal marks: each beside its mark, or all in a column at the right edge if any mark
//! leaves no room.

use plotters::style::text_anchor::HPos;

use super::sheet::{Margin, Sheet, text_width};
use crate::{axis::Axis, chart::Ink};

/// Between a mark and its figure.
const GAP: f64 = 10.0;
/// How far a figure may reach over the right end of the axis.
const OVERHANG: f64 = 12.0;

/// The placement of a chart's value labels.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueLabels {
    in_column: bool,
}

impl ValueLabels {
    /// Chooses the placement for `(low, high, label)` marks; widens the right margin if a column is needed.
    pub(super) fn place<'t>(
        axis: &Axis,
        width: u32,
        margin: &mut Margin,
        marks: impl Iterator<Item = (f64, f64, &'t str)> + Clone,
    ) -> Self {
        let (left, right) = (margin.left, f64::from(width) - margin.right);
        let at = |value: f64| left + axis.place(value) * (right - left);
        let in_column = marks.clone().any(|(low, high, text)| {
            let width = text_width(text);
            !fits_right(at(high), width, right) && at(low) - GAP - width < left
        });
        if in_column { Self::column(margin, marks) } else { Self { in_column } }
    }

    /// Puts all labels into a column, for which it widens the right margin.
    pub(super) fn column<'t>(margin: &mut Margin, marks: impl Iterator<Item = (f64, f64, &'t str)>) -> Self {
        margin.right = marks.map(|(.., text)| text_width(text)).fold(0.0, f64::max) + GAP + 2.0;
        Self { in_column: true }
    }

    /// Draws the label of a mark that spans the pixels `low` to `high`.
    pub(super) fn write(self, sheet: &Sheet<'_>, (low, high): (f64, f64), y: f64, text: &str) {
        let (x, anchor) = if self.in_column {
            (sheet.right + GAP, HPos::Left)
        } else if fits_right(high, text_width(text), sheet.right) {
            (high + GAP, HPos::Left)
        } else {
            (low - GAP, HPos::Right)
        };
        sheet.text((x, y), anchor, Ink::Text, false, text);
    }
}

fn fits_right(high: f64, width: f64, right: f64) -> bool {
    high + GAP + width <= right + OVERHANG
}
