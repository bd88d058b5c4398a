//! Curves with their names at the right end: latency by percentile, latency by rate.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Sheet, Size, bold_width, chart, spread_labels},
};
use crate::{
    axis::{Axis, latency_tick, percent_tick, rate_tick},
    chart::{Curve, Limit, Width},
};

/// Minimum distance between two labels.
const LABEL_GAP: f64 = 15.0;
/// How far the line from a name to its curve may reach into the chart.
const CONNECTOR_MAX: f64 = 24.0;
/// A curve with more points than this draws them small.
const MANY: usize = 12;

impl Width {
    fn size(self) -> Size {
        match self {
            Self::Wide => Size { width: 1080, height: 300 },
            Self::Narrow => Size { width: 344, height: 300 },
        }
    }

    /// The width of one of `charts` charts, of which a wide page shows two in a row.
    pub(super) fn of_one_in(self, charts: usize) -> u32 {
        if self == Self::Wide && charts > 1 { 580 } else { self.size().width }
    }

    fn label_max(self) -> f64 {
        match self {
            Self::Wide => 150.0,
            Self::Narrow => 84.0,
        }
    }
}

/// Latency against percentile; points are (quantile, µs).
pub(super) fn percentiles(
    caption: &Caption<'_>,
    curves: &[Curve],
    highest: f64,
    limits: &[Limit],
    width: Width,
) -> String {
    let y = Axis::decades(
        curves.iter().flat_map(|curve| &curve.points).map(|(_, us)| *us).chain(Limit::values(limits)),
    );
    let axes = (Axis::percentiles(highest), y);
    chart(caption, width.size(), margin(curves, width), axes, |sheet| {
        sheet.x_axis(&sheet.x.ticks(8), percent_tick);
        sheet.y_axis(&sheet.y.ticks(7), latency_tick);
        for curve in curves {
            sheet.curve(curve.points.clone(), curve.ink, 2.0, curve.opacity);
        }
        sheet.limits(limits);
        labels(sheet, curves, width);
    })
}

/// Latency against rate; points are (messages per second, µs).
pub(super) fn rates(caption: &Caption<'_>, curves: &[Curve], limits: &[Limit], width: Width) -> String {
    let all = || curves.iter().flat_map(|curve| &curve.points);
    let latencies = all().map(|(_, us)| *us).chain(Limit::values(limits));
    let axes = (Axis::for_values(all().map(|(rate, _)| *rate)), Axis::decades(latencies));
    chart(caption, Size { height: 260, ..width.size() }, margin(curves, width), axes, |sheet| {
        let most = if width == Width::Wide { 8 } else { 4 };
        sheet.x_axis(&sheet.x.ticks(most), rate_tick);
        sheet.y_axis(&sheet.y.ticks(7), latency_tick);
        for curve in curves {
            sheet.curve(curve.points.clone(), curve.ink, 1.5, 0.6);
            // A curve with many points shows time windows and should read as one line.
            let radius = if curve.points.len() > MANY { 2.0 } else { 4.5 };
            for (point, hollow) in curve.points.iter().zip(&curve.hollow) {
                if *hollow {
                    sheet.ring(*point, radius, curve.ink);
                } else {
                    sheet.dot(*point, radius, curve.ink);
                }
            }
        }
        sheet.limits(limits);
        labels_at_points(sheet, curves, width);
    })
}

pub(super) fn margin(curves: &[Curve], width: Width) -> Margin {
    let widest = curves.iter().map(|curve| bold_width(&curve.name)).fold(0.0, f64::max);
    Margin { left: 58.0, right: widest.min(width.label_max()) + 16.0, top: 10.0, bottom: 24.0 }
}

/// Draws the names at the right edge, level with each curve's end and without overlap. A thin line connects a displaced
/// name to its curve. One that ends early gets none, because that line would read as more of the curve.
pub(super) fn labels(sheet: &Sheet<'_>, curves: &[Curve], width: Width) {
    let ends = ends(sheet, curves);
    let preferred: Vec<f64> = ends.iter().map(|(_, _, y)| *y).collect();
    let placed = spread_labels(&preferred, LABEL_GAP, sheet.top + 4.0, sheet.bottom);
    for ((curve, x, y), label) in ends.into_iter().zip(placed) {
        if (label - y).abs() > 3.0 && sheet.right - x <= CONNECTOR_MAX {
            sheet.segment_with((x + 2.0, y), (sheet.right + 7.0, label), curve.ink, 1.0, 0.5);
        }
        let name = shortened(&curve.name, width.label_max());
        sheet.text((sheet.right + 9.0, label + 4.0), HPos::Left, curve.ink, true, &name);
    }
}

/// Names beside the last point of each curve, or above it if they would cover another curve's point. A name moves down
/// where another name is in the way.
pub(super) fn labels_at_points(sheet: &Sheet<'_>, curves: &[Curve], width: Width) {
    let mut ends = ends(sheet, curves);
    ends.sort_by(|a, b| a.2.total_cmp(&b.2));
    let mut taken: Vec<(f64, f64, f64)> = Vec::new();
    for (curve, x, y) in ends {
        let name = shortened(&curve.name, width.label_max());
        let name_width = bold_width(&name);
        let is_covered = |(other_x, other_y): &(f64, f64)| {
            (x + 5.0..x + 14.0 + name_width).contains(&sheet.x_of(*other_x))
                && (sheet.y_of(*other_y) - y).abs() < LABEL_GAP * 0.75
        };
        let has_room_above = y - 2.0 * LABEL_GAP > sheet.top && x - name_width > sheet.left;
        let is_above = has_room_above && curves.iter().flat_map(|other| &other.points).any(is_covered);
        let (from, mut label) = if is_above { (x + 4.0 - name_width, y - LABEL_GAP) } else { (x + 9.0, y) };
        let to = from + name_width;
        for (other_from, other_to, other) in &taken {
            if from < *other_to && *other_from < to {
                label = label.max(other + LABEL_GAP);
            }
        }
        taken.push((from, to, label));
        sheet.text((from, label + 4.0), HPos::Left, curve.ink, true, &name);
    }
}

/// Where each curve ends, in pixels.
fn ends<'c>(sheet: &Sheet<'_>, curves: &'c [Curve]) -> Vec<(&'c Curve, f64, f64)> {
    let end = |curve: &'c Curve| curve.points.last().map(|(x, y)| (curve, sheet.x_of(*x), sheet.y_of(*y)));
    curves.iter().filter_map(end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_curve_that_ends_early_is_not_prolonged_to_its_name() {
        let has_connector = |end: f64| {
            let curves = [0, 1].map(|place| {
                Curve::new(
                    place.to_string(),
                    crate::chart::Ink::Subject(place),
                    vec![(0.5, 20.0), (end, 300.0)],
                )
            });
            let caption = Caption { id: "a", title: "", description: "" };
            percentiles(&caption, &curves, 0.999, &[], Width::Wide).contains(r#"opacity="0.5" points"#)
        };
        assert_eq!([0.999, 0.9].map(has_connector), [true, false]);
    }
}
