//! Settings of the PostgreSQL backend.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BACKEND;
use super::variant::{Kind, Variant};
use crate::secret::Secret;
use crate::wire::Tls;
use crate::{ClientKind, Count, Durability, QueueError};

/// A field holds 1 GB. This limit leaves room for overhead in the protocol and in memory.
pub(super) const LONGEST_PAYLOAD: usize = 256 * 1024 * 1024;

/// One table of a PostgreSQL server. Times are whole milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PostgresConfig {
    /// `host:port`, or several with commas between them; the first that takes writes is used. A host may be the
    /// directory of a Unix socket. libpq's parameters may follow, as in `db:5432?sslmode=require`.
    pub address: String,
    /// The database name.
    pub database: String,
    /// The user name.
    pub user: String,
    /// The password.
    pub password: Option<Secret>,
    /// Encrypt the connection and verify the server, unless the address has an `sslmode`.
    pub tls: Option<Tls>,
    /// The table; created when it is not there.
    pub table: String,
    /// What an acknowledgement must survive. `volatile` commits with `synchronous_commit = off`; for `power-loss` the
    /// server must have `fsync = on`, and for `node-loss` a synchronous standby.
    pub durability: Durability,
    /// What happens to a processed row.
    pub acknowledge: PostgresAck,
    /// Hash partitions of the table, each vacuumed by itself; 1 for a plain table.
    pub partitions: u16,
    /// The maximum number of messages without an outcome, for each publisher. Further publishes wait.
    pub max_in_flight: usize,
    /// The maximum number of messages that one statement inserts, claims or deletes.
    pub batch_messages: usize,
    /// How long any statement may take.
    pub answer_timeout_ms: u64,
    /// How long opening waits for the server.
    pub connect_timeout_ms: u64,
    /// A dead consumer's messages are redelivered after this long.
    pub ack_wait_ms: u64,

    // The record of a run shows the following settings only where they are set.
    /// `tuned` is the default. `stock` is tokio-postgres, used as its documentation shows, with a row for each statement.
    #[serde(skip_serializing_if = "ClientKind::is_tuned")]
    pub client: ClientKind,
    /// The number of consumer groups, 1 to 256. Each has a table of its own, `TABLE_g0` and so on, and one statement
    /// fills all of them. A run takes it from the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Count<256>>,
    /// `table` is a plain table, and the default. `pgmq` uses that extension, which the database must have.
    #[serde(skip_serializing_if = "Kind::is_table")]
    pub kind: Kind,
    /// Idle consumers poll this often, and producers send no `NOTIFY`. Default none; 100 for pgmq.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poll_interval_ms: Option<Count<60_000>>,
    /// The stock client's connections for each producer and each consumer, 1 to 64. Only 1 keeps the order. Default 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool_size: Option<Count<64>>,
}

/// What happens to a processed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PostgresAck {
    /// It is deleted.
    Delete,
    /// It stays, marked `done` or in pgmq's archive. The table grows with every message.
    Mark,
}

impl Default for PostgresConfig {
    fn default() -> Self {
        Self {
            address: "127.0.0.1:5432".to_owned(),
            database: "postgres".to_owned(),
            user: "postgres".to_owned(),
            password: None,
            tls: None,
            table: "queuebench".to_owned(),
            durability: Durability::ProcessCrash,
            acknowledge: PostgresAck::Delete,
            partitions: 1,
            max_in_flight: 4_096,
            batch_messages: 500,
            answer_timeout_ms: 10_000,
            connect_timeout_ms: 10_000,
            ack_wait_ms: 30_000,
            client: ClientKind::Tuned,
            groups: None,
            kind: Kind::Table,
            poll_interval_ms: None,
            pool_size: None,
        }
    }
}

impl PostgresConfig {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        Variant::read(self).map(drop)
    }

    /// Checks each setting by itself. [`Variant::read`] checks how they go together.
    pub(super) fn validate_each(&self) -> Result<(), QueueError> {
        self.client.expect_in_build(BACKEND)?;
        super::address::Route::from_config(self).map_err(|reason| setting("address", &reason))?;
        // PostgreSQL truncates long names, so two of them could collide.
        if self.table.is_empty() || self.table.len() > 50 || self.table.contains(['"', '\'', '\0']) {
            return Err(setting("table", "must be a name of at most 50 bytes without quotes"));
        }
        for (name, value, most) in [
            ("max_in_flight", self.max_in_flight as u64, 1_000_000),
            ("partitions", self.partitions.into(), 256),
            ("batch_messages", self.batch_messages as u64, 10_000),
            ("answer_timeout_ms", self.answer_timeout_ms, 3_600_000),
            ("connect_timeout_ms", self.connect_timeout_ms, 3_600_000),
            ("ack_wait_ms", self.ack_wait_ms, 86_400_000),
        ] {
            if !(1..=most).contains(&value) {
                return Err(setting(name, &format!("must be from 1 to {most}")));
            }
        }
        Ok(())
    }

    /// The `synchronous_commit` of our transactions.
    pub(super) fn synchronous_commit(&self) -> &'static str {
        if self.durability == Durability::Volatile { "off" } else { "on" }
    }

    /// The settings of all our sessions.
    pub(super) fn session_settings(&self) -> [(&'static str, &'static str); 2] {
        [super::sql::READ_COMMITTED, ("synchronous_commit", self.synchronous_commit())]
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
