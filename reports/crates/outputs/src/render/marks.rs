//! Rows below a timeline that show when the lost, repeated, altered and held messages were acknowledged or sent.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Sheet, text_width},
};
use crate::chart::{Ink, Marks};

/// A row has its bars, and its label below them.
pub(super) const ROW_HEIGHT: u32 = 26;
/// The room of the time axis.
const AXIS_HEIGHT: f64 = 26.0;
const BAR_HEIGHT: f64 = 7.0;
/// A single message still shows.
const BAR_WIDTH_MIN: f64 = 3.0;

pub(super) fn draw(sheet: &Sheet<'_>, rows: &[Marks], width: f64) {
    for (row, index) in rows.iter().zip(0_u32..) {
        let top = sheet.bottom + AXIS_HEIGHT + f64::from(index * ROW_HEIGHT);
        let (middle, bottom) = (top + BAR_HEIGHT / 2.0, top + BAR_HEIGHT);
        sheet.segment((sheet.left, middle), (sheet.right, middle), Ink::Grid, 1.0);
        let label = shortened(&row.label, width);
        let mut label_x = width - text_width(&label);
        for time_s in &row.times_s {
            let [from, to] = time_s.map(|at| sheet.x_of(at).clamp(sheet.left, sheet.right));
            let from = from.min(to - BAR_WIDTH_MIN);
            sheet.polygon([(from, top), (to, top), (to, bottom), (from, bottom)].into_iter(), row.ink);
            label_x = label_x.min(from);
        }
        sheet.text((label_x, bottom + 13.0), HPos::Left, row.ink, false, &label);
    }
}
