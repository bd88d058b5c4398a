//! The servers that can be started. Each is a [`Recipe`] in a file of its own, which says all that this crate knows
//! of it, and a line in [`RECIPES`].
//!
//! A configuration is a pure function of a [`Layout`], so that a container and a child process differ in
//! paths and addresses only. Everything that decides durability and limits is written down there and quoted
//! in the run's record through [`Facts`](crate::Facts).

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use queuebench_queue::Durability;
use rustix::process::Signal;
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::{Serialize, Serializer};

use crate::error::StartError;
use crate::external::External;
use crate::native::{Invocation, Program};
use crate::options::StartOptions;
use crate::probe::{NotReady, Ready, Target};
use crate::running::Running;
use crate::way::UnknownWord;

mod clusternode;
mod etcd;
mod kafka;
mod kv;
mod nats;
mod node;
mod postgres;
mod rabbitmq;
mod redis;

/// Every server, in the order in which they are listed to a user.
const RECIPES: &[(&str, &dyn Recipe)] = &[
    ("nats", &nats::Nats),
    ("kafka", &kafka::Kafka),
    ("redis", &redis::Redis),
    ("postgres", &postgres::Postgres),
    ("rabbitmq", &rabbitmq::Rabbitmq),
    ("etcd", &etcd::Etcd),
    ("kv", &kv::Kv),
    ("cluster", &clusternode::Clusternode),
];

/// A server that this crate knows how to start: a word that [`FromStr`] reads.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Server {
    /// In [`RECIPES`].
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
    /// Our own key-value store: `kvnode` processes, one or several as etcd's.
    pub const Kv: Self = Self::named("kv");
    /// Our own coordination cluster: `clusternode` processes.
    pub const Cluster: Self = Self::named("cluster");
}

impl Server {
    /// The servers of the queues that are compared unless told otherwise.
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

    /// For constants: a word that is not on the list does not compile.
    const fn named(name: &str) -> Self {
        let mut place = 0;
        while !is_same(RECIPES[place as usize].0, name) {
            place += 1;
        }
        Self { place }
    }

    /// The word for it in flags, records and file names.
    pub fn name(self) -> &'static str {
        RECIPES[usize::from(self.place)].0
    }

    /// The environment variable that says where one is; none where each trial has fresh ones.
    pub fn address_variable(self) -> Option<&'static str> {
        self.recipe().address_variable()
    }

    /// Whether several of them form a cluster, which [`start_cluster`](crate::start_cluster) starts.
    pub fn has_members(self) -> bool {
        self.recipe().members().is_some()
    }

    /// Whether several of them keep copies of a queue; [`start_cluster`](crate::start_cluster) starts those too.
    pub fn has_replicas(self) -> bool {
        self.recipe().replicas().is_some()
    }

    /// What is smaller than usual in such a server of ours, so that its replicas fit this machine.
    pub fn shrunk(self) -> Option<String> {
        self.recipe().shrunk()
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

/// All that is known of one server.
pub(crate) trait Recipe: Sync {
    /// The environment variable that says where one is; none where each trial has fresh ones.
    fn address_variable(&self) -> Option<&'static str>;

    /// One that somebody else runs; `lookup` reads the environment, which may know how to be let in.
    fn external(&self, address: String, _lookup: &dyn Fn(&str) -> Option<String>) -> External {
        External::at(address)
    }

    /// What several of them ask each other; none of a server that is always alone.
    fn members(&self) -> Option<&dyn Members> {
        None
    }

    /// What is known of its replicas; none of a server that is not replicated here.
    fn replicas(&self) -> Option<&dyn Replicas> {
        None
    }

    /// See [`Server::shrunk`].
    fn shrunk(&self) -> Option<String> {
        None
    }

    /// Variables of its process, in a container or not. They stay out of the record.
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

    /// The version that is got where none is installed.
    fn version(&self) -> &'static str;

    /// Its configuration files with their text.
    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)>;

    /// What tells it from any other. `unique` is a number that no other start has.
    fn identity(&self, unique: u128, _data_dir: &Path) -> String {
        format!("queuebench-{unique:032x}")
    }

    /// Asks until it is ready, it is clear that it never will be, or `limit` is over.
    fn until_ready<'a>(
        &'a self,
        target: &'a Target<'a>,
        limit: Duration,
    ) -> LocalBoxFuture<'a, Result<Ready, NotReady>>;

    /// The version that its log states, where its protocol does not.
    fn version_in_log(&self, _log: &str) -> Option<String> {
        None
    }

    /// Whether its side port serves statistics over HTTP.
    fn has_monitoring(&self) -> bool {
        false
    }

    /// The program that the caller named.
    fn given(&self, program: &Path, options: &StartOptions) -> Result<Program, StartError>;

    /// The program on this machine, if it is here.
    fn find<'a>(
        &'a self,
        options: &'a StartOptions,
    ) -> LocalBoxFuture<'a, Result<Option<Program>, StartError>>;

    /// The tool that would get it.
    fn tool(&self, options: &StartOptions) -> Result<PathBuf, StartError>;

    /// Gets it into the cache.
    fn build<'a>(&'a self, options: &'a StartOptions) -> LocalBoxFuture<'a, Result<Program, StartError>>;

    /// The program's version, as far as it tells without being started.
    fn version_of<'a>(&'a self, program: &'a Program) -> LocalBoxFuture<'a, Option<String>>;

    /// What has to run once before the first start in an empty data directory.
    fn prepare(&self, _program: &Program, _config_dir: &Path, _layout: &Layout) -> Option<Invocation> {
        None
    }

    /// The server as a child process, with its configuration in `config_dir`.
    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation;

    /// What asks it to stop in order.
    fn stop_signal(&self) -> Signal {
        Signal::TERM
    }

    /// The official image, and the one that `images/build-local.sh` makes in its place. None of a node of ours,
    /// whose program is mounted into an empty one.
    fn images(&self) -> &'static [&'static str];

    /// The ports that somebody outside of its container needs.
    fn published(&self, layout: &Layout) -> Vec<u16> {
        vec![layout.port]
    }

    /// The server in a container; `program` is what is mounted there.
    fn contained(&self, layout: &Layout, program: Option<&Program>) -> Contained;
}

/// What the members of a cluster are asked: each kind has its own interface for it.
pub(crate) trait Members: Sync {
    /// The name of the member that leads, as the one at `host` knows.
    fn leader<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Option<String>>;

    /// Has the member at `host` let `peer` in.
    fn admit<'a>(&'a self, host: &'a str, peer: &'a Peer) -> BoxFuture<'a, Result<(), String>>;

    /// Has the member at `host` take the one of this name off the list.
    fn dismiss<'a>(&'a self, host: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// Whether a member ends at once unless the others expect it.
    fn must_be_expected(&self) -> bool {
        false
    }

    /// Whether founders are told of a detour to each of the others, so that nobody has to find out who came through
    /// a shared proxy.
    fn take_detours(&self) -> bool {
        false
    }
}

/// What is known of the replicas of a broker.
pub(crate) trait Replicas: Sync {
    /// Whether a client hears the cluster's name from each of them, and not the node's own.
    fn share_identity(&self) -> bool {
        true
    }

    /// One attempt to see that all of them have joined and none is behind.
    fn in_sync<'a>(&'a self, replicas: &'a [Running]) -> LocalBoxFuture<'a, Result<(), String>>;

    /// Which of them leads the queue of this name, or its first partition.
    fn leader<'a>(&'a self, replicas: &'a [Running], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>>;
}

/// How a container runs a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contained {
    /// The image's own where there is none.
    pub(crate) entrypoint: Option<&'static str>,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(&'static str, String)>,
}

/// Where a server listens, keeps its data, and whom it knows.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The address it binds: loopback, or every address inside a container with a published port.
    pub(crate) bind: &'static str,
    /// Where clients connect on 127.0.0.1.
    pub(crate) port: u16,
    /// For whatever else it serves: figures, a controller, the other members.
    pub(crate) side_port: u16,
    /// For replication, where that has a port of its own.
    pub(crate) peer_port: u16,
    /// As the server sees it.
    pub(crate) data_dir: String,
    /// What an acknowledgement has to survive.
    pub(crate) durability: Durability,
    /// What it calls itself, and whom it knows.
    pub(crate) membership: Membership,
    /// Further arguments; nodes of our own only.
    pub(crate) arguments: Vec<String>,
}
/// Who a server is and who the others are: known before any of them runs.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) own: Peer,
    /// None for a server that is alone.
    pub(crate) others: Vec<Peer>,
    pub(crate) entry: Entry,
    /// Where this member alone reaches others: their address and another one. Key-value store only.
    pub(crate) detours: Vec<(String, String)>,
}

/// How a member comes to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// It founds it with the others.
    Founder,
    /// The others have one and let it in.
    Joiner,
}

/// A member as the others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    /// Unique per start: tells our server from another one that answers on the same port.
    pub(crate) name: String,
    /// `host:port` of what is the clients' port too.
    pub(crate) address: String,
    /// `host:port` of its side port.
    pub(crate) side_address: String,
    /// `host:port` of its port for replication.
    pub(crate) peer_address: String,
    /// Counted from the first that was started.
    pub(crate) number: usize,
}

impl Membership {
    /// All members, the first that was started first.
    pub(crate) fn all(&self) -> Vec<&Peer> {
        let mut all: Vec<_> = self.others.iter().chain([&self.own]).collect();
        all.sort_by_key(|peer| peer.number);
        all
    }

    /// Of a server that is alone.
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

/// What `images/build-local.sh` makes of the servers from conda-forge where no registry answers.
const CONDA_IMAGE: &str = "queuebench/conda-servers:1";

/// Room for the data of a store, the most that etcd advises: its usual 2 GiB are full after a few trials with large
/// values, since it keeps what was overwritten.
pub(crate) const STORE_QUOTA_BYTES: u64 = 8 << 30;

/// The largest payload that every queue's server takes when it is started here.
pub const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;

/// With room for headers and keys beside it.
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
