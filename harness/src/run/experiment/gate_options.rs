//! `--gate` and `--baseline`, for both new and stored runs.

use std::path::{Path, PathBuf};

use queuebench_harness::profile::RunnerFiles;
use queuebench_reports::folder::{RECORD_FILE, RunFolder};
use queuebench_reports::gate::Gate;
use queuebench_reports::record::Run;
use queuebench_reports::sweep::{POINTS_FOLDER, is_sweep};

use super::gates::Gates;
use super::usage::Usage;

/// Conditions on a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct GateOptions {
    pub(crate) gates: Vec<String>,
    pub(crate) baseline: Option<PathBuf>,
    pub(crate) any_baseline: bool,
    pub(crate) strict: bool,
}

impl GateOptions {
    /// Parses the gates of the profile and of the command line, and reads the baseline.
    ///
    /// # Errors
    /// A usage error if an expression is invalid, if a gate needs a baseline and none is given, or if the baseline
    /// cannot be read.
    pub(crate) fn read(&self, of_profile: &[String]) -> anyhow::Result<Gates> {
        let mut gates = Vec::new();
        for text in of_profile.iter().chain(&self.gates) {
            let gate = text.parse::<Gate>().map_err(|error| Usage::new(error.to_string()))?;
            gates.push(gate.with_any_baseline(self.any_baseline).with_strict(self.strict));
        }
        if self.strict && gates.is_empty() {
            let advice = "--strict applies to the gates of this command, and it has none; add one like \
                          --gate 'p95 <= 1.1x baseline'";
            return Err(Usage::new(advice).into());
        }
        let mut gates = Gates { gates, baseline: None };
        if let Some(path) = &self.baseline {
            gates.baseline = Some(read_baseline(path, &gates.further_quantiles())?);
        }
        if let Some(gate) = gates.lacking_baseline() {
            let usage = Usage::naming(|names| {
                format!("gate \"{gate}\" compares with a baseline; give one with {} RUN", names.baseline)
            });
            return Err(usage.into());
        }
        Ok(gates)
    }

    /// Returns the files of the baseline that `read` needs, so that `--on` can send them to another machine.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        match &self.baseline {
            Some(folder) if folder.is_dir() => vec![folder.join(RECORD_FILE)],
            Some(file) => vec![file.clone(), file.with_file_name(RECORD_FILE)],
            None => Vec::new(),
        }
    }
}

/// Reads the record of the run at `path`. Refuses a sweep, since only one of its points can be a baseline.
fn read_baseline(path: &Path, quantiles: &[f64]) -> Result<Run, Usage> {
    if RunFolder::open(path).is_ok_and(|folder| is_sweep(&folder)) {
        return Err(Usage::naming(|names| needs_a_point(names.baseline, path).to_string()));
    }
    let record = RunFolder::open(&RunnerFiles::locate(path))
        .and_then(|folder| folder.record_with_quantiles(quantiles));
    record.map_err(|error| Usage::naming(|names| format!("{}: {error}", names.baseline)))
}

pub(crate) fn needs_baseline(gate: &str) -> bool {
    gate.parse::<Gate>().is_ok_and(|gate| gate.needs_baseline())
}

/// Makes the error for the folder of a `sweep` that was given to `what`, a flag that takes a single run.
pub(crate) fn needs_a_point(what: &str, sweep: &Path) -> Usage {
    let path = sweep.display();
    Usage::new(format!(
        "{path} is a sweep or has several workloads, and {what} takes one of its points, like {path}/{POINTS_FOLDER}/1"
    ))
}
