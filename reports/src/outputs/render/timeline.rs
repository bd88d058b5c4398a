//! One figure of all subjects over time, with a labelled band for each event.

use plotters::style::text_anchor::HPos;

use super::{
    axis::{Axis, trimmed},
    canvas::Ink,
    curves::{self, Curve, Width},
    dots::shortened,
    marks::{self, Marks},
    page::{Chart, Table, Variant},
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
    time::Line,
};

/// A stretch of time, or a moment.
pub(super) struct Band {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    pub(super) label: String,
    pub(super) ink: Ink,
}

pub(super) struct Timeline<'a> {
    /// Each with its subject's name.
    pub(super) lines: Vec<(&'a str, Line)>,
    /// In order of time.
    pub(super) bands: &'a [Band],
    pub(super) marks: &'a [Marks],
    pub(super) end_s: f64,
    pub(super) tick: fn(f64) -> String,
}

impl Timeline<'_> {
    pub(super) fn values(&self) -> impl Iterator<Item = f64> {
        self.lines.iter().flat_map(|(_, line)| line.values())
    }

    /// `None` if no line has a value. `written` formats a value for the table.
    pub(super) fn chart(
        &self,
        id: &str,
        title: String,
        axis: &Axis,
        written: &dyn Fn(f64) -> String,
    ) -> Option<Chart> {
        self.values().next()?;
        let events = self.bands.iter().filter(|band| !band.label.is_empty());
        let events: String =
            events.map(|band| format!("; {} at {:.1} s", band.label, band.start_s)).collect();
        let caption =
            Caption { id, title: &title, description: &format!("One line per subject over time{events}.") };
        let variants =
            Variant::for_widths(&caption, &Width::BOTH, &|caption, width| self.draw(caption, axis, width));
        let rows = self.lines.iter().flat_map(|(name, line)| {
            line.pieces
                .iter()
                .flatten()
                .map(|(at_s, value)| vec![(*name).to_owned(), format!("{at_s:.2}"), written(*value)])
        });
        let marked = self.marks.iter().flat_map(|row| {
            row.times_s
                .iter()
                .map(|[from, to]| vec![row.label.clone(), format!("{from:.2} to {to:.2}"), String::new()])
        });
        let table = Table::new(&title, &["Subject", "At s", "Value"], marked.chain(rows).collect());
        Some(Chart { caption: title, variants, table })
    }

    fn draw(&self, caption: &Caption<'_>, axis: &Axis, width: Width) -> String {
        let end = |(name, line): &(&str, Line)| {
            Some(Curve::new((*name).to_owned(), line.ink, vec![*line.pieces.last()?.last()?]))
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
        chart(caption, size, margin, (Axis::linear(0.0, self.end_s), axis.clone()), |sheet| {
            self.draw_bands(sheet, size.width.into());
            sheet.y_axis(&sheet.y.ticks(6), self.tick);
            sheet.x_axis(&sheet.x.ticks(if width == Width::Wide { 8 } else { 4 }), |s| {
                format!("{} s", trimmed(s))
            });
            for (_, line) in &self.lines {
                for piece in &line.pieces {
                    sheet.curve(piece.clone(), line.ink, line.width, line.opacity);
                }
            }
            curves::labels(sheet, &ends, width);
            marks::draw(sheet, self.marks, size.width.into());
        })
    }

    fn draw_bands(&self, sheet: &Sheet<'_>, width: f64) {
        let mut free_from = 0.0;
        for band in self.bands {
            sheet.band(band.start_s, band.end_s, band.ink);
            let x = sheet.x_of(band.start_s);
            if band.label.is_empty() {
                continue;
            }
            sheet.segment((x, sheet.top - 3.0), (x, sheet.bottom), Ink::Neutral, 1.0);
            // A label moves along its band to make room for the one before.
            let x = x.max(free_from);
            if x <= sheet.x_of(band.end_s) {
                let label = shortened(&band.label, width - x);
                sheet.text((x, sheet.top - 7.0), HPos::Left, Ink::Text, false, &label);
                free_from = x + text_width(&label) + 2.0;
            }
        }
    }
}
