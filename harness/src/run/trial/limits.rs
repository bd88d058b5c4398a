//! Finds out whether a trial ran into a limit of the machine or of a server's settings. Such a limit must not be taken
//! for a defect of the subject, and a limit of the machine must not be taken for one of the server.

use std::fmt;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_model::{Fact, ServerLimit, Trial};
use queuebench_testcontainers::{LimitEvidence, ReachedLimit, Running};
use rustix::process::{Resource, getrlimit};

use super::shards::{Finished, StoppedAtLimit};

/// How much is read of what a server logged during a trial. The cause comes before the errors that it leads to.
const LOG_BYTES: u64 = 4 << 20;
const LOG_INTERVAL: Duration = Duration::from_millis(500);
/// Servers stop writing before the last byte.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// In the words of the C library, Erlang and NATS.
const SIGNS_OF_FULL_DISK: [&str; 4] =
    ["no space left on device", "disk quota exceeded", "enospc", "jetstream out of file"];
const SIGNS_OF_FILE_LIMIT: [&str; 3] = ["too many open files", "emfile", "out of file descriptors"];

#[derive(Debug)]
pub(crate) enum Limit {
    OpenFiles,
    FullDisk(PathBuf),
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OpenFiles => {
                let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
                write!(
                    f,
                    "this machine's limit of open files was reached (`ulimit -Hn` is {limit}; raise it, or use fewer clients)"
                )
            }
            Self::FullDisk(folder) => {
                write!(
                    f,
                    "this machine's disk was full at {} (`--data-dir` chooses another)",
                    folder.display()
                )
            }
        }
    }
}

/// Watches a subject's servers from before a trial until after it. A server that we did not start has no log here, so
/// only the errors that it gives its clients show its limits.
pub(crate) struct LimitWatch<'a> {
    servers: Vec<Watched<'a>>,
    /// `None` if no server keeps data here, or if faults fill the disk on purpose.
    data: Option<PathBuf>,
}

struct Watched<'a> {
    server: &'a Running,
    log: Option<&'a Path>,
    /// The log's length before the trial.
    from: u64,
    /// The server's counters before the trial, if they are watched.
    counters: Vec<(String, u64)>,
}

impl<'a> LimitWatch<'a> {
    /// Notes how long the servers' logs are, so that only what they log from now on counts. `data` is the folder whose
    /// disk is watched for running full; with `None`, no disk is.
    pub(crate) fn start(servers: impl Iterator<Item = &'a Running>, data: Option<PathBuf>) -> Self {
        let mut watched = Vec::new();
        for server in servers {
            let log = server.log_path();
            watched.push(Watched { server, log, from: log.map_or(0, length_of), counters: Vec::new() });
        }
        Self { servers: watched, data }
    }

    /// Also notes the servers' counters of events that they do not log, such as evictions, to compare after the trial.
    pub(crate) async fn with_counters(mut self) -> Self {
        // A server without a log is not ours, and its counters also count what others do.
        for watched in self.servers.iter_mut().filter(|watched| watched.log.is_some()) {
            watched.counters = watched.server.limit_counters().await;
        }
        self
    }

    /// Adds any limit that was reached to the trial's outcome: to the record of a finished trial, or as the cause in
    /// front of a failed trial's error.
    pub(crate) async fn explain(self, finished: anyhow::Result<Finished>) -> anyhow::Result<Finished> {
        match finished {
            Ok(mut finished) => {
                self.record_limits(&mut finished).await;
                Ok(finished)
            }
            Err(failure) => Err(self.explain_failure(failure).await),
        }
    }

    /// Records the limits that the servers and the machine have reached, with the facts that the verdict on the trial
    /// must take into account.
    async fn record_limits(&self, finished: &mut Finished) {
        let trial = &mut finished.result.trial;
        let evidence = LimitEvidence {
            said: errors_of(trial),
            reported: finished.result.server_settings.clone(),
            had_fault: !trial.faults.is_empty(),
        };
        for limit in self.limits_of_servers(&evidence).await {
            if limit.drops_messages {
                trial.add_fact(Fact::DroppedAtLimit);
            }
            trial.add_server_limit(ServerLimit {
                what: limit.what.to_owned(),
                setting: Some(limit.setting),
                log_lines: limit.lines,
            });
        }
        if let Some(limit) = self.limit_of_machine() {
            finished.warnings.push(format!("{limit}, so the figures are not those of the system"));
            trial.add_fact(Fact::MachineLimit(limit.to_string()));
        }
    }

    /// Puts a limit that was reached in front of a trial's failure, as its cause. A limit of the machine is preferred
    /// to one of a server. Returns the failure unchanged if it already names a limit, or if none was reached.
    async fn explain_failure(&self, failure: anyhow::Error) -> anyhow::Error {
        if failure.is::<Limit>() || failure.is::<StoppedAtLimit>() {
            return failure;
        }
        if let Some(limit) = self.limit_of_machine() {
            return failure.context(limit);
        }
        // A shard is another process, of whose failure only the standard error arrives here.
        let output = format!("{failure:#}");
        if output.contains("Too many open files (os error") {
            return failure.context(Limit::OpenFiles);
        }
        // A failed trial has no record that tells whether a fault was injected, so one is assumed.
        let evidence = LimitEvidence { said: output, had_fault: true, ..LimitEvidence::default() };
        match self.limits_of_servers(&evidence).await.first() {
            Some(limit) => failure.context(format!("the server reached {} ({})", limit.what, limit.setting)),
            None => failure,
        }
    }

    /// Returns when a server logs that its disk is full, and never if no data folder is watched. The logs tell more
    /// than the disk's free bytes: a user's quota does not show in those, and NATS and RabbitMQ keep reserves of their
    /// own.
    pub(crate) async fn until_disk_is_full(mut self) -> Limit {
        let Some(folder) = self.data else { return std::future::pending().await };
        loop {
            tokio::time::sleep(LOG_INTERVAL).await;
            for watched in &mut self.servers {
                let length = watched.log.map_or(0, length_of);
                if watched.logs_full_disk() {
                    return Limit::FullDisk(folder);
                }
                // The next turn reads only what is new.
                watched.from = length;
            }
        }
    }

    /// Returns the limit of the machine that the servers have met, if any: a full disk or too many open files.
    fn limit_of_machine(&self) -> Option<Limit> {
        if let Some(folder) = &self.data
            && (self.servers.iter().any(Watched::logs_full_disk) || is_disk_full(folder))
        {
            return Some(Limit::FullDisk(folder.clone()));
        }
        if self.servers.iter().any(|watched| shows(&watched.logged(), &SIGNS_OF_FILE_LIMIT)) {
            return Some(Limit::OpenFiles);
        }
        None
    }

    /// Returns the limits of their own settings that the servers have reached. Each is listed once, however many
    /// replicas reached it. The evidence is each server's log and counters, and `of_clients`: what the servers told
    /// their clients.
    async fn limits_of_servers(&self, of_clients: &LimitEvidence) -> Vec<ReachedLimit> {
        let mut reached: Vec<ReachedLimit> = Vec::new();
        for watched in &self.servers {
            let mut said = watched.earlier_alarms();
            said.extend([watched.logged(), of_clients.said.clone(), watched.grown_counters().await]);
            let evidence = LimitEvidence { said: said.join("\n"), ..of_clients.clone() };
            for limit in watched.server.limits_in(&evidence) {
                let is_known =
                    reached.iter().any(|known| known.what == limit.what && known.setting == limit.setting);
                // A full disk is a limit of the machine, which `limit_of_machine` reports.
                if !limit.is_full_disk && !is_known {
                    reached.push(limit);
                }
            }
        }
        reached
    }
}

impl Watched<'_> {
    /// What the server has logged since the trial began.
    fn logged(&self) -> String {
        self.log.and_then(|log| read_from(log, self.from, LOG_BYTES).ok()).unwrap_or_default()
    }

    /// Returns the log lines that raised alarms which were still active when the trial began. A server logs an alarm
    /// only once, so the trial's own part of the log would not show them.
    fn earlier_alarms(&self) -> Vec<String> {
        self.server.standing_alarms(&|| self.logged_earlier())
    }

    /// The end of what the server had logged before the trial.
    fn logged_earlier(&self) -> String {
        let length = self.from.min(LOG_BYTES);
        self.log.and_then(|log| read_from(log, self.from - length, length).ok()).unwrap_or_default()
    }

    fn logs_full_disk(&self) -> bool {
        let evidence = LimitEvidence { said: self.logged(), ..LimitEvidence::default() };
        shows(&evidence.said, &SIGNS_OF_FULL_DISK)
            || self.server.limits_in(&evidence).iter().any(|limit| limit.is_full_disk)
    }

    /// A line for each counter that grew in the trial, like `evicted_keys grew by 2`.
    async fn grown_counters(&self) -> String {
        if self.counters.is_empty() {
            return String::new();
        }
        let mut lines = Vec::new();
        for (name, now) in self.server.limit_counters().await {
            let before =
                self.counters.iter().find(|(known, _)| *known == name).map_or(0, |(_, count)| *count);
            if now > before {
                lines.push(format!("{name} grew by {}", now - before));
            }
        }
        lines.join("\n")
    }
}

/// Returns the reasons for which the trial's messages were rejected and its clients' most frequent error, a line each.
fn errors_of(trial: &Trial) -> String {
    let mut lines: Vec<_> = trial.rejections.iter().map(|(reason, _)| reason.to_owned()).collect();
    lines.extend(trial.client_errors.clone().map(|(_, error)| error));
    lines.join("\n")
}

/// Whether the disk under `folder` has hardly any free bytes left; false if the system does not tell.
fn is_disk_full(folder: &Path) -> bool {
    let Ok(disk) = rustix::fs::statvfs(folder) else { return false };
    // A file system without a size has no blocks at all.
    disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN
}

/// Whether the text has one of these `signs`, in any case of letters.
fn shows(logged: &str, signs: &[&str]) -> bool {
    let logged = logged.to_ascii_lowercase();
    signs.iter().any(|sign| logged.contains(sign))
}

fn length_of(log: &Path) -> u64 {
    log.metadata().map_or(0, |file| file.len())
}

/// Reads at most `most` bytes of a log, from the offset `from` on.
fn read_from(log: &Path, from: u64, most: u64) -> std::io::Result<String> {
    let mut file = File::open(log)?;
    let length = file.metadata()?.len();
    // A log that has grown too long is cut in the middle, so `from` may lie past its end. The new lines are then its
    // last ones.
    let start = if from > length { length.saturating_sub(LOG_BYTES) } else { from };
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(most).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
