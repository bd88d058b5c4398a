//! What is known of a backend before one of its queues is open: its word, its settings, and how they are made for
//! somebody who needs a queue for a while, as a comparison does.
//!
//! With the queue traits this is all that the rest of the workspace knows of a backend's client. What is known of its
//! server is one file of the crate that starts servers.

use std::fmt::Debug;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Durability, Queue, QueueError};

/// A backend's client: how its queues are described and opened.
pub trait Client: Queue + Sized {
    /// The word for the backend in settings, flags and records.
    const NAME: &'static str;
    /// Whether it takes a second copy of a message for the same one, by its id.
    const KNOWS_IDS: bool = false;
    /// The settings of a queue.
    type Config: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// Opens a queue.
    fn connect(config: Self::Config) -> impl Future<Output = Result<Self, QueueError>> + Send;

    /// Refuses what cannot work, without connecting.
    ///
    /// # Errors
    /// The first impossible setting.
    fn check(config: &Self::Config) -> Result<(), QueueError>;

    /// The settings of a queue that is made for `place`.
    fn fresh(place: &Place<'_>) -> Self::Config;

    /// Makes them those of one queue among several, whose names differ. The first, 0, is left as it is.
    fn among(config: &mut Self::Config, number: u16);

    /// The longest payload that they allow, where that is known without the server.
    fn longest_payload(_config: &Self::Config) -> Option<usize> {
        None
    }

    /// Adds to `settings`, as JSON, what the server asks for. Typed settings do not write their secrets.
    fn admit(_settings: &mut Value, _credentials: &Credentials) {}

    /// Hands `visitor` the client that these settings choose, where a backend has several.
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
    /// Refuses to open the tuned client with settings that ask for the other one.
    #[cfg(any(feature = "nats", feature = "kafka"))]
    pub(crate) fn expect_tuned(self, backend: &'static str) -> Result<(), QueueError> {
        let reason = "`stock` works for a subject of one backend only; want `tuned` here".to_owned();
        (self == Self::Tuned).then_some(()).ok_or(QueueError::Setting { backend, setting: "client", reason })
    }
}

/// Something to do with a backend's settings, whichever it is.
pub trait Visit {
    /// What comes of it.
    type Output;

    /// Does it.
    fn visit<C: Client>(self, config: &C::Config) -> Self::Output;
}

/// Where a queue is made, and for whom.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// Letters, digits and dashes; whatever is created on the server carries it.
    pub name: &'a str,
    /// The server's; as the settings have it unless given.
    pub address: Option<&'a str>,
    /// Where the server tells its figures.
    pub monitoring: Option<&'a str>,
    /// Parts of the queue in which order is kept, where the backend has them.
    pub partitions: u16,
    /// The most messages without an outcome.
    pub in_flight: usize,
    /// What an acknowledgement shall survive. A backend whose weakest promise is more gives that.
    pub durability: Durability,
    /// How many servers keep each message.
    pub replicas: u8,
}

impl<'a> Place<'a> {
    /// A queue with one partition on one server, which asks for no durability.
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

/// What a server may ask for. Secrets are not printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// User name (Kafka: SASL).
    pub user: Option<String>,
    /// Its password.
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
    /// Own certificate, PEM.
    pub tls_certificate: Option<PathBuf>,
    /// Its key, PEM.
    pub tls_key: Option<PathBuf>,
}

impl Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hidden = |secret: &Option<String>| secret.as_ref().map(|_| "…");
        formatter
            .debug_struct("Credentials")
            .field("user", &self.user)
            .field("password", &hidden(&self.password))
            .field("token", &hidden(&self.token))
            .field("credentials_file", &self.credentials_file)
            .field("security_protocol", &self.security_protocol)
            .field("sasl_mechanism", &self.sasl_mechanism)
            .field("tls_ca", &self.tls_ca)
            .field("tls_certificate", &self.tls_certificate)
            .field("tls_key", &self.tls_key)
            .finish()
    }
}
