//! A running cluster member: log, state machine, peer connections and openraft.
//!
//! A [`Node`] is generic over the [`Machine`] it replicates and serves no clients by itself. Writes and reads in flight
//! are bounded, and every wait has a deadline. A write with an unknown outcome returns [`WriteError::Unknown`]; the
//! node never retries it.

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
    network::{Network, quorum_acks::Since, server::PeerServer, wire::Connection},
    snapshot::{SnapshotFile, SnapshotStore},
    tls::TlsError,
    types::{Command, NodeId, Peer, Types},
};
use forward::Forwarded;
use leader_liveness::LeaderLiveness;
use reads::{ReadError, ReadIndexes};

mod address_changes;
mod bootstrap;
mod config;
pub(crate) mod exclusion;
mod force_new_cluster;
pub mod forward;
pub(crate) mod leader_liveness;
mod member_names;
mod membership;
pub mod reads;
mod status;
mod term;
#[doc(hidden)]
pub mod watchdog;

pub use config::NodeConfig;
pub(crate) use force_new_cluster::alone;
pub use membership::MembershipError;
pub use reads::ReadPolicy;
pub use status::{Member, Role, Status};

/// Writes in flight at one node; more are refused.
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

/// The leader that a client should retry at.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// Its node id.
    pub node: NodeId,
    /// Its public URL.
    pub url: String,
}

/// Why a write failed, or may have failed.
#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum WriteError {
    /// Not applied: this node is not the leader. Holds the leader, if known.
    #[error("this node does not lead")]
    NotLeader(Option<Leader>),
    /// Not applied: too many writes are in flight here.
    #[error("too many requests under way")]
    Busy,
    /// The write may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// Not applied: this node has stopped.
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
    /// Separate connections for forwarding writes to the leader.
    forwards: Network,
    /// When the leader was last heard, while another node leads.
    liveness: LeaderLiveness,
    peers: Arc<PeerServer<M>>,
    log: parking_lot::Mutex<Option<LogHandle>>,
    applied: watch::Receiver<u64>,
    writes: Arc<Semaphore>,
    write_timeout: Duration,
    election_timeout: Duration,
    changing: Arc<tokio::sync::Mutex<()>>,
    /// Whether more than [`BEHIND_MAX`] entries wait to be applied.
    behind: AtomicBool,
    instruments: Arc<Instruments>,
    /// Why this founder cannot initialize the cluster yet.
    bootstrap_blocker: parking_lot::Mutex<Option<String>>,
    refuses_clients: AtomicBool,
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

    /// Starts a member with its log and snapshots on `disk`, such as one that injects faults.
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
            exists: identity.has_had_log(),
            in_place: config.flush_in_place,
            member: Some(identity.node()),
            instruments: instruments.clone(),
            ..LogConfig::new(config.dir.join("wal"), identity.incarnation())
        };
        let snapshots =
            SnapshotStore::open(disk.clone(), config.dir.join("snap")).map_err(StartError::Snapshot)?;
        // Another thread reads and flushes the log while this one loads the state. The state stays here because the
        // main thread gets memory from the system in larger pieces than other threads do.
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
        force_new_cluster::force_once(forced, &mut log, snapshot, &identity, &config.url).await?;
        if log.vote().is_some_and(|vote| vote.committed && vote.leader_id.node_id != identity.node()) {
            // Just before the restart, this node may have granted that leader a lease, on which reads depend. Raft does
            // not persist leases, so wait until it has expired.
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
        let peers = Arc::new(PeerServer {
            raft: raft.clone(),
            identity: identity.clone(),
            snapshots,
            reads: reads.clone(),
            liveness: liveness.clone(),
            instruments: instruments.clone(),
            stop: stop.child_token(),
        });
        let (fatal_out, fatal) = watch::channel(None);
        let node = Arc::new(Self {
            raft,
            machine,
            identity,
            reads,
            network: network.clone(),
            forwards: network.with_own_connections(),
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
            bootstrap_blocker: parking_lot::Mutex::default(),
            refuses_clients: AtomicBool::new(true),
            stop,
            fatal,
            tasks: parking_lot::Mutex::new(Vec::new()),
        });
        node.prepare_greeting(began_at).await;
        status::register_gauges(&node, &config.registry);
        let watchdog = watchdog::run(Arc::downgrade(&node), config.registry, fatal_out);
        let name_lookup = member_names::run(Arc::downgrade(&node), network);
        let peer_check = exclusion::check_with_peers(Arc::downgrade(&node));
        let spawned = [tokio::spawn(peer_check), tokio::spawn(watchdog), tokio::spawn(name_lookup)];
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
            return self.check_founders(url, urls).await;
        }
        let members: BTreeMap<_, _> =
            urls.iter().map(|url| (founder_id(url), Peer { url: url.clone() })).collect();
        if !members.contains_key(&self.identity.node()) {
            tracing::warn!(
                "this node was first started to join a cluster; it waits to be added and does not bootstrap one"
            );
            return Ok(());
        }
        self.identity.found(urls)?;
        if members.len() == 1 {
            return bootstrap::begin(self, members).await.map_err(StartError::Raft);
        }
        let founding = tokio::spawn(bootstrap::run(Arc::downgrade(self), members));
        self.tasks.lock().push(AbortOnDropHandle::new(founding));
        Ok(())
    }

    /// Ids and public URLs of all members, according to the log.
    async fn known_members(&self) -> Vec<(NodeId, String)> {
        let members = self.raft.with_raft_state(|state| {
            let members = state.membership_state.effective().membership().nodes();
            members.map(|(node, peer)| (*node, peer.url.clone())).collect()
        });
        // Only a node that has stopped does not answer.
        members.await.unwrap_or_default()
    }

    /// Refuses to start with other peers than the cluster was founded with. After a membership change the check is
    /// skipped, because only the cluster knows its members.
    async fn check_founders(&self, url: &str, founders: &[String]) -> Result<(), StartError> {
        let node = self.identity.node();
        let known = self.raft.with_raft_state(move |state| {
            let known = state.membership_state.effective();
            let founded = known.log_id().as_ref().is_none_or(|id| id.index == 0);
            let urls = known.membership().nodes().map(|(member, peer)| (*member, peer.url.clone()));
            (founded, urls.collect::<BTreeMap<_, _>>())
        });
        let (founded, mut known) = known.await.map_err(|error| StartError::Raft(error.to_string()))?;
        if let Some(known) = known.remove(&node).filter(|known| known != url) {
            tracing::warn!(
                url,
                known,
                "this node's URL has changed; peers use the old one until the node is added again"
            );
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

    /// This node's metrics.
    pub fn instruments(&self) -> &Instruments {
        &self.instruments
    }

    /// This node's identity.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// A watch that receives the reason once this node has failed. The process should then exit.
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.fatal.clone()
    }

    /// Serves a peer's upgraded connection until it closes. `application` executes the writes that the peer forwards.
    pub async fn serve_peer(
        &self,
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        application: Arc<dyn Forwarded>,
    ) {
        self.peers.clone().serve(Connection::new(io), application).await;
    }

    /// Replicates a command and returns the state machine's reply.
    ///
    /// # Errors
    /// See [`WriteError`]; only [`WriteError::Unknown`] leaves open whether it was applied.
    pub async fn write(&self, command: Bytes) -> Result<Bytes, WriteError> {
        self.write_at(command).await.map(|(_, reply)| reply)
    }

    /// Replicates a command and returns its log index with the reply.
    ///
    /// # Errors
    /// As [`Node::write`].
    pub async fn write_at(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let _permit = self.admit()?;
        self.replicate(command).await
    }

    /// Admits one more write, unless this node is overloaded or stopped.
    fn admit(&self) -> Result<SemaphorePermit<'_>, WriteError> {
        let permit = self.writes.try_acquire().map_err(|_| WriteError::Busy)?;
        if self.stop.is_cancelled() {
            return Err(WriteError::Stopped("shutdown was requested".into()));
        }
        // A follower redirects the client to the leader, however far behind it is.
        if self.behind.load(Ordering::Relaxed) && self.leads() {
            return Err(WriteError::Busy);
        }
        Ok(permit)
    }

    /// Replicates a command without admission control. Meant for maintenance, such as compacting history.
    ///
    /// # Errors
    /// As [`Node::write`], but never [`WriteError::Busy`].
    pub async fn replicate(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let write = async {
            loop {
                let written = self.raft.client_write(Command(command.clone())).await;
                if !lacks_quorum(&written) || !self.has_quorum().await {
                    return written;
                }
            }
        };
        match tokio::time::timeout(self.write_timeout, write).await {
            Err(_) => Err(WriteError::Unknown("it was not committed in time".into())),
            Ok(Ok(done)) => Ok((done.log_id.index, done.data.0)),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                Err(WriteError::NotLeader(self.redirect_target(to)))
            }
            // The core may have replicated the write before it stopped.
            Ok(Err(error)) => Err(WriteError::Unknown(error.to_string())),
        }
    }

    /// Whether to retry a write that Raft refused for lack of quorum acknowledgements. A newly elected leader waits
    /// briefly for its first ones. A leader that has lost its followers does not wait.
    async fn has_quorum(&self) -> bool {
        let (term, members) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.membership_config.clone())
        };
        let quorum_acks = self.network.quorum_acks();
        let (own, members) = (self.identity.node(), members.membership());
        let within = |time| quorum_acks.by_majority(own, term, members, Since::Within(time));
        let is_new = within(Duration::MAX).now_or_never().is_none();
        let timeout = if is_new { self.election_timeout } else { Duration::ZERO };
        let has_quorum = tokio::time::timeout(timeout, within(self.election_timeout / 2)).await.is_ok();
        // Raft processes the same responses slightly later.
        tokio::time::sleep(Duration::from_millis(1)).await;
        has_quorum
    }

    /// How long a write may take.
    pub fn write_timeout(&self) -> Duration {
        self.write_timeout
    }

    /// Reads the state under the leader's lease, which assumes that clocks run at the same rate. If this node is not
    /// the leader, or loses leadership meanwhile, it falls back to a quorum check as in [`Node::read_barrier`].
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

    /// Ids and public URLs of all members.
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

    /// The leader that Raft redirects to, unless it has been silent for too long.
    fn redirect_target(&self, to: ForwardToLeader<Types>) -> Option<Leader> {
        let leader = to.leader_id.zip(to.leader_node).filter(|_| !self.is_cut_off());
        leader.map(|(node, peer)| Leader { node, url: peer.url })
    }

    /// Whether the leader that Raft names may be stale. That is so after four election timeouts without a message from
    /// it or, on the leader, without a response from a majority.
    fn is_cut_off(&self) -> bool {
        let timeout = self.election_timeout * 4;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return self.liveness.silence().is_none_or(|silence| silence > timeout);
        }
        let alone = metrics.membership_config.membership().voter_ids().count() <= 1;
        let answered = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        !alone && answered.is_some_and(|ago| ago > timeout)
    }

    /// Why this member cannot take part in its cluster: it and some peers refuse each other's data directories, and the
    /// remaining members are no majority. Its state may then be stale, or belong to another cluster.
    pub fn refusal(&self) -> Option<String> {
        if let Some(excluded) = self.identity.participation.excluded() {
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

    /// Why this founder cannot initialize the cluster yet.
    pub fn bootstrap_blocker(&self) -> Option<String> {
        self.bootstrap_blocker.lock().clone()
    }

    /// Id of the member with this name, id or URL.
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
            // Peer connections may outlive this call, but they write nothing more.
            if core.is_ok() && closed.is_ok() {
                self.identity.release();
            }
        }
    }
}

/// Whether a leader refused a write because no majority has acknowledged it recently.
fn lacks_quorum<T>(written: &Result<T, RaftError<Types, ClientWriteError<Types>>>) -> bool {
    let Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) = written else { return false };
    to.reason == ForwardReason::LeaseExpired
}

#[cfg(test)]
mod tests;
