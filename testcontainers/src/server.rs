//! The servers that can be started. Each has a [`Recipe`] in its own file, with everything that this crate knows about
//! it, and an entry in [`RECIPES`].
//!
//! A configuration is a pure function of a [`Layout`], so a container and a child process differ only in paths and
//! addresses. The configuration sets everything that affects durability and limits, and the run's record quotes it
//! through [`ServerInfo`](crate::ServerInfo).

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use queuebench_queue::Durability;
use rustix::process::Signal;
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::{Serialize, Serializer};

use crate::error::StartError;
use crate::external::External;
use crate::native::build::Installer;
use crate::native::{Invocation, Program};
use crate::options::StartOptions;
use crate::probe::{NotReady, Ready, Target};
use crate::provisioner::UnknownWord;
use crate::running::Running;

mod node;

/// Declares each server's module and lists its recipe. `cargo fmt` does not follow a macro, so `.ci/format` names every
/// file.
macro_rules! recipes {
    ($($name:literal => $module:ident::$recipe:ident,)+) => {
        $(mod $module;)+

        /// Every server, in the order in which they are listed to a user.
        const RECIPES: &[(&str, &dyn Recipe)] = &[$(($name, &$module::$recipe)),+];
    };
}

recipes! {
    "nats" => nats::Nats,
    "kafka" => kafka::Kafka,
    "redis" => redis::Redis,
    "postgres" => postgres::Postgres,
    "rabbitmq" => rabbitmq::Rabbitmq,
    "etcd" => etcd::Etcd,
    "kv" => kv::Kv,
    "cluster" => clusternode::Clusternode,
}

/// A server that this crate can start. [`FromStr`] parses its name.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Server {
    /// Index into [`RECIPES`].
    place: u8,
}

#[expect(non_upper_case_globals, reason = "these were the variants of an enum")]
impl Server {
    /// nats-server with JetStream, one node.
    pub const Nats: Self = Self::named("nats");
    /// Apache Kafka in KRaft mode, one node that is broker and controller.
    pub const Kafka: Self = Self::named("kafka");
    /// etcd: one member, or several with [`start_cluster`](crate::start_cluster).
    pub const Etcd: Self = Self::named("etcd");
    /// Our key-value store: one or several `kvnode` processes, as with etcd.
    pub const Kv: Self = Self::named("kv");
    /// Our own coordination cluster: `clusternode` processes.
    pub const Cluster: Self = Self::named("cluster");
}

impl Server {
    /// The queue servers that are compared by default.
    pub const QUEUES: [Self; 2] = [Self::Nats, Self::Kafka];

    /// Every server, in the order in which they are listed to a user.
    pub const ALL: [Self; RECIPES.len()] = {
        let mut all = [Self { place: 0 }; RECIPES.len()];
        let mut index = 1;
        while index < all.len() {
            all[index].place = all[index - 1].place + 1;
            index += 1;
        }
        all
    };

    /// Looks up a server at compile time; an unknown name fails to compile.
    const fn named(name: &str) -> Self {
        let mut place = 0;
        while !is_same(RECIPES[place as usize].0, name) {
            place += 1;
        }
        Self { place }
    }

    /// Its name in flags, records and file names.
    pub fn name(self) -> &'static str {
        RECIPES[usize::from(self.place)].0
    }

    /// The environment variable with an external server's address; `None` if every trial needs fresh servers.
    pub fn address_variable(self) -> Option<&'static str> {
        self.recipe().address_variable()
    }

    /// Whether several of them form a cluster, which [`start_cluster`](crate::start_cluster) starts.
    pub fn has_members(self) -> bool {
        self.recipe().members().is_some()
    }

    /// Whether several of them replicate a queue; [`start_cluster`](crate::start_cluster) starts those too.
    pub fn has_replicas(self) -> bool {
        self.recipe().replicas().is_some()
    }

    /// Describes how the server differs from its usual set-up, such as resources reduced to fit this machine.
    pub fn shrunk(self) -> Option<String> {
        self.recipe().shrunk()
    }

    /// The environment variables that make `processors` of the pipeline's processors share a queue called `name` on
    /// `replicas`, which are servers of this kind. `None` if the pipeline does not run over this server, or if
    /// `replicas` is empty.
    pub fn processor_environment(
        self,
        replicas: &[&Running],
        name: &str,
        processors: u16,
    ) -> Option<Vec<(&'static str, String)>> {
        self.recipe().processor_environment(&ProcessorQueue {
            name,
            addresses: replicas.iter().map(|replica| replica.address()).collect::<Vec<_>>().join(","),
            replicas: replicas.len(),
            external: replicas.first()?.external_access(),
            processors,
        })
    }

    pub(crate) fn recipe(self) -> &'static dyn Recipe {
        RECIPES[usize::from(self.place)].1
    }
}

/// `==` for constants.
const fn is_same(one: &str, other: &str) -> bool {
    let (one, other) = (one.as_bytes(), other.as_bytes());
    let mut index = 0;
    while index < one.len() && index < other.len() && one[index] == other[index] {
        index += 1;
    }
    index == one.len() && index == other.len()
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}

impl FromStr for Server {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        let found = Self::ALL.into_iter().find(|server| server.name() == word);
        found.ok_or_else(|| UnknownWord::new(word, &Self::ALL.map(Self::name)))
    }
}

impl Serialize for Server {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Server {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// The result of probing a server until it is ready.
type Readiness<'a> = LocalBoxFuture<'a, Result<Ready, NotReady>>;

/// The result of searching this machine for a server's program.
type Lookup<'a> = LocalBoxFuture<'a, Result<Option<Program>, StartError>>;

/// How to obtain, configure, start and probe one kind of server.
pub(crate) trait Recipe: Sync {
    /// The environment variable with an external server's address; `None` if every trial needs fresh servers.
    fn address_variable(&self) -> Option<&'static str>;

    /// Describes an external server; `lookup` reads environment variables, which may hold credentials.
    fn external(&self, address: String, _lookup: &dyn Fn(&str) -> Option<String>) -> External {
        External::at(address)
    }

    /// See [`Server::processor_environment`].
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

    /// See [`Server::shrunk`].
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

    /// Whether it refuses to run as a user that its container does not know.
    fn looks_up_its_user(&self) -> bool {
        false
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

    /// The official image and its stand-in from `images/build-local.sh`. Empty for our own nodes, whose program is
    /// mounted into an empty image.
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

    /// Asks the member at `host` to add `peer`.
    fn add_member<'a>(&'a self, host: &'a str, peer: &'a Peer) -> BoxFuture<'a, Result<(), String>>;

    /// Asks the member at `host` to remove the named member.
    fn remove_member<'a>(&'a self, host: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), String>>;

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
    fn in_sync<'a>(&'a self, replicas: &'a [Running]) -> LocalBoxFuture<'a, Result<(), String>>;

    /// The index of the replica that leads the named queue, or its first partition.
    fn leader<'a>(&'a self, replicas: &'a [Running], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>>;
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

/// A server's addresses, data directory and peers.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The address it binds: loopback, or every address inside a container with a published port.
    pub(crate) bind: &'static str,
    /// Where clients connect on 127.0.0.1.
    pub(crate) port: u16,
    /// The port for anything else that it serves: monitoring, a controller, or peer traffic.
    pub(crate) side_port: u16,
    /// For replication, where that has a port of its own.
    pub(crate) peer_port: u16,
    /// The data directory, as the server sees it.
    pub(crate) data_dir: String,
    /// What an acknowledgement has to survive.
    pub(crate) durability: Durability,
    /// Its own name and its peers.
    pub(crate) membership: Membership,
    /// Further arguments; nodes of our own only.
    pub(crate) arguments: Vec<String>,
}

/// A server's identity and its peers, known before any of them runs.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) own: Peer,
    /// Empty for a standalone server.
    pub(crate) others: Vec<Peer>,
    pub(crate) entry: Entry,
    /// This member's dedicated proxies, as (peer address, proxy address). Key-value store only.
    pub(crate) detours: Vec<(String, String)>,
}

/// How a member enters its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// It bootstraps the cluster with the other founders.
    Founder,
    /// It joins an existing cluster.
    Joiner,
}

/// A member as the others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    /// Unique per start; distinguishes our server from another one on the same port.
    pub(crate) name: String,
    /// `host:port` of its client port.
    pub(crate) address: String,
    /// `host:port` of its side port.
    pub(crate) side_address: String,
    /// `host:port` of its port for replication.
    pub(crate) peer_address: String,
    /// Its position in start order, from 0.
    pub(crate) number: usize,
}

impl Membership {
    /// All members, in start order.
    pub(crate) fn all(&self) -> Vec<&Peer> {
        let mut all: Vec<_> = self.others.iter().chain([&self.own]).collect();
        all.sort_by_key(|peer| peer.number);
        all
    }

    /// The membership of a standalone server.
    pub(crate) fn alone(name: String, port: u16, side_port: u16, peer_port: u16) -> Self {
        let on_loopback = |port: u16| format!("127.0.0.1:{port}");
        let own = Peer {
            name,
            address: on_loopback(port),
            side_address: on_loopback(side_port),
            peer_address: on_loopback(peer_port),
            number: 0,
        };
        Self { own, others: Vec::new(), entry: Entry::Founder, detours: Vec::new() }
    }
}

impl Layout {
    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The name that only this server has.
    pub(crate) fn identity(&self) -> &str {
        &self.membership.own.name
    }
}

/// The image that `images/build-local.sh` builds from conda-forge's servers when no registry is reachable.
const CONDA_IMAGE: &str = "queuebench/conda-servers:1";

/// A store's storage quota, the maximum that etcd recommends. etcd keeps overwritten values, so its default of 2 GiB
/// fills up after a few trials with large values.
pub(crate) const STORE_QUOTA_BYTES: u64 = 8 << 30;

/// The largest payload that every queue server accepts when this crate starts it.
pub const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;

/// The largest payload plus room for headers and keys.
pub(crate) const MAX_MESSAGE_BYTES: usize = MAX_PAYLOAD_BYTES + 64 * 1024;

/// A layout for tests of configurations: member `b` of three on ports 1 and 2.
#[cfg(test)]
pub(crate) fn sample() -> Layout {
    let peer = |name: &str, port: u16| Membership::alone(name.to_owned(), port, port + 1, port + 100).own;
    Layout {
        bind: "127.0.0.1",
        port: 1,
        side_port: 2,
        peer_port: 101,
        data_dir: "/data".to_owned(),
        durability: Durability::ProcessCrash,
        membership: Membership {
            own: peer("b", 1),
            others: vec![peer("a", 3), peer("c", 5)],
            entry: Entry::Founder,
            detours: Vec::new(),
        },
        arguments: vec!["--log=info".to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_reads_back() {
        for server in Server::ALL {
            assert_eq!(server.name().parse(), Ok(server));
        }
        let unknown = "nat".parse::<Server>().unwrap_err().to_string();
        assert!(unknown.starts_with("`nat` is not one of nats, kafka, "), "{unknown}");
    }
}
