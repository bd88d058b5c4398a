//! Downloads a backup to a file.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt as _, Full};
use tokio::time::timeout;

use super::{KvClient, TRY_TIMEOUT};
use crate::http::BACKUP;

/// Timeout for a member to write its snapshot, and for each chunk of it to arrive.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No seed sent a complete backup. Holds the reason of the last one.
    #[error("no node sent a backup: {0}")]
    Unavailable(String),
    /// The local file cannot be written.
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
}

impl KvClient {
    /// Writes a backup of the whole store to `path`, from the first seed that can provide one. The file appears only
    /// once it is complete.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn backup(&self, path: &Path) -> Result<(), BackupError> {
        let unfinished = path.with_added_extension("unfinished");
        let mut saved = Err(BackupError::Unavailable("no seed was given".into()));
        for seed in &self.seeds {
            saved = self.download(seed, &unfinished).await;
            if !matches!(saved, Err(BackupError::Unavailable(_))) {
                break;
            }
        }
        let rename =
            |()| fs::rename(&unfinished, path).map_err(|error| BackupError::File(path.into(), error));
        saved.and_then(rename).inspect_err(|_| drop(fs::remove_file(&unfinished)))
    }

    async fn download(&self, seed: &str, path: &Path) -> Result<(), BackupError> {
        let local = |error| BackupError::File(path.into(), error);
        let remote = |reason: &(dyn Display + Sync)| BackupError::Unavailable(format!("{seed}: {reason}"));
        let late = |_| remote(&"no answer in time");

        let url = format!("{seed}/readyz");
        let ready = self.http.send(Method::GET, &url, &[], Bytes::new(), self.timeout.min(TRY_TIMEOUT)).await;
        let ready = ready.map_err(|error| remote(&error))?;
        if !ready.status.is_success() {
            return Err(remote(&format!("not ready: {}", String::from_utf8_lossy(&ready.body))));
        }
        // A backup holds all values, so it is as private as a data directory.
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(path).map_err(local)?;
        let request = Request::get(format!("{seed}{BACKUP}")).body(Full::default());
        let response = self.http.client.request(request.map_err(|error| remote(&error))?);
        let response = timeout(BACKUP_TIMEOUT, response).await.map_err(late)?;
        let mut response = response.map_err(|error| remote(&error))?;
        if !response.status().is_success() {
            return Err(remote(&format!("it answered {}", response.status())));
        }
        while let Some(frame) = timeout(BACKUP_TIMEOUT, response.frame()).await.map_err(late)? {
            if let Ok(chunk) = frame.map_err(|error| remote(&error))?.into_data() {
                file.write_all(&chunk).map_err(local)?;
            }
        }
        file.sync_all().map_err(local)?;
        queuebench_raft::backup::check(path).map_err(|error| remote(&error))
    }
}
