//! `queuebench report`: renders a run again, compares several runs, or checks a run against gates.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use indexmap::IndexSet;
use queuebench_reports::answer::answer;
use queuebench_reports::export::{self, Format};
use queuebench_reports::folder::{FolderError, RunFolder};
use queuebench_reports::render::{self, RenderError};
use queuebench_reports::run::{Run, WarningCode};
use queuebench_reports::sweep::Sweep;

use super::flags::GateFlags;
use super::print;
use crate::exit::Exit;
use crate::run::experiment::gate_options::{GateOptions, needs_a_point, needs_baseline};
use crate::run::experiment::{Gates, Usage, quoted};
use crate::ui::say;

/// Arguments of `queuebench report`.
#[derive(Debug, Args)]
pub(super) struct Report {
    /// A run's folder, or up to four to compare, each against the first
    #[arg(required = true, num_args = 1..=render::RUNS_MAX, value_name = "RUN")]
    runs: Vec<PathBuf>,
    /// Print one run in this format instead of writing the report's files; several runs always make an HTML page
    #[arg(long, value_name = "FORMAT", value_parser = formats())]
    format: Option<String>,
    #[command(flatten)]
    gates: GateFlags,
    /// Take a gate's results out of the run's record, where --gate stored them; may be given more than once
    #[arg(long, value_name = "EXPR")]
    forget_gate: Vec<String>,
    /// Write to this file instead; for hgrm, a folder that gets one file per distribution [default for several runs:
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
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let format = self
            .format
            .as_deref()
            .map(str::parse::<Format>)
            .transpose()
            .map_err(|e| Usage::new(e.to_string()))?;
        let mut options = GateOptions::default();
        self.gates.fill(&mut options);
        let gates = options.read(&[])?;
        let folders = self.runs.iter().map(|path| RunFolder::open(path)).collect::<Result<Vec<_>, _>>()?;
        if !gates.is_empty() && folders.len() > 1 {
            return Err(Usage::new("--gate takes one run; give the other as --baseline").into());
        }
        if !self.forget_gate.is_empty() && folders.len() > 1 {
            return Err(Usage::new("--forget-gate takes one run").into());
        }
        for (folder, path) in folders.iter().zip(&self.runs) {
            let Some(sweep) = Sweep::open(folder)? else { continue };
            if !self.forget_gate.is_empty() {
                return Err(needs_a_point("--forget-gate", path).into());
            }
            if folders.len() > 1 || !gates.is_empty() {
                return Err(needs_a_point(
                    if gates.is_empty() { "a page of several runs" } else { "--gate" },
                    path,
                )
                .into());
            }
            return write_sweep(&sweep, folder, format, self.out.as_deref());
        }
        let gates_passed = match &folders[..] {
            // Check the gates first, so that the report shows their results.
            [folder] => {
                forget(&self.forget_gate, folder)?;
                judge(&gates, folder)?
            }
            _ => true,
        };
        match (&folders[..], format, self.out) {
            ([folder], Some(Format::Hgrm), Some(out)) => write_distributions(folder, &out)?,
            ([folder], format, Some(out)) => {
                let text = exported(folder, format.unwrap_or(Format::Html))?;
                std::fs::write(&out, text).with_context(|| format!("cannot write {}", out.display()))?;
                print(&out.display().to_string());
            }
            ([folder], Some(format), None) => {
                print(&exported(folder, format)?);
            }
            ([folder], None, None) => {
                let page = render::write_all(folder).map_err(|error| match error {
                    // Unwrap the folder error, so that an unreadable run exits as a usage error.
                    RenderError::Folder(error) => anyhow::Error::from(error),
                    other => other.into(),
                })?;
                print(&page.display().to_string());
            }
            (_, Some(_), _) => {
                return Err(Usage::new("--format takes one run; several are drawn as one page").into());
            }
            (several, None, out) => {
                let read =
                    |folder: &RunFolder| Ok::<_, FolderError>((folder.record()?, folder.histograms()?));
                let runs = several.iter().map(read).collect::<Result<Vec<_>, _>>()?;
                let runs: Vec<_> = runs.iter().map(|(run, histograms)| (run, histograms)).collect();
                let out = out.unwrap_or_else(|| PathBuf::from("comparison.html"));
                std::fs::write(&out, render::html_runs(&runs)?)
                    .with_context(|| format!("cannot write {}", out.display()))?;
                print(&out.display().to_string());
            }
        }
        Ok(if gates_passed { Exit::Done } else { Exit::Gate })
    }
}

fn exported(folder: &RunFolder, format: Format) -> anyhow::Result<String> {
    let (run, histograms) = (folder.record()?, folder.histograms()?);
    Ok(match format {
        Format::Html => render::html_with_stages(folder, &run, &histograms)?,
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
    if let Some(out) = out {
        std::fs::write(out, &text).with_context(|| format!("cannot write {}", out.display()))?;
    }
    print(&out.map_or(text, |out| out.display().to_string()));
    Ok(Exit::Done)
}

/// Writes `SUBJECT/PHASE/KIND.hgrm` below `out`, because HdrHistogram's plotter needs one distribution per file.
fn write_distributions(folder: &RunFolder, out: &Path) -> anyhow::Result<()> {
    // Subject names come from the user, so sanitize them against path traversal.
    let plain = |name: &str| name.replace(|c: char| !(c.is_alphanumeric() || "-_.".contains(c)), "-");
    for (name, text) in export::hgrm_files(&folder.histograms()?) {
        let parts: Vec<String> = name.split('/').map(plain).map(|part| part.replace("..", "-")).collect();
        let path = out.join(format!("{}.hgrm", parts.join("/")));
        let written =
            std::fs::create_dir_all(path.parent().unwrap_or(out)).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("cannot write {}", path.display()))?;
        print(&path.display().to_string());
    }
    Ok(())
}

/// Checks a run against the gates and stores the results in its record. Returns whether all passed.
fn judge(gates: &Gates, folder: &RunFolder) -> anyhow::Result<bool> {
    if gates.is_empty() {
        return Ok(true);
    }
    let mut run = folder.record()?;
    let results = gates.judge(&mut run).map_err(|e| Usage::new(e.to_string()))?;
    for result in &results {
        say(&result.to_string());
    }
    if let Some(baseline) = &gates.baseline
        && let Some(difference) = Run::decode(&run).pacing_difference(&Run::decode(baseline))
    {
        say(&difference);
    }
    folder.write_concluded_record(&run)?;
    let failed: IndexSet<_> =
        results.iter().filter(|result| !result.holds).map(|result| &result.gate).collect();
    if !failed.is_empty() {
        let flags: String = failed.iter().map(|gate| format!(" --forget-gate {}", quoted(gate))).collect();
        let path = quoted(&folder.path().display().to_string());
        say(&format!(
            "The run now counts as failed, also in `runs`. To undo that: queuebench report {path}{flags}"
        ));
    }
    if failed.is_empty() && run.verdicts.delivery != Some(queuebench_model::DeliveryVerdict::Kept) {
        say(&format!(
            "The exit code is that of these gates alone. The run's own answer: {}",
            answer(&run).headline
        ));
    }
    Ok(failed.is_empty())
}

/// Removes the results of these gates from a run's record, and gives it the verdict of the others.
fn forget(gates: &[String], folder: &RunFolder) -> anyhow::Result<()> {
    if gates.is_empty() {
        return Ok(());
    }
    let mut run = folder.record()?;
    let stored: IndexSet<String> = run.gates.iter().map(|result| result.gate.clone()).collect();
    let had_baseline = stored.iter().any(|gate| needs_baseline(gate));
    for gate in gates.iter().map(|gate| gate.trim()) {
        if !stored.contains(gate) {
            let known: Vec<_> = stored.iter().map(|gate| quoted(gate)).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(Usage::new(format!(
                "--forget-gate: the run has no gate {}; it has {known}",
                quoted(gate)
            ))
            .into());
        }
        run.gates.retain(|result| result.gate != gate);
    }
    if had_baseline && !run.gates.iter().any(|result| needs_baseline(&result.gate)) {
        run.warnings.retain(|warning| warning.code != WarningCode::PacedOtherwise.as_str());
    }
    run.judge_with(queuebench_reports::conclusion::follow_gates);
    let verdict = if run.gates.iter().all(|result| result.holds) { "passed" } else { "failed" };
    run.verdicts.gate = (!run.gates.is_empty()).then(|| verdict.to_owned());
    folder.write_concluded_record(&run)?;
    Ok(())
}
