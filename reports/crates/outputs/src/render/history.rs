//! One figure, run by run: a dot with its interval for each run, and a line at each lasting change.

use plotters::style::text_anchor::HPos;

use super::sheet::{Caption, Margin, Size, chart};
use crate::{
    axis::Axis,
    chart::{HistoryPlot, Ink},
};

const SIZE: Size = Size { width: 560, height: 200 };
const MARGIN: Margin = Margin { left: 56.0, right: 16.0, top: 24.0, bottom: 24.0 };

fn day_tick(days: f64) -> String {
    #[expect(clippy::cast_possible_truncation, reason = "seconds since 1970")]
    let moment = jiff::Timestamp::from_second((days * 86_400.0) as i64);
    moment.map_or_else(|_| String::new(), |moment| moment.strftime("%-d %b").to_string())
}

pub(super) fn draw(caption: &Caption<'_>, plot: &HistoryPlot) -> String {
    let HistoryPlot { ink, points, changes, tick } = plot;
    let [first, last] = [points.first(), points.last()].map(|point| point.map_or(0.0, |(day, _)| *day));
    // Padding before the first and after the last run keeps their dots inside the chart.
    let padding = ((last - first) * 0.03).max(0.02);
    let x = Axis::linear(first - padding, last + padding);
    let y = Axis::for_values(points.iter().flat_map(|(_, interval)| interval.values()));
    chart(caption, SIZE, MARGIN, (x, y), |sheet| {
        sheet.y_axis(&sheet.y.ticks(5), *tick);
        sheet.x_axis(&sheet.x.ticks(5), day_tick);
        for (at, words) in changes {
            let x = f64::midpoint(sheet.x_of(points[at - 1].0), sheet.x_of(points[*at].0));
            sheet.segment((x, sheet.top), (x, sheet.bottom), Ink::Text, 1.0);
            let beyond_middle = x > f64::midpoint(sheet.left, sheet.right);
            let (x, side) = if beyond_middle { (x - 4.0, HPos::Right) } else { (x + 4.0, HPos::Left) };
            sheet.text((x, sheet.top - 6.0), side, Ink::Text, true, words);
        }
        for (day, interval) in points {
            if let Some([low, high]) = interval.ci95 {
                let x = sheet.x_of(*day);
                sheet.segment_with((x, sheet.y_of(low)), (x, sheet.y_of(high)), *ink, 2.0, 0.5);
            }
            sheet.dot((*day, interval.median), 3.0, *ink);
        }
    })
}
