//! Exports a run in formats for other tools and for people.
//!
//! Each exporter is a pure function of the record and the histograms.

use queuebench_outputs::export::{bencher, csv, dashboard, hgrm, junit, markdown, omb, openmetrics};
use serde_json::{Map, Value};

pub use super::format::{ExportError, Format, ParseFormatError};
use queuebench_model::Direction;

use crate::{
    conclusion::Concluded,
    histograms::Histograms,
    record::{
        self,
        folder::{FolderError, HOLD_FOLDER, RunFolder},
    },
    run::Profile,
    views::{
        self,
        export::{bencher_measurements, csv_rows, dashboard_entries, distributions, openmetrics_run},
    },
    words::{self, summary},
};

/// Exports a run in one format.
///
/// # Errors
/// When encoding fails, which does not happen for a record that was read successfully.
pub fn to_string(run: &record::Run, histograms: &Histograms, format: Format) -> Result<String, ExportError> {
    let concluded = || super::concluded(run);
    Ok(match format {
        Format::Html => {
            super::render::html(run, histograms).map_err(|error| ExportError::Render(error.to_string()))?
        }
        Format::Markdown => markdown::document(&summary::of_run(&concluded())),
        Format::Csv => csv::table(&[], csv_rows(&concluded(), &[]))?,
        Format::Json => format!("{:#}\n", json(run, &concluded())?),
        Format::Hgrm => hgrm::joined(&hgrm_files(run, histograms)),
        Format::OpenMetrics => openmetrics::exposition(&openmetrics_run(&concluded(), histograms)),
        Format::DashboardSmaller => dashboard::entries(dashboard_entries(&concluded(), Direction::Lower))?,
        Format::DashboardBigger => dashboard::entries(dashboard_entries(&concluded(), Direction::Higher))?,
        Format::Bencher => bencher::metrics(bencher_measurements(&concluded()))?,
        Format::Omb => omb_files(run, histograms).into_iter().map(|(_, text)| text).collect(),
        Format::Junit => junit::document(&[words::junit::of_run(&concluded())]),
    })
}

/// The stage that an export is made from, if that is not the run itself. OpenMessaging's result of a search is the load at
/// the rate that it found, which is our soak test.
///
/// # Errors
/// When the folder of that soak test cannot be opened.
pub fn stage_to_export(
    folder: &RunFolder,
    run: &record::Run,
    format: Format,
) -> Result<Option<RunFolder>, FolderError> {
    let of_hold = folder.path().join(HOLD_FOLDER);
    let searches = Profile::from(run.profile.clone()).searches;
    if format == Format::Omb && searches && of_hold.is_dir() {
        RunFolder::open(&of_hold).map(Some)
    } else {
        Ok(None)
    }
}

/// One result of OpenMessaging per subject and measured phase: a name like `orders-kafka`, and its text.
pub fn omb_files(run: &record::Run, histograms: &Histograms) -> Vec<(String, String)> {
    let run = super::concluded(run);
    let loads = views::omb::loads(&run, histograms);
    loads.map(|load| (format!("{}-{}", load.workload, load.subject), omb::document(&load))).collect()
}

/// One distribution per subject, phase and kind, all trials merged: `kafka/steady/response` and its text.
pub fn hgrm_files(run: &record::Run, histograms: &Histograms) -> Vec<(String, String)> {
    let run = super::concluded(run);
    distributions(&run, histograms).map(|(name, merged)| (name, hgrm::in_milliseconds(&merged))).collect()
}

/// The summary that `--json` prints.
pub(super) fn json(record: &record::Run, run: &Concluded) -> Result<Value, ExportError> {
    let mut record = record.clone();
    record.subjects.iter_mut().for_each(|subject| subject.trials.clear());
    // Parsed from the record's own encoding, so that keys and spellings cannot drift from it. `to_value` would compile
    // every record type for one more serializer.
    let keys: Map<String, Value> = serde_json::from_str(&serde_json::to_string(&record)?)?;
    Ok(views::json::summary(keys, run).into())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_is_not_exported_as_a_formula() {
        let (mut run, histograms) = crate::sample::run();
        run.subjects[0].name = "=1+1\u{1b}[2J".to_owned();
        assert!(super::to_string(&run, &histograms, super::Format::Csv).unwrap().contains(",'=1+1 [2J,"));
    }

    #[test]
    fn a_name_brings_no_escape_of_a_terminal_into_markdown() {
        let (mut run, histograms) = crate::sample::run();
        run.subjects[0].name = "a\u{1b}[2J".to_owned();
        run.command = "queuebench load --results a\u{1b}[2J".to_owned();
        assert!(!super::to_string(&run, &histograms, super::Format::Markdown).unwrap().contains('\u{1b}'));
    }
}
