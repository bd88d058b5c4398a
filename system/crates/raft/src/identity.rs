//! A node's identity, and the identities of its peers.
//!
//! A data directory has an incarnation: a random number, generated once. Every node durably records the first
//! incarnation it sees for each node id, and refuses any other. A member whose disk was wiped has lost its votes, so it
//! must rejoin under a new id. The same applies to a member whose disk was rolled back to an older copy (`start_history`).
//! Only one process at a time can own a directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    disk::{create, make_dir},
    node::exclusion::DataLossReport,
    participation::Participation,
    types::NodeId,
};
use meta::{Meta, cluster_of, parse, save};
use start_history::StartHistory;

mod handshake;
mod meta;
pub(crate) mod start_history;

pub use meta::founder_id;

/// Cluster and log position that a node reports to its peers in the handshake.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodePosition {
    /// Whether the node belongs to an initialized cluster.
    pub(crate) founded: bool,
    /// Index after the last entry in its log when the process started.
    pub(crate) began_at: Option<u64>,
}

/// The last entry that a peer has acknowledged to this node, while this node leads.
type Acknowledged = Box<dyn Fn(NodeId) -> Option<u64> + Send + Sync>;

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// Which file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Another process runs on it.
    #[error("{} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// It belongs to another node or cluster.
    #[error("{} belongs to {found}, not to {wanted}", path.display())]
    Mismatch {
        /// The directory.
        path: PathBuf,
        /// The owner recorded in the directory.
        found: String,
        /// The node or cluster that tried to use it.
        wanted: String,
    },
    /// A peer was refused.
    #[error("{0}")]
    Peer(String),
}

/// How a node joins its cluster the first time.
#[derive(Debug, Clone)]
pub enum Membership {
    /// The node is one of a fixed set of founders. The list holds all their URLs, including its own.
    Founder(Vec<String>),
    /// Waits to be added.
    Joiner,
}

/// Identity of the node that runs here.
#[derive(Debug)]
pub struct Identity {
    path: PathBuf,
    meta: Mutex<Meta>,
    detours: BTreeMap<String, String>,
    namesakes: bool,
    lock: Mutex<Option<DirectoryLock>>,
    starts: StartHistory,
    /// Peers that refuse this node or are refused by it, and why.
    refusals: Mutex<BTreeMap<NodeId, String>>,
    pub(crate) participation: Participation,
    pub(crate) position: Mutex<NodePosition>,
    /// The position that each peer reported in its last handshake.
    peer_positions: Mutex<BTreeMap<NodeId, NodePosition>>,
    pub(crate) loss: Mutex<Option<DataLossReport>>,
    /// Whether this node, since it started, has asked all members if it lost data.
    pub(crate) checked_with_peers: AtomicBool,
    callbacks: RaftCallbacks,
}

/// Unlocks when it is dropped. Closing the file would not be enough: a child process that another thread is starting has a
/// copy of it for a moment, and that copy would keep the lock.
#[derive(Debug)]
struct DirectoryLock(File);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        _ = self.0.unlock();
    }
}

/// See [`Identity::set_callbacks`].
#[derive(Default)]
struct RaftCallbacks(OnceLock<(Acknowledged, Box<dyn Fn() -> bool + Send + Sync>)>);

impl fmt::Debug for RaftCallbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RaftCallbacks")
    }
}

impl Identity {
    /// Opens the identity in `dir`, or makes one.
    ///
    /// # Errors
    /// When the directory is in use, belongs to another node, or cannot be read or written.
    pub fn open(dir: &Path, name: &str, url: &str, membership: &Membership) -> Result<Self, IdentityError> {
        Self::open_after(dir, name, url, membership, || {})
    }

    /// As [`Identity::open`]. Calls `make_room` once this process owns the directory, before it writes there.
    pub(crate) fn open_after(
        dir: &Path,
        name: &str,
        url: &str,
        membership: &Membership,
        make_room: impl FnOnce(),
    ) -> Result<Self, IdentityError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |source| IdentityError::Io { path, source }
        };
        make_dir(dir).map_err(at(dir))?;
        let lock_path = dir.join("lock");
        let lock = create(&lock_path).map_err(at(&lock_path))?;
        lock.try_lock().map_err(|_| IdentityError::InUse(dir.into()))?;
        let lock = DirectoryLock(lock);
        make_room();
        let path = dir.join("meta");
        let found = match fs::read(&path) {
            Ok(bytes) => Some(parse(&bytes).map_err(at(&path))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(at(&path)(error)),
        };
        let meta = match found {
            Some(meta) if meta.cluster.is_some() => meta,
            found => {
                // A node that never belonged to a cluster may still take any id; the log knows the incarnation.
                let (incarnation, begun) = found.map_or_else(
                    || (uuid::Uuid::new_v4().as_u64_pair().0 >> 1, false),
                    |meta| (meta.incarnation, meta.begun),
                );
                let meta = Meta { begun, ..Meta::new(name, url, membership, incarnation) };
                save(&path, &meta).map_err(at(&path))?;
                meta
            }
        };
        if meta.name != name {
            let (found, wanted) = (format!("node '{}'", meta.name), format!("node '{name}'"));
            return Err(IdentityError::Mismatch { path: dir.into(), found, wanted });
        }
        Ok(Self {
            path,
            meta: Mutex::new(meta),
            detours: BTreeMap::new(),
            namesakes: false,
            lock: Mutex::new(Some(lock)),
            starts: StartHistory::begin(dir).map_err(at(dir))?,
            refusals: Mutex::default(),
            participation: Participation::open(dir)?,
            position: Mutex::default(),
            peer_positions: Mutex::default(),
            loss: Mutex::default(),
            checked_with_peers: AtomicBool::new(false),
            callbacks: RaftCallbacks::default(),
        })
    }

    /// The error for a cluster that was founded with other peers than the configured ones.
    pub(crate) fn mismatch(&self, found: &BTreeSet<String>, wanted: &BTreeSet<String>) -> IdentityError {
        let peers = |urls: &BTreeSet<String>| match urls.len() {
            0 => "without peers".to_owned(),
            _ => format!("with the peers {}", urls.iter().map(String::as_str).collect::<Vec<_>>().join(", ")),
        };
        let path = self.path.parent().unwrap_or(&self.path).to_owned();
        let found = format!("a cluster founded {}", peers(found));
        IdentityError::Mismatch { path, found, wanted: format!("one {}", peers(wanted)) }
    }

    /// Whether this node has had a log.
    pub(crate) fn has_had_log(&self) -> bool {
        self.meta.lock().begun
    }

    /// Records that a log exists. The directory's entries are also durable when this returns.
    pub(crate) fn begin(&self) -> Result<(), IdentityError> {
        let mut meta = self.meta.lock();
        if meta.begun { Ok(()) } else { self.change(&mut meta, |meta| meta.begun = true) }
    }

    /// For how long the last process on this directory promised to refuse its vote. Zero if it did not record that.
    pub(crate) fn recorded_promise(&self) -> Duration {
        self.meta.lock().promise
    }

    /// Records the promise of this process. Call it after the last one has ended, and before any peer can connect.
    pub(crate) fn record_promise(&self, promise: Duration) -> Result<(), IdentityError> {
        let mut meta = self.meta.lock();
        if meta.promise == promise { Ok(()) } else { self.change(&mut meta, |meta| meta.promise = promise) }
    }

    /// Unlocks the directory for another process, or another node in this one. Call it only after the last write.
    pub(crate) fn release(&self) {
        self.lock.lock().take();
    }

    /// Sets the URLs through which some peers are reached, keyed by their public URLs.
    #[must_use]
    pub fn with_detours(self, detours: BTreeMap<String, String>) -> Self {
        Self { detours, ..self }
    }

    /// Sets whether other members may have this node's name.
    #[must_use]
    pub fn with_namesakes(self, namesakes: bool) -> Self {
        Self { namesakes, ..self }
    }

    pub(crate) fn allows_namesakes(&self) -> bool {
        self.namesakes
    }

    /// The URL to connect to for the peer with this public URL.
    pub(crate) fn route<'a>(&'a self, url: &'a str) -> &'a str {
        self.detours.get(url).map_or(url, String::as_str)
    }

    /// Id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.meta.lock().node
    }

    /// Name of this node.
    #[must_use]
    pub fn name(&self) -> String {
        self.meta.lock().name.clone()
    }

    /// Random number of this data directory.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.meta.lock().incarnation
    }

    /// Id of the cluster, once known.
    #[must_use]
    pub fn cluster(&self) -> Option<u64> {
        self.meta.lock().cluster
    }

    /// Name of a node, if it is this one or has ever completed a handshake with it.
    #[must_use]
    pub fn name_of(&self, node: NodeId) -> Option<String> {
        let meta = self.meta.lock();
        if node == meta.node {
            Some(meta.name.clone())
        } else {
            meta.met.get(&node).map(|met| met.name.clone())
        }
    }

    /// Installs the callbacks that report each follower's last acknowledged index, and whether this node has a cluster.
    pub(crate) fn set_callbacks(
        &self,
        acknowledged: impl Fn(NodeId) -> Option<u64> + Send + Sync + 'static,
        has_members: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let _ = self.callbacks.0.set((Box::new(acknowledged), Box::new(has_members)));
    }

    pub(crate) fn is_checked_with_peers(&self) -> bool {
        self.checked_with_peers.load(Ordering::Acquire)
    }

    /// Whether this node may take part in elections.
    pub(crate) fn may_vote(&self) -> Result<(), &'static str> {
        if self.loss.lock().is_some() || self.participation.excluded().is_some() {
            return Err("this node has lost what it acknowledged, and does not vote");
        }
        if self.is_checked_with_peers() {
            Ok(())
        } else {
            Err("this node has just started, and does not vote yet")
        }
    }

    /// Records a peer's report that this node has lost data.
    pub(crate) fn record_loss(&self, reporter: NodeId, reason: &[u8]) {
        if !self.participation.is_overruled(reporter) && self.participation.excluded().is_none() {
            let reason = String::from_utf8_lossy(reason).into_owned();
            self.loss.lock().get_or_insert(DataLossReport { reporter, reason, reported_at: Instant::now() });
        }
    }

    /// Takes a new cluster id and forgets all peers, so that no member of the old cluster belongs to the new one.
    pub(crate) fn begin_cluster(&self) -> Result<(), IdentityError> {
        let cluster = (uuid::Uuid::new_v4().as_u64_pair().0 >> 1).max(1);
        self.change(&mut self.meta.lock(), |meta| {
            meta.cluster = Some(cluster);
            meta.met.clear();
        })
    }

    /// Adopts the cluster id derived from these founders' URLs.
    pub(crate) fn found(&self, urls: &[String]) -> Result<(), IdentityError> {
        let cluster = Some(cluster_of(urls));
        let mut meta = self.meta.lock();
        if meta.cluster == cluster { Ok(()) } else { self.change(&mut meta, |meta| meta.cluster = cluster) }
    }

    /// Saves the change to disk before it takes effect in memory.
    fn change(&self, meta: &mut Meta, change: impl FnOnce(&mut Meta)) -> Result<(), IdentityError> {
        let mut changed = meta.clone();
        change(&mut changed);
        save(&self.path, &changed).map_err(|source| IdentityError::Io { path: self.path.clone(), source })?;
        *meta = changed;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_free_although_a_child_process_has_a_copy_of_its_lock() {
        let dir = tempfile::tempdir().unwrap();
        let url = "http://127.0.0.1:1";
        let membership = Membership::Founder(vec![url.to_owned()]);
        let open = || Identity::open(dir.path(), "own", url, &membership);
        let identity = open().unwrap();
        assert!(matches!(open(), Err(IdentityError::InUse(_))));
        let _inherited = identity.lock.lock().as_ref().unwrap().0.try_clone().unwrap();
        drop(identity);
        open().unwrap();
    }
}
