//! One figure, run by run: a dot with its interval for each run, and a line at each lasting change.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Size, chart, text_width},
};
use crate::{
    axis::Axis,
    chart::{HistoryPlot, Ink, Limit},
};

const SIZE: Size = Size { width: 560, height: 200 };
const MARGIN: Margin = Margin { left: 56.0, right: 16.0, top: 24.0, bottom: 24.0 };

/// The room of a run's name below the axis.
const NAME_WIDTH: f64 = 150.0;
/// So many runs at most are named there.
const NAMES_MAX: usize = 3;

pub(super) fn draw(caption: &Caption<'_>, plot: &HistoryPlot) -> String {
    let HistoryPlot { ink, points, changes, limits, tick } = plot;
    // Runs stand at equal distances, since those of one day would lie on one another.
    let x = Axis::linear(-0.5, points.len() as f64 - 0.5);
    let y = Axis::for_values(
        points.iter().flat_map(|(_, interval)| interval.values()).chain(Limit::values(limits)),
    );
    chart(caption, SIZE, MARGIN, (x, y), |sheet| {
        sheet.y_axis(&sheet.y.ticks(5), *tick);
        let last = points.len().saturating_sub(1);
        let mut named = Vec::from_iter((0..NAMES_MAX).map(|step| step * last / (NAMES_MAX - 1)));
        named.dedup();
        for (at, ([name, _], _)) in points.iter().enumerate().filter(|(at, _)| named.contains(at)) {
            let name = shortened(
                name,
                NAME_WIDTH.min(sheet.x_of(named.get(1).map_or(1.0, |at| *at as f64)) - sheet.x_of(0.0) - 8.0),
            );
            let x = sheet.x_of(at as f64);
            sheet.segment((x, sheet.bottom), (x, sheet.bottom + 4.0), Ink::Dim, 1.0);
            let middle = x.min(f64::from(SIZE.width) - text_width(&name) / 2.0).max(text_width(&name) / 2.0);
            sheet.text((middle, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &name);
        }
        for (at, words) in changes {
            let x = sheet.x_of(*at as f64 - 0.5);
            sheet.segment((x, sheet.top), (x, sheet.bottom), Ink::Text, 1.0);
            let beyond_middle = x > f64::midpoint(sheet.left, sheet.right);
            let (x, side) = if beyond_middle { (x - 4.0, HPos::Right) } else { (x + 4.0, HPos::Left) };
            sheet.text((x, sheet.top - 6.0), side, Ink::Text, true, words);
        }
        for (at, (hint, interval)) in points.iter().enumerate() {
            let x = sheet.x_of(at as f64);
            if let Some([low, high]) = interval.ci95 {
                sheet.segment_with((x, sheet.y_of(low)), (x, sheet.y_of(high)), *ink, 2.0, 0.5);
            }
            sheet.dot((at as f64, interval.median), 3.0, *ink);
            sheet.hint((x, sheet.y_of(interval.median)), hint);
        }
        sheet.limits(limits);
    })
}
