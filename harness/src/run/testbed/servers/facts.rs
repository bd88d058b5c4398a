//! Writes into the record what the machine did to the servers: where their data lay, and which did not start as asked.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_model::{Durability, Provisioner};
use queuebench_os::LinuxOnly;
use queuebench_reports::run::{Run, Warning, WarningCode};
use queuebench_testcontainers::Storage;

use crate::profile::RunnerFiles;
use crate::subject::Backend;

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
    /// Call it before the subject's servers start: the first call measures the disk.
    pub(super) async fn keeps_data(&mut self, subject: &str, folder: PathBuf) {
        self.with_data.insert(subject.to_owned());
        if self.data.is_none() {
            let measure =
                || Data { storage: Storage::of(&folder), flush: Storage::flush_time(&folder).ok(), folder };
            self.data = tokio::task::spawn_blocking(measure).await.ok();
        }
    }

    /// A second call adds nothing twice. `run_log` has the reason for every skipped subject.
    pub(super) fn annotate(&self, run: &mut Run, run_log: &Path) {
        let mut warnings = Vec::from_iter(self.describe_data(run));
        for (subject, failure) in &self.replaced {
            let text = format!("{subject} ran as a native server, because its container failed: {failure}");
            warnings.push(Warning::new(WarningCode::ContainerFailed, Some(subject), text));
        }
        let skipped = run.skipped.iter().map(|skipped| &skipped.subject);
        let (without_tool, others): (Vec<_>, Vec<_>) =
            skipped.partition(|subject| self.without_tool.contains(*subject));
        if let [first, rest @ ..] = &without_tool[..] {
            let names = without_tool.iter().map(|subject| subject.as_str()).collect::<Vec<_>>().join(", ");
            let (verb, subject) =
                if rest.is_empty() { ("was", Some(first.as_str())) } else { ("were", None) };
            let text = format!("{names} {verb} {LACKS_TOOL}");
            warnings.push(Warning::new(WarningCode::Skipped, subject, text));
        }
        for subject in others {
            let failed = self.failed.get(subject);
            let is_named =
                run.command.split([' ', ',', '=', '\'']).any(|word| word.eq_ignore_ascii_case(subject));
            if failed.is_some() || is_named {
                let log = failed.and_then(Option::as_deref).unwrap_or(run_log);
                warnings.push(Warning::new(
                    WarningCode::Skipped,
                    Some(subject),
                    format!("{subject} was skipped: see {}", finished(log).display()),
                ));
            }
        }
        // The list of subjects without a tool may have grown since the last call.
        run.warnings.retain(|known| !known.text.contains(LACKS_TOOL));
        for warning in warnings {
            if !run.warnings.contains(&warning) {
                run.warnings.push(warning);
            }
        }
    }

    fn describe_data(&self, run: &mut Run) -> Option<Warning> {
        // Without a server of ours, this machine's disk says nothing.
        run.environment.data_filesystem = None;
        let Data { folder, storage, flush } = self.data.as_ref()?;
        run.environment.data_filesystem = storage.as_ref().map(|storage| storage.filesystem.clone());
        let memory = storage.as_ref().filter(|storage| storage.is_memory);
        for subject in run.subjects.iter_mut().filter(|subject| self.with_data.contains(&subject.name)) {
            if let Some(flush) = flush {
                subject.flush_time_us = Some((flush.as_secs_f64() * 1e7).round() / 10.0);
            }
            if memory.is_some() {
                subject.withdraw_flushing();
            }
            // RabbitMQ has the class unasked, so no refusal has kept it from this system.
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
        let text = format!(
            "The servers kept their data in memory ({} at {}). A flush costs nothing there, and saves nothing from a \
             power cut. `--data-dir` chooses a folder on a disk.",
            memory?.filesystem,
            folder.display()
        );
        Some(Warning::new(WarningCode::DataInMemory, None, text))
    }
}

/// Marks each measured subject that is among the `users` of a server together with others.
pub(super) fn name_shared(run: &mut Run, users: &[&BTreeSet<String>]) {
    for subject in run.subjects.iter_mut().filter(|subject| !subject.trials.is_empty()) {
        let together = users.iter().copied().filter(|names| names.contains(&subject.name)).flatten();
        let others: BTreeSet<_> = together.map(String::as_str).filter(|name| *name != subject.name).collect();
        if !others.is_empty() {
            subject.shares_server_with = others.into_iter().map(str::to_owned).collect();
            let warning = Warning::of_shared_server(subject);
            run.warnings
                .retain(|known| !known.is(WarningCode::MemoryShared) || known.subject != warning.subject);
            run.warnings.push(warning);
        }
    }
}

/// Where a file of the run's folder is once the run has ended. A runner keeps that folder elsewhere, so its paths begin there.
pub(super) fn finished(path: &Path) -> PathBuf {
    fn final_name(part: &OsStr) -> Option<&str> {
        part.to_str()?.strip_prefix('.')?.strip_suffix(".partial")
    }
    let moves = RunnerFiles::of_process().is_some();
    let parts = path.iter().skip_while(|part| moves && final_name(part).is_none());
    parts.map(|part| final_name(part).map_or(part, AsRef::as_ref)).collect()
}
