//! A running node: [`ClusterKit`].
//!
//! Queries ([`query`]) read this node's applied state and do not wait. Changes ([`change`]) go to the leader from any
//! node, and return once the leader has applied them. Every change has a deadline of [`CHANGE_TIMEOUT`]. A change with an
//! unknown outcome reports that and is not retried. Clones of a `ClusterKit` share the node.
//!
//! Hooks given to the [`builder`](ClusterKit::builder) receive all events from startup on. They receive no events for
//! entries applied before the start, nor for entries from before a new machine first became a member.
//!
//! For those who know the Go library ClusterKit, the docs of `query`, `change` and `consensus` say which method stands for
//! each of its names, such as `GetPartition` or `AddVoter`.

pub mod builder;
mod callbacks;
pub mod change;
mod clock;
pub mod consensus;
mod discovery;
pub(crate) mod founder;
mod join;
pub mod query;
mod reconciler;
#[cfg(test)]
mod tests;
mod watcher;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    os::unix::fs::DirBuilderExt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

pub(super) use join::{JoinAnswer, JoinRequest};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::warn;
pub(super) use watcher::Watch;

use super::{
    client::PeerClient,
    clock::TermClock,
    command::{LeaveReason, RemoveNode},
    error::{ChangeError, StartError},
    export,
    hooks::{EventStream, HOOKS_TIMEOUT, HookGroup, HookStatistics, Hooks, Undelivered},
    http,
    machine::ClusterMachine,
    name::NodeId,
    options::{Options, Settings},
    tls::{Tls, warn_if_unauthenticated},
};
use queuebench_raft::{
    backup::restore,
    identity::Membership,
    network::connector::PeerConnector,
    node::{Node as RaftNode, NodeConfig, Status},
    serve::Listener,
    timing::Timing,
};

/// How long a change may take.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A node of a cluster.
///
/// ```
/// use queuebench_cluster::ClusterKit;
///
/// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
/// # let directory = tempfile::tempdir().unwrap();
/// let kit = ClusterKit::builder("node-1", "127.0.0.1:0")
///     .raft_addr("127.0.0.1:0")
///     .data_dir(directory.path())
///     .replication_factor(1)
///     .start()
///     .await
///     .unwrap();
/// kit.wait_for_partitions(std::time::Duration::from_secs(20)).await.unwrap();
/// let nodes = kit.nodes_for_key("user:1").unwrap();
/// assert_eq!(nodes[0].id.as_str(), "node-1");
/// kit.set_custom_data("flags", "{}").await.unwrap();
/// assert_eq!(kit.custom_data("flags").unwrap(), "{}");
/// kit.stop().await;
/// # });
/// ```
#[derive(Clone)]
pub struct ClusterKit(pub(super) Arc<Inner>, Duration);

impl fmt::Debug for ClusterKit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterKit").field("node", &self.0.settings.node.id).finish_non_exhaustive()
    }
}

pub(super) struct Inner {
    pub(super) certificate: Option<Arc<queuebench_service::certificates::Certificate>>,
    pub(super) settings: Settings,
    pub(super) machine: Arc<ClusterMachine>,
    pub(super) raft: Arc<RaftNode<ClusterMachine>>,
    pub(super) client: PeerClient,
    pub(super) incarnation: u64,
    pub(super) joining: Mutex<BTreeSet<u64>>,
    /// Held from the check of a removal until it is applied, so that the next check sees it.
    removing: tokio::sync::Mutex<()>,
    /// HTTP addresses, by Raft id, that members announced while there was no leader.
    learned_addrs: Mutex<BTreeMap<u64, String>>,
    /// Whether a leader has confirmed since the start that this node is up to date.
    caught_up: AtomicBool,
    pub(super) joined: AtomicBool,
    /// The leader rejected this node's health report, so the node may have been removed without knowing.
    pub(super) report_rejected: AtomicBool,
    /// Other members do not list this node, although its own state may.
    pub(super) unlisted: AtomicBool,
    /// Another machine has joined under this node's id.
    pub(super) replaced: AtomicBool,
    clock: Mutex<TermClock>,
    pub(super) watch: Mutex<Watch>,
    pub(super) started: Instant,
    pub(super) requests: AtomicU64,
    pub(super) errors: AtomicU64,
    /// The topology and custom-data versions in the export file. Locked while the file is written.
    exported: Arc<Mutex<Option<(u64, u64)>>>,
    /// Callbacks share one queue, so they run in log order across event kinds.
    callbacks: HookGroup,
    stop: CancellationToken,
    /// Cancelled after `stop`, once no more events will be published.
    events_closed: CancellationToken,
    tasks: TaskTracker,
}

impl ClusterKit {
    /// Starts a node. It binds its ports and replays its log, then bootstraps, joins or rejoins its cluster in the
    /// background. Use [`ClusterKit::builder`] to register hooks before the first event.
    ///
    /// # Errors
    ///
    /// When an option is invalid, a port or the data directory is unavailable, or Raft fails to start.
    pub async fn start(options: Options) -> Result<Self, StartError> {
        Self::launch(options, Timing::default(), Vec::new(), HookGroup::default()).await
    }

    async fn launch(
        options: Options,
        timing: Timing,
        hooks: Vec<Arc<dyn Hooks>>,
        callbacks: HookGroup,
    ) -> Result<Self, StartError> {
        let mut settings = options.check_with(timing)?;
        let tls = settings.options.tls.as_ref().map(Tls::load).transpose()?;
        let directory = settings.options.data_dir.clone();
        let mut create = std::fs::DirBuilder::new();
        let named = |error: io::Error| {
            let text = format!("{}: {error}", directory.display());
            StartError::DataDirectory(io::Error::new(error.kind(), text))
        };
        create.recursive(true).mode(0o700).create(&directory).map_err(named)?;
        export::check_owner(&directory).map_err(StartError::DataDirectory)?;
        export::remove_unfinished(&directory);
        warn_if_unauthenticated(&settings.options);
        let http_listener = bind("HTTP server", &settings.http_listen).await?;
        let raft_listener = bind("Raft", &settings.raft_listen).await?;
        settings.learn_ports(&http_listener, &raft_listener);
        let [http_port, raft_port] = [tls.as_ref(); 2].map(queuebench_raft::serve::settings);
        let invitations = Arc::new(founder::Invitations::new(&settings));
        let lazy_router = http::LazyRouter::starting(invitations.clone());
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let unless_started = stop.clone().drop_guard();
        // Serve `/health` from now on. On stop, the server finishes the requests in flight and exits.
        tasks.spawn(http::serve(lazy_router.clone(), http_listener, http_port, stop.clone()));
        let url = settings.raft_url(&settings.raft_addr);
        let secret = settings.options.shared_secret.clone();
        let client = PeerClient::new(secret.clone(), tls.as_ref().map(|tls| tls.client.clone()), timing);
        if let Some(member) = invitations.wait(timing).await {
            settings.options.join_addrs.push(member);
            settings.options.bootstrap = false;
        }
        let membership = if join::should_bootstrap(&settings, &client).await {
            Membership::Founder(vec![url.clone()])
        } else {
            Membership::Joiner
        };
        let undelivered = Undelivered::read(&directory).unwrap_or_else(|error| {
            warn!(%error, "cannot read the record of undelivered hook events; those events are lost");
            None
        });
        let data = directory.join("raft");
        if let Some(backup) = settings.options.restore.as_ref().filter(|_| !data.exists()) {
            restore(backup, &data, settings.node.id.as_str(), &url).await?;
        }
        let machine = Arc::new(ClusterMachine::with_undelivered(undelivered));
        let events_closed = CancellationToken::new();
        let drives: Vec<_> =
            hooks.into_iter().map(|hooks| machine.bus().drive(hooks, events_closed.clone())).collect();
        let group = machine.bus().drive_group(callbacks.clone(), events_closed.clone());
        let config = NodeConfig {
            snapshot_entries: settings.options.snapshot_entries,
            segment_bytes: 4 << 20,
            election_timeout: timing.election,
            namesakes: true,
            force_new_cluster: settings.options.force_new_cluster,
            dial: PeerConnector::new(tls.as_ref().map(|tls| tls.client.clone()), secret.as_deref()),
            ..NodeConfig::new(settings.node.id.as_str(), &url, membership, data)
        };
        let raft = RaftNode::start(config, machine.clone()).await?;
        let inner = Arc::new(Inner {
            client,
            certificate: tls.map(|tls| tls.certificate),
            incarnation: uuid::Uuid::new_v4().as_u64_pair().0 >> 1,
            joining: Mutex::default(),
            removing: tokio::sync::Mutex::default(),
            learned_addrs: Mutex::default(),
            caught_up: AtomicBool::new(false),
            joined: AtomicBool::new(false),
            report_rejected: AtomicBool::new(false),
            unlisted: AtomicBool::new(false),
            replaced: AtomicBool::new(false),
            clock: Mutex::default(),
            watch: Mutex::default(),
            started: Instant::now(),
            requests: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            exported: Arc::default(),
            callbacks,
            stop,
            events_closed,
            tasks,
            settings,
            machine,
            raft,
        });
        inner.wait_for_replay().await?;
        if let Err(error) = Undelivered::remove(&directory) {
            warn!(%error, "cannot remove the record of undelivered hook events; the next start delivers them again");
        }
        let kit = Self(inner, CHANGE_TIMEOUT);
        drives.into_iter().for_each(|drive| drop(kit.0.tasks.spawn(drive)));
        kit.0.tasks.spawn(group);
        if kit.read(|state| state.departed().contains_key(kit.node_id())) {
            kit.0.machine.go_live();
        } else {
            kit.0.machine.go_live_when_listed(kit.0.raft.identity().node());
        }
        kit.spawn(http::serve_raft(kit.clone(), raft_listener, raft_port, kit.0.stop.clone()));
        lazy_router.open(kit.clone());
        kit.spawn(clock::run(kit.clone()));
        kit.spawn(reconciler::run(kit.clone()));
        kit.spawn(reconciler::export(kit.clone()));
        kit.spawn(join::run(kit.clone()));
        kit.spawn(watcher::run(kit.clone()));
        kit.spawn(discovery::run(kit.clone()));
        kit.spawn(founder::run(kit.clone()));
        kit.spawn(query::confirm(kit.clone()));
        unless_started.disarm();
        Ok(kit)
    }

    /// Stretches a limit between members in proportion to the election timeout.
    pub(super) fn scaled(&self, limit: Duration) -> Duration {
        self.0.client.timing.scaled(limit)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.tasks.spawn(self.0.stop.clone().run_until_cancelled_owned(task));
    }

    /// Stops this node within ten seconds without leaving the cluster, and writes the export file a last time. Hooks
    /// receive their queued events for at most [`HOOKS_TIMEOUT`], and the rest after the next start. Idempotent.
    ///
    /// A leader first hands over to another member. With a longer election timeout, that may take two of them.
    pub async fn stop(&self) {
        self.0.raft.hand_over().await;
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.raft.shutdown(STOP_TIMEOUT).await;
        self.0.events_closed.cancel();
        if tokio::time::timeout(HOOKS_TIMEOUT, self.0.tasks.wait()).await.is_err() {
            self.abandon_hooks().await;
        }
        reconciler::write_export(self).await;
    }

    /// Stops waiting for hooks, and records their undelivered events for the next start.
    async fn abandon_hooks(&self) {
        let bus = self.0.machine.bus();
        bus.abandon().await;
        let Some(first) = bus.first_undelivered() else { return };
        warn!(
            first,
            "a hook did not finish before shutdown; it gets the remaining events after the next start"
        );
        let undelivered = Undelivered::new(first..=*self.0.machine.applied().borrow());
        if let Err(error) = undelivered.write(&self.0.settings.options.data_dir) {
            warn!(%error, "cannot record the undelivered hook events; they are lost");
        }
    }

    /// Waits for a fatal error, most likely a disk failure, and returns its reason. No acknowledged write is lost. The
    /// process should exit and be restarted.
    pub async fn failed(&self) -> String {
        let mut fatal = self.0.raft.fatal();
        let reason = fatal.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| "this node has stopped".to_owned())
    }

    /// Leaves the cluster and stops. The node keeps voting until the leader has removed it as a voter, so that a small
    /// cluster keeps its quorum.
    ///
    /// # Errors
    ///
    /// When the removal fails. The node then keeps running.
    pub async fn leave(&self) -> Result<(), ChangeError> {
        self.0.raft.hand_over().await;
        let id = self.node_id().clone();
        self.remove(RemoveNode::new(id, LeaveReason::GracefulShutdown)).await?;
        let mine = self.0.raft.identity().node();
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        while Instant::now() < deadline {
            let status = self.0.raft.status();
            let votes = status.members.iter().any(|member| member.node == mine && member.voter);
            if !votes || status.leader.is_none() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.stop().await;
        Ok(())
    }

    /// Events from now on, until the node stops.
    #[must_use]
    pub fn events(&self) -> EventStream {
        self.0.machine.bus().listen_until(self.0.events_closed.clone())
    }

    /// Calls these hooks for everything from now on, until the node stops.
    pub fn add_hooks(&self, hooks: Arc<dyn Hooks>) {
        let drive = self.0.machine.bus().drive(hooks, self.0.events_closed.clone());
        self.0.tasks.spawn(drive);
    }

    fn add_callback(&self, callback: Arc<dyn Hooks>) {
        self.0.callbacks.add(callback, self.0.machine.bus().published());
    }

    /// The delivery counters of this node's hooks.
    #[must_use]
    pub fn hook_statistics(&self) -> HookStatistics {
        self.0.machine.bus().statistics()
    }
}

async fn bind(what: &'static str, address: &str) -> Result<Listener, StartError> {
    let failed = |source| StartError::Bind { what, address: address.to_owned(), source };
    Listener::bind(address).await.map_err(failed)
}

impl Settings {
    /// Replaces port 0 in the node's addresses with the ports that were bound.
    fn learn_ports(&mut self, http: &Listener, raft: &Listener) {
        let learn = |address: &mut String, listener: &Listener| {
            if let (Some(host), Ok(bound)) = (address.strip_suffix(":0"), listener.local_addr()) {
                *address = format!("{host}:{}", bound.port());
            }
        };
        learn(&mut self.node.ip, http);
        if let Some(advertised) = &mut self.node.advertise_addr {
            learn(advertised, http);
        }
        learn(&mut self.raft_addr, raft);
    }
}

/// The Raft ids of the voters and of the learners.
fn votes(status: &Status) -> (BTreeSet<u64>, BTreeSet<u64>) {
    let mut voters = BTreeSet::new();
    let mut learners = BTreeSet::new();
    for member in &status.members {
        if member.voter {
            voters.insert(member.node);
        } else {
            learners.insert(member.node);
        }
    }
    (voters, learners)
}

impl Inner {
    /// Waits until all committed entries are replayed. Hooks get no events for entries that they have already seen.
    async fn wait_for_replay(&self) -> Result<(), StartError> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        let Some(committed) = self.raft.status().commit_index else { return Ok(()) };
        while self.raft.applied_next() <= committed {
            if Instant::now() > deadline {
                return Err(StartError::Recovery(RECOVERY_TIMEOUT));
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    pub(super) fn voters(&self) -> BTreeSet<u64> {
        votes(&self.raft.status()).0
    }

    /// Whether the other members consider this node removed or replaced.
    pub(super) fn is_excluded(&self) -> bool {
        self.unlisted.load(Ordering::Relaxed) || self.replaced.load(Ordering::Relaxed)
    }

    /// Raft ids of this node, of the members whose last probe succeeded, and of its followers. Nobody probes a removed
    /// member, but its vote counts until it is removed too.
    pub(super) fn answering(&self) -> BTreeSet<u64> {
        let followers = self.raft.followers();
        let watch = self.watch.lock();
        self.machine.read(|state| {
            let answers = |id: &NodeId| *id == self.settings.node.id || watch.answers(id);
            let members = state.members().iter().filter(|(id, _)| answers(id));
            members.map(|(_, record)| record.member.raft_id).chain(followers).collect()
        })
    }

    pub(super) fn stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    pub(super) fn count(&self, failed: bool) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.errors.fetch_add(u64::from(failed), Ordering::Relaxed);
    }
}
