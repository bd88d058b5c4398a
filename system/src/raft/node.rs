//! One member of a cluster, running: log, state machine, peers and openraft together.
//!
//! A [`Node`] is generic over the [`Machine`] it replicates and serves no clients by itself. Writes and reads
//! under way are bounded; every wait has a deadline. A write whose outcome is not known says so
//! ([`WriteError::Unknown`]) and is never repeated here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use openraft::{
    Instant as _, Raft, ServerState,
    errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError},
    rt::WatchReceiver,
    storage::RaftLogStorage as _,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, SemaphorePermit, watch},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    disk::{Disk, RealDisk},
    identity::{Identity, IdentityError, Membership, founder_id},
    instruments::{Instruments, Timeline},
    log::{LogConfig, LogHandle, LogStore, OpenError},
    machine::{Machine, Replica},
    network::{Network, followed::Since, server::PeerServer, wire::Connection},
    snapshot::{SnapshotFile, SnapshotStore},
    tls::TlsError,
    types::{Command, NodeId, Peer, Types},
};
use forward::Forwarded;
use leader_liveness::LeaderLiveness;
use reads::{ReadError, ReadIndexes};

mod config;
pub(crate) mod exclusion;
pub mod forward;
mod founding;
pub(crate) mod leader_liveness;
mod member_names;
mod membership;
mod moves;
mod new_cluster;
pub mod reads;
mod status;
mod term;
#[doc(hidden)]
pub mod watchdog;

pub use config::NodeConfig;
pub use membership::MembershipError;
pub(crate) use new_cluster::alone;
pub use reads::ReadPolicy;
pub use status::{Member, Role, Status};

/// Writes under way at one node; more are refused.
const WRITES_MAX: usize = 10_000;
/// Committed entries that may wait to be applied; beyond that writes are refused.
const BEHIND_MAX: u64 = 5000;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is wrong.
    #[error("raft settings: {0}")]
    Config(String),
    /// The data directory is not usable.
    #[error("data directory: {0}")]
    Identity(#[from] IdentityError),
    /// The log does not open.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The newest snapshot does not load.
    #[error("snapshot: {0}")]
    Snapshot(std::io::Error),
    /// Raft itself failed.
    #[error("raft: {0}")]
    Raft(String),
    /// A certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
}

/// A member that can be asked instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// Its number.
    pub node: NodeId,
    /// Its public URL.
    pub url: String,
}

/// Why a write was not done, or may not have been.
#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum WriteError {
    /// Certainly not done: another node leads, if any.
    #[error("this node does not lead")]
    NotLeader(Option<Leader>),
    /// Certainly not done: too many writes are under way here.
    #[error("too many requests under way")]
    Busy,
    /// May or may not have been done, now or later.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// Certainly not done: this node has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

type Core<M> = Raft<Types, Replica<M>>;

/// A running member.
pub struct Node<M: Machine> {
    raft: Core<M>,
    machine: Arc<M>,
    identity: Arc<Identity>,
    reads: ReadIndexes,
    network: Network,
    /// To ask the leader to write.
    forwards: Network,
    /// Of the leader, while another node leads.
    liveness: LeaderLiveness,
    peers: PeerServer<M>,
    log: parking_lot::Mutex<Option<LogHandle>>,
    applied: watch::Receiver<u64>,
    writes: Arc<Semaphore>,
    write_timeout: Duration,
    election_timeout: Duration,
    changing: Arc<tokio::sync::Mutex<()>>,
    /// Whether more than [`BEHIND_MAX`] entries wait to be applied.
    behind: AtomicBool,
    instruments: Arc<Instruments>,
    /// What keeps this node from having a cluster.
    obstacle: parking_lot::Mutex<Option<String>>,
    barred: AtomicBool,
    stop: CancellationToken,
    fatal: watch::Receiver<Option<String>>,
    tasks: parking_lot::Mutex<Vec<AbortOnDropHandle<()>>>,
}

impl<M: Machine> std::fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl<M: Machine> Node<M> {
    /// Starts a member on the file system.
    ///
    /// # Errors
    /// When the data directory is not usable, and see [`StartError`].
    pub async fn start(config: NodeConfig, machine: Arc<M>) -> Result<Arc<Self>, StartError> {
        Self::start_on(config, machine, Arc::new(RealDisk)).await
    }

    /// The same with log and snapshots on another disk, such as one that fails.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_on(
        config: NodeConfig,
        machine: Arc<M>,
        disk: Arc<dyn Disk>,
    ) -> Result<Arc<Self>, StartError> {
        let began = Instant::now();
        let raft_config = Arc::new(config.raft()?);
        let identity = Identity::open(&config.dir, &config.name, &config.url, &config.membership)?;
        let identity = identity.with_detours(config.detours.clone()).with_namesakes(config.namesakes);
        let identity = Arc::new(identity);
        let timeline = if config.timeline { Timeline::on() } else { Timeline::off() };
        let instruments = Arc::new(Instruments::new(&config.registry, timeline));
        let log_config = LogConfig {
            segment_bytes: config.segment_bytes,
            exists: identity.has_begun(),
            in_place: config.flush_in_place,
            member: Some(identity.node()),
            instruments: instruments.clone(),
            ..LogConfig::new(config.dir.join("wal"), identity.incarnation())
        };
        let snapshots =
            SnapshotStore::open(disk.clone(), config.dir.join("snap")).map_err(StartError::Snapshot)?;
        // Read and flushed on another thread while the state is loaded here. Not the other way round: the main thread
        // gets memory from the system in larger pieces than others do.
        let log = tokio::task::spawn_blocking(|| LogStore::open(disk, log_config));
        let replica = Replica::open(machine.clone(), snapshots.clone(), instruments.clone());
        let (mut log, log_handle) =
            log.await.map_err(|error| StartError::Raft(format!("opening the log: {error}")))??;
        identity.begin()?;
        let (replica, applied) = replica.map_err(StartError::Snapshot)?;
        if let Some(snapshot) = replica.last_applied() {
            log.follow(snapshot).await.map_err(StartError::Snapshot)?;
        }
        let lease = Duration::from_millis(raft_config.election_timeout_max);
        let (forced, snapshot) = (config.force_new_cluster, replica.last_applied());
        new_cluster::make_if(forced, &mut log, snapshot, &identity, &config.url).await?;
        if log.vote().is_some_and(|vote| vote.committed && vote.leader_id.node_id != identity.node()) {
            // This node may have promised that leader just now to let nobody else lead for the time of its lease,
            // on which reads rest. Raft does not remember that, so it takes no part until the time is over.
            tokio::time::sleep(lease.saturating_sub(began.elapsed())).await;
        }
        let log_state = log.get_log_state().await.map_err(|error| StartError::Raft(error.to_string()))?;
        let began_at = log_state.last_log_id.max(snapshot).map_or(0, |last| last.index + 1);
        let network = Network::new(identity.clone(), config.dial.clone(), config.election_timeout * 4);
        let raft = Core::<M>::new(identity.node(), raft_config, network.clone(), log, replica)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;

        let stop = CancellationToken::new();
        let timeout = config.election_timeout * 2;
        let (reads, read_task) = reads::start(
            raft.clone(),
            network.clone(),
            applied.clone(),
            instruments.clone(),
            timeout,
            lease,
            stop.child_token(),
        );
        let liveness = LeaderLiveness::default();
        let peers = PeerServer {
            raft: raft.clone(),
            identity: identity.clone(),
            snapshots,
            reads: reads.clone(),
            liveness: liveness.clone(),
            instruments: instruments.clone(),
            stop: stop.child_token(),
        };
        let (fatal_out, fatal) = watch::channel(None);
        let node = Arc::new(Self {
            raft,
            machine,
            identity,
            reads,
            network: network.clone(),
            forwards: network.apart(),
            liveness,
            peers,
            log: parking_lot::Mutex::new(Some(log_handle)),
            applied,
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            write_timeout: Duration::from_secs(5) + config.election_timeout * 2,
            election_timeout: config.election_timeout,
            changing: Arc::default(),
            behind: AtomicBool::new(false),
            instruments,
            obstacle: parking_lot::Mutex::default(),
            barred: AtomicBool::new(true),
            stop,
            fatal,
            tasks: parking_lot::Mutex::new(Vec::new()),
        });
        node.prepare_greeting(began_at).await;
        status::show(&node, &config.registry);
        let watchdog = watchdog::run(Arc::downgrade(&node), config.registry, fatal_out);
        let acquaintance = member_names::run(Arc::downgrade(&node), network);
        let introduction = exclusion::introduce(Arc::downgrade(&node));
        let spawned = [tokio::spawn(introduction), tokio::spawn(watchdog), tokio::spawn(acquaintance)];
        let spawned = spawned.map(AbortOnDropHandle::new);
        node.tasks.lock().extend(spawned.into_iter().chain([read_task]));
        if let Membership::Founder(urls) = &config.membership
            && let Err(error) = node.found(&config.url, urls).await
        {
            node.shutdown(node.write_timeout).await;
            return Err(error);
        }
        Ok(node)
    }

    /// Founds the cluster with the others, in the background, unless this node already belongs to it.
    async fn found(self: &Arc<Self>, url: &str, urls: &[String]) -> Result<(), StartError> {
        if self.raft.is_initialized().await.map_err(|error| StartError::Raft(error.to_string()))? {
            return self.recognise(url, urls).await;
        }
        let members: BTreeMap<_, _> =
            urls.iter().map(|url| (founder_id(url), Peer { url: url.clone() })).collect();
        if !members.contains_key(&self.identity.node()) {
            tracing::warn!(
                "this node was to join a cluster before and still waits to be added; it founds none"
            );
            return Ok(());
        }
        self.identity.found(urls)?;
        if members.len() == 1 {
            return founding::begin(self, members).await.map_err(StartError::Raft);
        }
        let founding = tokio::spawn(founding::run(Arc::downgrade(self), members));
        self.tasks.lock().push(AbortOnDropHandle::new(founding));
        Ok(())
    }

    /// Numbers and public URLs of all members, as the log has them.
    async fn known_members(&self) -> Vec<(NodeId, String)> {
        let members = self.raft.with_raft_state(|state| {
            let members = state.membership_state.effective().membership().nodes();
            members.map(|(node, peer)| (*node, peer.url.clone())).collect()
        });
        // Only a node that has stopped does not answer.
        members.await.unwrap_or_default()
    }

    /// Refuses to go on with other peers than those that the cluster was founded with. Once its members were
    /// changed the cluster alone knows who they are.
    async fn recognise(&self, url: &str, founders: &[String]) -> Result<(), StartError> {
        let node = self.identity.node();
        let known = self.raft.with_raft_state(move |state| {
            let known = state.membership_state.effective();
            let founded = known.log_id().as_ref().is_none_or(|id| id.index == 0);
            let urls = known.membership().nodes().map(|(member, peer)| (*member, peer.url.clone()));
            (founded, urls.collect::<BTreeMap<_, _>>())
        });
        let (founded, mut known) = known.await.map_err(|error| StartError::Raft(error.to_string()))?;
        if let Some(known) = known.remove(&node).filter(|known| known != url) {
            tracing::warn!(url, known, "others reach this node at the URL they know until it is added again");
        }
        let known: BTreeSet<_> = known.into_values().collect();
        let wanted: BTreeSet<_> = founders.iter().filter(|founder| *founder != url).cloned().collect();
        if founded && known != wanted {
            return Err(self.identity.mismatch(&known, &wanted).into());
        }
        Ok(())
    }

    /// The replicated state.
    pub fn machine(&self) -> &Arc<M> {
        &self.machine
    }

    /// What this node measures of itself.
    pub fn instruments(&self) -> &Instruments {
        &self.instruments
    }

    /// Who this is.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// Tells once this node has failed and why; the process should then end.
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.fatal.clone()
    }

    /// Serves a peer's upgraded connection to its end; `application` does the writes that the peer was asked for.
    pub async fn serve_peer(
        &self,
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        application: Arc<dyn Forwarded>,
    ) {
        self.peers.clone().serve(Connection::new(io), application).await;
    }

    /// Replicates a command and answers what applying it answered.
    ///
    /// # Errors
    /// See [`WriteError`]; only [`WriteError::Unknown`] leaves it open whether it was done.
    pub async fn write(&self, command: Bytes) -> Result<Bytes, WriteError> {
        self.write_at(command).await.map(|(_, reply)| reply)
    }

    /// The same, with the command's index in the log.
    ///
    /// # Errors
    /// As [`Node::write`].
    pub async fn write_at(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let _permit = self.admit()?;
        self.replicate(command).await
    }

    /// Whether there is room for one more write.
    fn admit(&self) -> Result<SemaphorePermit<'_>, WriteError> {
        let permit = self.writes.try_acquire().map_err(|_| WriteError::Busy)?;
        if self.stop.is_cancelled() {
            return Err(WriteError::Stopped("it was told to".into()));
        }
        // Others send the client to the leader, however far they are.
        if self.behind.load(Ordering::Relaxed) && self.leads() {
            return Err(WriteError::Busy);
        }
        Ok(permit)
    }

    /// The same for what keeps the application working, such as dropping old history: never too many.
    ///
    /// # Errors
    /// As [`Node::write`], but never [`WriteError::Busy`].
    pub async fn replicate(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let write = async {
            loop {
                let written = self.raft.client_write(Command(command.clone())).await;
                if !is_early(&written) || !self.is_followed().await {
                    return written;
                }
            }
        };
        match tokio::time::timeout(self.write_timeout, write).await {
            Err(_) => Err(WriteError::Unknown("it was not committed in time".into())),
            Ok(Ok(done)) => Ok((done.log_id.index, done.data.0)),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                Err(WriteError::NotLeader(self.elsewhere(to)))
            }
            // A core that ends with the write under way may have sent it to the others before.
            Ok(Err(error)) => Err(WriteError::Unknown(error.to_string())),
        }
    }

    /// Whether Raft is about to take a write that it refused for want of a majority's answers: a leader that was just
    /// elected waits for the first ones, which takes a moment. One that lost its followers does not.
    async fn is_followed(&self) -> bool {
        let (term, members) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.membership_config.clone())
        };
        let followed = self.network.followed();
        let (own, members) = (self.identity.node(), members.membership());
        let within = |time| followed.by_majority(own, term, members, Since::Within(time));
        let is_new = within(Duration::MAX).now_or_never().is_none();
        let patience = if is_new { self.election_timeout } else { Duration::ZERO };
        let is_followed = tokio::time::timeout(patience, within(self.election_timeout / 2)).await.is_ok();
        // Raft hears of the same answers a little later.
        tokio::time::sleep(Duration::from_millis(1)).await;
        is_followed
    }

    /// How long a write may take.
    pub fn write_timeout(&self) -> Duration {
        self.write_timeout
    }

    /// Reads the state under the leader's lease, which trusts clocks to run at the same rate; where this node
    /// does not lead, or has ceased to meanwhile, as after [`Node::read_barrier`] with a majority's word.
    ///
    /// # Errors
    /// When no leader confirms in time.
    pub async fn read_leased<T>(&self, read: impl Fn(&M) -> T) -> Result<T, ReadError> {
        self.reads.leased(|| read(&self.machine)).await
    }

    /// Returns once the local state shows everything that was acknowledged anywhere before the call.
    ///
    /// # Errors
    /// When no leader confirms in time.
    pub async fn read_barrier(&self, policy: ReadPolicy) -> Result<(), ReadError> {
        self.reads.barrier(policy).await
    }

    /// Index that is applied next.
    pub fn applied_next(&self) -> u64 {
        *self.applied.borrow()
    }

    /// What this node knows about itself and its cluster.
    pub fn status(&self) -> Status {
        let mut status = status::of(&self.raft.metrics().borrow_watched(), &self.identity);
        status.last_log_term = self.log.lock().as_ref().and_then(LogHandle::last_term);
        if self.is_cut_off() {
            status.leader = None;
        }
        status
    }

    /// Numbers and public URLs of all members.
    fn members(&self) -> Vec<(NodeId, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(node, peer)| (*node, peer.url.clone())).collect()
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<Leader> {
        let leader = status::leader(&self.raft.metrics().borrow_watched());
        leader.filter(|_| !self.is_cut_off())
    }

    /// Whom Raft says to ask instead, unless it has been silent for too long.
    fn elsewhere(&self, to: ForwardToLeader<Types>) -> Option<Leader> {
        let leader = to.leader_id.zip(to.leader_node).filter(|_| !self.is_cut_off());
        leader.map(|(node, peer)| Leader { node, url: peer.url })
    }

    /// Whether the leader that Raft names may be none any more: for four election timeouts nothing was heard of it
    /// or, where this node leads, no majority has answered.
    fn is_cut_off(&self) -> bool {
        let patience = self.election_timeout * 4;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return self.liveness.silence().is_none_or(|silence| silence > patience);
        }
        let alone = metrics.membership_config.membership().voter_ids().count() <= 1;
        let answered = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        !alone && answered.is_some_and(|ago| ago > patience)
    }

    /// Why this member can take no part in its cluster: its peers refuse its data directory, or it theirs, and those
    /// that are left are no majority. Its state may then be old, or that of others.
    pub fn refusal(&self) -> Option<String> {
        if let Some(excluded) = self.identity.standing.excluded() {
            return Some(excluded);
        }
        let refusals = self.identity.refusals();
        let (_, reason) = refusals.first_key_value()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let configs = metrics.membership_config.membership().get_joint_config();
        let is_enough = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|voter| !refusals.contains_key(voter)).count() * 2 > voters.len()
        };
        let takes_part = !configs.is_empty() && configs.iter().all(is_enough);
        (!takes_part).then(|| reason.clone())
    }

    /// What keeps this founder from beginning a cluster with the others.
    pub fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    /// Number of the member with this name, number or URL.
    pub fn find_member(&self, text: &str) -> Option<NodeId> {
        let members = self.status().members;
        members.iter().find(|m| m.name == text || m.url == text || m.node.to_string() == text).map(|m| m.node)
    }

    /// Takes a snapshot now.
    pub async fn snapshot(&self) {
        self.peers.snapshots.want();
        // Only a node that has stopped refuses.
        let _ = self.raft.trigger().snapshot().await;
    }

    /// The newest snapshot on disk.
    pub(crate) fn newest_snapshot(&self) -> std::io::Result<Option<SnapshotFile>> {
        Ok(self.peers.snapshots.newest()?.map(|(_, file)| file))
    }

    /// Whether this node leads.
    pub fn leads(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// Stops taking work, ends all tasks and closes the log, within `deadline`.
    pub async fn shutdown(&self, deadline: Duration) {
        self.stop.cancel();
        let deadline = tokio::time::Instant::now() + deadline;
        let core = tokio::time::timeout_at(deadline, self.raft.shutdown()).await;
        self.tasks.lock().clear();
        let handle = self.log.lock().take();
        if let Some(handle) = handle {
            let closed =
                tokio::time::timeout_at(deadline, tokio::task::spawn_blocking(|| handle.close())).await;
            // Connections of peers may outlive this; they write nothing any more.
            if core.is_ok() && closed.is_ok() {
                self.identity.release();
            }
        }
    }
}

/// Whether a leader refused a write because no majority has followed it lately.
fn is_early<T>(written: &Result<T, RaftError<Types, ClientWriteError<Types>>>) -> bool {
    let Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) = written else { return false };
    to.reason == ForwardReason::LeaseExpired
}

#[cfg(test)]
mod tests;
