//! The servers that can be started. Each has a [`Recipe`] in its own file, with everything that this crate knows about
//! it, and an entry in [`RECIPES`].
//!
//! A configuration is a pure function of a [`Layout`], so a container and a child process differ only in paths and
//! addresses. The configuration sets everything that affects durability and limits, and the run's record quotes it
//! through [`ServerInfo`](crate::ServerInfo).

use std::fmt;
use std::str::FromStr;

use queuebench_queue::Durability;
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::{Serialize, Serializer};

use crate::provisioner::UnknownWord;
use crate::running::Running;

mod clusternode;
mod etcd;
mod kafka;
mod kv;
mod layout;
mod nats;
mod node;
mod postgres;
mod rabbitmq;
mod recipe;
mod redis;

#[cfg(test)]
pub(crate) use layout::sample;
pub(crate) use layout::{Entry, Layout, Membership, Peer};
pub(crate) use recipe::{ContainerSpec, Members, ProcessorQueue, Recipe, Replicas};
use recipe::{Lookup, Readiness};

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
    pub(crate) const fn named(name: &str) -> Self {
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

    /// The address of a server that this crate started, as its usual clients want it: with a scheme and the login.
    pub fn url(self, address: &str) -> String {
        self.recipe().url(address).unwrap_or_else(|| format!("{self}://{address}"))
    }

    /// As [`url`](Self::url), or the address alone if the server's clients take no scheme.
    #[doc(hidden)]
    pub fn client_url(self, address: &str) -> String {
        if self.recipe().has_url_scheme() { self.url(address) } else { address.to_owned() }
    }

    /// Whether several of them form a cluster, which [`start_cluster`](crate::start_cluster) starts.
    pub fn has_members(self) -> bool {
        self.recipe().members().is_some()
    }

    /// Whether several of them replicate a queue; [`start_cluster`](crate::start_cluster) starts those too.
    pub fn has_replicas(self) -> bool {
        self.recipe().replicas().is_some()
    }

    /// The class that a single server is set up for when none is asked for.
    pub fn default_durability(self) -> Durability {
        self.recipe().default_durability()
    }

    /// How long a load must last to meet the server's slowest periodic work, with its default settings.
    pub fn slow_cycle(self) -> std::time::Duration {
        self.recipe().slow_cycle()
    }

    /// Whether a fresh server gets faster in steps, with plateaus between them.
    pub fn warms_up_in_stages(self) -> bool {
        self.recipe().warms_up_in_stages()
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

/// The image that `images/build-local.sh` builds from conda-forge's servers when no registry is reachable.
const CONDA_IMAGE: &str = "queuebench/conda-servers:1";

/// A store's storage quota, the maximum that etcd recommends. etcd keeps overwritten values, so its default of 2 GiB
/// fills up after a few trials with large values.
pub(crate) const STORE_QUOTA_BYTES: u64 = 8 << 30;

/// The largest payload that every queue server accepts when this crate starts it. [`Needs`](crate::Needs) raises it.
pub const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_official_image_has_the_version_that_is_installed() {
        for server in Server::ALL {
            let Some(image) = server.recipe().images().first() else { continue };
            let tag = image.rsplit(':').next().unwrap().trim_start_matches('v');
            assert_eq!(tag, server.recipe().installer().version(), "{server}");
            assert_eq!(server.recipe().images()[1], format!("queuebench/like-{server}:{tag}"));
            assert!(
                include_str!("../images/build-local.sh").contains(&format!("\n{server}_version={tag}\n"))
            );
        }
    }

    #[test]
    fn a_url_has_the_scheme_and_login_of_the_usual_clients() {
        for (server, url) in [
            ("redis", "redis://host:1"),
            ("postgres", "postgresql://postgres@host:1/postgres?sslmode=disable"),
            ("rabbitmq", "amqp://guest:guest@host:1"),
            ("etcd", "http://host:1"),
            ("kv", "http://host:1"),
        ] {
            assert_eq!(Server::named(server).url("host:1"), url);
        }
    }

    #[test]
    fn every_name_reads_back() {
        for server in Server::ALL {
            assert_eq!(server.name().parse(), Ok(server));
        }
        let unknown = "nat".parse::<Server>().unwrap_err().to_string();
        assert!(unknown.starts_with("`nat` is not one of nats, kafka, "), "{unknown}");
    }
}
