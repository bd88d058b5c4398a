//! What is measured: which subjects there are, how one is described to a trial's process, and the null
//! subject.

use std::fmt;
use std::str::FromStr;

use queuebench_system::queue::{Durability, QueueConfig, QueueError};
use queuebench_testcontainers::Server;
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

use crate::profile::did_you_mean;

mod config;
pub(crate) mod custom;
mod deployment;
mod limits;
pub mod null;
mod open;
mod overrides;
pub mod pipeline;
mod settings;

pub use config::SubjectConfig;
pub(crate) use deployment::Deployment;
pub use limits::longest_message;
pub(crate) use open::Opening;
pub use open::{Task, with_queues};
pub use settings::{Addresses, configure};
pub(crate) use settings::{Endpoints, configure_at};

/// The queues that are compared unless told otherwise, but for the composite of them, which stand first in every list.
const COMPARED_ALONE: usize = 3;

/// The kinds of subject that are no queue of one backend, which stand after those. The other queues come last.
const OTHERS: [&str; 9] = [
    "composite",
    "null",
    "pipeline-memory",
    "pipeline-nats",
    "pipeline-kafka",
    "pipeline-composite",
    "kv",
    "etcd",
    "cluster",
];

/// Those that the pipeline runs over, and what it is called then.
const UNDER_PIPELINE: [(Backend, Backend); 4] = [
    (Backend::Memory, Backend::PipelineMemory),
    (Backend::Nats, Backend::PipelineNats),
    (Backend::Kafka, Backend::PipelineKafka),
    (Backend::Composite, Backend::PipelineComposite),
];

/// A place for each server, for lists of one.
static SERVERS: [Server; Server::ALL.len()] = Server::ALL;

/// A kind of subject: a word that [`FromStr`] reads. Each queue that has a [`Client`](queuebench_system::queue::Client)
/// is one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Backend(&'static str);

#[expect(non_upper_case_globals, reason = "these were the variants of an enum")]
impl Backend {
    /// The in-process queue.
    pub const Memory: Self = Self("memory");
    /// NATS JetStream.
    pub const Nats: Self = Self("nats");
    /// Apache Kafka.
    pub const Kafka: Self = Self("kafka");
    /// NATS and Kafka at once.
    pub const Composite: Self = Self("composite");
    /// Answers at once: the harness's own cost.
    pub const Null: Self = Self("null");
    /// Gateway, ingest service and processor over the in-process queue.
    pub const PipelineMemory: Self = Self("pipeline-memory");
    /// The same over NATS JetStream.
    pub const PipelineNats: Self = Self("pipeline-nats");
    /// The same over Apache Kafka.
    pub const PipelineKafka: Self = Self("pipeline-kafka");
    /// The same over NATS and Kafka at once.
    pub const PipelineComposite: Self = Self("pipeline-composite");
    /// Our own key-value store, three nodes.
    pub const Kv: Self = Self("kv");
    /// etcd, three members.
    pub const Etcd: Self = Self("etcd");
    /// Our own coordination cluster.
    pub const Cluster: Self = Self("cluster");
}

impl Backend {
    /// Every kind, in the order in which they are listed.
    pub const ALL: [Self; QueueConfig::SINGLE.len() + OTHERS.len()] = {
        let mut all = [Self(""); QueueConfig::SINGLE.len() + OTHERS.len()];
        let mut index = 0;
        while index < all.len() {
            all[index] = Self(if index < COMPARED_ALONE {
                QueueConfig::SINGLE[index]
            } else if index < COMPARED_ALONE + OTHERS.len() {
                OTHERS[index - COMPARED_ALONE]
            } else {
                QueueConfig::SINGLE[index - OTHERS.len()]
            });
            index += 1;
        }
        all
    };

    /// What `compare queues` compares unless told otherwise.
    pub const COMPARED: [Self; 4] = [Self::Memory, Self::Nats, Self::Kafka, Self::Composite];

    /// What `compare kv` compares unless told otherwise.
    pub const STORES: [Self; 2] = [Self::Kv, Self::Etcd];

    /// The word for it everywhere.
    pub fn name(self) -> &'static str {
        self.0
    }

    /// Whether it runs inside the trial's process.
    pub fn is_embedded(self) -> bool {
        matches!(self, Self::Memory | Self::Null)
    }

    /// Whether it is a store, which is operated on rather than published to.
    pub fn is_store(self) -> bool {
        Self::STORES.contains(&self)
    }

    /// Whether a user's program added it.
    pub(crate) fn is_custom(self) -> bool {
        !Self::ALL.contains(&self)
    }

    /// Whether it is a queue that several servers can keep, or a pipeline over one.
    pub fn has_replicas(self) -> bool {
        let servers = self.servers();
        !servers.is_empty() && servers.iter().all(|server| server.has_replicas())
    }

    /// Whether its processes are our own, fresh for every trial.
    pub fn has_own_processes(self) -> bool {
        self == Self::Cluster || self.of_pipeline().is_some()
    }

    /// Whether all of a trial's load comes from one process: the subject lives in it, or it keeps there what
    /// the trial is judged by (a store's history, a pipeline's ids, the message ids that a composite knows
    /// copies by).
    pub fn takes_one_shard(self) -> bool {
        self.is_embedded() || self.is_store() || self.has_own_processes() || self == Self::Composite
    }

    /// The servers that it needs; a cluster's nodes are its own.
    pub fn servers(self) -> &'static [Server] {
        match self.of_pipeline().unwrap_or(self) {
            Self::Composite => &Server::QUEUES,
            Self::Cluster => &[],
            one => {
                let server = SERVERS.iter().find(|server| server.name() == one.name());
                server.map_or(&[], std::slice::from_ref)
            }
        }
    }

    /// The whole pipeline over this queue; `None` for what is no queue of the pipeline.
    pub fn under_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(queue, _)| *queue == self).map(|(_, pipeline)| *pipeline)
    }

    /// The queue that this pipeline runs over; `None` if it is no pipeline.
    pub fn of_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(_, pipeline)| *pipeline == self).map(|(queue, _)| *queue)
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for Backend {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Backend {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Backend {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let all = || Self::ALL.into_iter().chain(custom::all().into_iter().map(|custom| Self(custom.name)));
        all().find(|b| b.name() == word).ok_or_else(|| {
            let known: Vec<_> = all().map(Self::name).collect();
            let hint = did_you_mean(word, known.iter().copied());
            format!("`{word}` is no backend{hint}; there are {}", known.join(", "))
        })
    }
}

/// A subject of a run: a backend under a name, with the settings that differ from its defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct SubjectRequest {
    /// Unique in the run.
    pub name: String,
    /// What it is.
    pub backend: Backend,
    /// What its acknowledgement shall survive.
    pub durability: Option<Durability>,
    /// From the profile.
    pub overrides: toml::Table,
}

impl SubjectRequest {
    /// A backend under its own name, with what the profile sets for that name.
    ///
    /// # Errors
    /// When the profile's table names a backend that does not exist, with its line.
    pub fn new(
        name: &str,
        profile: &crate::profile::Profile,
        durability: Option<Durability>,
    ) -> Result<Self, String> {
        let mut overrides = profile.subjects.get(name).cloned().unwrap_or_default();
        let named = profile.place_of(name, &["backend"]);
        let backend = match overrides.remove("backend") {
            Some(toml::Value::String(word)) => word.parse().map_err(|e| format!("{named}: {e}"))?,
            Some(other) => return Err(format!("{named}: must be a word, not {other}")),
            None => name.parse().map_err(|e| match profile.subjects.contains_key(name) {
                true => format!("{}: {e}; or give it a `backend`", profile.place_of(name, &[])),
                false => format!("{e}, or a name under [subjects] of the profile"),
            })?,
        };
        Ok(Self { name: name.to_owned(), backend, durability, overrides })
    }

    /// Its name in letters, digits and dashes only: good in a file name, a stream's and a topic's.
    pub(crate) fn plain_name(&self) -> String {
        self.name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect()
    }
}

/// Why a subject's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A key is unknown or a value impossible.
    #[error("{place}: {reason}")]
    Override {
        /// The key, with the file and the line where it stands.
        place: String,
        /// What is wrong.
        reason: String,
    },
    /// The queue itself refuses them.
    #[error("subject `{subject}`: {source}")]
    Queue {
        /// Whose.
        subject: String,
        /// What it said.
        source: QueueError,
    },
}
