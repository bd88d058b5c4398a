//! What follows from the settings: what kind of queue, for how many groups, through which client.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::address::Route;
use super::config::setting;
use super::{PostgresConfig, pgmq, sql};
use crate::{ClientKind, Count, QueueError};

/// The stock client's connections for each publisher and each subscriber.
pub(super) const POOL_SIZE: u32 = 4;

/// Whose tables and statements make the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Our own table.
    #[default]
    Table,
    /// The extension pgmq.
    Pgmq,
}

impl Kind {
    /// Whether this is the default.
    pub fn is_table(&self) -> bool {
        *self == Self::Table
    }
}

/// The settings that choose the statements, checked and with their defaults.
#[derive(Clone, Debug)]
pub(super) struct Variant {
    pub(super) kind: Kind,
    pub(super) client: ClientKind,
    /// The table, or pgmq's queue, of each group.
    pub(super) tables: Vec<String>,
    /// `None` if publishers notify.
    pub(super) poll_interval: Option<Duration>,
    pub(super) pool_size: usize,
}

impl Variant {
    /// Also validates `config`.
    pub(super) fn read(config: &PostgresConfig) -> Result<Self, QueueError> {
        config.validate_each()?;
        let kind = config.kind;
        let client = config.client;
        let pool_size = match client {
            ClientKind::Stock => config.pool_size.map_or(POOL_SIZE, Count::get) as usize,
            ClientKind::Tuned => 1,
        };
        if client == ClientKind::Stock && Route::from_config(config).is_ok_and(|route| route.binds_channel) {
            return Err(setting(
                "client",
                "`stock` does not support `channel_binding=require`; want `tuned`",
            ));
        }
        let mut tables = match config.groups.map(Count::get) {
            None | Some(1) => vec![config.table.clone()],
            Some(groups) => (0..groups).map(|group| format!("{}_g{group}", config.table)).collect(),
        };
        let mut poll_interval_ms = config.poll_interval_ms.map(Count::get);
        if kind == Kind::Pgmq {
            if config.partitions > 1 {
                return Err(setting("partitions", "must be 1 with pgmq, which has no hash partitions"));
            }
            tables = tables.iter().map(|table| pgmq::queue_name(table)).collect::<Result<_, _>>()?;
            poll_interval_ms.get_or_insert(pgmq::POLL_INTERVAL_MS);
        }
        let poll_interval = poll_interval_ms.map(|ms| Duration::from_millis(ms.into()));
        Ok(Self { kind, client, tables, poll_interval, pool_size })
    }

    /// The quoted name of the relation that holds the messages of one of the `tables`.
    pub(super) fn relation(&self, table: &str) -> String {
        match self.kind {
            Kind::Table => sql::name(table),
            Kind::Pgmq => pgmq::relation(table),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_wrong_setting_is_named_with_what_is_right() {
        for (settings, wanted) in [
            (json!({ "kind": "pgmg" }), "`table` or `pgmq`"),
            (json!({ "client": "plain" }), "`tuned` or `stock`"),
            (json!({ "poll_interval_ms": 0 }), "from 1 to 60000"),
            (json!({ "poll_interval_ms": "5ms" }), "a whole number"),
            (json!({ "poll_intervall_ms": 5 }), "`poll_interval_ms`"),
            (json!({ "pool_size": -1 }), "from 1 to 64"),
            (json!({ "groups": 257 }), "from 1 to 256"),
            (json!({ "kind": "pgmq", "partitions": 2 }), "must be 1 with pgmq"),
            (json!({ "kind": "pgmq", "groups": 2, "table": "x".repeat(45) }), "at most 47 bytes"),
            (json!({ "client": "stock", "address": "localhost:1?channel_binding=require" }), "`stock`"),
        ] {
            let refusal = crate::config::refusal("postgres", &settings);
            assert!(refusal.contains(wanted), "{settings}: {refusal}");
        }
    }
}
