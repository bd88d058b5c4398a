//! One figure of all subjects over time, with a labelled band for each event.

use plotters::style::text_anchor::HPos;

use super::{
    curves,
    dots::shortened,
    marks,
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
};
use crate::{
    axis::{Axis, trimmed},
    chart::{Curve, Ink, Line, Timeline, Width},
};

impl Timeline {
    pub(super) fn draw(&self, caption: &Caption<'_>, width: Width) -> String {
        let end = |(name, line): &(String, Line)| {
            Some(Curve::new(name.clone(), line.ink, vec![*line.pieces.last()?.last()?]))
        };
        let ends: Vec<Curve> = self.lines.iter().filter_map(end).collect();
        // Each name needs a line of its own at the right edge.
        let height = u32::try_from(50 + 15 * ends.len()).unwrap_or(0).max(200);
        let below = marks::ROW_HEIGHT * u32::try_from(self.marks.len()).unwrap_or(0);
        let size = Size { width: width.of_one_in(2), height: height + below };
        let mut margin = Margin {
            left: 52.0,
            top: if self.bands.is_empty() { 8.0 } else { 20.0 },
            ..curves::margin(&ends, width)
        };
        margin.bottom += f64::from(below);
        chart(caption, size, margin, (Axis::linear(0.0, self.end_s), self.axis.clone()), |sheet| {
            self.draw_bands(sheet, size.width.into());
            sheet.y_axis(&sheet.y.ticks(6), self.tick);
            sheet.x_axis(&sheet.x.ticks(if width == Width::Wide { 8 } else { 4 }), |s| {
                format!("{} s", trimmed(s))
            });
            self.lines.iter().for_each(|(_, line)| sheet.line(line));
            sheet.limits(&self.limits);
            curves::labels(sheet, &ends, width);
            marks::draw(sheet, &self.marks, size.width.into());
        })
    }

    fn draw_bands(&self, sheet: &Sheet<'_>, width: f64) {
        let mut free_from = 0.0;
        for band in &self.bands {
            sheet.band(band.start_s, band.end_s, band.ink);
            let x = sheet.x_of(band.start_s);
            if band.label.is_empty() {
                continue;
            }
            sheet.segment((x, sheet.top - 3.0), (x, sheet.bottom), Ink::Neutral, 1.0);
            // A label moves along its band to make room for the one before.
            let x = x.max(free_from);
            if x <= sheet.x_of(band.end_s) {
                let x = x.min(width - text_width(&band.label)).max(free_from);
                let label = shortened(&band.label, width - x);
                sheet.text((x, sheet.top - 7.0), HPos::Left, Ink::Text, false, &label);
                free_from = x + text_width(&label) + 2.0;
            }
        }
    }
}
