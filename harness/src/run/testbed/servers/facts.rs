//! Writes into the record what the machine did to the servers: where their data lay, and which did not start as asked.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_harness::profile::RunnerFiles;
use queuebench_harness::subject::Backend;
use queuebench_model::{Durability, Provisioner};
use queuebench_os::LinuxOnly;
use queuebench_reports::run::{Run, Warning, WarningCode};
use queuebench_testcontainers::Storage;

const LACKS_TOOL: &str = "skipped for lack of a tool: micromamba alone is enough";

/// What has been learnt while servers were started.
#[derive(Default)]
pub(super) struct Facts {
    data: Option<Data>,
    /// The subjects whose servers keep their data here.
    pub(super) with_data: BTreeSet<String>,
    /// Each subject whose container failed, with the failure.
    pub(super) replaced: BTreeMap<String, String>,
    /// Each subject whose server did not start, with that server's log if it wrote one.
    pub(super) failed: BTreeMap<String, Option<PathBuf>>,
    /// Those of them for which this machine lacks a tool.
    pub(super) without_tool: BTreeSet<String>,
}

struct Data {
    folder: PathBuf,
    storage: Option<Storage>,
    flush: Option<Duration>,
}

impl Facts {
    /// Notes that a subject's servers keep their data in `folder`. Call it before they start: the first call measures the disk.
    pub(super) async fn note_data_folder(&mut self, subject: &str, folder: PathBuf) {
        self.with_data.insert(subject.to_owned());
        if self.data.is_some() {
            return;
        }
        let measuring = tokio::task::spawn_blocking(move || {
            let storage = Storage::holding(&folder);
            let flush = Storage::flush_time(&folder).ok();
            Data { folder, storage, flush }
        });
        self.data = measuring.await.ok();
    }

    /// Writes the facts and their warnings into a record. Calling it again adds no duplicates. `run_log` is the path of
    /// the run's log, which has the reason for every skipped subject.
    pub(super) fn annotate(&self, run: &mut Run, run_log: &Path) {
        self.describe_data(run);
        let mut warnings = Vec::new();
        warnings.extend(self.data_in_memory());
        for (subject, failure) in &self.replaced {
            let text = format!("{subject} ran as a native server, because its container failed: {failure}");
            warnings.push(Warning::new(WarningCode::ContainerFailed, Some(subject), text));
        }
        let (without_tool, others): (Vec<&str>, Vec<&str>) = run
            .skipped
            .iter()
            .map(|skipped| skipped.subject.as_str())
            .partition(|subject| self.without_tool.contains(*subject));
        warnings.extend(lack_of_tool(&without_tool));
        for subject in others {
            warnings.extend(self.pointer_to_log(subject, &run.command, run_log));
        }
        // The list of subjects without a tool may have grown since the last call.
        run.warnings.retain(|known| !known.text.contains(LACKS_TOOL));
        for warning in warnings {
            if !run.warnings.contains(&warning) {
                run.warnings.push(warning);
            }
        }
    }

    /// Returns a warning that names the log with the reason why a subject was skipped. Returns `None` if no server of
    /// the subject failed and the user's `command` line does not name the subject either.
    fn pointer_to_log(&self, subject: &str, command: &str, run_log: &Path) -> Option<Warning> {
        let is_named = command.split([' ', ',', '=', '\'']).any(|word| word.eq_ignore_ascii_case(subject));
        let log = match self.failed.get(subject) {
            Some(Some(server_log)) => server_log,
            Some(None) => run_log,
            None if is_named => run_log,
            None => return None,
        };
        let text = format!("{subject} was skipped: see {}", final_path(log).display());
        Some(Warning::new(WarningCode::Skipped, Some(subject), text))
    }

    /// Records the file system under the servers' data, and how long a flush takes there. It also lowers the recorded
    /// durability of each subject whose flushes may not reach a disk.
    fn describe_data(&self, run: &mut Run) {
        // Without a server of ours, this machine's disk says nothing.
        run.environment.data_filesystem = None;
        let Some(Data { storage, flush, .. }) = &self.data else { return };
        run.environment.data_filesystem = storage.as_ref().map(|storage| storage.filesystem.clone());
        let is_in_memory = storage.as_ref().is_some_and(|storage| storage.is_memory);
        for subject in run.subjects.iter_mut().filter(|subject| self.with_data.contains(&subject.name)) {
            if let Some(flush) = flush {
                // To a tenth of a microsecond.
                subject.flush_time_us = Some((flush.as_secs_f64() * 1e7).round() / 10.0);
            }
            if is_in_memory {
                // A flush to a file system in memory survives no power loss, so the record must not claim that.
                subject.withdraw_flushing();
            }
            // Outside Linux, where `require` below fails, a broker's flush may not reach the disk. A run refuses to ask
            // for `power-loss` there, but RabbitMQ claims it unasked.
            let has_broker =
                subject.backend.parse().is_ok_and(|it: Backend| !it.is_store() && it != Backend::Cluster);
            if has_broker
                && subject.provisioner == Provisioner::Native
                && subject.durability == Durability::PowerLoss
                && LinuxOnly::PowerLossOfProcesses.require().is_err()
            {
                subject.durability = Durability::ProcessCrash;
            }
        }
    }

    /// Warns if the servers' data is on a file system in memory.
    fn data_in_memory(&self) -> Option<Warning> {
        let data = self.data.as_ref()?;
        let memory = data.storage.as_ref().filter(|storage| storage.is_memory)?;
        let text = format!(
            "The servers kept their data in memory ({} at {}). A flush costs nothing there, and saves nothing from a \
             power cut. `--data-dir` chooses a folder on a disk.",
            memory.filesystem,
            data.folder.display()
        );
        Some(Warning::new(WarningCode::DataInMemory, None, text))
    }
}

/// One warning for all subjects that were skipped because this machine lacks a tool.
fn lack_of_tool(subjects: &[&str]) -> Option<Warning> {
    match subjects {
        [] => None,
        [only] => Some(Warning::new(WarningCode::Skipped, Some(only), format!("{only} was {LACKS_TOOL}"))),
        _ => Some(Warning::new(
            WarningCode::Skipped,
            None,
            format!("{} were {LACKS_TOOL}", subjects.join(", ")),
        )),
    }
}

/// Marks each measured subject that has shared a server with others. `users` has the names of each server's subjects.
pub(super) fn mark_shared_servers(run: &mut Run, users: &[&BTreeSet<String>]) {
    for subject in run.subjects.iter_mut().filter(|subject| !subject.trials.is_empty()) {
        let mut others = BTreeSet::new();
        for of_server in users.iter().filter(|of_server| of_server.contains(&subject.name)) {
            others.extend(of_server.iter().cloned());
        }
        others.remove(&subject.name);
        if others.is_empty() {
            continue;
        }
        subject.shares_server_with = others.into_iter().collect();
        // It replaces the warning of an earlier call, which may have named fewer subjects.
        let warning = Warning::of_shared_server(subject);
        run.warnings
            .retain(|known| !(known.is(WarningCode::MemoryShared) && known.subject == warning.subject));
        run.warnings.push(warning);
    }
}

/// Returns the path that a file in the run's folder will have once the run has ended and the folder has its final name.
pub(super) fn final_path(path: &Path) -> PathBuf {
    // If this process runs for a queuebench on another machine, the folder is copied there. The path then begins with
    // the folder's name, since the directories above it differ.
    let folder_moves = RunnerFiles::of_process().is_some();
    let parts = path.iter().skip_while(|part| folder_moves && final_name(part).is_none());
    parts.map(|part| final_name(part).map_or(part, AsRef::as_ref)).collect()
}

/// Returns `NAME` if this component of a path is `.NAME.partial`, the folder of an unfinished run.
fn final_name(part: &OsStr) -> Option<&str> {
    part.to_str()?.strip_prefix('.')?.strip_suffix(".partial")
}
