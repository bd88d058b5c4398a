//! Settings of the Redis backend.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BACKEND;
use crate::secret::Secret;
use crate::wire::Tls;
use crate::{ClientKind, Durability, QueueError};

/// The largest payload that Redis accepts by default.
pub(super) const LONGEST_PAYLOAD: usize = 512 * 1024 * 1024 - 1024;

/// One stream of a Redis or Valkey server. Times are whole milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RedisConfig {
    /// `host:port` or the path of a Unix socket. Of a cluster, any nodes with commas between them.
    pub address: String,
    /// The number of the database.
    pub database: u32,
    /// The user name; needs `password`. Unset: the default user.
    pub user: Option<String>,
    /// The password.
    pub password: Option<Secret>,
    /// Encrypt the connection.
    pub tls: Option<Tls>,
    /// The key of the stream.
    pub stream: String,
    /// What an acknowledgement must survive; checked against the server's `appendonly` and `appendfsync`.
    /// `process-crash` needs `appendfsync no` or `always`: with `everysec` the server may answer up to two seconds
    /// before it writes. With several `io-threads` it needs `always`.
    pub durability: Durability,
    /// Remove messages that all groups have processed, so that the server's memory does not fill. A group created later
    /// receives only the remaining messages.
    pub trim: bool,
    /// The maximum number of messages without an outcome, for each publisher. Further publishes wait.
    pub max_in_flight: usize,
    /// The reply timeout. When it expires, the connection is dropped and its messages have an unknown outcome.
    pub answer_timeout_ms: u64,
    /// How long opening waits for the server.
    pub connect_timeout_ms: u64,
    /// A dead consumer's messages are redelivered to its group after this long.
    pub ack_wait_ms: u64,
    /// `tuned` is the default. `stock` is the redis crate, used as its documentation shows.
    #[serde(skip_serializing_if = "ClientKind::is_tuned")]
    pub client: ClientKind,
}

impl Default for RedisConfig {
    fn default() -> Self {
        Self {
            address: "127.0.0.1:6379".to_owned(),
            database: 0,
            user: None,
            password: None,
            tls: None,
            stream: "queuebench".to_owned(),
            durability: Durability::ProcessCrash,
            trim: true,
            max_in_flight: 4_096,
            answer_timeout_ms: 5_000,
            connect_timeout_ms: 10_000,
            ack_wait_ms: 30_000,
            client: ClientKind::Tuned,
        }
    }
}

impl RedisConfig {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        super::address::from_setting(&self.address).map_err(|reason| setting("address", &reason))?;
        if self.user.is_some() && self.password.is_none() {
            return Err(setting("password", "is required when `user` is set"));
        }
        if self.durability == Durability::NodeLoss {
            return Err(setting(
                "durability",
                "redis acknowledges before it replicates; want a class other than node-loss",
            ));
        }
        if self.stream.is_empty() {
            return Err(setting("stream", "must be a name"));
        }
        if !(1..=1_000_000).contains(&self.max_in_flight) {
            return Err(setting("max_in_flight", "must be from 1 to 1000000"));
        }
        for (name, value) in [
            ("answer_timeout_ms", self.answer_timeout_ms),
            ("connect_timeout_ms", self.connect_timeout_ms),
            ("ack_wait_ms", self.ack_wait_ms),
        ] {
            if value == 0 {
                return Err(setting(name, "must be at least 1"));
            }
        }
        self.client.expect_in_build(BACKEND)
    }

    pub(super) fn answer_timeout(&self) -> Duration {
        Duration::from_millis(self.answer_timeout_ms)
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.connect_timeout_ms)
    }
}

pub(super) fn setting(setting: &'static str, reason: &str) -> QueueError {
    QueueError::Setting { backend: BACKEND, setting, reason: reason.to_owned() }
}
