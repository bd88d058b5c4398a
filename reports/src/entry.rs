//! The functions that take a record and give an output. Each only passes it through the steps before.

use queuebench_outputs::listings;

use crate::{
    conclusion::Concluded,
    facts::Run,
    record,
    views::{history::Row, listings::bars},
    words::{
        answer::Answer,
        change::{SubjectChange, changes_since},
    },
};

pub mod export;
mod format;
pub mod render;
pub mod stored;
mod sweep;
pub mod terminal;

/// Builds the answer. The run's statistics must be filled in.
pub fn answer(run: &record::Run) -> Answer {
    Answer::of(&Concluded::of(run))
}

/// The changes of every subject that both runs have. Their statistics must be filled in.
pub fn since(baseline: &record::Run, new: &record::Run) -> Vec<SubjectChange> {
    changes_since(&Run::decode(baseline), &Run::decode(new))
}

/// Formats the rows for a terminal: one line per run, with a bar and any change.
pub fn history_to_text(rows: &[Row]) -> String {
    listings::history(rows.iter().map(bars))
}
