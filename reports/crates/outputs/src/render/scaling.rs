//! Throughput by number of processors: a dot with its p95 for each count, and the fitted law as a line.

use plotters::style::text_anchor::HPos;

use super::sheet::{Caption, Margin, Sheet, Size, chart, text_width};
use crate::{
    axis::{Axis, rate_tick, trimmed},
    chart::{Ink, Limit, ScalingPlot, Width},
    numbers::significant,
};

/// Minimum vertical distance between two labels.
const LABEL_HEIGHT: f64 = 14.0;

pub(super) fn draw(caption: &Caption<'_>, plot: &ScalingPlot, width: Width) -> String {
    let size = match width {
        Width::Wide => Size { width: 1080, height: 320 },
        Width::Narrow => Size { width: 344, height: 280 },
    };
    let ScalingPlot { ink, points, fitted, limits } = plot;
    let most = points.last().map_or(1.0, |(count, ..)| *count);
    let rates = points.iter().map(|(_, per_s, _)| *per_s).chain(fitted.iter().map(|(_, per_s)| *per_s));
    let highest = rates.chain(Limit::values(limits)).fold(0.0, f64::max);
    let axes = (Axis::linear(0.0, most * 1.08), Axis::linear(0.0, highest * 1.25));
    let margin = Margin { left: 58.0, right: 24.0, top: 10.0, bottom: 24.0 };
    chart(caption, size, margin, axes, |sheet: &Sheet<'_>| {
        let counts: Vec<f64> = points.iter().map(|(count, ..)| *count).collect();
        sheet.x_axis(&counts, trimmed);
        sheet.y_axis(&sheet.y.ticks(5), rate_tick);
        sheet.limits(limits);
        if !fitted.is_empty() {
            sheet.curve(fitted.clone(), *ink, 1.5, 0.6);
        }
        let mut taken: Vec<(f64, f64, f64)> = Vec::new();
        for &(count, per_s, p95_us) in points {
            sheet.dot((count, per_s), 4.5, *ink);
            let Some(p95_us) = p95_us else { continue };
            let ms = format!("{} ms", significant(p95_us / 1e3, 2));
            let text = if width == Width::Wide { format!("p95 {ms}") } else { ms };
            let (x, y) = (sheet.x_of(count), sheet.y_of(per_s));
            let half = text_width(&text) / 2.0;
            let is_free = |label: &f64| {
                taken.iter().all(|(from, to, other)| {
                    x + half <= *from || *to <= x - half || (label - other).abs() >= LABEL_HEIGHT
                })
            };
            // Above the point, or below it; where neither is free, the table has the figure.
            if let Some(label) = [y - 10.0, y + 19.0].into_iter().find(is_free) {
                sheet.text((x, label), HPos::Center, Ink::Text, false, &text);
                taken.push((x - half, x + half, label));
            }
        }
    })
}
