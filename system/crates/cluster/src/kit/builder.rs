//! Setting up a node step by step.

use std::{path::PathBuf, sync::Arc, time::Duration};

use queuebench_raft::timing::Timing;

use super::ClusterKit;
use crate::{
    command::ClusterConfig,
    error::StartError,
    health::HealthSettings,
    hooks::{HookGroup, Hooks},
    options::Options,
    tls::TlsOptions,
};

/// Configures a node; see [`ClusterKit::builder`]. Unset options have the defaults of [`Options`]. [`Builder::start`]
/// validates all options together.
///
/// ```
/// use std::{sync::mpsc, time::Duration};
/// use queuebench_cluster::{ClusterKit, health::HealthSettings};
///
/// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
/// # let directory = tempfile::tempdir().unwrap();
/// let (sender, joined) = mpsc::channel();
/// let kit = ClusterKit::builder("node-1", "127.0.0.1:0")
///     .raft_addr("127.0.0.1:0")
///     .data_dir(directory.path())
///     .partitions(64)
///     .replication_factor(1)
///     .service("kv", ":9080")
///     .health_check(HealthSettings { interval: Duration::from_secs(1), ..HealthSettings::default() })
///     .on_node_join(move |join| sender.send(join.clone()).unwrap_or_default())
///     .start()
///     .await
///     .unwrap();
/// kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
/// let first = tokio::task::spawn_blocking(move || joined.recv().unwrap()).await.unwrap();
/// assert!(first.is_bootstrap && first.node.services["kv"] == ":9080");
/// kit.stop().await;
/// # });
/// ```
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    options: Options,
    timing: Timing,
    hooks: Vec<Arc<dyn Hooks>>,
    callbacks: HookGroup,
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("options", &self.options).field("hooks", &self.hooks.len()).finish()
    }
}

impl From<Options> for Builder {
    fn from(options: Options) -> Self {
        Self { options, timing: Timing::default(), hooks: Vec::new(), callbacks: HookGroup::default() }
    }
}

impl ClusterKit {
    /// Sets up a node with this id and HTTP address (`:8080` or `host:8080`).
    pub fn builder(node_id: impl Into<String>, http_addr: impl Into<String>) -> Builder {
        Options::new(node_id, http_addr).into()
    }
}

impl Builder {
    fn with(mut self, set: impl FnOnce(&mut Options)) -> Self {
        set(&mut self.options);
        self
    }

    /// The display name. Derived from the id by default.
    pub fn node_name(self, name: impl Into<String>) -> Self {
        self.with(|options| options.node_name = name.into())
    }

    /// The Raft listen address. Derived from the HTTP address by default.
    pub fn raft_addr(self, address: impl Into<String>) -> Self {
        self.with(|options| options.raft_addr = address.into())
    }

    /// The HTTP address to advertise, if it differs from the listen address.
    pub fn advertise_addr(self, address: impl Into<String>) -> Self {
        self.with(|options| options.advertise_addr = address.into())
    }

    /// The Raft address to advertise, if it differs from the listen address.
    pub fn advertise_raft_addr(self, address: impl Into<String>) -> Self {
        self.with(|options| options.advertise_raft_addr = address.into())
    }

    /// The data directory.
    pub fn data_dir(self, directory: impl Into<PathBuf>) -> Self {
        self.with(|options| options.data_dir = directory.into())
    }

    /// The cluster's name. A cluster with another name rejects this node.
    pub fn cluster_name(self, name: impl Into<String>) -> Self {
        self.with(|options| options.cluster_name = name.into())
    }

    /// The partition count of a new cluster.
    pub fn partitions(self, count: u32) -> Self {
        self.with(|options| options.partition_count = count)
    }

    /// The replication factor of a new cluster, including the primary.
    pub fn replication_factor(self, nodes: usize) -> Self {
        self.with(|options| options.replication_factor = nodes)
    }

    /// Sets the name, partition count and replication factor of a new cluster.
    pub fn cluster(self, config: ClusterConfig) -> Self {
        let ClusterConfig { cluster_name, partition_count, replication_factor } = config;
        self.cluster_name(cluster_name).partitions(partition_count).replication_factor(replication_factor)
    }

    /// Adds the HTTP address of a known member, without a scheme. See [`Options::join_addrs`].
    pub fn join(self, address: impl Into<String>) -> Self {
        self.with(|options| options.join_addrs.push(address.into()))
    }

    /// Bootstraps a cluster unless a known member already has one.
    pub fn bootstrap(self) -> Self {
        self.with(|options| options.bootstrap = true)
    }

    /// Enables the removal of unresponsive members, with these probe settings.
    pub fn health_check(self, settings: HealthSettings) -> Self {
        self.with(|options| {
            options.health = settings;
            options.remove_silent = true;
        })
    }

    /// Publishes an application address under a service name.
    pub fn service(self, name: impl Into<String>, address: impl Into<String>) -> Self {
        self.with(|options| drop(options.services.insert(name.into(), address.into())))
    }

    /// How long to wait after the last join or leave, so that one rebalance covers them all.
    pub fn rebalance_delay(self, delay: Duration) -> Self {
        self.with(|options| options.rebalance_delay = delay)
    }

    /// How long members wait for a silent leader before they elect another; 500 ms by default. It must be longer than a
    /// round trip between members, and the same at all of them. The other limits between members grow with it.
    pub fn election_timeout(self, timeout: Duration) -> Self {
        Self { timing: Timing { election: timeout }, ..self }
    }

    /// The number of log entries between snapshots.
    pub fn snapshot_entries(self, entries: u64) -> Self {
        self.with(|options| options.snapshot_entries = entries)
    }

    /// Requires this secret for joins, changes, custom data and requests between members.
    pub fn shared_secret(self, secret: impl Into<String>) -> Self {
        self.with(|options| options.shared_secret = Some(secret.into()))
    }

    /// Requires this token, and accepts nothing else, for removing members and rebalancing over HTTP.
    pub fn admin_token(self, token: impl Into<String>) -> Self {
        self.with(|options| options.admin_token = Some(token.into()))
    }

    /// Encrypts HTTP and Raft, and optionally authenticates members by certificate.
    pub fn tls(self, tls: TlsOptions) -> Self {
        self.with(|options| options.tls = Some(tls))
    }

    /// Requires the secret or a certificate for reads too. Only the probes stay open.
    pub fn protect_reads(self) -> Self {
        self.with(|options| options.protect_reads = true)
    }

    /// Registers hooks before the node starts, so that they miss no event.
    pub fn hooks(mut self, hooks: Arc<dyn Hooks>) -> Self {
        self.hooks.push(hooks);
        self
    }

    pub(super) fn callback(self, callback: Arc<dyn Hooks>) -> Self {
        self.callbacks.add(callback, 0);
        self
    }

    /// Starts the node; see [`ClusterKit::start`].
    ///
    /// # Errors
    ///
    /// As [`ClusterKit::start`].
    pub async fn start(self) -> Result<ClusterKit, StartError> {
        ClusterKit::launch(self.options, self.timing, self.hooks, self.callbacks).await
    }
}
