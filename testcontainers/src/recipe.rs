//! What the folder of each server implements.
//!
//! A configuration is a pure function of a [`Layout`], so a container and a child process differ only in paths and
//! addresses. The configuration sets everything that affects durability and limits, and the run's record quotes it
//! through [`ServerInfo`](crate::ServerInfo).

use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use queuebench_queue::Durability;
use rustix::process::Signal;

use crate::install::{Installer, Program};
use crate::machine::Invocation;
use crate::recipe::limit::Limit;
use crate::recipe::probe::{NotReady, Ready, Target};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::{Attempt, Change, UpgradeRules};
use crate::request::{Credentials, External, StartError, StartOptions};

mod endpoint;
mod layout;
pub(crate) mod limit;
pub(crate) mod probe;
pub(crate) mod releases;
pub(crate) mod setup;
pub(crate) mod upgrade;

pub(crate) use endpoint::Endpoint;
#[cfg(test)]
pub(crate) use layout::sample;
pub(crate) use layout::{Entry, Layout, Membership, Peer};

/// Where a container sees its configuration and its data.
pub(crate) const CONFIG_DIR: &str = "/queuebench/config";
pub(crate) const DATA_DIR: &str = "/queuebench/data";

/// Where a container sees the program of our own nodes.
pub(crate) const MOUNTED_PROGRAM: &str = "/queuebench/program";

/// The image that `images/build-local.sh` builds from conda-forge's servers when no registry is reachable.
pub(crate) const CONDA_IMAGE: &str = "queuebench/conda-servers:1";

/// A store's storage quota, the maximum that etcd recommends. etcd keeps overwritten values, so its default of 2 GiB
/// fills up after a few trials with large values.
pub(crate) const STORE_QUOTA_BYTES: u64 = 8 << 30;

/// The result of probing a server until it is ready.
pub(crate) type Readiness<'a> = LocalBoxFuture<'a, Result<Ready, NotReady>>;

/// The result of searching this machine for a server's program.
pub(crate) type Lookup<'a> = LocalBoxFuture<'a, Result<Option<Program>, StartError>>;

/// How to obtain, configure, start and probe one kind of server.
pub(crate) trait Recipe: Sync {
    /// The environment variable with an external server's address; `None` if every trial needs fresh servers.
    fn address_variable(&self) -> Option<&'static str>;

    /// Describes an external server; `lookup` reads environment variables, which may hold credentials.
    fn external(&self, address: String, _lookup: &dyn Fn(&str) -> Option<String>) -> External {
        External::at(address)
    }

    /// See [`External::check`].
    fn check_address(&self, _address: &str) -> Result<(), String> {
        Ok(())
    }

    /// See [`Server::url`](crate::Server::url). `None` if the server's name is the scheme, and it wants no login.
    fn url(&self, _address: &str, _password: Option<&str>) -> Option<String> {
        None
    }

    /// See [`Server::credentials`](crate::Server::credentials).
    fn credentials(&self) -> Credentials {
        Credentials::default()
    }

    /// Whether its usual clients take a scheme before the address.
    fn has_url_scheme(&self) -> bool {
        true
    }

    /// See [`Server::processor_environment`](crate::Server::processor_environment).
    fn processor_environment(&self, _queue: &ProcessorQueue<'_>) -> Option<Vec<(&'static str, String)>> {
        None
    }

    /// The membership API; `None` for a server that has none.
    fn members(&self) -> Option<&dyn Members> {
        None
    }

    /// The replication checks; `None` for a server that this crate does not replicate.
    fn replicas(&self) -> Option<&dyn Replicas> {
        None
    }

    /// See [`Server::default_durability`](crate::Server::default_durability).
    fn default_durability(&self) -> Durability {
        Durability::ProcessCrash
    }

    /// See [`Server::slow_cycle`](crate::Server::slow_cycle). Logs are rewritten by size and not by time. A minute covers
    /// the kernel's writeback, which begins after 30 s.
    fn slow_cycle(&self) -> Duration {
        Duration::from_secs(60)
    }

    /// See [`Server::warms_up_in_stages`](crate::Server::warms_up_in_stages).
    fn warms_up_in_stages(&self) -> bool {
        false
    }

    /// The maker's default of each setting in our configuration that can change a figure.
    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// The one among those settings that limits a message, if the configuration raises it for a load.
    fn payload_limit(&self) -> Option<&'static str> {
        None
    }

    /// The same for the number of connections.
    fn connection_limit(&self) -> Option<&'static str> {
        None
    }

    /// The memory that the server reserves whatever the load.
    fn fixed_heap_bytes(&self, _memory_limit: Option<u64>) -> Option<u64> {
        None
    }

    /// See [`Server::shrunk`](crate::Server::shrunk).
    fn shrunk(&self) -> Option<String> {
        None
    }

    /// Environment variables of the server's process, native or in a container. They are not recorded.
    fn environment(
        &self,
        _layout: &Layout,
        _config_dir: &Path,
    ) -> Result<Vec<(&'static str, String)>, StartError> {
        Ok(Vec::new())
    }

    /// Whether it refuses to run as root, or as a user without a name. In a container of root it then runs as `nobody`.
    fn needs_ordinary_user(&self) -> bool {
        false
    }

    /// The language of its configuration; `None` for our own nodes.
    fn dialect(&self) -> Option<&'static dyn Dialect> {
        None
    }

    /// Its configuration files with their text.
    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)>;

    /// The name that distinguishes this server from any other. `unique` differs for every start.
    fn identity(&self, unique: u128, _data_dir: &Path) -> String {
        format!("queuebench-{unique:032x}")
    }

    /// Probes until the server is ready, fails permanently, or `limit` expires.
    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a>;

    /// The version in the server's log, for protocols that do not report it.
    fn version_in_log(&self, _log: &str) -> Option<String> {
        None
    }

    /// Whether its side port serves statistics over HTTP.
    fn has_monitoring(&self) -> bool {
        false
    }

    /// The program that the caller named.
    fn given(&self, program: &Path, _options: &StartOptions) -> Result<Program, StartError> {
        Program::given(program)
    }

    /// Finds the program on this machine.
    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a>;

    /// Fetches or builds the program if this machine has none.
    fn installer(&self) -> &dyn Installer;

    /// Where other versions come from: first those of the server itself, then those of its forks.
    fn releases(&self) -> &'static [Releases] {
        &[]
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        UpgradeRules::ANY
    }

    /// Makes the members write the files that a long life leaves, so that the next release has to read those.
    fn write_lasting_files<'a>(&self, _members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Takes the step after an upgrade that rules out a rollback. It is repeated until it succeeds.
    fn finalize_upgrade<'a>(&self, _members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Gives the members back what they led before their restarts. It is repeated until it succeeds.
    fn balance_leaders<'a>(&self, _members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Its own limits, alarms, evictions and retention.
    fn limits(&self) -> &'static [Limit] {
        &[]
    }

    /// See [`Running::standing_alarms`](crate::Running::standing_alarms).
    fn standing_alarms(&self, _read_log: &dyn Fn() -> String) -> Vec<String> {
        Vec::new()
    }

    /// Asks for the counters that show a limit; `None` if its log and its errors show them all.
    fn limit_counters<'a>(&self, _address: &'a str) -> Option<LocalBoxFuture<'a, Vec<(String, u64)>>> {
        None
    }

    /// Whether releases before the oldest start well, and then fail every trial of our client.
    fn old_releases_fail_our_client(&self) -> bool {
        false
    }

    /// The program's version, if it can be read without starting the server.
    fn version_of<'a>(&'a self, program: &'a Program) -> LocalBoxFuture<'a, Option<String>> {
        Box::pin(program.stated_version())
    }

    /// The command that initializes an empty data directory before the first start.
    fn prepare(&self, _program: &Program, _config_dir: &Path, _layout: &Layout) -> Option<Invocation> {
        None
    }

    /// The server as a child process, with its configuration in `config_dir`.
    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation;

    /// The signal for a graceful stop.
    fn stop_signal(&self) -> Signal {
        Signal::TERM
    }

    /// The official image, its look-alike from `images/build-local.sh`, and the bare image below that. Empty for our own
    /// nodes, whose program is mounted into an empty image.
    fn images(&self) -> &'static [&'static str];

    /// The ports to publish from the container.
    fn published(&self, layout: &Layout) -> Vec<u16> {
        vec![layout.port]
    }

    /// The server in a container; `program` is what is mounted there.
    fn contained(&self, layout: &Layout, program: Option<&Program>) -> ContainerSpec;
}

/// The membership API of one kind of cluster.
pub(crate) trait Members: Sync {
    /// The leader's name, according to the member at `host`.
    fn leader<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Option<String>>;

    /// How long a member with this configuration waits for its leader before it calls an election.
    fn election_timeout(&self, _configuration: &str) -> Option<Duration> {
        None
    }

    /// Asks the member at `host` to add `peer`.
    fn add_member<'a>(&'a self, host: &'a str, peer: &'a Peer) -> BoxFuture<'a, Result<(), String>>;

    /// Asks the member at `host` to remove the named member.
    fn remove_member<'a>(&'a self, host: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// Checks once whether the members at `hosts` are ready for this change of release, and asks them to get ready.
    fn prepare_change<'a>(
        &'a self,
        _hosts: &'a [String],
        _change: &'a Change<'a>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Checks once whether the cluster as a whole has followed its members to their new release.
    fn confirm_change<'a>(
        &'a self,
        _hosts: &'a [String],
        _change: &'a Change<'a>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Whether a new member exits at once unless it was added before it starts.
    fn must_be_added_first(&self) -> bool {
        false
    }

    /// Whether each founder is configured with its own proxy to every other member, so that no shared proxy has to
    /// identify callers.
    fn take_detours(&self) -> bool {
        false
    }
}

/// Status checks for the replicas of a broker.
pub(crate) trait Replicas: Sync {
    /// Whether every replica reports the cluster's name to clients, instead of its own.
    fn share_identity(&self) -> bool {
        true
    }

    /// Checks once that all replicas have joined and caught up.
    fn in_sync<'a>(&'a self, replicas: &'a [Endpoint]) -> LocalBoxFuture<'a, Result<(), String>>;

    /// The index of the replica that leads the named queue, or its first partition.
    fn leader<'a>(&'a self, replicas: &'a [Endpoint], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>>;

    /// The index of the replica that an upgrade leaves to the end.
    fn last_to_upgrade<'a>(
        &'a self,
        replicas: &'a [Endpoint],
        queue: &'a str,
    ) -> LocalBoxFuture<'a, Option<usize>> {
        self.leader(replicas, queue)
    }
}

/// The queue that the pipeline's processors share. Not `Debug`, because an external address may carry a password.
pub(crate) struct ProcessorQueue<'a> {
    /// Everything that the processors create on the server is named after it.
    pub(crate) name: &'a str,
    /// The replicas' addresses, separated by commas.
    pub(crate) addresses: String,
    pub(crate) replicas: usize,
    /// `None` for a server that this process started.
    pub(crate) external: Option<&'a External>,
    pub(crate) processors: u16,
}

/// How a container runs a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct ContainerSpec {
    /// `None` uses the image's entrypoint.
    pub(crate) entrypoint: Option<&'static str>,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(&'static str, String)>,
}
