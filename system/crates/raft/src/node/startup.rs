//! Starts a node: opens its data directory, then Raft, then the background tasks.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use futures_util::future::BoxFuture;
use openraft::storage::RaftLogStorage as _;
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Core, LeaderLiveness, Node, NodeConfig, WRITES_MAX, candidacy,
    disk_keeper::{self, DiskKeeper},
    exclusion, force_new_cluster, lag, peer_contact, reads, removal, status, watchdog,
};
use crate::{
    disk::{Disk, RealDisk},
    host::{self, Storage},
    identity::{Identity, IdentityError, Membership},
    instruments::{Instruments, Timeline},
    log::{self, LogConfig, LogStore, OpenError},
    machine::{AnyMachine, Machine, Replica},
    network::{Network, server::PeerServer},
    snapshot::SnapshotStore,
    space::{Limits, Space, ballast},
    timing::Timing,
    tls::TlsError,
    types::NodeId,
};

const LOG_DIR: &str = "wal";
const SNAPSHOT_DIR: &str = "snap";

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
        let limits = Limits::new(config.segment_bytes);
        Self::start_within(config, machine, disk, limits).await
    }

    pub(super) async fn start_within(
        config: NodeConfig,
        machine: Arc<M>,
        disk: Arc<dyn Disk>,
        limits: Limits,
    ) -> Result<Arc<Self>, StartError> {
        let began = Instant::now();
        let config = config.with_room_for_heartbeats();
        let raft_config = Arc::new(config.raft()?);
        let identity = Arc::new(open_identity(&config, &disk)?);
        let mut keeper = DiskKeeper::new(disk.clone(), config.dir.clone(), config.snapshot_entries);
        let timeline = if config.timeline { Timeline::on() } else { Timeline::off() };
        let instruments = Arc::new(Instruments::new(&config.registry, timeline));
        let log_config = LogConfig {
            segment_bytes: config.segment_bytes,
            exists: identity.has_had_log(),
            in_place: config.flush_in_place,
            member: Some(identity.node()),
            instruments: instruments.clone(),
            ..LogConfig::new(config.dir.join(LOG_DIR), identity.incarnation())
        };
        let snapshots =
            SnapshotStore::open(disk.clone(), config.dir.join(SNAPSHOT_DIR)).map_err(StartError::Snapshot)?;
        // Another thread reads and flushes the log while this one loads the state. The state stays here because the
        // main thread gets memory from the system in larger pieces than other threads do.
        let log = tokio::task::spawn_blocking(|| LogStore::open(disk, log_config));
        let replica =
            Replica::open(Arc::new(AnyMachine::new(machine.clone())), snapshots.clone(), instruments.clone());
        let (mut log, log_handle) =
            log.await.map_err(|error| StartError::Raft(format!("opening the log: {error}")))??;
        host::with(|host| {
            host.attach(Storage { log: log_handle.flusher(), identity: Arc::downgrade(&identity) })
        });
        identity.begin()?;
        let (replica, applied) = replica.map_err(StartError::Snapshot)?;
        if let Some(snapshot) = replica.last_applied() {
            log.follow(snapshot).await.map_err(StartError::Snapshot)?;
        }
        let lease = config.read_lease();
        let (forced, snapshot) = (config.force_new_cluster, replica.last_applied());
        force_new_cluster::force_once(forced, &mut log, snapshot, &identity, &config.url).await?;
        if log.vote().is_some_and(|vote| vote.committed && vote.leader_id.node_id != identity.node()) {
            // Just before the restart, this node may have granted that leader a lease, on which reads depend. openraft
            // renews it for this process's timeout, but the last process may have had a longer one. So wait until it has expired.
            let promised = lease.max(identity.recorded_promise());
            tokio::time::sleep(promised.saturating_sub(began.elapsed())).await;
        }
        identity.record_promise(lease)?;
        let log_state = log.get_log_state().await.map_err(|error| StartError::Raft(error.to_string()))?;
        let began_at = log_state.last_log_id.max(snapshot).map_or(0, |last| last.index + 1);
        let timing = Timing { election: config.election_timeout };
        let network = Network::new(identity.clone(), config.dial.clone(), timing);
        let space = Arc::new(Space::new(limits, log.usage()));
        let raft = start_core(identity.node(), raft_config, network.clone(), log, replica).await?;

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
            space: space.clone(),
            reads: reads.clone(),
            liveness: liveness.clone(),
            timing,
            promise: lease,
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
            liveness,
            peers,
            log: parking_lot::Mutex::new(Some(log_handle)),
            applied,
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            space: space.clone(),
            write_timeout: Duration::from_secs(5) + config.election_timeout * 2,
            election_timeout: config.election_timeout,
            changing: Arc::default(),
            promotions: parking_lot::Mutex::default(),
            behind: AtomicBool::new(false),
            instruments,
            bootstrap_blocker: parking_lot::Mutex::default(),
            refuses_clients: AtomicBool::new(true),
            listing_at_peers: parking_lot::Mutex::default(),
            may_stand: AtomicBool::new(false),
            stop,
            fatal,
            tasks: parking_lot::Mutex::new(Vec::new()),
        });
        node.prepare_greeting(began_at).await;
        keeper.look(&node).await;
        status::register_gauges(&node, &config.registry);
        disk_keeper::register_gauges(&space, &config.registry);
        let candidacy = candidacy::run(Arc::downgrade(&node), config.follower_lease());
        let watchdog = watchdog::run(Arc::downgrade(&node), config.registry, fatal_out);
        let contact = peer_contact::run(Arc::downgrade(&node), network);
        let peer_check = exclusion::check_with_peers(Arc::downgrade(&node));
        let spawned = [
            tokio::spawn(peer_check),
            tokio::spawn(watchdog),
            tokio::spawn(contact),
            tokio::spawn(candidacy),
            tokio::spawn(keeper.run(Arc::downgrade(&node), space)),
            tokio::spawn(disk_keeper::report_shortage(Arc::downgrade(&node), config.election_timeout)),
            tokio::spawn(lag::run(Arc::downgrade(&node), config.election_timeout)),
            tokio::spawn(removal::run(Arc::downgrade(&node), config.election_timeout)),
        ];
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
}

/// A process that died of a full disk has left an unfinished file there. Removing it and the ballast makes room to record
/// this start.
fn open_identity(config: &NodeConfig, disk: &Arc<dyn Disk>) -> Result<Identity, IdentityError> {
    let remove_unfinished = || {
        ballast::remove(&**disk, &config.dir);
        log::remove_spare(&**disk, &config.dir.join(LOG_DIR));
        // An error comes again when the snapshots are opened for use.
        let _ = SnapshotStore::open(disk.clone(), config.dir.join(SNAPSHOT_DIR));
    };
    let NodeConfig { dir, name, url, membership, .. } = config;
    let identity = Identity::open_after(dir, name, url, membership, remove_unfinished)?;
    Ok(identity.with_detours(config.detours.clone()).with_namesakes(config.namesakes))
}

fn start_core(
    node: NodeId,
    config: Arc<openraft::Config>,
    network: Network,
    log: LogStore,
    replica: Replica<AnyMachine>,
) -> BoxFuture<'static, Result<Core, StartError>> {
    Box::pin(async move {
        Core::new(node, config, network, log, replica)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))
    })
}
