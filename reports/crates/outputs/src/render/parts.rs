//! Where the time goes: for one subject, each kind of latency as a bar from p50 to p99 with a dot at p95.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Size, chart},
    value_labels::ValueLabels,
};
use crate::{
    axis::{Axis, latency_tick},
    chart::{Ink, Parts},
};

const SIZE: Size = Size { width: 288, height: 158 };
const MARGIN: Margin = Margin { left: 88.0, right: 14.0, top: 22.0, bottom: 24.0 };
const ROW: f64 = 28.0;

pub(super) fn draw(caption: &Caption<'_>, plot: &Parts) -> String {
    let &Parts { ref subject, ink, ref parts, ref axis } = plot;
    let bars = parts.iter().flat_map(|part| &part.us).filter(|([.., p99], _)| p99.is_finite());
    let marks = bars.map(|([p50, _, p99], text)| (*p50, *p99, text.as_str()));
    let mut margin = MARGIN;
    let figures = ValueLabels::place(axis, SIZE.width, &mut margin, marks);
    chart(caption, SIZE, margin, (axis.clone(), Axis::linear(0.0, 1.0)), |sheet| {
        sheet.x_axis(&sheet.x.ticks(4), latency_tick);
        sheet.text((MARGIN.left, 13.0), HPos::Left, ink, true, &shortened(subject, 190.0));
        let mut y = MARGIN.top + ROW / 2.0;
        for part in parts {
            sheet.text((MARGIN.left - 8.0, y + 4.0), HPos::Right, Ink::Dim, false, part.name);
            for limit in &part.limits {
                let x = sheet.x_of(limit.value);
                sheet.segment((x, y - 10.0), (x, y + 10.0), Ink::Text, 1.5);
                sheet.hint((x, y), std::slice::from_ref(&limit.label));
            }
            if let Some((us, text)) = &part.us
                && us[2].is_finite()
            {
                let [low, dot, high] = us.map(|us| sheet.x_of(us));
                sheet.segment_with((low, y), (high, y), ink, 4.0, 0.4);
                sheet.pixel_dot((dot, y), 4.0, ink);
                figures.write(sheet, (low, high), y + 4.0, text);
            } else {
                let text = part.us.as_ref().map_or("not measured", |(_, failed)| failed);
                sheet.text((MARGIN.left + 6.0, y + 4.0), HPos::Left, Ink::Dim, false, text);
            }
            y += ROW;
        }
    })
}
