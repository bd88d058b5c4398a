//! The report: one HTML file that needs neither network nor scripts, rendered from the record and histograms alone.
//!
//! [`html`] renders one run, [`html_runs`] several side by side, and [`write_all`] every report file of a run's folder.
//! plotters draws the charts through our own backend (`canvas`). Text goes through a template that escapes everything
//! from the record.

use std::path::PathBuf;

use minijinja::{AutoEscape, Environment};

use crate::{
    conclusion::sweep::Sweep,
    histograms::Histograms,
    outputs::{
        export::{self, Format},
        history::Row,
        stored::StoredRun,
    },
    record::{
        Run,
        folder::{FolderError, REPORT_FILE, RunFolder},
    },
};

mod axis;
mod canvas;
mod curves;
mod dots;
mod marks;
mod page;
mod palette;
mod parts;
mod runs;
mod scatter;
mod sections;
mod sheet;
mod stages;
mod stored;
mod sweep;
mod tables;
mod time;
mod timeline;
mod value_labels;

pub use runs::RUNS_MAX;

const TEMPLATES: [(&str, &str); 7] = [
    ("sweep.html", include_str!("render/sweep.html")),
    ("page.html", include_str!("render/page.html")),
    ("runs.html", include_str!("render/runs.html")),
    ("index.html", include_str!("render/index.html")),
    ("history.html", include_str!("render/history.html")),
    ("head.html", include_str!("render/head.html")),
    ("macros.html", include_str!("render/macros.html")),
];
const EXPLORE: &str = include_str!("render/explore.js");
const STYLE: &str = include_str!("render/page.css");
const CHART_STYLE: &str = include_str!("render/chart.css");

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
    Export(#[from] export::ExportError),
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
pub fn html(run: &Run, histograms: &Histograms) -> Result<String, RenderError> {
    let page = page::Page::of(run, histograms)?;
    Ok(templates()?.get_template("page.html")?.render(page)?)
}

/// The same with the search for headroom and the hold, which have their own records in the run's `folder`.
///
/// # Errors
/// As [`html`], and when one of those records cannot be read.
#[doc(hidden)]
pub fn html_with_stages(
    folder: &RunFolder,
    run: &Run,
    histograms: &Histograms,
) -> Result<String, RenderError> {
    let mut page = page::Page::of(run, histograms)?;
    page.stages = stages::follow_ups(folder, run)?;
    Ok(templates()?.get_template("page.html")?.render(page)?)
}

/// Renders two to [`RUNS_MAX`] runs side by side. Subjects and phases are matched by name, and each figure of a later
/// run is shown with its ratio to the first run's.
///
/// # Errors
/// As [`html`].
pub fn html_runs(runs: &[(&Run, &Histograms)]) -> Result<String, RenderError> {
    let page = runs::Page::of(runs)?;
    Ok(templates()?.get_template("runs.html")?.render(page)?)
}

/// Renders the index page of a folder of runs, with links to their reports.
///
/// # Errors
/// As [`html`].
pub fn html_index(runs: &[StoredRun]) -> Result<String, RenderError> {
    Ok(templates()?.get_template("index.html")?.render(stored::Index::of(runs))?)
}

/// Renders a metric over all runs, one chart per row.
///
/// # Errors
/// As [`html`].
pub fn html_history(rows: &[Row]) -> Result<String, RenderError> {
    Ok(templates()?.get_template("history.html")?.render(stored::History::of(rows))?)
}

/// Renders the charts of a run as standalone SVG files: name and content.
///
/// # Errors
/// As [`html`].
pub fn charts(run: &Run, histograms: &Histograms) -> Result<Vec<(String, String)>, RenderError> {
    let page = page::Page::of(run, histograms)?;
    let charts = page
        .overview
        .iter()
        .chain(page.first.iter().chain(&page.sections).flat_map(|section| &section.charts));
    Ok(standalone(charts))
}

fn standalone<'c>(charts: impl Iterator<Item = &'c page::Chart>) -> Vec<(String, String)> {
    charts
        .flat_map(|chart| &chart.variants)
        .map(|variant| {
            // A standalone file cannot use the page's style sheet.
            let style = format!("<style>{CHART_STYLE}</style></svg>");
            (format!("{}.svg", variant.id), variant.svg.replacen("</svg>", &style, 1))
        })
        .collect()
}

pub(crate) fn html_sweep(sweep: &Sweep) -> Result<String, RenderError> {
    Ok(templates()?.get_template("sweep.html")?.render(sweep::context(sweep))?)
}

fn write_sweep(folder: &RunFolder, sweep: &Sweep) -> Result<PathBuf, RenderError> {
    for (name, svg) in standalone(sweep::charts(sweep, &sweep.leading(), "sweep").iter()) {
        folder.write(&format!("charts/{name}"), svg.as_bytes())?;
    }
    folder.write("summary.md", sweep.markdown().as_bytes())?;
    folder.write("summary.csv", sweep.csv()?.as_bytes())?;
    Ok(folder.write(REPORT_FILE, html_sweep(sweep)?.as_bytes())?)
}

/// Reads a folder's record and histograms and writes report, summaries and charts beside them.
///
/// Returns the path of the report.
///
/// # Errors
/// When the record cannot be read or a file cannot be written.
pub fn write_all(folder: &RunFolder) -> Result<PathBuf, RenderError> {
    if let Some(sweep) = Sweep::open(folder)? {
        return write_sweep(folder, &sweep);
    }
    let mut run = folder.record()?;
    let histograms = folder.histograms()?;
    // The record of a killed run has no statistics yet.
    crate::conclusion::summarize(&mut run);
    for (name, svg) in charts(&run, &histograms)? {
        folder.write(&format!("charts/{name}"), svg.as_bytes())?;
    }
    folder.write("summary.md", export::to_string(&run, &histograms, Format::Markdown)?.as_bytes())?;
    folder.write("summary.csv", export::to_string(&run, &histograms, Format::Csv)?.as_bytes())?;
    Ok(folder.write(REPORT_FILE, html_with_stages(folder, &run, &histograms)?.as_bytes())?)
}

fn templates() -> Result<Environment<'static>, RenderError> {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    environment.set_trim_blocks(true);
    environment.set_lstrip_blocks(true);
    environment.add_global("style", format!("{CHART_STYLE}{STYLE}"));
    for (name, source) in TEMPLATES {
        environment.add_template(name, source)?;
    }
    Ok(environment)
}

#[cfg(test)]
mod tests;
