//! One figure along the first key of a sweep: a line per subject, with an interval at each point.

use plotters::style::text_anchor::HPos;

use super::{
    curves,
    dots::shortened,
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
};
use crate::{
    axis::Axis,
    chart::{Curve, Ink, SweepPlot, Width},
};

/// The share of the x axis that stays free at each end.
const PADDING: f64 = 0.05;

/// The share of the x axis over which the subjects of one point are spread, so that their intervals stay apart.
const SPREAD: f64 = 0.03;

/// The same share of a word's own place.
const WORDS_SPREAD: f64 = 0.5;

pub(super) fn draw(caption: &Caption<'_>, plot: &SweepPlot, width: Width) -> String {
    let mut curves = Vec::new();
    let mut marks = Vec::new();
    for (index, line) in plot.lines.iter().enumerate() {
        let spread = if plot.is_continuous { SPREAD } else { WORDS_SPREAD / plot.values.len() as f64 };
        let shift = spread * ((index as f64 + 0.5) / plot.lines.len() as f64 - 0.5);
        let placed = plot.values.iter().zip(&line.figures);
        let placed: Vec<_> = placed
            .map(|((_, x), figure)| figure.map(|(figure, is_doubted)| (x + shift, figure, is_doubted)))
            .collect();
        let medians = placed.iter().flatten().map(|(x, figure, _)| (*x, figure.median)).collect();
        curves.push(Curve::new(line.name.clone(), line.ink, medians));
        marks.push(placed);
    }
    let size = if width == Width::Wide {
        Size { width: 600, height: 290 }
    } else {
        Size { width: 344, height: 280 }
    };
    let margin = Margin { bottom: 42.0, ..curves::margin(&curves, width) };
    chart(caption, size, margin, (Axis::linear(-PADDING, 1.0 + PADDING), plot.axis.clone()), |sheet| {
        x_axis(sheet, plot);
        sheet.y_axis(&sheet.y.ticks(6), plot.tick);
        for (line, &Curve { ink, .. }) in marks.iter().zip(&curves) {
            // A point without a figure leaves a gap.
            for stretch in
                line.split(Option::is_none).filter(|stretch| plot.is_continuous && stretch.len() > 1)
            {
                let medians = stretch.iter().flatten().map(|(x, figure, _)| (*x, figure.median));
                sheet.curve(medians.collect(), ink, 2.0, 0.85);
            }
            for &(x, figure, is_doubted) in line.iter().flatten() {
                if let Some(ends) = figure.ci95 {
                    sheet.curve(ends.map(|y| (x, y)).into(), ink, 4.0, 0.4);
                }
                if is_doubted {
                    sheet.diamond((sheet.x_of(x), sheet.y_of(figure.median)), 3.5, ink);
                } else {
                    sheet.dot((x, figure.median), 3.5, ink);
                }
            }
        }
        sheet.limits(&plot.limits);
        curves::labels(sheet, &curves, width);
    })
}

fn x_axis(sheet: &Sheet<'_>, plot: &SweepPlot) {
    let mut free_from = f64::NEG_INFINITY;
    for (value, position) in &plot.values {
        let x = sheet.x_of(*position);
        sheet.segment((x, sheet.top), (x, sheet.bottom), Ink::Grid, 1.0);
        let label = shortened(value, 120.0);
        let half = text_width(&label) / 2.0;
        if x - half >= free_from {
            sheet.text((x, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &label);
            free_from = x + half + 6.0;
        }
    }
    let middle = f64::midpoint(sheet.left, sheet.right);
    sheet.text((middle, sheet.bottom + 36.0), HPos::Center, Ink::Text, false, &shortened(&plot.key, 280.0));
}
