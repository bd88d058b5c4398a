//! The table of a comparison of runs, for a page.

use queuebench_model::Metric;
use serde::Serialize;

use super::{palette::Palette, tables::target};
use crate::{conclusion::Concluded, text::Scale, words::run_comparison::ChangeTable};

#[derive(Debug, Serialize)]
pub(crate) struct ColouredTable {
    table: ChangeTable,
    /// The palette index of each row's subject.
    places: Vec<u8>,
    /// For each row, the ids of the trials of its two figures.
    targets: Vec<[Option<String>; 2]>,
}

/// A compared run whose trials are on the page.
pub(super) struct OnPage<'r> {
    pub(super) letter: &'static str,
    pub(super) run: &'r Concluded,
    /// What stands before the ids of its trials.
    pub(super) prefix: String,
}

pub(super) fn coloured(
    tables: Vec<ChangeTable>,
    runs: &[OnPage<'_>],
    palette: &Palette,
) -> Vec<ColouredTable> {
    let mut all = Vec::new();
    for table in tables {
        let mut targets = Vec::new();
        for row in &table.rows {
            targets.push([0, 1].map(|at| {
                let OnPage { run, prefix, .. } = runs.iter().find(|one| one.letter == table.letters[at])?;
                let (subject, origin) = row.origins[at].as_ref()?;
                Some(format!("{prefix}{}", target(run, run.subject(subject)?, origin)))
            }));
        }
        let places = table.rows.iter().map(|row| palette.place(&row.subject)).collect();
        all.push(ColouredTable { table, places, targets });
    }
    all
}

/// The metrics that the trials of the compared runs must show.
pub(super) fn compared_metrics(tables: &[ChangeTable]) -> Vec<(Metric, Scale)> {
    tables.iter().flat_map(|table| &table.rows).filter_map(|row| row.metric).collect()
}
