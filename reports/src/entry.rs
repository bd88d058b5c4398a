//! The functions that take a record and give an output. Each only passes it through the steps before.

use queuebench_outputs::listings;

use crate::{
    conclusion::{self, Concluded, undecided::Undecided},
    record,
    run::Run,
    views::{history::Row, listings::bars},
    words::{
        answer::Answer,
        change::{SubjectChange, changes_since},
        so_far,
    },
};

pub(crate) mod comparison;
pub mod export;
mod format;
pub mod render;
pub mod stored;
mod sweep;
pub mod terminal;

/// Builds the answer.
pub fn answer(run: &record::Run) -> Answer {
    Answer::from_run(&concluded(run))
}

/// The results of a run that is under way.
pub fn so_far(run: &record::Run) -> Vec<so_far::Column> {
    so_far::columns(&concluded(run))
}

/// The changes of every subject that both runs have.
pub fn since(baseline: &record::Run, new: &record::Run) -> Vec<SubjectChange> {
    changes_since(&concluded(baseline), &concluded(new))
}

/// Formats the rows for a terminal: one line per run, with a bar and any change, and then what they show.
pub fn history_to_text(rows: &[Row]) -> String {
    listings::history(rows.iter().map(bars)) + &crate::views::history_page::verdict(rows)
}

/// Fills summaries, comparisons, warnings and the delivery verdict of a record.
///
/// Recomputes the warnings that follow from the trials, and keeps those that the runner has added.
pub fn summarize(run: &mut record::Run) {
    run.revise(|_| {});
}

/// Every key metric that both runs measured for the same subject and phase.
#[cfg(test)]
pub(crate) fn compare_runs(first: &record::Run, second: &record::Run) -> Vec<conclusion::RunComparison> {
    let runs = [&concluded(first), &concluded(second)];
    let mut all = Vec::new();
    for after in &runs[1].subjects {
        let Some(before) = runs[1].counterpart(after, runs[0]) else { continue };
        all.extend(conclusion::RunComparison::all(runs, [before, after]));
    }
    all
}

/// Lists the pairs of rankable subjects that neither differ for certain nor are within 10 % of each other.
pub fn undecided(run: &record::Run) -> Vec<Undecided> {
    let mut run = Run::decode(run);
    let table = conclusion::summarize(&mut run);
    conclusion::undecided::undecided(&run, &table)
}

/// Lists the headline's ratios that are not yet known within a factor of 2.
pub fn imprecise(run: &record::Run) -> Vec<Undecided> {
    let mut run = Run::decode(run);
    let table = conclusion::summarize(&mut run);
    conclusion::undecided::imprecise(&run, &table)
}

/// The stored form goes no further than this folder.
fn concluded(record: &record::Run) -> Concluded {
    Concluded::from_run(Run::decode(record))
}
