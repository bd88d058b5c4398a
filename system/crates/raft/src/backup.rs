//! Backups: saves a serving member's state to one file, and restores that file as a single-node cluster.
//!
//! The file is a snapshot, in the format that members send to each other. It holds every write acknowledged before the
//! backup was requested. A restore ignores the membership in it.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use openraft::storage::RaftLogStorage as _;
use tokio::time::Instant;

use super::{
    disk::{self, DiskFile, RealDisk},
    identity::{Identity, IdentityError, Membership},
    log::{LogConfig, LogStore},
    machine::Machine,
    node::{Node, ReadPolicy, StartError, alone, reads::ReadError},
    snapshot::{SnapshotFile, SnapshotHead, SnapshotReader, SnapshotStore},
    types::{LeaderId, SnapshotMeta, StoredMembership, Vote},
};

/// Longest wait for a snapshot, sized for the largest state on a slow disk.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);
const PART_BYTES: u64 = 256 << 10;
/// Segment size of the restored log. The node that later runs on it uses its own configured size.
const SEGMENT_BYTES: u64 = 1 << 20;

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup {
    file: SnapshotFile,
    at: u64,
}

impl Backup {
    /// Size of the backup in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.file.bytes
    }

    /// Reads the next chunk, or returns `None` at the end.
    ///
    /// # Errors
    /// Any I/O error.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let (from, length) = (self.at, PART_BYTES.min(self.file.bytes - self.at));
        if length == 0 {
            return Ok(None);
        }
        self.at += length;
        Ok(Some(self.file.read_part(from, length).await?.into()))
    }
}

impl<M: Machine> Node<M> {
    /// Opens a backup, from this member's disk, of every write acknowledged before the call.
    ///
    /// # Errors
    /// When no leader confirms the read index, or no snapshot is written in time.
    pub async fn backup(&self) -> Result<Backup, ReadError> {
        self.read_barrier(ReadPolicy::ReadIndex).await?;
        let (wanted, began) = (self.applied_next(), Instant::now());
        while self.status().snapshot_index.map_or(0, |index| index + 1) < wanted {
            if began.elapsed() > SNAPSHOT_TIMEOUT {
                return Err(ReadError::Behind);
            }
            let progress = self.snapshot_progress();
            if progress.did_not_fit && progress.last_attempt.is_some_and(|(ended, _)| ended > began) {
                return Err(ReadError::NoLeader(
                    "this member's disk has no room for a snapshot; ask another".into(),
                ));
            }
            // An older snapshot may still be in progress; the next one covers everything.
            self.snapshot().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let newest = self.newest_snapshot().map_err(|error| ReadError::NoLeader(error.to_string()))?;
        newest.map(|file| Backup { file, at: 0 }).ok_or(ReadError::Behind)
    }
}

fn open(path: &Path) -> io::Result<SnapshotFile> {
    let file: Arc<dyn DiskFile> = disk::open_to_read(path)?;
    Ok(SnapshotFile { path: path.into(), bytes: file.bytes()?, file })
}

/// Verifies a backup by reading it to its end.
///
/// # Errors
/// When the backup is truncated or damaged.
pub fn check(path: &Path) -> io::Result<()> {
    io::copy(&mut SnapshotReader::new(&open(path)?)?, &mut io::sink()).map(drop)
}

/// Creates a data directory from a backup. The node `name` starts on it as a single-node cluster with that state, and
/// other nodes join it.
///
/// # Errors
/// When the backup is truncated or damaged, or `dir` is not empty.
pub async fn restore(backup: &Path, dir: &Path, name: &str, url: &str) -> Result<(), StartError> {
    let named = |path: &Path, error: io::Error| {
        StartError::Snapshot(io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    };
    let in_dir = |source: io::Error| IdentityError::Io { path: dir.into(), source };
    if dir.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        let source = io::Error::new(io::ErrorKind::AlreadyExists, "the directory is not empty");
        return Err(in_dir(source).into());
    }
    let source = open(backup).map_err(|error| named(backup, error))?;
    let mut reader = SnapshotReader::new(&source).map_err(|error| named(backup, error))?;
    // Build it under a temporary name: a node that found a partial directory would start empty.
    // Without a trailing slash, which would put the temporary directory inside `dir`.
    let dir = dir.components().as_path();
    let mut unfinished = dir.as_os_str().to_owned();
    unfinished.push(".unfinished");
    let unfinished = PathBuf::from(unfinished);
    if unfinished.exists() {
        std::fs::remove_dir_all(&unfinished).map_err(in_dir)?;
    }
    {
        let identity = Identity::open(&unfinished, name, url, &Membership::Joiner)?;
        identity.begin_cluster()?;
        let last = reader.head().meta.last_log_id;
        let members = StoredMembership::new(last, alone(identity.node(), url)?);
        let meta = SnapshotMeta { last_log_id: last, last_membership: members };
        let snapshots = SnapshotStore::open(Arc::new(RealDisk), unfinished.join("snap")).map_err(in_dir)?;
        let mut copy = snapshots.begin(&SnapshotHead { meta }).map_err(in_dir)?;
        io::copy(&mut reader, &mut copy).map_err(|error| named(backup, error))?;
        copy.finish().map_err(in_dir)?;
        let config = LogConfig {
            segment_bytes: SEGMENT_BYTES,
            ..LogConfig::new(unfinished.join("wal"), identity.incarnation())
        };
        let (mut log, handle) = LogStore::open(Arc::new(RealDisk), config)?;
        if let Some(last) = last {
            // The next leader's term must be above that of the last entry.
            let leader_id = LeaderId { term: last.leader_id.term, node_id: identity.node() };
            log.save_vote(&Vote { leader_id, committed: false }).await.map_err(in_dir)?;
            log.purge(last).await.map_err(in_dir)?;
        }
        tokio::task::spawn_blocking(|| handle.close())
            .await
            .map_err(|error| in_dir(io::Error::other(error)))?;
        identity.begin()?;
    }
    Ok(disk::move_dir(&unfinished, dir).map_err(in_dir)?)
}
