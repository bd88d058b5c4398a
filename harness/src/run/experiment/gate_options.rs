//! `--gate` and `--baseline`, for both new and stored runs.

use std::path::{Path, PathBuf};

use queuebench_reports::folder::{RECORD_FILE, RunFolder};
use queuebench_reports::gate::Gate;
use queuebench_reports::sweep::POINTS_FOLDER;

use super::{Gates, Usage, quoted};
use crate::profile::RunnerFiles;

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
        let gates = of_profile
            .iter()
            .chain(&self.gates)
            .map(|text| text.parse::<Gate>())
            .map(|gate| gate.map(|gate| gate.with_any_baseline(self.any_baseline).with_strict(self.strict)))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|e| Usage::new(e.to_string()))?;
        if self.strict && gates.is_empty() {
            let advice = "--strict applies to the gates of this command, and it has none; add one like \
                          --gate 'p95 <= 1.1x baseline'";
            return Err(Usage::new(advice).into());
        }
        let open = |path: &PathBuf| {
            if RunFolder::open(path).is_ok_and(|folder| queuebench_reports::sweep::is_sweep(&folder)) {
                return Err(Usage::naming(|names| needs_a_point(names.baseline, path).to_string()));
            }
            let record = RunFolder::open(&RunnerFiles::locate(path)).and_then(|folder| folder.record());
            record.map_err(|e| Usage::naming(|names| format!("{}: {e}", names.baseline)))
        };
        let baseline = self.baseline.as_ref().map(open).transpose()?;
        let gates = Gates { gates, baseline };
        Usage::check(|names| {
            let gate = gates.lacking_baseline()?;
            Some(format!("gate \"{gate}\" compares with a baseline; give one with {} RUN", names.baseline))
        })?;
        Ok(gates)
    }

    /// The files that [`read`](Self::read) needs.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        match &self.baseline {
            Some(folder) if folder.is_dir() => vec![folder.join(RECORD_FILE)],
            Some(file) => vec![file.clone(), file.with_file_name(RECORD_FILE)],
            None => Vec::new(),
        }
    }

    /// What can be judged where the baseline is not at hand.
    pub(super) fn without_baseline(&self) -> Self {
        let gates = Vec::from_iter(self.gates.iter().filter(|gate| !needs_baseline(gate)).cloned());
        Self { strict: self.strict && !gates.is_empty(), gates, ..Self::default() }
    }

    /// Formats these options for the command that repeats the run.
    pub(crate) fn words(&self) -> String {
        let mut words = String::new();
        for gate in &self.gates {
            words.push_str(&format!(" --gate {}", quoted(gate)));
        }
        if let Some(baseline) = &self.baseline {
            words.push_str(&format!(" --baseline {}", quoted(&baseline.display().to_string())));
        }
        if self.any_baseline {
            words.push_str(" --any-baseline");
        }
        if self.strict {
            words.push_str(" --strict");
        }
        words
    }
}

pub(crate) fn needs_baseline(gate: &str) -> bool {
    gate.parse::<Gate>().is_ok_and(|gate| gate.needs_baseline())
}

pub(crate) fn needs_a_point(what: &str, sweep: &Path) -> Usage {
    let path = sweep.display();
    Usage::new(format!(
        "{path} is a sweep, and {what} takes one of its points, like {path}/{POINTS_FOLDER}/1"
    ))
}
