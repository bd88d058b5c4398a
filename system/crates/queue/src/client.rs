//! Describes a backend before a queue is open: its name, its settings, and the defaults for a temporary queue such as a
//! trial uses.
//!
//! The rest of the workspace uses a backend's client only through this module and the queue traits. The server side of
//! each backend is one folder in the crate that starts servers.
//!
//! A new built-in backend needs these:
//!
//! | where | what |
//! |---|---|
//! | this crate | a folder with `Queue`, `Client`, `Guest`, `Broker` and `OTHER_NAMES`, a Cargo feature, and a line in `with_clients` |
//! | `testcontainers/src/servers/NAME` | a `Recipe` and a `Dialect`, listed in `RECIPES`; its name in `request/server.rs` |
//! | `Cargo.toml` of `system`, `testcontainers` and `harness/crates/{core,profile}` | the feature |
//!
//! For the pipeline, also extend `KINDS` in its `processor/backend.rs`, the recipe's `processor_environment`, and `OTHERS`
//! and `UNDER_PIPELINE` in `harness/crates/profile/src/description.rs`.

use std::fmt::Debug;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Abilities, Durability, Queue, QueueError};

/// A backend's client: how its queues are described and opened.
pub trait Client: Queue + Sized {
    /// The backend's name in settings, flags and records.
    const NAME: &'static str;
    /// Whether the backend deduplicates messages by id.
    const KNOWS_IDS: bool = false;
    /// The server that a run starts for a client of your own, like `Some("redis")`.
    const SERVER: Option<&'static str> = None;
    /// Whether a queue of your own lives in the process of its clients. It is then ranked with `memory`.
    const IN_PROCESS: bool = false;
    /// The settings of a queue.
    type Config: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// Opens a queue.
    fn connect(config: Self::Config) -> impl Future<Output = Result<Self, QueueError>> + Send;

    /// Validates the settings without connecting.
    ///
    /// # Errors
    /// The first invalid setting.
    fn check(config: &Self::Config) -> Result<(), QueueError>;

    /// The default settings of a new queue that fits `spec`.
    fn fresh(spec: &QueueSpec<'_>) -> Self::Config;

    /// Gives the queue a distinct name as queue `number` of several. Queue 0 keeps its name.
    fn among(config: &mut Self::Config, number: u16);

    /// What a queue with these settings can do, and its limits. A run skips a subject that lacks what the load needs.
    fn abilities(_config: &Self::Config) -> Abilities {
        Abilities::default()
    }

    /// The longest payload that the settings allow, if that is known without the server.
    fn longest_payload(_config: &Self::Config) -> Option<usize> {
        None
    }

    /// The settings that can change a figure or an outcome, and are not the defaults of the server or the client
    /// library. Each is a `key=value`.
    fn changed_defaults(_config: &Self::Config) -> Vec<String> {
        Vec::new()
    }

    /// Adds the credentials to `settings`. It works on JSON because typed settings do not serialise their secrets.
    fn admit(_settings: &mut Value, _credentials: &Credentials) {}

    /// Calls `visitor` with the client that the settings select. A backend may have several clients.
    fn choose<V: Visit>(config: &Self::Config, visitor: V) -> V::Output {
        visitor.visit::<Self>(config)
    }
}

/// Which client code carries a backend's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientKind {
    /// Our adapter, which avoids most of the library's work per message.
    #[default]
    Tuned,
    /// The client library, used as its documentation shows.
    Stock,
}

impl ClientKind {
    /// Whether this is the default.
    pub fn is_tuned(&self) -> bool {
        *self == Self::Tuned
    }

    /// Fails if the settings ask for a library that comes with the feature `stock-clients`, and this build lacks it.
    #[allow(dead_code, reason = "a build may have no such backend")]
    pub(crate) fn expect_in_build(self, backend: &'static str) -> Result<(), QueueError> {
        if self == Self::Stock && !cfg!(feature = "stock-clients") {
            let reason =
                "`stock` needs a build with the feature `stock-clients`, like that of `cargo queuebench`"
                    .to_owned();
            return Err(QueueError::Setting { backend, setting: "client", reason });
        }
        Ok(())
    }

    /// Fails if the settings ask for the stock client.
    #[allow(dead_code, reason = "a build may have no backend with a server")]
    pub(crate) fn expect_tuned(self, backend: &'static str) -> Result<(), QueueError> {
        if self == Self::Stock {
            let reason =
                "`stock` supports only a subject with a single backend; want `tuned` here".to_owned();
            return Err(QueueError::Setting { backend, setting: "client", reason });
        }
        Ok(())
    }
}

/// An operation on the settings of any backend.
pub trait Visit {
    /// The result of the operation.
    type Output;

    /// Runs the operation for client `C`.
    fn visit<C: Client>(self, config: &C::Config) -> Self::Output;
}

/// Where to create a queue, and what it must provide.
#[derive(Clone, Copy, Debug)]
pub struct QueueSpec<'a> {
    /// Letters, digits and dashes. Everything created on the server is named after it.
    pub name: &'a str,
    /// The server's address; `None` keeps the backend's default.
    pub address: Option<&'a str>,
    /// The address of the server's monitoring endpoint.
    pub monitoring: Option<&'a str>,
    /// The number of partitions, if the backend has them. Order holds within a partition.
    pub partitions: u16,
    /// The maximum number of messages in flight.
    pub in_flight: usize,
    /// What an acknowledgement must survive. A backend whose weakest class is stronger provides that class.
    pub durability: Durability,
    /// How many servers keep each message.
    pub replicas: u8,
}

impl<'a> QueueSpec<'a> {
    /// A queue with one partition, one replica and no durability.
    pub fn new(name: &'a str, address: &'a str) -> Self {
        Self {
            name,
            address: Some(address),
            monitoring: None,
            partitions: 1,
            in_flight: 4_096,
            durability: Durability::Volatile,
            replicas: 1,
        }
    }
}

/// Credentials and TLS files for a server. Debug output hides the secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// User name (Kafka: SASL).
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// NATS token.
    pub token: Option<String>,
    /// NATS credentials file (JWT and seed).
    pub credentials_file: Option<PathBuf>,
    /// Kafka's `security.protocol`.
    pub security_protocol: Option<String>,
    /// Kafka's `sasl.mechanism`.
    pub sasl_mechanism: Option<String>,
    /// Certificate authorities, PEM.
    pub tls_ca: Option<PathBuf>,
    /// The client certificate, PEM.
    pub tls_certificate: Option<PathBuf>,
    /// The client certificate's key, PEM.
    pub tls_key: Option<PathBuf>,
}

impl Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("user", &self.user)
            .field("password", &hidden(self.password.as_deref()))
            .field("token", &hidden(self.token.as_deref()))
            .field("credentials_file", &self.credentials_file)
            .field("security_protocol", &self.security_protocol)
            .field("sasl_mechanism", &self.sasl_mechanism)
            .field("tls_ca", &self.tls_ca)
            .field("tls_certificate", &self.tls_certificate)
            .field("tls_key", &self.tls_key)
            .finish()
    }
}

/// Shows only whether a secret is set.
fn hidden(secret: Option<&str>) -> Option<&'static str> {
    secret.map(|_| "…")
}
