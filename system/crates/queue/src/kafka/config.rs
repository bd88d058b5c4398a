//! Settings of the Kafka backend, with their defaults and the reasons for them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::secret::Secret;
use crate::{ClientKind, Count, Durability};

mod acks;
mod native;
mod share_groups;
mod tuning;
mod validate;

pub use acks::Acks;
pub(super) use native::{Assignors, builtin_features};
pub(super) use share_groups::ShareGroups;

/// Room for the batch header, keys and headers beside the largest payload.
pub(super) const ENVELOPE_BYTES: usize = 64 * 1024;

/// The overhead of a batch of one record, beyond the payload.
pub(super) const AROUND_PAYLOAD: usize = 128;

/// One topic of one Kafka cluster and how this client works with it.
///
/// Unknown keys are refused. All defaults are those of [`KafkaConfig::new`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KafkaConfig {
    /// Bootstrap servers, `host:port` separated by commas. Default `127.0.0.1:9092`.
    pub brokers: String,
    /// The topic. It is created if it does not exist. An existing topic is compared with these settings and never
    /// changed. Default `queuebench`.
    pub topic: String,
    /// Partitions of the topic; messages of one key go to one partition. Default 4.
    pub partitions: u32,
    /// Accept an existing topic even if its partition count differs from `partitions`. Default off.
    pub any_partitions: bool,
    /// Replicas of each partition. 0 uses the broker's default and accepts any count on an existing topic. Default 1.
    pub replication: u16,
    /// What an acknowledgement survives: `process-crash` (page cache, the default) or `power-loss`, which
    /// sets the topic's `flush.messages=1`: the log is flushed before each batch is acknowledged.
    pub durability: Durability,
    /// Which client carries the messages: `tuned` or `stock`.
    pub client: ClientKind,
    /// Further topic settings (`retention.ms`, `min.insync.replicas`, …), applied to a new topic and compared on an
    /// existing one. If `max.message.bytes` is set, batches stay below it. Default none.
    pub topic_settings: BTreeMap<String, String>,
    /// The largest payload. The topic is created with room for it. Default 1 MiB.
    pub max_payload_bytes: usize,

    /// The maximum number of messages in flight per publisher; at the limit `publish` waits. Default 10,000. A higher
    /// limit only adds time in the client's queue (at 1 KiB: p50 13 ms against 86 ms at 100,000), except that the
    /// highest rate at 100 B needs 100,000. With small batches, allow no more than are sent within `linger_ms`:
    /// librdkafka keeps one batch per partition in flight, and its thread spins while another batch has waited longer
    /// than that.
    pub max_in_flight: usize,
    /// The maximum number of bytes queued in librdkafka, per publisher. Default 256 MiB.
    pub max_in_flight_bytes: usize,
    /// How long a batch waits for more messages. By default 1, and only while the broker is slow (`adaptive_linger`). For
    /// the highest rate use 5.
    pub linger_ms: u32,
    /// The largest batch. Default 1 MiB. At 16 KiB, Kafka's own default, request overhead dominates and 1 KiB messages
    /// reach a quarter of the rate. Up to 64 KiB, messages without a key are spread over all partitions; above that,
    /// they go to one partition at a time, for twice `linger_ms` each.
    pub batch_bytes: usize,
    /// The maximum number of messages in a batch. Default 100,000, so that `batch_bytes` decides.
    pub batch_messages: u32,
    /// The compression of batches.
    pub compression: Compression,
    /// After this long without a response, a message's outcome is unknown. Default 30,000.
    pub delivery_timeout_ms: u32,
    /// After this long without a response, the producer retries a request on a new connection. It is idempotent, so
    /// this creates no duplicates, except with `acks = 1`. Default 10,000.
    pub request_timeout_ms: u32,
    /// Publish in transactions and read only what is committed. Default off.
    pub transactions: Option<Transactions>,

    /// After this long without a heartbeat, the broker evicts a consumer. If `properties` has
    /// `group.protocol = "consumer"`, the broker's own setting applies instead. Default 20,000, so that a service soon
    /// takes over from a dead one. A run has Kafka's own default.
    pub session_timeout_ms: u32,
    /// How often processed offsets are committed. 0 means as soon as possible, which is every 10 ms. Default 1,000.
    pub commit_interval_ms: u32,
    /// How long the broker may wait for data before it answers a fetch. Default 500.
    pub fetch_wait_ms: u32,

    /// The timeout for connecting, creating the topic and joining a group. Default 10,000.
    pub connect_timeout_ms: u32,
    /// Encrypt the connection. Needs the cargo feature `kafka-tls`. Default off.
    pub tls: Option<Tls>,
    /// SASL authentication. Default off.
    pub sasl: Option<Sasl>,
    /// Further librdkafka properties for producers and consumers. They override the settings above and this backend's
    /// own choices. Properties that its guarantees depend on are refused, such as `retries`, `enable.idempotence` and
    /// `partition.assignment.strategy`. `acks` may be `1`. Default none.
    pub properties: BTreeMap<String, String>,

    // The record of a run shows the following settings only where they are set.
    /// With `1`, the leader acknowledges alone. A retry may then duplicate or reorder, and a failover may lose
    /// messages. Default `all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acks: Option<Acks>,
    /// Messages go at once, and wait for a batch only while they would otherwise take longer than `linger_ms` and the
    /// rate fills batches. Default on, unless you set `linger_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adaptive_linger: Option<bool>,
    /// The connections of each publisher to a broker, 1 to 64. By default one, or one for six partitions if the brokers
    /// are 5 ms away.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<Count<64>>,
    /// The broker's settings for each share group, like `share.delivery.count.limit`. By default a group starts at the
    /// oldest message, with 10 deliveries and a lock of 30 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_settings: Option<BTreeMap<String, String>>,
    /// The type of the groups. Default `consumer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_type: Option<GroupType>,
}

/// Shows only the names of `properties`, which may hold passwords and keys.
impl std::fmt::Debug for KafkaConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KafkaConfig")
            .field("brokers", &self.brokers)
            .field("topic", &self.topic)
            .field("partitions", &self.partitions)
            .field("any_partitions", &self.any_partitions)
            .field("replication", &self.replication)
            .field("durability", &self.durability)
            .field("client", &self.client)
            .field("topic_settings", &self.topic_settings)
            .field("max_payload_bytes", &self.max_payload_bytes)
            .field("max_in_flight", &self.max_in_flight)
            .field("max_in_flight_bytes", &self.max_in_flight_bytes)
            .field("linger_ms", &self.linger_ms)
            .field("batch_bytes", &self.batch_bytes)
            .field("batch_messages", &self.batch_messages)
            .field("compression", &self.compression)
            .field("delivery_timeout_ms", &self.delivery_timeout_ms)
            .field("request_timeout_ms", &self.request_timeout_ms)
            .field("transactions", &self.transactions)
            .field("session_timeout_ms", &self.session_timeout_ms)
            .field("commit_interval_ms", &self.commit_interval_ms)
            .field("fetch_wait_ms", &self.fetch_wait_ms)
            .field("connect_timeout_ms", &self.connect_timeout_ms)
            .field("tls", &self.tls)
            .field("sasl", &self.sasl)
            .field("properties", &self.properties.keys())
            .field("acks", &self.acks)
            .field("adaptive_linger", &self.adaptive_linger)
            .field("connections", &self.connections)
            .field("group_settings", &self.group_settings)
            .field("group_type", &self.group_type)
            .finish()
    }
}

/// Compression of batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip: small and slow.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4: the cheapest.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// How the members of a group divide the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupType {
    /// Each partition has one consumer.
    Consumer,
    /// Several consumers can read one partition, in no order.
    Share,
}

/// The exactly-once mode: the messages of a transaction become visible together or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transactions {
    /// Names the producer across restarts: a new one fences the old one. Each publisher of a queue appends
    /// its number (`name-0`, `name-1`).
    pub transactional_id: String,
    /// Commit when the transaction has this many messages. Default 1,000.
    #[serde(default = "Transactions::default_max_messages")]
    pub max_messages: usize,
    /// Commit when the transaction's first message is this old. Default 50.
    #[serde(default = "Transactions::default_interval_ms")]
    pub interval_ms: u32,
    /// The broker aborts a transaction that is open this long. Default 30,000.
    #[serde(default = "Transactions::default_timeout_ms")]
    pub timeout_ms: u32,
}

impl Transactions {
    /// The default settings with this transactional id.
    pub fn new(transactional_id: impl Into<String>) -> Self {
        Self {
            transactional_id: transactional_id.into(),
            max_messages: Self::default_max_messages(),
            interval_ms: Self::default_interval_ms(),
            timeout_ms: Self::default_timeout_ms(),
        }
    }

    fn default_max_messages() -> usize {
        1_000
    }

    fn default_interval_ms() -> u32 {
        50
    }

    fn default_timeout_ms() -> u32 {
        30_000
    }
}

/// TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// Certificates to trust, PEM. Default: those of the system.
    pub ca: Option<PathBuf>,
    /// The client certificate, PEM, if the broker requires one.
    pub certificate: Option<PathBuf>,
    /// The client certificate's key, PEM.
    pub key: Option<PathBuf>,
    /// The key's password.
    pub key_password: Option<Secret>,
    /// Do not check that the certificate names the host. Default false.
    pub skip_host_check: bool,
}

/// SASL credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sasl {
    /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`. SCRAM needs the cargo feature `kafka-tls`.
    pub mechanism: SaslMechanism,
    /// The user name.
    pub username: String,
    /// The password. It is never printed.
    pub password: Secret,
}

/// How to log in. `PLAIN` is in every build; the SCRAM mechanisms need the cargo feature `kafka-tls`,
/// because librdkafka takes its hash functions from OpenSSL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaslMechanism {
    /// The user name and password in plain text.
    #[serde(rename = "PLAIN")]
    Plain,
    /// Challenge and response.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// Challenge and response.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
}

impl Default for KafkaConfig {
    fn default() -> Self {
        Self::new("127.0.0.1:9092", "queuebench")
    }
}

impl KafkaConfig {
    /// The defaults for a topic of a cluster.
    pub fn new(brokers: impl Into<String>, topic: impl Into<String>) -> Self {
        Self {
            brokers: brokers.into(),
            topic: topic.into(),
            partitions: 4,
            any_partitions: false,
            replication: 1,
            durability: Durability::ProcessCrash,
            client: ClientKind::Tuned,
            topic_settings: BTreeMap::new(),
            max_payload_bytes: 1024 * 1024,
            max_in_flight: 10_000,
            max_in_flight_bytes: 256 * 1024 * 1024,
            linger_ms: 1,
            batch_bytes: 1024 * 1024,
            batch_messages: 100_000,
            compression: Compression::None,
            delivery_timeout_ms: 30_000,
            request_timeout_ms: 10_000,
            transactions: None,
            session_timeout_ms: 20_000,
            commit_interval_ms: 1_000,
            fetch_wait_ms: 500,
            connect_timeout_ms: 10_000,
            tls: None,
            sasl: None,
            properties: BTreeMap::new(),
            acks: None,
            adaptive_linger: None,
            connections: None,
            group_settings: None,
            group_type: None,
        }
    }

    /// Whether `acks = 1`: the leader acknowledges alone, and the producer cannot be idempotent.
    pub(super) fn is_leader_only(&self) -> bool {
        self.acks == Some(Acks::Leader) || self.properties.get("acks").is_some_and(|acks| acks == "1")
    }

    /// How long a batch waits for more messages. A property of librdkafka overrides `linger_ms`.
    pub(super) fn linger(&self) -> Duration {
        let property =
            ["linger.ms", "queue.buffering.max.ms"].into_iter().find_map(|it| self.properties.get(it));
        let linger_ms = property.and_then(|ms| ms.parse().ok()).unwrap_or(f64::from(self.linger_ms));
        Duration::try_from_secs_f64(linger_ms / 1e3).unwrap_or_default()
    }

    /// Whether a message waits for a batch only while the broker is slow. A linger that the user chose holds for all
    /// messages.
    pub(super) fn adapts_linger(&self) -> bool {
        let is_chosen =
            self.linger_ms != Self::default().linger_ms || self.overridden().contains(&"linger_ms");
        self.can_adapt_linger() && self.adaptive_linger.unwrap_or(!is_chosen)
    }

    fn can_adapt_linger(&self) -> bool {
        self.client == ClientKind::Tuned && self.transactions.is_none()
    }

    /// The timeout for connecting and for administrative requests.
    pub(super) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.connect_timeout_ms.into())
    }

    /// The largest record with key, headers and batch header.
    pub(super) fn max_record_bytes(&self) -> usize {
        // Kafka's own default, so that small limits do not shrink the topic's batches.
        (self.max_payload_bytes + ENVELOPE_BYTES).max(1_048_588)
    }

    /// The largest batch and the largest record that the topic takes.
    pub(super) fn max_batch_bytes(&self) -> usize {
        let of_topic = self.topic_settings.get("max.message.bytes").and_then(|limit| limit.parse().ok());
        // librdkafka's own lower bound.
        of_topic.unwrap_or_else(|| self.max_record_bytes()).max(1_000)
    }

    /// The longest payload that the topic takes, without a key and headers.
    pub fn longest_payload(&self) -> usize {
        self.max_payload_bytes.min(self.max_batch_bytes() - AROUND_PAYLOAD)
    }

    /// The settings the topic must have.
    pub(super) fn wanted_topic_settings(&self) -> BTreeMap<String, String> {
        let mut wanted = self.topic_settings.clone();
        // A compacted topic drops messages that have a successor of the same key.
        wanted.entry("cleanup.policy".to_owned()).or_insert_with(|| "delete".to_owned());
        if self.durability == Durability::PowerLoss {
            wanted.insert("flush.messages".to_owned(), "1".to_owned());
        }
        if self.durability == Durability::NodeLoss {
            wanted.entry("min.insync.replicas".to_owned()).or_insert_with(|| "2".to_owned());
        }
        wanted
    }
}
