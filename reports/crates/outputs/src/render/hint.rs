//! The values of a point, shown while it is under the pointer or has the focus. The style sheet does that, without script.

use std::fmt::Write as _;

use super::sheet::{bold_width, text_width};
use crate::xml::escape;

/// Larger than the point, so that a finger finds it.
pub(super) const TARGET_RADIUS: f64 = 9.0;
const LINE_HEIGHT: f64 = 16.0;
const PADDING: f64 = 7.0;

/// The first of `lines` is the heading. The box stays within a chart of `width` pixels.
pub(super) fn markup((x, y): (f64, f64), lines: &[String], width: f64) -> String {
    let widths =
        lines.iter().enumerate().map(|(at, line)| if at == 0 { bold_width(line) } else { text_width(line) });
    let box_width = widths.fold(0.0, f64::max) + 2.0 * PADDING;
    let box_height = lines.len() as f64 * LINE_HEIGHT + 2.0 * PADDING - 3.0;
    let left = (x - box_width / 2.0).min(width - box_width).max(0.0);
    let gap = TARGET_RADIUS + 3.0;
    let top = if y - gap >= box_height { y - gap - box_height } else { y + gap };
    let mut out = format!(
        "<g class=\"point\" tabindex=\"0\" role=\"img\" aria-label=\"{}\"><circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"{TARGET_RADIUS}\"/>\
         <g class=\"hint\"><rect x=\"{left:.1}\" y=\"{top:.1}\" width=\"{box_width:.1}\" height=\"{box_height:.1}\" rx=\"4\"/>",
        escape(&lines.join(", "))
    );
    for (at, line) in lines.iter().enumerate() {
        let class = if at == 0 { "t b fg" } else { "t fg" };
        let baseline = top + PADDING + 11.0 + at as f64 * LINE_HEIGHT;
        let _ = write!(
            out,
            "<text class=\"{class}\" x=\"{:.1}\" y=\"{baseline:.1}\">{}</text>",
            left + PADDING,
            escape(line)
        );
    }
    out + "</g></g>"
}
