//! `queuebench report`: renders a run again, compares several runs, or checks a run against gates.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use indexmap::IndexSet;
use queuebench_reports::answer::answer;
use queuebench_reports::conclusion::{Conclusion, summarize};
use queuebench_reports::export::{self, Format};
use queuebench_reports::folder::{FolderError, RunFolder};
use queuebench_reports::gate::Gate;
use queuebench_reports::render::{self, RenderError};
use queuebench_reports::run::{Run, WarningCode};
use queuebench_reports::sweep::Sweep;
use queuebench_reports::{comparison, record};
use rustix::fs::FileType;

use super::flags::GateFlags;
use super::guesses::stored_run;
use super::print;
use crate::exit::Exit;
use crate::run::experiment::gate_options::{GateOptions, needs_a_point, needs_baseline};
use crate::run::experiment::{Gates, Usage, quoted};
use crate::ui::{say, width};

/// Arguments of `queuebench report`.
#[derive(Debug, Args)]
pub(super) struct Report {
    /// A run's folder, or up to twelve to compare, each system against the first run that has it; `latest` or an id is a run in reports/runs
    #[arg(required = true, num_args = 1..=render::RUNS_MAX, value_name = "RUN")]
    runs: Vec<PathBuf>,
    /// Print this format instead of writing the report's files; md and html also compare several runs, or one with its baseline
    #[arg(long, value_name = "FORMAT", value_parser = formats())]
    format: Option<String>,
    #[command(flatten)]
    gates: GateFlags,
    /// Take a gate's results out of the run's record, where --gate stored them; may be given more than once
    #[arg(long, value_name = "EXPR")]
    forget_gate: Vec<String>,
    /// Write to this file instead; for hgrm and omb, a folder that gets one file per distribution or result [default for several runs:
    /// comparison.html]
    #[arg(long, value_name = "PATH")]
    out: Option<PathBuf>,
}

fn formats() -> PossibleValuesParser {
    PossibleValuesParser::new(Format::all().map(|format| {
        let value = PossibleValue::new(format.as_str());
        if format == Format::Markdown { value.alias("markdown") } else { value }
    }))
}

impl Report {
    pub(super) fn run(mut self) -> anyhow::Result<Exit> {
        self.runs = self.runs.into_iter().map(stored_run).collect();
        let format = self
            .format
            .as_deref()
            .map(str::parse::<Format>)
            .transpose()
            .map_err(|e| Usage::new(e.to_string()))?;
        let mut options = GateOptions::default();
        self.gates.fill(&mut options);
        options.baseline = options.baseline.map(stored_run);
        if !options.gates.is_empty() && self.runs.len() > 1 {
            return Err(Usage::new("--gate takes one run; give the other as --baseline").into());
        }
        let gates = options.read(&[])?;
        let folders = self.runs.iter().map(|path| RunFolder::open(path)).collect::<Result<Vec<_>, _>>()?;
        if !self.forget_gate.is_empty() && folders.len() > 1 {
            return Err(Usage::new("--forget-gate takes one run").into());
        }
        for (folder, path) in folders.iter().zip(&self.runs) {
            let Some(sweep) = Sweep::open(folder)? else { continue };
            if !self.forget_gate.is_empty() {
                return Err(needs_a_point("--forget-gate", path).into());
            }
            if folders.len() > 1 || !gates.is_empty() {
                return Err(
                    needs_a_point(if gates.is_empty() { "a comparison" } else { "--gate" }, path).into()
                );
            }
            if gates.baseline.is_some() {
                say(&format!("note: {}", needs_a_point("--baseline", path)));
            }
            return write_sweep(&sweep, folder, format, self.out.as_deref());
        }
        let [folder] = &folders[..] else {
            if gates.baseline.is_some() {
                say("note: --baseline has no effect here, as the first of several runs is their baseline");
            }
            compare(&folders, format, self.out)?;
            return Ok(Exit::Done);
        };
        // Check the gates first, so that the report shows their results.
        forget(&self.forget_gate, folder)?;
        let exit = judge(&gates, folder)?;
        let baseline = gates.baseline.as_ref();
        if let Some(format) = format
            && baseline.is_some()
            // JUnit has the results of the gates against the baseline.
            && !matches!(format, Format::Html | Format::Markdown | Format::Junit)
        {
            say(&format!(
                "note: --format {format} has no comparison with the baseline; md and html have one"
            ));
        }
        match (format, self.out) {
            (Some(Format::Hgrm), Some(out)) => write_distributions(folder, &out)?,
            (Some(Format::Omb), out) => deliver_omb(folder, out.as_deref())?,
            (None | Some(Format::Html), Some(out)) => {
                write(&out, &exported(folder, Format::Html, baseline)?)?;
                show_page(&out, against(folder, baseline)?);
            }
            (Some(format), out) => deliver(&exported(folder, format, baseline)?, out.as_deref())?,
            (None, None) => {
                let page =
                    render::write_all_with_baseline(folder, baseline).map_err(|error| match error {
                        // Unwrap the folder error, so that an unreadable run exits as a usage error.
                        RenderError::Folder(error) => anyhow::Error::from(error),
                        other => other.into(),
                    })?;
                show_page(&page, against(folder, baseline)?);
            }
        }
        Ok(exit)
    }
}

/// Compares each system with the first run that has it.
fn compare(folders: &[RunFolder], format: Option<Format>, out: Option<PathBuf>) -> anyhow::Result<()> {
    if let Some(other) = format.filter(|format| !matches!(format, Format::Html | Format::Markdown)) {
        let message = format!("--format {other} takes one run; md and html compare several");
        return Err(Usage::new(message).into());
    }
    let records = folders.iter().map(RunFolder::record).collect::<Result<Vec<_>, _>>()?;
    let runs: Vec<&record::Run> = records.iter().collect();
    if format == Some(Format::Markdown) {
        return deliver(&comparison::markdown(&runs), out.as_deref());
    }
    let histograms = folders.iter().map(RunFolder::histograms).collect::<Result<Vec<_>, _>>()?;
    let page = render::html_runs(&Vec::from_iter(records.iter().zip(&histograms)))?;
    if format.is_some() && out.is_none() {
        return deliver(&page, None);
    }
    let out = out.unwrap_or_else(|| PathBuf::from("comparison.html"));
    write(&out, &page)?;
    show_page(&out, Some(comparison::terminal(&runs, width())));
    Ok(())
}

/// The comparison with the baseline for a terminal, if there is one.
fn against(folder: &RunFolder, baseline: Option<&record::Run>) -> Result<Option<String>, FolderError> {
    let Some(baseline) = baseline else { return Ok(None) };
    Ok(Some(comparison::terminal_with_baseline(&folder.record()?, baseline, None, width())))
}

/// Prints the answer of a comparison, and then the path of its page as the last line.
///
/// Scripts take that path from a pipe, as in `page=$(queuebench report A B)`. So a pipe gets only the path, and the answer
/// goes to standard error.
fn show_page(page: &Path, answer: Option<String>) {
    // Some shells and runtimes connect their children by a socket.
    let is_piped = rustix::fs::fstat(std::io::stdout())
        .is_ok_and(|stat| matches!(FileType::from_raw_mode(stat.st_mode), FileType::Fifo | FileType::Socket));
    match answer {
        Some(answer) if is_piped => say(answer.trim_end()),
        Some(answer) => super::print_summary(&answer),
        None => {}
    }
    print(&page.display().to_string());
}

/// Prints a text, or writes it to `out` and prints that path.
fn deliver(text: &str, out: Option<&Path>) -> anyhow::Result<()> {
    match out {
        Some(out) => {
            write(out, text)?;
            print(&out.display().to_string());
        }
        None => print(text),
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

fn exported(folder: &RunFolder, format: Format, baseline: Option<&record::Run>) -> anyhow::Result<String> {
    let run = folder.record()?;
    if let Some(stage) = export::stage_to_export(folder, &run, format)? {
        return exported(&stage, format, baseline);
    }
    let histograms = folder.histograms()?;
    Ok(match (format, baseline) {
        (Format::Html, _) => render::html_with_baseline(folder, &run, &histograms, baseline)?,
        (Format::Markdown, Some(baseline)) => comparison::markdown_with_baseline(&run, baseline),
        _ => export::to_string(&run, &histograms, format)?,
    })
}

fn write_sweep(
    sweep: &Sweep,
    folder: &RunFolder,
    format: Option<Format>,
    out: Option<&Path>,
) -> anyhow::Result<Exit> {
    let Some(format) = format.or(out.map(|_| Format::Html)) else {
        for point in sweep.folders() {
            render::write_all(&RunFolder::open(&folder.path().join(point))?)?;
        }
        print(&render::write_all(folder)?.display().to_string());
        return Ok(Exit::Done);
    };
    let text =
        sweep.export(format)?.ok_or_else(|| needs_a_point(&format!("--format {format}"), folder.path()))?;
    deliver(&text, out)?;
    Ok(Exit::Done)
}

/// Writes `SUBJECT/PHASE/KIND.hgrm` below `out`, because HdrHistogram's plotter needs one distribution per file.
fn write_distributions(folder: &RunFolder, out: &Path) -> anyhow::Result<()> {
    for (name, text) in export::hgrm_files(&folder.record()?, &folder.histograms()?) {
        let parts: Vec<String> = name.split('/').map(file_name).collect();
        deliver_in_folder(&text, &out.join(format!("{}.hgrm", parts.join("/"))))?;
    }
    Ok(())
}

/// Prints OpenMessaging's results, or writes them to `out`. Its tools read one from each file, so `out` is a folder unless it
/// ends in `.json`.
fn deliver_omb(folder: &RunFolder, out: Option<&Path>) -> anyhow::Result<()> {
    let run = folder.record()?;
    if let Some(stage) = export::stage_to_export(folder, &run, Format::Omb)? {
        return deliver_omb(&stage, out);
    }
    let files = export::omb_files(&run, &folder.histograms()?);
    if let Some(out) = out
        && out.extension().is_none_or(|extension| extension != "json")
    {
        for (name, text) in files {
            deliver_in_folder(&text, &out.join(format!("{}.json", file_name(&name))))?;
        }
        return Ok(());
    }
    match &files[..] {
        [] => anyhow::bail!("the run has measured nothing"),
        [(_, text)] => deliver(text, out),
        several => {
            let count = several.len();
            let message = format!(
                "the run has {count} results, and OpenMessaging's tools read one from each file; give --out FOLDER"
            );
            Err(Usage::new(message).into())
        }
    }
}

/// Makes the user's name of a subject or a phase safe as one part of a path.
fn file_name(name: &str) -> String {
    name.replace(|c: char| !(c.is_alphanumeric() || "-_.".contains(c)), "-").replace("..", "-")
}

/// Writes a text to `path`, in a folder that it makes if need be, and prints that path.
fn deliver_in_folder(text: &str, path: &Path) -> anyhow::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot write {}", path.display()))?;
    }
    deliver(text, Some(path))
}

/// Checks a run against the gates and stores the results in its record. Returns the exit code of these gates.
fn judge(gates: &Gates, folder: &RunFolder) -> anyhow::Result<Exit> {
    if gates.is_empty() {
        return Ok(Exit::Done);
    }
    for warning in gates.gates.iter().filter_map(Gate::wrong_way) {
        say(&format!("warning: the gate {warning}"));
    }
    let mut run = folder.record_with_quantiles(&gates.further_quantiles())?;
    run.revise(|run| gates.ask(run)).map_err(|error| Usage::new(error.to_string()))?;
    let mut decoded = Run::decode(&run);
    let table = summarize(&mut decoded);
    let conclusion = Conclusion::from_table(&decoded, &table);
    let mut failed = IndexSet::new();
    for verdict in &conclusion.gates.all {
        if gates.gates.iter().any(|gate| gate.to_string() == verdict.result.gate) {
            say(&verdict.to_string());
            if !verdict.result.holds {
                failed.insert(&verdict.result.gate);
            }
        }
    }
    if let Some(baseline) = &gates.baseline
        && let Some(difference) = decoded.pacing_difference(&Run::decode(baseline))
    {
        say(&difference);
    }
    folder.write_concluded_record(&run)?;
    if !failed.is_empty() {
        let flags: String = failed.iter().map(|gate| format!(" --forget-gate {}", quoted(gate))).collect();
        let path = quoted(&folder.path().display().to_string());
        say(&format!(
            "The run now counts as failed, also in `queuebench runs`. To undo that: queuebench report {path}{flags}"
        ));
    }
    if failed.is_empty() && run.verdicts.delivery != Some(queuebench_model::DeliveryVerdict::Kept) {
        say(&format!(
            "The exit code is that of these gates alone. The run's own summary: {}",
            answer(&run).headline
        ));
    }
    Ok(match failed.is_empty() {
        true => Exit::Done,
        false if conclusion.has_measured => Exit::Gate,
        false => Exit::Failed,
    })
}

/// Removes these gates from a run's record, which then has the verdict of the others.
fn forget(gates: &[String], folder: &RunFolder) -> anyhow::Result<()> {
    if gates.is_empty() {
        return Ok(());
    }
    let mut run = folder.record()?;
    run.revise(|run| remove_gates(gates, run))?;
    folder.write_concluded_record(&run)?;
    Ok(())
}

fn remove_gates(gates: &[String], run: &mut Run) -> Result<(), Usage> {
    let stored = Vec::from_iter(run.asked.iter().map(|asked| asked.gate.clone()));
    for gate in gates.iter().map(|gate| gate.trim()) {
        if !stored.iter().any(|known| known == gate) {
            let known: Vec<_> = stored.iter().map(|gate| quoted(gate)).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(Usage::new(format!(
                "--forget-gate: the run has no gate {}; it has {known}",
                quoted(gate)
            )));
        }
        run.asked.retain(|asked| asked.gate != gate);
    }
    let had_baseline = stored.iter().any(|gate| needs_baseline(gate));
    if had_baseline && !run.asked.iter().any(|asked| needs_baseline(&asked.gate)) {
        run.warnings.retain(|warning| !warning.is(WarningCode::PacedOtherwise));
    }
    Ok(())
}
