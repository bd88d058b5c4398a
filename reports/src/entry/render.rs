//! The report: one HTML file that needs neither network nor scripts, rendered from the record and histograms alone.
//!
//! [`html`] renders one run, [`html_runs`] several side by side, and [`write_all`] every report file of a run's folder.

use std::path::{Path, PathBuf};

use queuebench_outputs::{
    export::{csv, markdown},
    render::{html_page, standalone},
};

use super::concluded;
use super::export::ExportError;
pub use crate::views::runs::RUNS_MAX;
use crate::{
    conclusion::{
        Curves, HEADROOM_FOLDER,
        sweep::{Sweep, is_point},
    },
    histograms::Histograms,
    record::{
        self,
        folder::{FolderError, HOLD_FOLDER, RECORD_FILE, REPORT_FILE, RunFolder},
    },
    views::{
        self,
        export::csv_rows,
        history::Row,
        history_page::History,
        listings::Index,
        page::{Page, Surroundings},
        stored::StoredRun,
    },
    words::{run_comparison::Comparison, summary},
};

/// Why a report could not be rendered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RenderError {
    /// An error of plotters. This crate's own charts never cause one.
    #[error("a chart could not be drawn: {0}")]
    Chart(String),
    /// The template failed.
    #[error("the page could not be rendered: {0}")]
    Template(#[from] minijinja::Error),
    /// The record cannot be embedded.
    #[error("the record could not be embedded: {0}")]
    Record(#[from] serde_json::Error),
    /// Reading or writing the folder failed.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// A summary could not be written.
    #[error(transparent)]
    Export(#[from] ExportError),
}

impl<E: std::error::Error + Send + Sync> From<plotters::drawing::DrawingAreaErrorKind<E>> for RenderError {
    fn from(error: plotters::drawing::DrawingAreaErrorKind<E>) -> Self {
        Self::Chart(error.to_string())
    }
}

/// Renders the report of a run whose statistics are filled in ([`crate::statistics::summarize`]).
///
/// # Errors
/// When the page fails to render, which does not happen for a record that was read successfully.
pub fn html(run: &record::Run, histograms: &Histograms) -> Result<String, RenderError> {
    Ok(html_page(
        "page.html",
        &Page::from_run(&concluded(run), histograms, embedded(run)?, &Surroundings::default(), None),
    )?)
}

/// The same with the search for headroom and the soak test, which have their own records in the run's `folder`. If
/// there is a baseline, the comparison with it leads the page.
///
/// # Errors
/// As [`html`], and when one of those records cannot be read.
pub fn html_with_baseline(
    folder: &RunFolder,
    run: &record::Run,
    histograms: &Histograms,
    baseline: Option<&record::Run>,
) -> Result<String, RenderError> {
    let baseline = baseline.map(concluded);
    let page = Page::from_run(
        &concluded(run),
        histograms,
        embedded(run)?,
        &surroundings(folder)?,
        baseline.as_ref(),
    );
    Ok(html_page("page.html", &page)?)
}

fn surroundings(folder: &RunFolder) -> Result<Surroundings, FolderError> {
    let mut stages = Vec::new();
    for name in [HEADROOM_FOLDER, HOLD_FOLDER] {
        let path = folder.path().join(name);
        if path.join(RECORD_FILE).is_file() {
            stages.push((name, concluded(&RunFolder::open(&path)?.record()?)));
        }
    }
    Ok(Surroundings { stages, profile_text: folder.profile_text(), is_point: is_point(folder) })
}

/// The record as JSON for a script element, escaped so that it cannot close the element.
fn embedded(run: &record::Run) -> Result<String, RenderError> {
    let json = serde_json::to_string(run)?;
    Ok(json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026"))
}

/// Renders two to [`RUNS_MAX`] runs side by side. Subjects and phases are matched by name, and each figure of a later
/// run is shown with its ratio to that of the first run that has the subject.
///
/// # Errors
/// As [`html`].
pub fn html_runs(runs: &[(&record::Run, &Histograms)]) -> Result<String, RenderError> {
    let shown = || runs.iter().take(RUNS_MAX);
    let records = shown().map(|(run, _)| embedded(run)).collect::<Result<_, _>>()?;
    let concluded: Vec<_> = shown().map(|(run, histograms)| (concluded(run), *histograms)).collect();
    Ok(html_page("runs.html", &views::runs::Page::from_runs(&concluded, records))?)
}

/// Renders the index page of a folder of runs, with links to their reports.
///
/// # Errors
/// As [`html`].
pub fn html_index(runs: &[StoredRun]) -> Result<String, RenderError> {
    Ok(html_page("index.html", &Index::from_runs(runs))?)
}

/// Renders a metric over all runs, one chart per row. `runs_folder` is the way from the page to the folder of the runs.
///
/// # Errors
/// As [`html`].
pub fn html_history(rows: &[Row], runs_folder: &Path) -> Result<String, RenderError> {
    Ok(html_page("history.html", &History::from_rows(rows, runs_folder))?)
}

/// The SVG files that `write_all` writes: name and content.
#[cfg(test)]
pub(crate) fn charts(run: &record::Run, histograms: &Histograms) -> Vec<(String, String)> {
    Page::from_run(&concluded(run), histograms, String::new(), &Surroundings::default(), None).chart_files()
}

pub(super) fn html_sweep(sweep: &Sweep) -> Result<String, RenderError> {
    Ok(html_page("sweep.html", &views::sweep::context(sweep))?)
}

/// Reads a folder's record and histograms and writes report, summaries and charts beside them.
///
/// Returns the path of the report.
///
/// # Errors
/// When the record cannot be read or a file cannot be written.
pub fn write_all(folder: &RunFolder) -> Result<PathBuf, RenderError> {
    write_all_with_baseline(folder, None)
}

/// The same. If there is a baseline, the comparison with it leads the page and `summary.md`. A sweep has no such comparison.
///
/// # Errors
/// As [`write_all`].
pub fn write_all_with_baseline(
    folder: &RunFolder,
    baseline: Option<&record::Run>,
) -> Result<PathBuf, RenderError> {
    if let Some(sweep) = Sweep::open(folder)? {
        if let [slice] = &sweep.slices().collect::<Vec<_>>()[..] {
            write_curves(folder, sweep.curves(slice).as_ref())?;
        }
        let charts = views::sweep::leading_charts(&sweep).iter().flat_map(standalone).collect();
        write_summaries(folder, charts, &sweep.markdown(), &sweep.csv()?)?;
        return Ok(folder.write(REPORT_FILE, html_sweep(&sweep)?.as_bytes())?);
    }
    let record = folder.record()?;
    let histograms = folder.histograms()?;
    let run = concluded(&record);
    let baseline = baseline.map(concluded);
    let page =
        Page::from_run(&run, &histograms, embedded(&record)?, &surroundings(folder)?, baseline.as_ref());
    let summary = match &baseline {
        Some(baseline) => Comparison::with_baseline(&run, baseline).summary,
        None => summary::of_run(&run),
    };
    write_curves(folder, run.curves())?;
    write_summaries(
        folder,
        page.chart_files(),
        &markdown::document(&summary),
        &csv::table(&[], csv_rows(&run, &[])).map_err(ExportError::from)?,
    )?;
    Ok(folder.write(REPORT_FILE, html_page("page.html", &page)?.as_bytes())?)
}

fn write_curves(folder: &RunFolder, curves: Option<&Curves>) -> Result<(), RenderError> {
    if let Some(curves) = curves {
        let table = csv::curve_table(views::curve::csv_rows(curves)).map_err(ExportError::from)?;
        folder.write("curve.csv", table.as_bytes())?;
    }
    Ok(())
}

fn write_summaries(
    folder: &RunFolder,
    charts: Vec<(String, String)>,
    markdown: &str,
    csv: &str,
) -> Result<(), FolderError> {
    for (name, svg) in charts {
        folder.write(&format!("charts/{name}"), svg.as_bytes())?;
    }
    folder.write("summary.md", markdown.as_bytes())?;
    folder.write("summary.csv", csv.as_bytes())?;
    Ok(())
}

#[cfg(test)]
mod tests;
