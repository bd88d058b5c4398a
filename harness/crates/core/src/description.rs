//! Turns a name like `kafka` and its table in the profile into the servers to start and the settings of the client. Nothing here connects
//! to a server.

use std::fmt;

use queuebench_queue::{Durability, QueueConfig, QueueError};
use queuebench_testcontainers::Server;
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

mod abilities;
mod client_settings;
mod compat;
mod composite;
mod config;
pub(crate) mod custom;
mod deployment;
mod family;
#[doc(hidden)]
pub mod function;
mod ids;
mod keys;
mod limits;
mod many_clients;
mod name;
mod needs;
mod overrides;
pub(crate) mod pipeline;
pub(crate) mod program;
mod release;
pub(crate) mod service;
mod settings;

#[doc(hidden)]
pub use client_settings::{ClientSettings, Configured};
use composite::ChildServers;
pub use config::SubjectConfig;
#[doc(hidden)]
pub use deployment::{Deployment, Part};
#[doc(hidden)]
pub use family::{Family, Replicas, Traits};
pub use limits::longest_message;
#[doc(hidden)]
pub use name::BackendName;
pub use settings::{Addresses, configure};
#[doc(hidden)]
pub use settings::{Endpoints, configure_at};

/// How many single-backend queues come first in every list. They and their composite are compared by default.
const LEADING_QUEUES: usize = 3;

/// The backends that are not a single queue. Lists show them after the leading queues and before the remaining ones.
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

/// Each queue that the pipeline can run over, with the resulting pipeline backend.
const UNDER_PIPELINE: [(Backend, Backend); 4] = [
    (Backend::Memory, Backend::PipelineMemory),
    (Backend::Nats, Backend::PipelineNats),
    (Backend::Kafka, Backend::PipelineKafka),
    (Backend::Composite, Backend::PipelineComposite),
];

/// A kind of subject, parsed from its name by [`FromStr`](std::str::FromStr). Every queue that has a
/// [`Client`](queuebench_queue::Client) is a backend.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Backend(Kind);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    /// One of [`Backend::ALL`], or one that a user's program has added.
    Named(&'static str),
    /// A composite whose children were named.
    Composite(ChildServers),
    /// A command of the user's, on the server that the run starts for it.
    Program(Option<Server>),
    /// Somebody's service, behind this broker.
    Service(Option<Server>),
    /// An async function of a load test.
    Function,
    /// A key-value store of a load test.
    OwnStore,
}

#[expect(non_upper_case_globals, reason = "these were the variants of an enum")]
impl Backend {
    /// The in-process queue.
    pub const Memory: Self = Self::named("memory");
    /// NATS JetStream.
    pub const Nats: Self = Self::named("nats");
    /// Apache Kafka.
    pub const Kafka: Self = Self::named("kafka");
    /// NATS and Kafka at once.
    pub const Composite: Self = Self::named("composite");
    /// Acknowledges at once, to measure the harness's own overhead.
    pub const Null: Self = Self::named("null");
    /// Gateway, ingest service and processor over the in-process queue.
    pub const PipelineMemory: Self = Self::named("pipeline-memory");
    /// The pipeline over NATS JetStream.
    pub const PipelineNats: Self = Self::named("pipeline-nats");
    /// The pipeline over Apache Kafka.
    pub const PipelineKafka: Self = Self::named("pipeline-kafka");
    /// The pipeline over NATS and Kafka at once.
    pub const PipelineComposite: Self = Self::named("pipeline-composite");
    /// Our own key-value store, three nodes.
    pub const Kv: Self = Self::named("kv");
    /// etcd, three members.
    pub const Etcd: Self = Self::named("etcd");
    /// Our own coordination cluster.
    pub const Cluster: Self = Self::named("cluster");
}

impl Backend {
    /// Every kind, in the order in which they are listed.
    pub const ALL: [Self; QueueConfig::SINGLE.len() + OTHERS.len()] = {
        let mut all = [Self::named(""); QueueConfig::SINGLE.len() + OTHERS.len()];
        let mut index = 0;
        while index < all.len() {
            all[index] = Self::named(if index < LEADING_QUEUES {
                QueueConfig::SINGLE[index]
            } else if index < LEADING_QUEUES + OTHERS.len() {
                OTHERS[index - LEADING_QUEUES]
            } else {
                QueueConfig::SINGLE[index - OTHERS.len()]
            });
            index += 1;
        }
        all
    };

    /// The default backends of `compare queues`.
    pub const COMPARED: [Self; 4] = [Self::Memory, Self::Nats, Self::Kafka, Self::Composite];

    /// The default backends of `compare kv`.
    pub const STORES: [Self; 2] = [Self::Kv, Self::Etcd];

    /// The name used on the command line, in profiles and in records.
    pub fn name(self) -> &'static str {
        match self.0 {
            Kind::Named(name) => name,
            Kind::Composite(_) => Self::Composite.name(),
            Kind::Program(_) => program::NAME,
            Kind::Service(_) => service::NAME,
            Kind::Function => function::NAME,
            Kind::OwnStore => function::STORE_NAME,
        }
    }

    const fn named(name: &'static str) -> Self {
        Self(Kind::Named(name))
    }

    /// Its entry points, if a user's program has added it.
    fn custom(self) -> Option<custom::Custom> {
        let Kind::Named(name) = self.0 else { return None };
        custom::find(name)
    }

    /// Whether it runs inside the trial's process.
    pub fn is_embedded(self) -> bool {
        self.family() == Family::InProcessQueue
            || self.traits().is_test_code
            || self.custom().is_some_and(|custom| custom.is_in_process)
    }

    /// Whether it is a key-value store, which takes operations instead of messages.
    pub fn is_store(self) -> bool {
        self.family() == Family::Store
    }

    /// Whether a user's program added it.
    #[doc(hidden)]
    pub fn is_custom(self) -> bool {
        self.family() == Family::Custom
    }

    /// Whether it is a queue that can be replicated over several servers, or a pipeline over one.
    pub fn has_replicas(self) -> bool {
        let servers = self.server_kinds();
        self.traits().replicas != Replicas::None
            && !servers.is_empty()
            && servers.iter().all(|server| server.has_replicas())
    }

    /// Whether it runs as our own processes, started anew for every trial.
    pub fn has_own_processes(self) -> bool {
        self.traits().has_own_processes
    }

    /// Whether one process must generate all of a trial's load. That is so if the subject is embedded, or if the
    /// process holds state that the verdict needs: a store's history, a pipeline's ids, or the message ids by which a
    /// composite detects duplicates.
    pub fn takes_one_shard(self) -> bool {
        self.is_embedded() || self.traits().needs_one_process
    }

    /// The servers that it needs. Empty for a cluster, which starts its own nodes.
    #[doc(hidden)]
    pub fn server_kinds(&self) -> &[Server] {
        match &self.0 {
            Kind::Composite(children) => children.as_slice(),
            _ => self.fixed_servers(),
        }
    }

    /// The same for any backend but a composite whose children were named.
    fn fixed_servers(self) -> &'static [Server] {
        static SERVERS: [Server; Server::ALL.len()] = Server::ALL;
        let queue = self.of_pipeline().unwrap_or(self);
        let name = match queue.0 {
            _ if queue == Self::Composite => return &Server::QUEUES,
            _ if queue == Self::Cluster => None,
            Kind::Named(name) => Some(queue.custom().and_then(|custom| custom.server).unwrap_or(name)),
            Kind::Program(server) | Kind::Service(server) => server.map(Server::name),
            Kind::Composite(_) | Kind::Function | Kind::OwnStore => None,
        };
        SERVERS.iter().find(|server| Some(server.name()) == name).map_or(&[], std::slice::from_ref)
    }

    /// The pipeline over this queue, or `None` if the pipeline does not support it.
    pub fn under_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(queue, _)| *queue == self).map(|(_, pipeline)| *pipeline)
    }

    /// The queue that this pipeline runs over, or `None` if it is not a pipeline.
    pub fn of_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(_, pipeline)| *pipeline == self).map(|(queue, _)| *queue)
    }
}

/// The order of [`Backend::ALL`], then a user's own backends by name.
impl Ord for Backend {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let key = |backend: &Self| {
            let place = Self::ALL.iter().take_while(|listed| *listed != backend).count();
            let servers: Vec<_> = backend.server_kinds().iter().map(|server| server.name()).collect();
            (place, backend.name(), backend.is_custom(), servers)
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Backend {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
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

/// A subject of a run: a backend under a name, with the settings that differ from its defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct SubjectRequest {
    /// Unique in the run.
    pub name: String,
    /// The kind of subject.
    pub backend: Backend,
    /// The requested durability class.
    pub durability: Option<Durability>,
    /// The settings that the profile overrides.
    pub overrides: toml::Table,
}

impl SubjectRequest {
    /// Builds the subject `name` with the profile's overrides for that name.
    ///
    /// # Errors
    /// When the backend does not exist. The error names the profile's line, if there is one.
    pub fn new(
        name: &str,
        profile: &crate::profile::Profile,
        durability: Option<Durability>,
    ) -> Result<Self, String> {
        let table = name::table_of(name, profile).cloned();
        let mut overrides = table.or_else(|| release::inherited_table(name, profile)).unwrap_or_default();
        let named = profile.place_of(name, &["backend"]);
        let chosen: BackendName = match overrides.remove("backend") {
            Some(toml::Value::String(word)) => word.parse().map_err(|e| format!("{named}: {e}"))?,
            Some(other) => return Err(format!("{named}: must be a word, not {other}")),
            None => name.parse().map_err(|e| match profile.subjects.contains_key(name) {
                true => format!("{}: {e}; or give it a `backend`", profile.place_of(name, &[])),
                false => format!("{e}, or a name under [subjects] of the profile"),
            })?,
        };
        chosen
            .add_settings(&mut overrides)
            .map_err(|reason| format!("{}: {reason}", profile.place_of(name, &[release::VERSION])))?;
        let backend = match chosen.backend {
            program::WITHOUT_SERVER => program::on_server(&overrides)
                .map_err(|e| format!("{}: {e}", profile.place_of(name, &["server"])))?,
            service::WITHOUT_SERVER => service::on_server(&overrides).ok_or_else(|| {
                let brokers = Backend::brokers_of_services();
                format!("{}: a service needs one of {brokers}", profile.place_of(name, &["server"]))
            })?,
            other => other,
        };
        let mut request = Self { name: name.to_owned(), backend, durability, overrides };
        if backend.is_composite() {
            request
                .declare_children(&chosen)
                .map_err(|error| format!("{}: {}", profile.place_of(name, &error.keys()), error.reason))?;
        }
        Ok(request)
    }

    /// Its name reduced to letters, digits and dashes, safe in file, stream and topic names.
    #[doc(hidden)]
    pub fn plain_name(&self) -> String {
        self.name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect()
    }
}

/// Why a subject's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A key or its value breaks a rule.
    #[error("{place}: {reason}")]
    Override {
        /// The key, with its file and line.
        place: String,
        /// What is wrong.
        reason: String,
    },
    /// A key is unknown, or its value is of another type. No rule was checked yet.
    #[error(transparent)]
    Unreadable(Box<Self>),
    /// The queue rejects the settings.
    #[error("system `{subject}`: {source}")]
    Queue {
        /// The subject's name.
        subject: String,
        /// The queue's error.
        source: QueueError,
    },
}
