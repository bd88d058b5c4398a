//! Several runs side by side, or a run with its baseline, for a terminal and in Markdown. `render` has their pages.

use std::path::Path;

use queuebench_outputs::{export, terminal::of_run};

use super::concluded;
use crate::{
    conclusion::Concluded,
    record,
    words::{run_comparison::Comparison, summary::narrowing_tables},
};

fn of_runs(runs: &[&record::Run]) -> Comparison {
    let runs: Vec<Concluded> = runs.iter().map(|run| concluded(run)).collect();
    Comparison::of_runs(&Vec::from_iter(&runs))
}

/// Each system against the first run that has it, for a terminal of `width` columns.
pub fn terminal(runs: &[&record::Run], width: usize) -> String {
    let summary = of_runs(runs).summary;
    let last_table = Vec::from_iter(summary.tables.last().map(|(_, table)| table.clone()));
    of_run(&summary, &last_table, None, width)
}

/// The same for a pull request.
pub fn markdown(runs: &[&record::Run]) -> String {
    export::markdown::document(&of_runs(runs).summary)
}

/// The summary of a run, in which its comparison with the baseline leads. Includes the `report` path, if given.
pub fn terminal_with_baseline(
    run: &record::Run,
    baseline: &record::Run,
    report: Option<&Path>,
    width: usize,
) -> String {
    let run = concluded(run);
    let summary = Comparison::with_baseline(&run, &concluded(baseline)).summary;
    of_run(&summary, &narrowing_tables(&run), report, width)
}

/// The same for a pull request.
pub fn markdown_with_baseline(run: &record::Run, baseline: &record::Run) -> String {
    export::markdown::document(&Comparison::with_baseline(&concluded(run), &concluded(baseline)).summary)
}
