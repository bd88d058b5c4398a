//! A few operations as bars over time, one in each row.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Size, chart, text_width},
};
use crate::{
    axis::{Axis, trimmed},
    chart::{Bars, Ink, Width},
    numbers::bounds,
};

const ROW: u32 = 26;
const BAR_HEIGHT: f64 = 12.0;
/// A short operation must stay visible beside a long wait.
const BAR_WIDTH_MIN: f64 = 4.0;

pub(super) fn draw(caption: &Caption<'_>, plot: &Bars, width: Width) -> String {
    let label_width = bounds(plot.rows.iter().map(|bar| text_width(&bar.label))).1.clamp(40.0, 170.0);
    let margin = Margin { left: label_width + 12.0, right: 24.0, top: 4.0, bottom: 24.0 };
    let rows = u32::try_from(plot.rows.len()).unwrap_or(0);
    let size = Size { width: width.of_one_in(2), height: rows * ROW + 28 };
    let last_ms = bounds(plot.rows.iter().map(|bar| bar.end_ms.unwrap_or(bar.start_ms))).1;
    chart(caption, size, margin, (Axis::linear(0.0, last_ms * 1.05), Axis::linear(0.0, 1.0)), |sheet| {
        sheet.x_axis(&sheet.x.ticks(if width == Width::Wide { 6 } else { 3 }), |ms| {
            format!("{} ms", trimmed(ms))
        });
        for (row, bar) in (0..).zip(&plot.rows) {
            let y = sheet.top + f64::from(row * ROW + ROW / 2);
            sheet.text(
                (label_width + 2.0, y + 4.0),
                HPos::Right,
                Ink::Text,
                false,
                &shortened(&bar.label, label_width),
            );
            sheet.segment((sheet.left, y), (sheet.right, y), Ink::Grid, 1.0);
            let left = sheet.x_of(bar.start_ms);
            let right = bar.end_ms.map_or(left, |end_ms| sheet.x_of(end_ms)).max(left + BAR_WIDTH_MIN);
            let top = y - BAR_HEIGHT / 2.0;
            let bottom = y + BAR_HEIGHT / 2.0;
            sheet.polygon([(left, top), (right, top), (right, bottom), (left, bottom)].into_iter(), plot.ink);
            if bar.end_ms.is_none() {
                sheet.dashed_segment((right, y), (sheet.right, y), plot.ink);
            }
        }
    })
}
