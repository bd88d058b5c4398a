//! `queuebench runs` and `queuebench history`: list the stored runs, and chart a metric over them.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use queuebench_model::{Metric, spelling};
use queuebench_reports::history::{self, HistoryQuery};
use queuebench_reports::render;
use queuebench_reports::stored::{self, Filter, StoredRun};

use super::print;
use crate::exit::Exit;
use crate::run::experiment::Usage;
use crate::ui::{say, warn};

/// Selects stored runs.
#[derive(Debug, Args)]
struct RunSelection {
    /// Where the run folders are
    #[arg(long = "in", value_name = "DIR", default_value = "reports/runs")]
    folder: PathBuf,
    /// Only runs of this profile
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Only runs that measured this system
    #[arg(long, value_name = "NAME")]
    subject: Option<String>,
    /// Only runs on machines whose processor name contains this text
    #[arg(long, value_name = "TEXT")]
    machine: Option<String>,
    /// Only runs from this day on, like 2026-11-20
    #[arg(long, value_name = "DAY")]
    since: Option<String>,
}

impl RunSelection {
    /// Reads the matching runs, the latest first.
    fn read(&self) -> anyhow::Result<Vec<StoredRun>> {
        if !self.folder.is_dir() {
            let message = format!(
                "{} is not a folder; --in names the folder that contains the runs",
                self.folder.display()
            );
            return Err(Usage::new(message).into());
        }
        let is_day = |text: &String| text.len() >= 4 && text.starts_with(|c: char| c.is_ascii_digit());
        if let Some(since) = self.since.as_ref().filter(|since| !is_day(since)) {
            return Err(Usage::new(format!("--since {since} is not a date; write it like 2026-11-20")).into());
        }
        let mut found = stored::stored(&self.folder)?;
        for (path, reason) in &found.unreadable {
            warn(&format!("{} cannot be read: {reason}", path.display()));
        }
        let mut filter = Filter::default();
        filter.profile.clone_from(&self.profile);
        filter.subject.clone_from(&self.subject);
        filter.machine.clone_from(&self.machine);
        filter.since.clone_from(&self.since);
        found.runs.retain(|run| filter.matches(run));
        Ok(found.runs)
    }
}

/// The stored runs.
#[derive(Debug, Args)]
pub(super) struct Runs {
    #[command(flatten)]
    which: RunSelection,
    /// How many runs to list, the latest first; the page always lists all
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    /// Print them as JSON
    #[arg(long)]
    json: bool,
    /// Also write a page that links the reports, index.html beside the runs
    #[arg(long)]
    page: bool,
}

impl Runs {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let runs = self.which.read()?;
        let shown = &runs[..runs.len().min(self.limit)];
        if self.json {
            print(&serde_json::to_string_pretty(shown)?);
        } else if shown.is_empty() {
            say("no stored run matches");
        } else {
            print(&stored::to_text(shown));
            if shown.len() < runs.len() {
                say(&format!("{} more; --limit shows them", runs.len() - shown.len()));
            }
        }
        if self.page {
            let path = self.which.folder.join("index.html");
            write(&path, &render::html_index(&runs)?)?;
            say(&format!("page: {}", path.display()));
        }
        Ok(Exit::Done)
    }
}

/// A metric over the stored runs.
#[derive(Debug, Args)]
pub(super) struct History {
    #[command(flatten)]
    which: RunSelection,
    /// Key of the metric, as in gates [default: the p95 of each run's summary]
    #[arg(long, value_name = "METRIC", value_parser = spelling::metric)]
    metric: Option<Metric>,
    /// Only this phase
    #[arg(long, value_name = "NAME")]
    phase: Option<String>,
    /// Write the chart as an HTML page to this file
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl History {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let runs = self.which.read()?;
        let mut wanted = self.metric.map_or_else(HistoryQuery::of_answer, HistoryQuery::for_metric);
        wanted.subject.clone_from(&self.which.subject);
        wanted.phase.clone_from(&self.phase);
        let rows = history::history(&runs, &wanted);
        let failed = history::failed_figures(&runs, &wanted);
        for line in &failed {
            print(&format!("✗ {line}"));
        }
        if rows.is_empty() {
            if failed.is_empty() {
                say("no stored run has such a figure");
            }
            return Ok(Exit::Done);
        }
        match self.out {
            Some(path) => {
                let runs_folder = way_from_page(&path, &self.which.folder)
                    .with_context(|| format!("cannot write {}", path.display()))?;
                write(&path, &render::html_history(&rows, &runs_folder)?)?;
                print(&path.display().to_string());
            }
            None => print(&history::to_text(&rows)),
        }
        Ok(Exit::Done)
    }
}

/// The relative path from a page to a folder. Its links then still work after both were moved together.
fn way_from_page(page: &Path, folder: &Path) -> std::io::Result<PathBuf> {
    let page = std::path::absolute(page)?;
    let from = page.parent().unwrap_or(&page).canonicalize()?;
    let to = folder.canonicalize()?;
    let shared = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
    let mut way = PathBuf::from_iter(from.iter().skip(shared).map(|_| ".."));
    way.extend(to.iter().skip(shared));
    Ok(way)
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
