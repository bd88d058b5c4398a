//! Small multiples over time: one chart per subject, all on one scale, with phases and faults as bands.

use plotters::style::text_anchor::HPos;

use super::{
    axis::{Axis, trimmed},
    canvas::Ink,
    dots::shortened,
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
};
use crate::record::{Fault, Phase, Trial};

/// Width at which four fit beside each other on a wide page.
const SIZE: Size = Size { width: 288, height: 176 };
const MARGIN: Margin = Margin { left: 52.0, right: 12.0, top: 32.0, bottom: 22.0 };

/// One line over time.
pub(super) struct Line {
    /// The line's segments between gaps.
    pub(super) pieces: Vec<Vec<(f64, f64)>>,
    pub(super) ink: Ink,
    pub(super) width: f64,
    pub(super) opacity: f64,
}

impl Line {
    /// A line through the middle of each window; windows without a value leave a gap.
    pub(super) fn of(
        trial: &Trial,
        value: impl Fn(&crate::record::Window) -> Option<f64>,
        ink: Ink,
        width: f64,
        opacity: f64,
    ) -> Self {
        let half = trial.series.window_s / 2.0;
        let points = trial.series.windows.iter().map(|window| Some((window.start_s + half, value(window)?)));
        Self::through(points, ink, width, opacity)
    }

    /// A line through points; a missing one leaves a gap.
    pub(super) fn through(
        points: impl Iterator<Item = Option<(f64, f64)>>,
        ink: Ink,
        width: f64,
        opacity: f64,
    ) -> Self {
        let mut pieces = vec![Vec::new()];
        for point in points {
            match (point.filter(|(_, value)| value.is_finite()), pieces.last_mut()) {
                (Some(point), Some(piece)) => piece.push(point),
                _ => pieces.push(Vec::new()),
            }
        }
        pieces.retain(|piece| !piece.is_empty());
        Self { pieces, ink, width, opacity }
    }

    /// Every value of the line.
    pub(super) fn values(&self) -> impl Iterator<Item = f64> {
        self.pieces.iter().flatten().map(|(_, value)| *value)
    }
}

/// One chart.
pub(super) struct Panel<'a> {
    pub(super) name: &'a str,
    pub(super) ink: Ink,
    pub(super) lines: Vec<Line>,
    pub(super) phases: &'a [Phase],
    pub(super) faults: &'a [Fault],
}

/// Draws one chart on axes that it shares with the others.
pub(super) fn draw(
    caption: &Caption<'_>,
    panel: &Panel<'_>,
    end_s: f64,
    y: Axis,
    tick: fn(f64) -> String,
) -> String {
    chart(caption, SIZE, MARGIN, (Axis::linear(0.0, end_s), y), |sheet| {
        bands(sheet, panel);
        sheet.y_axis(&sheet.y.ticks(5), tick);
        for seconds in sheet.x.ticks(4) {
            let word = format!("{} s", trimmed(seconds));
            let x = sheet.x_of(seconds);
            let x = x.min(f64::from(SIZE.width) - text_width(&word) / 2.0);
            sheet.text((x, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &word);
        }
        for line in &panel.lines {
            for piece in &line.pieces {
                sheet.curve(piece.clone(), line.ink, line.width, line.opacity);
            }
        }
        fault_words(sheet, panel);
        sheet.text((MARGIN.left, 12.0), HPos::Left, panel.ink, true, &shortened(panel.name, 200.0));
    })
}

/// Draws the bands, and the phase names where they fit. Called first, so that lines run over the bands.
fn bands(sheet: &Sheet<'_>, panel: &Panel<'_>) {
    let mut free_from = sheet.left;
    for phase in panel.phases {
        if !phase.measured {
            sheet.band(phase.start_s, phase.end_s, Ink::Phase);
        }
        let (from, to) = (sheet.x_of(phase.start_s), sheet.x_of(phase.end_s));
        sheet.segment((from, sheet.top - 3.0), (from, sheet.bottom), Ink::Grid, 1.0);
        let from = from.max(free_from) + 3.0;
        // A name cut any shorter is unreadable.
        if to - from >= text_width(&phase.name).min(44.0) {
            let word = shortened(&phase.name, to - from);
            free_from = from + text_width(&word);
            sheet.text((from, sheet.top - 5.0), HPos::Left, Ink::Dim, false, &word);
        }
    }
    for fault in panel.faults {
        sheet.band(fault.start_s, fault.end_s.unwrap_or(fault.start_s), Ink::Fault);
    }
}

/// Labels each fault's band. Called last, so that no line runs through a label.
fn fault_words(sheet: &Sheet<'_>, panel: &Panel<'_>) {
    for fault in panel.faults {
        let end_s = fault.end_s.unwrap_or(fault.start_s);
        let from = sheet.x_of(end_s).max(sheet.x_of(fault.start_s) + 2.0) + 3.0;
        let width = text_width(&fault.kind);
        if from + width <= sheet.right {
            sheet.text((from, sheet.bottom - 6.0), HPos::Left, Ink::Text, false, &fault.kind);
        } else {
            let left = sheet.x_of(fault.start_s) - 3.0;
            sheet.text((left, sheet.bottom - 6.0), HPos::Right, Ink::Text, false, &fault.kind);
        }
    }
}
