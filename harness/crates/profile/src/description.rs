//! Turns a name like `kafka` and its table in the profile into the servers to start and the settings of the client. Nothing here connects
//! to a server.

use std::fmt;

use queuebench_queue::{Durability, QueueConfig, QueueError};
use queuebench_testcontainers::Server;
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

use crate::profile::Profile;

mod abilities;
mod client_settings;
mod composite;
pub mod custom;
mod deployment;
mod family;
mod format;
pub mod function;
mod ids;
mod keys;
mod limits;
mod many_clients;
mod name;
mod needs;
mod overrides;
mod own_limits;
pub mod pipeline;
pub mod program;
mod release;
pub mod service;
mod settings;

pub use client_settings::{ClientSettings, Configured};
use composite::ChildServers;
pub use deployment::{Deployment, Part};
pub use family::{Family, Replicas, Traits};
pub use limits::longest_message;
pub use many_clients::ShardSize;
pub use name::BackendName;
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

#[expect(non_upper_case_globals, reason = "they are used like the variants of an enum")]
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
        // A constant cannot use iterators.
        let mut index = 0;
        while index < all.len() {
            let name = if index < LEADING_QUEUES {
                QueueConfig::SINGLE[index]
            } else if index < LEADING_QUEUES + OTHERS.len() {
                OTHERS[index - LEADING_QUEUES]
            } else {
                QueueConfig::SINGLE[index - OTHERS.len()]
            };
            all[index] = Self::named(name);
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
    pub fn server_kinds(&self) -> &[Server] {
        match &self.0 {
            Kind::Composite(children) => children.as_slice(),
            _ => self.fixed_servers(),
        }
    }

    /// The same for any backend but a composite whose children were named.
    fn fixed_servers(self) -> &'static [Server] {
        let queue = self.queue_of_pipeline().unwrap_or(self);
        if queue == Self::Composite {
            return &Server::QUEUES;
        }
        // The result borrows from this list, so that a `Backend` need not own a list.
        static SERVERS: [Server; Server::ALL.len()] = Server::ALL;
        let name = queue.single_server_name();
        match SERVERS.iter().find(|server| Some(server.name()) == name) {
            Some(server) => std::slice::from_ref(server),
            None => &[],
        }
    }

    /// The name that its one server has, if it has one. A built-in backend is called like its server.
    fn single_server_name(self) -> Option<&'static str> {
        if self == Self::Cluster {
            return None;
        }
        match self.0 {
            Kind::Named(name) => Some(self.custom().and_then(|custom| custom.server).unwrap_or(name)),
            Kind::Program(server) | Kind::Service(server) => server.map(Server::name),
            Kind::Composite(_) | Kind::Function | Kind::OwnStore => None,
        }
    }

    /// The pipeline over this queue, or `None` if the pipeline does not support it.
    pub fn under_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(queue, _)| *queue == self).map(|(_, pipeline)| *pipeline)
    }

    /// The queue that this pipeline runs over, or `None` if it is not a pipeline.
    pub fn queue_of_pipeline(self) -> Option<Self> {
        UNDER_PIPELINE.iter().find(|(_, pipeline)| *pipeline == self).map(|(queue, _)| *queue)
    }

    /// Its place in [`Self::ALL`], and then what tells apart the backends that are not listed there.
    fn sort_key(self) -> impl Ord {
        let place = Self::ALL.iter().position(|listed| *listed == self).unwrap_or(Self::ALL.len());
        let servers: Vec<_> = self.server_kinds().iter().map(|server| server.name()).collect();
        (place, self.name(), self.is_custom(), servers)
    }
}

/// The order of [`Backend::ALL`], then a user's own backends by name.
impl Ord for Backend {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.sort_key().cmp(&other.sort_key())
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
    pub fn new(name: &str, profile: &Profile, durability: Option<Durability>) -> Result<Self, String> {
        let mut overrides = match name::table_of(name, profile) {
            Some(own) => own.clone(),
            None => release::inherited_table(name, profile).unwrap_or_default(),
        };
        let chosen = chosen_backend(name, overrides.remove("backend"), profile)?;
        if let Err(reason) = chosen.add_settings(&mut overrides) {
            return Err(format!("{}: {reason}", profile.place_of(name, &[release::VERSION])));
        }
        let backend = with_server(chosen.backend, &overrides)
            .map_err(|reason| format!("{}: {reason}", profile.place_of(name, &["server"])))?;
        let mut request = Self { name: name.to_owned(), backend, durability, overrides };
        if backend.is_composite() {
            request
                .declare_children(&chosen)
                .map_err(|error| format!("{}: {}", profile.place_of(name, &error.keys()), error.reason))?;
        }
        Ok(request)
    }

    /// The value of a key of its table, if that is a string.
    fn text_setting(&self, key: &str) -> Option<&str> {
        self.overrides.get(key)?.as_str()
    }

    /// The key `durability` of its table, if that names a class.
    fn stated_durability(&self) -> Option<Durability> {
        self.overrides.get("durability")?.clone().try_into().ok()
    }

    /// Its name reduced to letters, digits and dashes, safe in file, stream and topic names.
    pub fn plain_name(&self) -> String {
        self.name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect()
    }
}

/// The backend of the subject `name`: the value of its key `backend`, or else its name.
fn chosen_backend(
    name: &str,
    backend_key: Option<toml::Value>,
    profile: &Profile,
) -> Result<BackendName, String> {
    if let Some(value) = backend_key {
        let chosen = match value {
            toml::Value::String(word) => word.parse(),
            other => Err(format!("must be a word, not {other}")),
        };
        return chosen.map_err(|reason| format!("{}: {reason}", profile.place_of(name, &["backend"])));
    }
    name.parse().map_err(|unknown| {
        if profile.subjects.contains_key(name) {
            format!("{}: {unknown}; or give it a `backend`", profile.place_of(name, &[]))
        } else {
            format!("{unknown}, or a name under [subjects] of the profile")
        }
    })
}

/// Completes the backend of a program or a service with the `server` of its settings. Any other stays as it is.
fn with_server(backend: Backend, settings: &toml::Table) -> Result<Backend, String> {
    match backend {
        program::WITHOUT_SERVER => program::on_server(settings),
        service::WITHOUT_SERVER => service::on_server(settings)
            .ok_or_else(|| format!("a service needs a `url`, or one of {}", Backend::brokers_of_services())),
        other => Ok(other),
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
