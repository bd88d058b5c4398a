//! The tables of single trials, to which every figure of a page links.
//!
//! A figure's [`Origin`] names a *group* of rows. [`target`] gives the group's id both to the link and to the table.

use queuebench_model::Metric;
use serde::Serialize;

use super::Name;
use crate::{
    conclusion::{Concluded, Origin, Subject},
    text::Scale,
    views::palette::Palette,
};

mod curve;
mod phases;
mod search;
mod whole;

/// One kind of trial.
#[derive(Debug, Serialize)]
pub(crate) struct Trials {
    title: &'static str,
    /// Each group repeats it, so that a reader who follows a link sees it.
    head: Vec<String>,
    groups: Vec<Group>,
}

#[derive(Debug, Serialize)]
struct Group {
    id: String,
    subject: Name,
    /// Its phase or its rate.
    label: String,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    /// Like `trial 2`, or `median`.
    title: String,
    cells: Vec<Cell>,
    /// Whether it has the figures that link here.
    is_shown_above: bool,
}

#[derive(Debug, Default, Serialize)]
struct Cell {
    text: String,
    /// Whether it missed a limit of the user's.
    is_missed: bool,
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self { text, is_missed: false }
    }
}

impl Row {
    fn plain(title: String, texts: impl IntoIterator<Item = String>) -> Self {
        Self { title, cells: texts.into_iter().map(Cell::from).collect(), is_shown_above: false }
    }

    fn shown_above(self) -> Self {
        Self { is_shown_above: true, ..self }
    }
}

/// All trials of a run. They have the figures of its own table and limits, and the `further` ones in these units.
pub(crate) fn trials(run: &Concluded, palette: &Palette, further: &[(Metric, Scale)]) -> Vec<Trials> {
    let all = [
        curve::table(run, palette),
        search::table(run, palette),
        phases::table(run, palette, further),
        whole::table(run, palette),
    ];
    all.into_iter().filter(|table| !table.groups.is_empty()).collect()
}

/// The id of the rows from which a subject's figure comes. A page with several runs puts a prefix before it.
pub(crate) fn target(run: &Concluded, subject: &Subject, origin: &Origin) -> String {
    let subject = run.subjects.iter().position(|other| other.name == subject.name).unwrap_or(0);
    match origin {
        Origin::Phase(phase) => {
            let phase = run.measured_phases().iter().position(|name| name == phase).unwrap_or(0);
            format!("data-{subject}-{phase}")
        }
        Origin::Rate(per_s) => format!("curve-{subject}-{per_s}"),
        Origin::Search => format!("search-{subject}"),
        Origin::WholeTrials => format!("whole-{subject}"),
    }
}

#[cfg(test)]
mod tests;
