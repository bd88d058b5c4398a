//! One row per subject: a dot with its interval on a shared axis.

use plotters::style::text_anchor::HPos;

use super::{
    sheet::{Caption, Margin, Sheet, Size, bold_width, chart, text_width},
    value_labels::ValueLabels,
};
use crate::{
    axis::Axis,
    chart::{Dot, Dots, Ink, Limit, Width},
};

/// At this width, 12 px text renders at 12 px or slightly more, both on a third of a wide page and on a phone.
const WIDTH: u32 = 344;
/// The same for a quarter of a wide page.
const SMALL_WIDTH: u32 = 280;
const ROW: f64 = 23.0;
/// The label of each limit has a row of its own above the plot.
const LIMIT_ROW: f64 = 14.0;

pub(super) fn draw(caption: &Caption<'_>, plot: &Dots, page: Width) -> String {
    let Dots { rows, headings, limits, in_a_row, axis, tick } = plot;
    let width = match in_a_row {
        4 => SMALL_WIDTH,
        3 => WIDTH,
        _ => page.of_one_in(*in_a_row),
    };
    let label = rows.iter().map(|row| bold_width(&row.name)).fold(0.0, f64::max).clamp(40.0, 160.0);
    let rows_high = (rows.len() + headings.len()) as f64 * ROW;
    let mut margin = Margin {
        left: label + 12.0,
        right: 14.0,
        top: if limits.is_empty() { 4.0 } else { 8.0 + LIMIT_ROW * limits.len() as f64 },
        bottom: 24.0,
    };
    let marks = rows.iter().filter_map(|row| {
        let [low, median, high] = row.interval?.values();
        Some((low.min(median), high.max(median), row.text.as_str()))
    });
    // Beside its mark, a figure could stand on the wrong side of the limit.
    let figures = if limits.is_empty() {
        ValueLabels::place(axis, width, &mut margin, marks)
    } else {
        ValueLabels::column(&mut margin, marks)
    };
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a few hundred pixels")]
    let size = Size { width, height: (rows_high + margin.top + margin.bottom) as u32 };
    chart(caption, size, margin, (axis.clone(), Axis::linear(0.0, 1.0)), |sheet| {
        sheet.x_axis(&sheet.x.ticks(if width > WIDTH { 7 } else { 4 }), *tick);
        for (row, Limit { value, label }) in limits.iter().enumerate() {
            let x = sheet.x_of(*value);
            sheet.segment((x, sheet.top - 4.0), (x, sheet.bottom), Ink::Text, 1.5);
            let half = bold_width(label) / 2.0;
            let middle = x.min(f64::from(width) - half).max(half);
            sheet.text(
                (middle, sheet.top - 9.0 - LIMIT_ROW * row as f64),
                HPos::Center,
                Ink::Text,
                true,
                label,
            );
        }
        let mut y = margin.top + ROW / 2.0;
        for (index, row) in rows.iter().enumerate() {
            if let Some((_, heading)) = headings.iter().find(|(at, _)| *at == index) {
                sheet.segment((text_width(heading) + 4.0, y + 1.0), (sheet.right, y + 1.0), Ink::Grid, 1.0);
                sheet.text((0.0, y + 5.0), HPos::Left, Ink::Dim, false, heading);
                y += ROW;
            }
            if !limits.is_empty() {
                sheet.segment((sheet.left, y), (sheet.right, y), Ink::Grid, 1.0);
            }
            draw_row(sheet, row, figures, y);
            y += ROW;
        }
    })
}

fn draw_row(sheet: &Sheet<'_>, row: &Dot, figures: ValueLabels, y: f64) {
    let fits = sheet.left - 10.0;
    sheet.text((fits, y + 4.0), HPos::Right, Ink::Text, true, &shortened(&row.name, fits / 1.15));
    let Some(interval) = row.interval else {
        sheet.text((sheet.left + 6.0, y + 4.0), HPos::Left, Ink::Dim, false, &row.text);
        return;
    };
    let [low, x, high] = interval.values().map(|value| sheet.x_of(value));
    if interval.ci95.is_some() {
        sheet.segment_with((low, y), (high, y), row.ink, 4.0, 0.45);
        for end in [low, high] {
            sheet.segment((end, y - 4.0), (end, y + 4.0), row.ink, 1.5);
        }
    }
    sheet.pixel_dot((x, y), 5.0, row.ink);
    figures.write(sheet, (low.min(x), high.max(x)), y + 4.0, &row.text);
}

/// Shortens a name to a width by cutting out the middle, since related names differ at their ends.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a few dozen characters")]
pub(super) fn shortened(name: &str, width: f64) -> String {
    if text_width(name) <= width {
        return name.to_owned();
    }
    let room = (width / text_width("m")).max(2.0) as usize - 1;
    let end = if room >= 6 { 3 } else { 0 };
    let length = name.chars().count();
    name.chars().take(room - end).chain(['…']).chain(name.chars().skip(length - end)).collect()
}
