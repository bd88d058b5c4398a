//! Small multiples over time: one chart per subject, all on one scale, with phases and faults as bands.

use plotters::style::text_anchor::HPos;

use super::{
    dots::shortened,
    sheet::{Caption, Margin, Sheet, Size, chart, text_width},
};
use crate::{
    axis::{Axis, trimmed},
    chart::{Ink, Panel},
};

/// Width at which four fit beside each other on a wide page.
const SIZE: Size = Size { width: 288, height: 176 };
const MARGIN: Margin = Margin { left: 52.0, right: 12.0, top: 32.0, bottom: 22.0 };

/// Draws one chart on axes that it shares with the others.
pub(super) fn draw(caption: &Caption<'_>, panel: &Panel) -> String {
    chart(caption, SIZE, MARGIN, (Axis::linear(0.0, panel.end_s), panel.axis.clone()), |sheet| {
        bands(sheet, panel);
        sheet.y_axis(&sheet.y.ticks(5), panel.tick);
        for seconds in sheet.x.ticks(4) {
            let word = format!("{} s", trimmed(seconds));
            let x = sheet.x_of(seconds);
            let x = x.min(f64::from(SIZE.width) - text_width(&word) / 2.0);
            sheet.text((x, sheet.bottom + 17.0), HPos::Center, Ink::Dim, false, &word);
        }
        panel.lines.iter().for_each(|line| sheet.line(line));
        sheet.limits(&panel.limits);
        fault_words(sheet, panel);
        sheet.text((MARGIN.left, 12.0), HPos::Left, panel.ink, true, &shortened(&panel.name, 200.0));
    })
}

/// Draws the bands, and the phase names where they fit. Called first, so that lines run over the bands.
fn bands(sheet: &Sheet<'_>, panel: &Panel) {
    let mut free_from = sheet.left;
    for phase in &panel.phases {
        if phase.ink == Ink::Phase {
            sheet.band(phase.start_s, phase.end_s, Ink::Phase);
        }
        let (from, to) = (sheet.x_of(phase.start_s), sheet.x_of(phase.end_s));
        sheet.segment((from, sheet.top - 3.0), (from, sheet.bottom), Ink::Grid, 1.0);
        let from = from.max(free_from) + 3.0;
        // A name cut any shorter is unreadable.
        if to - from >= text_width(&phase.label).min(44.0) {
            let word = shortened(&phase.label, to - from);
            free_from = from + text_width(&word);
            sheet.text((from, sheet.top - 5.0), HPos::Left, Ink::Dim, false, &word);
        }
    }
    for fault in &panel.faults {
        sheet.band(fault.start_s, fault.end_s, Ink::Fault);
    }
}

/// Labels each fault's band. Called last, so that no line runs through a label.
fn fault_words(sheet: &Sheet<'_>, panel: &Panel) {
    for fault in &panel.faults {
        let from = sheet.x_of(fault.end_s).max(sheet.x_of(fault.start_s) + 2.0) + 3.0;
        let width = text_width(&fault.label);
        if from + width <= sheet.right {
            sheet.text((from, sheet.bottom - 6.0), HPos::Left, Ink::Text, false, &fault.label);
        } else {
            let left = sheet.x_of(fault.start_s) - 3.0;
            sheet.text((left, sheet.bottom - 6.0), HPos::Right, Ink::Text, false, &fault.label);
        }
    }
}
