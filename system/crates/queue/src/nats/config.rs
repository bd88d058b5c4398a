//! Settings of the NATS backend. Unknown keys and invalid combinations are refused before anything starts.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BACKEND;
use crate::{Durability, QueueError};

mod access;

pub use access::{NatsAuth, NatsTls};

/// Settings of [`Nats`](super::Nats). Times are whole milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NatsConfig {
    /// Addresses tried in order: `nats://host:port`, or `tls://host:port`.
    pub servers: Vec<String>,
    /// Name of the stream.
    pub stream: String,
    /// The subject that messages go to. No wildcards.
    pub subject: String,
    /// The stream's subject pattern, if it is wider than `subject`. It must cover `subject`, as `orders.*` does.
    pub stream_takes: Option<String>,
    /// Update an existing stream or consumer whose settings differ, if the server allows it, instead of refusing it.
    /// Only settings that differ from the defaults here, or that would lose messages, are changed.
    pub amend: bool,
    /// With `amend` and without `max_age_ms`, an existing stream loses its age limit. Only code can ask for this.
    #[serde(skip)]
    pub removes_max_age: bool,
    /// Where the server keeps the stream.
    pub storage: NatsStorage,
    /// When the server deletes a message.
    pub retention: NatsRetention,
    /// The maximum number of messages in the stream; a publish beyond it is rejected as full. Unset: no limit.
    pub max_messages: Option<u64>,
    /// The maximum number of bytes in the stream; a publish beyond it is rejected as full. Unset: no limit.
    pub max_bytes: Option<u64>,
    /// The age at which the server drops messages, at least 100. Unset: never.
    pub max_age_ms: Option<u64>,
    /// How long the server remembers message ids: at least 100, and capped at `max_age_ms`.
    pub duplicate_window_ms: u64,
    /// Copies that the servers of a cluster keep.
    pub replicas: usize,
    /// What an acknowledgement must survive. `power-loss` is checked against the server with `monitor_url`, and is
    /// taken as stated without it.
    pub durability: Durability,
    /// Which client carries the messages: `tuned` or `stock`.
    pub client: crate::ClientKind,
    /// The maximum number of publishing connections. Publishers are assigned to them round robin. The default is 1,
    /// and in a run the number of producers.
    pub connections: usize,
    /// The maximum number of messages in flight per publishing connection. Further messages wait.
    pub max_in_flight: usize,
    /// How long the client waits for an acknowledgement before it reconnects and resends.
    pub ack_timeout_ms: u64,
    /// The maximum number of send attempts for a message with an id. With 1, every broken connection causes unknown
    /// outcomes.
    pub max_tries: u32,
    /// How long after its first attempt a message may be resent. It must be below the duplicate window, or the server
    /// would store the retry as a new message. The client shortens it if the stream's own window is shorter.
    pub retry_for_ms: u64,
    /// How long opening waits for the server.
    pub connect_timeout_ms: u64,
    /// The timeout for all other requests to the server.
    pub request_timeout_ms: u64,
    /// The ping interval. The client drops a silent server after two to three intervals.
    pub ping_interval_ms: u64,
    /// The server redelivers a message after this long if its consumer dropped it without an ack or has gone silent. It
    /// does not redeliver a message that a consumer still has, however long processing takes.
    pub ack_wait_ms: u64,
    /// The maximum number of deliveries of one message. Unset: no limit, which at-least-once needs.
    pub max_deliver: Option<u32>,
    /// Name of the durable consumer, in place of the group's; needs retention `work-queue`, where there is
    /// one group only.
    pub consumer: Option<String>,
    /// The maximum number of unacknowledged messages across all subscribers of a group.
    pub max_ack_pending: u32,
    /// Whether a consumer's ack waits for the server's confirmation. Only a confirmed ack rules out redelivery. It
    /// costs a round trip.
    pub confirm_acks: bool,
    /// The credentials: a table with one key, as in `auth = { token = "secret" }`.
    pub auth: Option<NatsAuth>,
    /// Encrypt the connection. Without it, a `tls://` address uses the system's certificate authorities.
    pub tls: Option<NatsTls>,
    /// `http://host:port` of the server's monitoring port, the only source of `sync_interval`.
    pub monitor_url: Option<String>,
    /// Whether the stream can delay a message. It needs NATS 2.12, and a load with `delay` turns it on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub schedules: bool,
}

/// Where the server keeps a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NatsStorage {
    /// In files.
    File,
    /// In the server's memory: gone with the server process, so only for durability `volatile`.
    Memory,
}

/// When the server deletes a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NatsRetention {
    /// At the stream's limits only: every group gets every message, and a full stream stays full.
    Limits,
    /// When it is acknowledged. Space is freed as in a queue, and there can be only one group.
    WorkQueue,
}

impl Default for NatsConfig {
    fn default() -> Self {
        Self {
            servers: vec!["nats://127.0.0.1:4222".to_owned()],
            stream: "QUEUEBENCH".to_owned(),
            subject: "queuebench.messages".to_owned(),
            stream_takes: None,
            amend: false,
            removes_max_age: false,
            storage: NatsStorage::File,
            retention: NatsRetention::Limits,
            max_messages: None,
            max_bytes: None,
            max_age_ms: None,
            duplicate_window_ms: 120_000,
            replicas: 1,
            durability: Durability::ProcessCrash,
            client: crate::ClientKind::Tuned,
            connections: 1,
            max_in_flight: 4_096,
            ack_timeout_ms: 5_000,
            max_tries: 5,
            retry_for_ms: 60_000,
            connect_timeout_ms: 10_000,
            request_timeout_ms: 5_000,
            ping_interval_ms: 2_000,
            ack_wait_ms: 30_000,
            max_deliver: None,
            consumer: None,
            max_ack_pending: 10_000,
            confirm_acks: false,
            auth: None,
            tls: None,
            monitor_url: None,
            schedules: false,
        }
    }
}

/// Above this the slot table, built at once, would take hundreds of megabytes.
const MAX_IN_FLIGHT_LIMIT: usize = 1 << 20;

impl NatsConfig {
    /// A client leaves a silent server after three pings. With replicas it leaves sooner, since others can serve it.
    pub fn ping_interval_ms_for(replicas: usize) -> u64 {
        if replicas > 1 { 500 } else { Self::default().ping_interval_ms }
    }

    /// Validates the settings without connecting.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        if self.servers.is_empty() {
            return Err(setting("servers", "is empty: name at least one address, as nats://host:port"));
        }
        let distinct: BTreeSet<_> = self.servers.iter().collect();
        if distinct.len() != self.servers.len() {
            return Err(setting("servers", "names an address twice"));
        }
        if self.servers.iter().any(|address| address.contains('@')) {
            return Err(setting("servers", "must not contain a password, which would be shown: set `auth`"));
        }
        if !is_name(&self.stream) {
            return Err(setting("stream", "must be a name without white space and without . * > / \\"));
        }
        let token_ok = |token: &str| !token.is_empty() && !token.contains(|c: char| c.is_whitespace());
        if !self.subject.split('.').all(token_ok) || self.subject.contains(['*', '>']) {
            return Err(setting("subject", "must be words joined by dots, without white space or wildcards"));
        }
        if self.stream_takes.as_deref().is_some_and(|pattern| !covers(pattern, &self.subject)) {
            return Err(setting(
                "stream_takes",
                "must be a pattern that covers `subject`, as `orders.*` does",
            ));
        }
        for (name, value) in [
            ("duplicate_window_ms", self.duplicate_window_ms),
            ("ack_timeout_ms", self.ack_timeout_ms),
            ("connect_timeout_ms", self.connect_timeout_ms),
            ("request_timeout_ms", self.request_timeout_ms),
            ("ping_interval_ms", self.ping_interval_ms),
            ("ack_wait_ms", self.ack_wait_ms),
            ("max_tries", u64::from(self.max_tries)),
            ("max_ack_pending", u64::from(self.max_ack_pending)),
        ] {
            if value == 0 {
                return Err(setting(name, "must be at least 1"));
            }
        }
        for (name, value) in [
            ("max_messages", self.max_messages),
            ("max_bytes", self.max_bytes),
            ("max_age_ms", self.max_age_ms),
            ("max_deliver", self.max_deliver.map(u64::from)),
        ] {
            if value.is_some_and(|v| v == 0 || i64::try_from(v).is_err()) {
                return Err(setting(name, "must be at least 1 (leave it out for no limit) and below 2^63"));
            }
        }
        for (name, value) in
            [("duplicate_window_ms", Some(self.duplicate_window_ms)), ("max_age_ms", self.max_age_ms)]
        {
            if value.is_some_and(|value| value < 100) {
                return Err(setting(name, "must be at least 100: servers reject lower values"));
            }
        }
        if !(1..=MAX_IN_FLIGHT_LIMIT).contains(&self.max_in_flight) {
            return Err(setting("max_in_flight", &format!("must be from 1 to {MAX_IN_FLIGHT_LIMIT}")));
        }
        if !(1..=10_000).contains(&self.connections) {
            return Err(setting("connections", "must be from 1 to 10000"));
        }
        if !(1..=5).contains(&self.replicas) {
            return Err(setting("replicas", "must be from 1 to 5"));
        }
        if self.max_tries > 1 && self.retry_for_ms >= self.duplicate_window_ms {
            return Err(setting(
                "retry_for_ms",
                "must be below duplicate_window_ms, else a message sent again could be stored twice",
            ));
        }
        if self.consumer.is_some() && self.retention != NatsRetention::WorkQueue {
            return Err(setting(
                "consumer",
                "needs retention work-queue: otherwise every group has its own consumer",
            ));
        }
        if self.schedules {
            super::schedule::refuse_conflicts(self)?;
        }
        match (self.storage, self.durability) {
            (NatsStorage::Memory, Durability::ProcessCrash | Durability::PowerLoss) => Err(setting(
                "durability",
                "memory storage is not durable: set durability to volatile, or storage to file",
            )),
            (_, Durability::NodeLoss) if self.replicas < 3 => {
                Err(setting("durability", "node-loss needs 3 replicas or more"))
            }
            _ => self.tls.as_ref().map_or(Ok(()), NatsTls::validate),
        }
    }

    /// Limits retries to the stream's actual duplicate window, so that the server can recognise every retry.
    pub(super) fn limit_retries_to(&mut self, window: Duration) {
        let window_ms = u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
        if self.retry_for_ms >= window_ms {
            self.retry_for_ms = window_ms / 2;
        }
        if window_ms == 0 {
            self.max_tries = 1;
        }
    }

    pub(super) fn ack_timeout(&self) -> Duration {
        Duration::from_millis(self.ack_timeout_ms)
    }

    pub(super) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.request_timeout_ms)
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.connect_timeout_ms)
    }
}

pub(super) fn setting(setting: &'static str, reason: &str) -> QueueError {
    QueueError::Setting { backend: BACKEND, setting, reason: reason.to_owned() }
}

/// Whether the server accepts `name` for a stream or a consumer.
pub(super) fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || ".*>/\\".contains(c))
}

/// Whether a subject falls under a pattern: `*` stands for one word, `>` at the end for one and more.
pub(super) fn covers(pattern: &str, subject: &str) -> bool {
    let mut words = subject.split('.');
    let mut parts = pattern.split('.').peekable();
    while let Some(part) = parts.next() {
        match (part, words.next()) {
            (">", Some(_)) => return parts.peek().is_none(),
            ("*", Some(_)) => {}
            (part, Some(word)) if part == word => {}
            _ => return false,
        }
    }
    words.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_sent_again_after_the_window_of_the_stream() {
        let within = |window| {
            let mut config = NatsConfig::default();
            config.limit_retries_to(Duration::from_secs(window));
            (config.retry_for_ms, config.max_tries)
        };
        assert_eq!((within(120), within(60), within(0)), ((60_000, 5), (30_000, 5), (0, 1)));
    }

    #[test]
    fn a_streams_subject_pattern_must_cover_the_queues_subject() {
        for (pattern, covered) in [
            ("diplom.*", true),
            ("diplom.>", true),
            ("*.messages", true),
            ("diplom.messages", true),
            (">", true),
            ("diplom", false),
            ("diplom.*.*", false),
            ("other.*", false),
            ("diplom.>.messages", false),
        ] {
            let config = NatsConfig {
                subject: "diplom.messages".to_owned(),
                stream_takes: Some(pattern.to_owned()),
                ..NatsConfig::default()
            };
            assert_eq!(config.validate().is_ok(), covered, "{pattern}");
        }
    }
}
