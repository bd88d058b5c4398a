//! Finds out whether a trial ran into a limit of the machine or of a server's settings. Neither must pass for a fault of
//! the subject, nor one for the other.

use std::fmt;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_reports::record::{Outcome, ServerLimit, Trial};
use queuebench_testcontainers::{ReachedLimit, Running};
use rustix::process::{Resource, getrlimit};

use super::shards::Finished;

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
                write!(f, "this machine's limit of open files was reached (`ulimit -Hn` is {limit})")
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

/// Watches the servers that we started, from before a trial until after it.
pub(crate) struct LimitWatch<'a> {
    servers: Vec<Watched<'a>>,
    /// `None` if no server keeps data here, or if faults fill the disk on purpose.
    data: Option<PathBuf>,
}

struct Watched<'a> {
    server: &'a Running,
    log: &'a Path,
    /// The log's length before the trial.
    from: u64,
    /// The server's counters before the trial, if they are watched.
    counters: Vec<(String, u64)>,
}

impl<'a> LimitWatch<'a> {
    pub(crate) fn start(servers: impl Iterator<Item = &'a Running>, data: Option<PathBuf>) -> Self {
        let watched = |server: &'a Running| {
            let log = server.log_path()?;
            Some(Watched { server, log, from: length_of(log), counters: Vec::new() })
        };
        Self { servers: servers.filter_map(watched).collect(), data }
    }

    /// Also watches what the servers count and do not log.
    pub(crate) async fn with_counters(mut self) -> Self {
        for watched in &mut self.servers {
            watched.counters = watched.server.limit_counters().await;
        }
        self
    }

    /// Names a limit that was reached: in the record, and as the cause of a trial that failed or is not verified.
    pub(crate) async fn explain(self, finished: anyhow::Result<Finished>) -> anyhow::Result<Finished> {
        let mut finished = match finished {
            Ok(finished) => finished,
            Err(failure) if failure.is::<Limit>() => return Err(failure),
            Err(failure) => {
                let text = format!("{failure:#}");
                let is_ours = text.contains("Too many open files (os error");
                if let Some(limit) = self.of_machine().or(is_ours.then_some(Limit::OpenFiles)) {
                    return Err(failure.context(limit));
                }
                return Err(match self.of_servers(&text).await.first() {
                    Some(limit) => {
                        failure.context(format!("the server reached {} ({})", limit.what, limit.setting))
                    }
                    None => failure,
                });
            }
        };
        if finished.usage.lacks_io() {
            let text =
                "the server's disk and network bytes are unknown: this user may not read them from /proc";
            finished.warnings.push(text.to_owned());
        }
        let trial = &mut finished.result.record.trial;
        for limit in self.of_servers(&errors_of(trial)).await {
            // A server that drops what it is told to breaks no promise. But beside a fault, nobody knows what took which.
            if limit.drops_messages && trial.faults.is_empty() {
                crate::ledger::allow_loss(&mut trial.delivery);
            }
            let what = limit.what.to_owned();
            trial.add_server_limit(ServerLimit {
                what,
                setting: Some(limit.setting),
                log_lines: limit.lines,
            });
        }
        if let Some(limit) = self.of_machine() {
            finished.warnings.push(format!("{limit}, so the figures are not those of the subject"));
            if matches!(trial.outcome(), Outcome::NotVerified(_))
                || trial.delivery.acknowledged < trial.delivery.attempted
            {
                trial.set_not_verified(limit.to_string());
            }
        }
        Ok(finished)
    }

    /// Returns when a server logs that its disk is full. A user's quota does not show in the free bytes, and NATS and
    /// RabbitMQ keep reserves of their own.
    pub(crate) async fn until_disk_is_full(mut self) -> Limit {
        let Some(folder) = self.data else { return std::future::pending().await };
        loop {
            tokio::time::sleep(LOG_INTERVAL).await;
            for watched in &mut self.servers {
                let length = length_of(watched.log);
                if watched.logs_full_disk() {
                    return Limit::FullDisk(folder);
                }
                watched.from = length;
            }
        }
    }

    fn of_machine(&self) -> Option<Limit> {
        let is_full = |folder: &PathBuf| {
            // A file system without a size has no blocks at all.
            rustix::fs::statvfs(folder)
                .is_ok_and(|it| it.f_blocks > 0 && it.f_bavail.saturating_mul(it.f_frsize) < FREE_BYTES_MIN)
        };
        let full = self
            .data
            .clone()
            .filter(|folder| self.servers.iter().any(Watched::logs_full_disk) || is_full(folder));
        let lacks_files =
            || self.servers.iter().any(|watched| shows(&watched.logged(), &SIGNS_OF_FILE_LIMIT));
        full.map(Limit::FullDisk).or_else(|| lacks_files().then_some(Limit::OpenFiles))
    }

    /// Each limit once, however many replicas reached it. `errors` has what the servers answered to clients.
    async fn of_servers(&self, errors: &str) -> Vec<ReachedLimit> {
        let mut reached: Vec<ReachedLimit> = Vec::new();
        for watched in &self.servers {
            let said = format!("{}\n{errors}\n{}", watched.logged(), watched.grown_counters().await);
            for limit in watched.server.limits_in(&said) {
                let is_known =
                    reached.iter().any(|known| known.what == limit.what && known.setting == limit.setting);
                if !limit.is_full_disk && !is_known {
                    reached.push(limit);
                }
            }
        }
        reached
    }
}

impl Watched<'_> {
    fn logged(&self) -> String {
        read_from(self.log, self.from).unwrap_or_default()
    }

    fn logs_full_disk(&self) -> bool {
        let logged = self.logged();
        shows(&logged, &SIGNS_OF_FULL_DISK)
            || self.server.limits_in(&logged).iter().any(|limit| limit.is_full_disk)
    }

    /// A line for each, like `evicted_keys grew by 2`.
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

/// The reasons of rejections and the most frequent error, a line each.
fn errors_of(trial: &Trial) -> String {
    let mut lines: Vec<_> = trial.rejections().map(|(reason, _)| reason.to_owned()).collect();
    lines.extend(trial.client_errors().map(|(_, error)| error));
    lines.join("\n")
}

fn shows(logged: &str, signs: &[&str]) -> bool {
    let logged = logged.to_ascii_lowercase();
    signs.iter().any(|sign| logged.contains(sign))
}

fn length_of(log: &Path) -> u64 {
    log.metadata().map_or(0, |file| file.len())
}

fn read_from(log: &Path, from: u64) -> std::io::Result<String> {
    let (mut file, mut bytes) = (File::open(log)?, Vec::new());
    // A long log loses its middle. What is new is then at its end.
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(if from > length { length.saturating_sub(LOG_BYTES) } else { from }))?;
    file.take(LOG_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
