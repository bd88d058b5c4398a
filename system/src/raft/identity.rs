//! A node's identity, and the identities of its peers.
//!
//! A data directory has a random incarnation, made once. Every node remembers durably which incarnation it
//! first met under each node number and refuses another one: a member whose disk was wiped has forgotten its
//! votes, and must come back under a new number. So must one whose disk is an older copy of itself (`starts`). One
//! process at a time owns a directory.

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
    time::Instant,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{
    disk::{create, make_dir, replace},
    network::wire::{Greeting, Hello, WireError},
    node::exclusion::Loss,
    standing::Standing,
    types::NodeId,
};
use starts::{Start, Starts};

pub(crate) mod starts;

/// Where a node stands, as it tells its peers when it greets them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    /// It belongs to a cluster that has begun.
    pub(crate) founded: bool,
    /// Index after the last entry that its log had at the start.
    pub(crate) began_at: Option<u64>,
}

/// The last entry that a peer has acknowledged to this node, while this node leads.
type Acknowledged = Box<dyn Fn(NodeId) -> Option<u64> + Send + Sync>;

/// Of the file `meta`.
const FORMAT: u32 = 1;

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// Which file.
        path: PathBuf,
        /// What happened.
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
        /// Whose it is.
        found: String,
        /// Who tried to use it.
        wanted: String,
    },
    /// A peer must not be talked to.
    #[error("{0}")]
    Peer(String),
}

/// How a node joins its cluster the first time.
#[derive(Debug, Clone)]
pub enum Membership {
    /// One of a fixed set of URLs, its own included, which found the cluster together.
    Founder(Vec<String>),
    /// Waits to be added.
    Joiner,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct KnownPeer {
    incarnation: u64,
    name: String,
    /// Its newest start that this node knows of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    start: Option<Start>,
    /// Whether it came back without that start, and is refused for good.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    set_back: bool,
}

impl KnownPeer {
    /// Why a peer must not be talked to that now says this of itself.
    fn refuse(&self, node: NodeId, incarnation: u64) -> Result<(), WireError> {
        let what = if self.incarnation != incarnation {
            "lost its data directory"
        } else if self.set_back {
            "came back with an older copy of its data directory"
        } else {
            return Ok(());
        };
        let name = &self.name;
        Err(WireError::Refused(format!(
            "node {node} ({name}) {what}; remove it and add it again with --join"
        )))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Meta {
    format: u32,
    node: NodeId,
    name: String,
    incarnation: u64,
    cluster: Option<u64>,
    met: BTreeMap<NodeId, KnownPeer>,
    /// Whether there was a log, which must then be found again.
    #[serde(default)]
    begun: bool,
}

impl Meta {
    fn new(name: &str, url: &str, membership: &Membership, incarnation: u64) -> Self {
        let (node, cluster) = match membership {
            Membership::Joiner => (incarnation.max(1), None),
            Membership::Founder(urls) => (founder_id(url), Some(cluster_of(urls))),
        };
        Self {
            format: FORMAT,
            node,
            name: name.into(),
            incarnation,
            cluster,
            met: BTreeMap::new(),
            begun: false,
        }
    }
}

/// Identity of the node that runs here.
#[derive(Debug)]
pub struct Identity {
    path: PathBuf,
    meta: Mutex<Meta>,
    detours: BTreeMap<String, String>,
    namesakes: bool,
    lock: Mutex<Option<File>>,
    starts: Starts,
    /// Peers that refuse this node or are refused by it, and why.
    refusals: Mutex<BTreeMap<NodeId, String>>,
    pub(crate) standing: Standing,
    pub(crate) place: Mutex<Place>,
    /// Those of peers, when they were met last.
    places: Mutex<BTreeMap<NodeId, Place>>,
    pub(crate) loss: Mutex<Option<Loss>>,
    /// Whether all members were asked after the start whether this node has lost something.
    pub(crate) introduced: AtomicBool,
    acknowledged: Evidence,
}

#[derive(Default)]
struct Evidence(OnceLock<(Acknowledged, Box<dyn Fn() -> bool + Send + Sync>)>);

impl fmt::Debug for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Evidence")
    }
}

/// What can be read of a `meta` in any format.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

fn parse(json: &[u8]) -> io::Result<Meta> {
    let Format { format } = serde_json::from_slice(json)?;
    if format != FORMAT {
        let what = format!(
            "it has format {format}, and this release reads format {FORMAT}: use the one that wrote it, or a later one"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok(serde_json::from_slice(json)?)
}

/// A stable number for a text; never zero, below 2^63.
fn number_of(text: &str) -> u64 {
    let digest = Sha256::digest(text.as_bytes());
    let mut first = [0; 8];
    first.copy_from_slice(&digest[..8]);
    (u64::from_le_bytes(first) >> 1).max(1)
}

fn cluster_of(founders: &[String]) -> u64 {
    let mut urls = founders.to_vec();
    urls.sort();
    number_of(&format!("cluster {}", urls.join(" ")))
}

/// Number of a founding member.
#[must_use]
pub fn founder_id(url: &str) -> NodeId {
    number_of(&format!("node {url}"))
}

impl Identity {
    /// Opens the identity in `dir`, or makes one.
    ///
    /// # Errors
    /// When the directory is in use, belongs to someone else, or cannot be read or written.
    pub fn open(dir: &Path, name: &str, url: &str, membership: &Membership) -> Result<Self, IdentityError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |source| IdentityError::Io { path, source }
        };
        make_dir(dir).map_err(at(dir))?;
        let lock_path = dir.join("lock");
        let lock = create(&lock_path).map_err(at(&lock_path))?;
        lock.try_lock().map_err(|_| IdentityError::InUse(dir.into()))?;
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
            starts: Starts::begin(dir).map_err(at(dir))?,
            refusals: Mutex::default(),
            standing: Standing::open(dir)?,
            place: Mutex::default(),
            places: Mutex::default(),
            loss: Mutex::default(),
            introduced: AtomicBool::new(false),
            acknowledged: Evidence::default(),
        })
    }

    /// That the cluster here was founded with other peers than are wanted now.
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
    pub(crate) fn has_begun(&self) -> bool {
        self.meta.lock().begun
    }

    /// Notes that there is a log now; the directory's names are durable too when this returns.
    pub(crate) fn begin(&self) -> Result<(), IdentityError> {
        let mut meta = self.meta.lock();
        if meta.begun { Ok(()) } else { self.change(&mut meta, |meta| meta.begun = true) }
    }

    /// Lets another process, or another node in this one, have the directory. Only after the last write to it.
    pub(crate) fn release(&self) {
        self.lock.lock().take();
    }

    /// With other addresses at which some peers are reached, by their public URLs.
    #[must_use]
    pub fn with_detours(self, detours: BTreeMap<String, String>) -> Self {
        Self { detours, ..self }
    }

    /// Beside members of this one's name, or not.
    #[must_use]
    pub fn with_namesakes(self, namesakes: bool) -> Self {
        Self { namesakes, ..self }
    }

    /// Where the peer with this public URL is reached from here.
    pub(crate) fn route<'a>(&'a self, url: &'a str) -> &'a str {
        self.detours.get(url).map_or(url, String::as_str)
    }

    /// Number of this node.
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

    /// Number of the cluster, once known.
    #[must_use]
    pub fn cluster(&self) -> Option<u64> {
        self.meta.lock().cluster
    }

    /// Name of a node, if it was ever met.
    #[must_use]
    pub fn name_of(&self, node: NodeId) -> Option<String> {
        let meta = self.meta.lock();
        if node == meta.node {
            Some(meta.name.clone())
        } else {
            meta.met.get(&node).map(|met| met.name.clone())
        }
    }

    pub(crate) fn greet<T>(&self, who: T) -> Greeting<T> {
        Greeting { who, starts: Some(self.starts.clone()), place: self.place_now() }
    }

    /// What a peer said of its place when it was met last.
    pub(crate) fn place_of(&self, peer: NodeId) -> Place {
        self.places.lock().get(&peer).copied().unwrap_or_default()
    }

    /// By what this node knows how far its followers were when they ended, and whether it has a cluster.
    pub(crate) fn know_acknowledged(
        &self,
        acknowledged: impl Fn(NodeId) -> Option<u64> + Send + Sync + 'static,
        has_members: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let _ = self.acknowledged.0.set((Box::new(acknowledged), Box::new(has_members)));
    }

    /// Asks Raft at this moment: a cluster can acknowledge writes within milliseconds of its founding.
    fn place_now(&self) -> Place {
        let founded = self.acknowledged.0.get().is_some_and(|(_, has_members)| has_members());
        let mut place = self.place.lock();
        place.founded |= founded;
        *place
    }

    pub(crate) fn is_introduced(&self) -> bool {
        self.introduced.load(Ordering::Acquire)
    }

    /// Whether this node may take part in elections.
    pub(crate) fn may_vote(&self) -> Result<(), &'static str> {
        if self.loss.lock().is_some() || self.standing.excluded().is_some() {
            return Err("this node has lost what it acknowledged, and does not vote");
        }
        if self.is_introduced() { Ok(()) } else { Err("this node has just started, and does not vote yet") }
    }

    /// A peer says that this node has lost something.
    pub(crate) fn hear_of_loss(&self, judge: NodeId, reason: &[u8]) {
        if !self.standing.is_overruled(judge) && self.standing.excluded().is_none() {
            let reason = String::from_utf8_lossy(reason).into_owned();
            self.loss.lock().get_or_insert(Loss { judge, reason, told: Instant::now() });
        }
    }

    /// Whether a peer, as this node remembers it, has lost what it once acknowledged.
    pub(crate) fn has_lost(&self, peer: &Hello) -> bool {
        let meta = self.meta.lock();
        let lost = |met: &KnownPeer| met.set_back || met.incarnation != peer.incarnation;
        self.place.lock().founded && meta.met.get(&peer.from).is_some_and(lost)
    }

    /// Peers that refuse this node or are refused by it since they met last, and why.
    pub(crate) fn refusals(&self) -> BTreeMap<NodeId, String> {
        self.refusals.lock().clone()
    }

    /// How meeting a peer went; without a refusal once both ends agreed.
    pub(crate) fn met(&self, peer: NodeId, refusal: Option<String>) {
        let mut refusals = self.refusals.lock();
        match refusal {
            Some(refusal) => _ = refusals.insert(peer, refusal),
            None => _ = refusals.remove(&peer),
        }
    }

    pub(crate) fn hello(&self, to: NodeId) -> Result<Hello, WireError> {
        let meta = self.meta.lock();
        if to == meta.node {
            return Err(WireError::Refused("a node does not talk to itself".into()));
        }
        let cluster =
            meta.cluster.ok_or_else(|| WireError::Refused("this node has no cluster yet".into()))?;
        Ok(Hello { cluster, from: meta.node, name: meta.name.clone(), incarnation: meta.incarnation, to })
    }

    /// Begins a cluster that has no other member, and that none of the old one belongs to.
    pub(crate) fn begin_cluster(&self) -> Result<(), IdentityError> {
        let cluster = (uuid::Uuid::new_v4().as_u64_pair().0 >> 1).max(1);
        self.change(&mut self.meta.lock(), |meta| {
            meta.cluster = Some(cluster);
            meta.met.clear();
        })
    }

    /// Judges a peer that knocked; a joiner adopts the cluster of the first.
    pub(crate) fn accept(&self, greeting: &Greeting<Hello>) -> Result<(), IdentityError> {
        let hello = &greeting.who;
        {
            let mut meta = self.meta.lock();
            if hello.to != meta.node {
                return Err(IdentityError::Peer(format!("this is node {}, not {}", meta.node, hello.to)));
            }
            match meta.cluster {
                Some(cluster) if cluster != hello.cluster => {
                    let text = format!("this node belongs to cluster {cluster}, not to {}", hello.cluster);
                    return Err(IdentityError::Peer(text));
                }
                Some(_) => {}
                None => self.change(&mut meta, |meta| meta.cluster = Some(hello.cluster))?,
            }
        }
        let met = self.meet(greeting).map_err(|error| match error {
            WireError::Refused(reason) => reason,
            error => error.to_string(),
        });
        if let Err(refusal) = &met {
            self.met(hello.from, Some(refusal.clone()));
        }
        met.map_err(IdentityError::Peer)
    }

    /// Remembers a peer, or refuses it when it is not who was known under its number.
    pub(crate) fn meet(&self, greeting: &Greeting<Hello>) -> Result<(), WireError> {
        let Greeting { who, starts, place } = greeting;
        // In this order: a peer that greets at the same time may have been met meanwhile, and have acknowledged more.
        let acknowledged = self.acknowledged.0.get().and_then(|(acknowledged, _)| acknowledged(who.from));
        let founded = self.place_now().founded;
        let mut meta = self.meta.lock();
        if !self.namesakes && who.name == meta.name {
            let reason = format!(
                "node {} is called '{}', too; give each member a name of its own",
                who.from, who.name
            );
            return Err(WireError::Refused(reason));
        }
        let start = starts.as_ref().and_then(Starts::newest);
        // Where nothing has begun yet, nothing was lost with a directory.
        let is_same = |met: &&KnownPeer| met.incarnation == who.incarnation || founded;
        let before = meta.met.get(&who.from).filter(is_same).cloned();
        let is_new = before.as_ref().is_some_and(|before| before.start != start);
        let mut met = match &before {
            Some(met) => {
                met.refuse(who.from, who.incarnation)?;
                met.clone()
            }
            None => {
                KnownPeer { incarnation: who.incarnation, name: who.name.clone(), start, set_back: false }
            }
        };
        // Releases that do not count their starts leave no trace of one, so there is nothing to compare with later.
        met.set_back = met.start.zip(starts.as_ref()).is_some_and(|(known, starts)| !starts.include(known));
        // Nothing was sent to it since it started.
        met.set_back |= is_new && place.began_at.zip(acknowledged).is_some_and(|(at, last)| at <= last);
        if !met.set_back {
            met.start = start;
        }
        if before.as_ref().is_none_or(|before| (before.start, before.set_back) != (met.start, met.set_back)) {
            let (from, met) = (who.from, met.clone());
            let meet = move |meta: &mut Meta| drop(meta.met.insert(from, met));
            self.change(&mut meta, meet).map_err(|error| WireError::Io(io::Error::other(error)))?;
        }
        self.places.lock().insert(who.from, *place);
        met.refuse(who.from, who.incarnation)
    }

    /// Takes the cluster that these founders begin for its own.
    pub(crate) fn found(&self, urls: &[String]) -> Result<(), IdentityError> {
        let cluster = Some(cluster_of(urls));
        let mut meta = self.meta.lock();
        if meta.cluster == cluster { Ok(()) } else { self.change(&mut meta, |meta| meta.cluster = cluster) }
    }

    /// On disk first: what was not saved is not believed.
    fn change(&self, meta: &mut Meta, change: impl FnOnce(&mut Meta)) -> Result<(), IdentityError> {
        let mut changed = meta.clone();
        change(&mut changed);
        save(&self.path, &changed).map_err(|source| IdentityError::Io { path: self.path.clone(), source })?;
        *meta = changed;
        Ok(())
    }
}

fn save(path: &Path, meta: &Meta) -> io::Result<()> {
    replace(path, &serde_json::to_vec_pretty(meta)?)
}
