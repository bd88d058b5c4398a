//! The files of one start: configuration, data directory, log, and the record that lets a later start clean up. Child
//! processes and containers use the same ones.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_faults::Mount;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::machine::orphans::Record;
use crate::machine::{Ports, Storage, log};
use crate::recipe::probe::{NotReady, Ready, Target};
use crate::recipe::{Layout, Membership};
use crate::request::{LogTail, Provisioner, Server, StartError, StartOptions};

/// How long to wait, once a server is ready, for its version to appear in the log.
const VERSION_LIMIT: Duration = Duration::from_secs(5);

/// The files of one server. Dropping it removes the temporary ones; the server must have exited before.
#[derive(Debug)]
pub(crate) struct Workspace {
    pub(crate) backend: Server,
    pub(crate) provisioner: Provisioner,
    /// A name that no other start has.
    pub(crate) unique_name: String,
    /// The name or cluster id that the server is given.
    pub(crate) identity: String,
    pub(crate) config_dir: PathBuf,
    pub(crate) data_dir: PathBuf,
    pub(crate) log: PathBuf,
    log_is_kept: bool,
    /// Where the lines of the latest process begin.
    log_start: u64,
    pub(crate) record: Record,
    /// Dropped before the directory that it is mounted in.
    pub(crate) mount: Option<Mount>,
    temporary: TempDir,
}

impl Workspace {
    pub(crate) fn new(
        backend: Server,
        provisioner: Provisioner,
        options: &StartOptions,
    ) -> Result<Self, StartError> {
        let name = options.name.as_deref().unwrap_or(backend.name());
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
            return Err(StartError::Option {
                option: "name",
                reason: format!("`{name}` is a part of file names: letters, digits, `-`, `_` and `.` only"),
            });
        }
        let id: u128 = rand::random();
        let parent =
            options.needs.data_root.clone().unwrap_or_else(|| Storage::default_folder(&options.cache_dir));
        let prefix = format!("queuebench-{name}-");
        let temporary = fs::create_dir_all(&parent)
            .and_then(|()| {
                tempfile::Builder::new()
                    .prefix(&prefix)
                    .permissions(Permissions::from_mode(0o700))
                    .tempdir_in(&parent)
            })
            .map_err(StartError::io(format!("create a directory in {}", parent.display())))?;
        let root = temporary.path().to_owned();
        let unique_name = format!("{name}-{id:032x}");
        let record = Record::new(&options.cache_dir, &options.run_label, &unique_name, Some(root.clone()))
            .map_err(StartError::io(format!("write a record in {}", options.cache_dir.display())))?;
        let config_dir = root.join("config");
        let data_dir = absolute(options.data_dir.as_deref().unwrap_or(&root.join("data")))?;
        let log_dir = options.log_dir.clone().unwrap_or_else(|| root.clone());
        for directory in [&config_dir, &data_dir, &log_dir] {
            fs::create_dir_all(directory)
                .map_err(StartError::io(format!("create {}", directory.display())))?;
        }
        if options.breakable_disk && (provisioner != Provisioner::Native || options.data_dir.is_some()) {
            let reason = "requires a child process with a temporary data directory".to_owned();
            return Err(StartError::Option { option: "breakable_disk", reason });
        }
        let mount = options.breakable_disk.then(|| Mount::new(&root.join("disk"), &data_dir));
        Ok(Self {
            mount: mount.transpose().map_err(StartError::io("prepare a fault-injection disk"))?,
            backend,
            provisioner,
            unique_name,
            identity: backend.recipe().identity(id, &data_dir),
            config_dir,
            data_dir,
            log: log_dir.join(format!("{name}.log")),
            log_is_kept: options.log_dir.is_some(),
            log_start: 0,
            record,
            temporary,
        })
    }

    /// The layout of a server on this host. A server without a `membership` is standalone.
    pub(crate) fn layout(
        &self,
        options: &StartOptions,
        ports: &Ports,
        membership: Option<Membership>,
    ) -> Layout {
        let (port, side_port, peer_port) = (ports.0.number(), ports.1.number(), ports.2.number());
        let alone = || Membership::alone(self.identity.clone(), port, side_port, peer_port);
        Layout {
            bind: "127.0.0.1",
            port,
            side_port,
            peer_port,
            data_dir: self.data_dir.display().to_string(),
            durability: options.durability,
            membership: membership.unwrap_or_else(alone),
            arguments: options.arguments.clone(),
            needs: options.needs.clone(),
        }
    }

    /// Writes the configuration and returns it, file by file.
    pub(crate) fn configure(&self, layout: &Layout) -> Result<Vec<(String, String)>, StartError> {
        let mut files = self.backend.recipe().configuration(layout);
        if let Some((_, main)) = files.first_mut() {
            layout.needs.setup.apply(self.backend, main)?;
        }
        for (file, text) in &files {
            self.write_config(file, text)?;
        }
        Ok(files.into_iter().map(|(file, text)| (file.to_owned(), text)).collect())
    }

    /// Writes a file that the server can read whatever our umask: in a container it may be another user.
    pub(crate) fn write_config(&self, file: &str, text: &str) -> Result<PathBuf, StartError> {
        let path = self.config_dir.join(file);
        fs::write(&path, text)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o644)))
            .and_then(|()| fs::set_permissions(&self.config_dir, Permissions::from_mode(0o755)))
            .map_err(StartError::io(format!("write {}", path.display())))?;
        Ok(path)
    }

    /// Adds a line to the log of a server that could not write its own.
    pub(crate) fn note(&self, line: &str) {
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.log);
        // The caller's error has the line too.
        let _ = log.and_then(|mut log| writeln!(log, "{line}"));
    }

    /// Notes that a new process writes the log from here on. Returns the log's length in bytes.
    pub(crate) fn begin_log(&mut self) -> u64 {
        self.log_start = self.log_length();
        self.log_start
    }

    fn log_length(&self) -> u64 {
        fs::metadata(&self.log).map_or(0, |metadata| metadata.len())
    }

    /// Probes until the server is ready, fails permanently, or `limit` has passed since `begin`.
    pub(crate) async fn until_ready(
        &self,
        layout: &Layout,
        begin: Instant,
        limit: Duration,
    ) -> Result<Ready, StartError> {
        let address = layout.address();
        let target = Target {
            address: &address,
            identity: Some(layout.identity()),
            credentials: &self.backend.credentials(),
            kafka_client: None,
        };
        let answer = self.backend.recipe().until_ready(&target, limit.saturating_sub(begin.elapsed())).await;
        answer.map_err(|not_ready| match not_ready {
            NotReady::Yet(last) => self.not_ready(address, limit, &last),
            NotReady::Never(reason) => StartError::Unsuitable { backend: self.backend, address, reason },
        })
    }

    /// The version that the server reported, else the one that it wrote into its log after `from`, else nothing.
    pub(crate) async fn version(&self, ready: Ready, from: u64) -> String {
        if let Some(version) = ready.version {
            return version;
        }
        let deadline = Instant::now() + VERSION_LIMIT;
        loop {
            let bytes = fs::read(&self.log).unwrap_or_default();
            let start = usize::try_from(from).ok().filter(|&start| start <= bytes.len()).unwrap_or(0);
            match self.backend.recipe().version_in_log(&String::from_utf8_lossy(&bytes[start..])) {
                Some(version) => return version,
                None if Instant::now() >= deadline => return String::new(),
                None => sleep(Duration::from_millis(50)).await,
            }
        }
    }

    pub(crate) fn tail(&self) -> LogTail {
        log::tail(&self.log, self.log_is_kept)
    }

    pub(crate) fn exited(&self, status: String) -> StartError {
        let mut tail = self.tail();
        // A crash report or a page of usage may follow the line that names a wrong setting.
        let end = log::end_since(&self.log, self.log_start).unwrap_or_default();
        let complaints = crate::catalog::complaints(self.backend, &end);
        if !complaints.is_empty() {
            tail.lines = log::tail_of(&complaints);
        }
        StartError::Exited { backend: self.backend, provisioner: self.provisioner, status, tail }
    }

    pub(crate) fn not_ready(&self, address: String, waited: Duration, last: &str) -> StartError {
        StartError::NotReady {
            backend: self.backend,
            provisioner: self.provisioner,
            address,
            waited,
            last: last.to_owned(),
            tail: self.tail(),
        }
    }

    /// Removes the temporary files on a blocking thread, since deleting much data takes a while.
    pub(crate) async fn remove(self) {
        let Self { record, mount, temporary, .. } = self;
        let _ = tokio::task::spawn_blocking(move || {
            drop(mount);
            let _ = temporary.close();
            drop(record);
        })
        .await;
    }
}

fn absolute(path: &Path) -> Result<PathBuf, StartError> {
    std::path::absolute(path).map_err(StartError::io(format!("resolve {}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_not_a_path() {
        let cache = tempfile::tempdir().unwrap();
        let options = StartOptions {
            name: Some("../escape".to_owned()),
            cache_dir: cache.path().to_owned(),
            ..StartOptions::default()
        };
        let error = Workspace::new(Server::Nats, Provisioner::Native, &options).unwrap_err();
        assert!(matches!(error, StartError::Option { option: "name", .. }), "{error}");
    }
}
