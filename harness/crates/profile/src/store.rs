//! The settings of key-value stores as subjects. Their trials are in the crate `queuebench-stores`.

use queuebench_queue::Credentials;
use queuebench_queue::address::split_scheme;
use queuebench_queue::nats::Secret;
use queuebench_queue::redis::Tls;
use serde::{Deserialize, Serialize};

/// Which interface a store speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Api {
    /// Our own, over HTTP/1.1: one connection per client.
    Kv,
    /// etcd v3 over gRPC: clients share HTTP/2 connections.
    Etcd,
}

/// How a store is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreConfig {
    /// Its interface.
    pub api: Api,
    /// `host:port` of every member.
    pub endpoints: Vec<String>,
    /// The prefix of every key of the trial.
    pub prefix: String,
    /// The longest that an operation may take before its outcome counts as unknown.
    #[serde(default = "default_timeout_ms")]
    pub timeout_ms: u64,
    /// Clients that share one connection; gRPC only.
    #[serde(default = "default_clients_per_connection")]
    pub clients_per_connection: u32,
}

/// What the run adds to a store's settings. A profile cannot set it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreAccess {
    /// Whether the run did not start the store.
    #[serde(skip)]
    pub is_external: bool,
    /// Whether a trial stops before it fills the store.
    pub guards_quota: bool,
    pub tls: Option<Tls>,
    pub user: Option<String>,
    pub password: Option<Secret>,
}

impl StoreAccess {
    /// The access to a store that the run did not start.
    pub fn external(credentials: &Credentials, allows_harm: bool) -> Self {
        let Credentials { user, password, security_protocol, tls_ca, tls_certificate, tls_key, .. } =
            credentials.clone();
        Self {
            is_external: true,
            guards_quota: !allows_harm,
            tls: security_protocol.map(|_| Tls { ca: tls_ca, certificate: tls_certificate, key: tls_key }),
            user,
            password: password.map(Secret::new),
        }
    }
}

impl StoreConfig {
    /// The default settings for the members at these addresses, which may have a scheme.
    pub fn at<'a>(api: Api, addresses: impl Iterator<Item = &'a str>, prefix: &str) -> Self {
        Self {
            api,
            endpoints: addresses.map(|address| split_scheme(address).1.to_owned()).collect(),
            prefix: prefix.to_owned(),
            timeout_ms: default_timeout_ms(),
            clients_per_connection: default_clients_per_connection(),
        }
    }
}

fn default_timeout_ms() -> u64 {
    5_000
}

/// As in the load generator of etcd's own documentation: 1,000 clients on 100 connections.
fn default_clients_per_connection() -> u32 {
    10
}

/// What a phase does to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoreOperation {
    /// Sets the slot's key.
    Put,
    /// Reads the slot's key linearizably.
    Get,
    /// Reads it at some member, perhaps stale.
    GetSerializable,
    /// Nine reads, then a put.
    Mixed,
    /// Reads one of a few hot keys unless it is known, then compares and sets it.
    Cas,
    /// Reads up to ten keys from the slot's key on.
    Range,
}

impl StoreOperation {
    /// All operations, in the order in which they are listed.
    pub const ALL: [Self; 6] =
        [Self::Put, Self::Get, Self::GetSerializable, Self::Mixed, Self::Cas, Self::Range];

    /// The operation's name in a profile.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::GetSerializable => "get-serializable",
            Self::Mixed => "mixed",
            Self::Cas => "cas",
            Self::Range => "range",
        }
    }

    /// Parses a phase's `operation`; the default is a put.
    ///
    /// # Errors
    /// When there is no such operation.
    pub fn of_phase(word: Option<&str>) -> Result<Self, String> {
        let Some(word) = word else { return Ok(Self::Put) };
        Self::ALL.into_iter().find(|operation| operation.name() == word).ok_or_else(|| {
            let known: Vec<_> = Self::ALL.iter().map(|operation| operation.name()).collect();
            format!("`{word}` is not a store operation; the operations are {}", known.join(", "))
        })
    }
}
