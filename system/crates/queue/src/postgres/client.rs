//! The `Client` implementation: settings for a temporary table, and credentials.

use serde_json::{Value, json};

use super::config::LONGEST_PAYLOAD;
use super::variant::Kind;
use super::{BACKEND, Postgres, PostgresConfig, Tls, sql};
use crate::address::Address;
use crate::client::{Client, Credentials, QueueSpec};
use crate::names::Meaning;
use crate::{Abilities, Durability, QueueError};

impl crate::service::Broker for Postgres {}

impl Postgres {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] = &[
        ("postgresql", Meaning::Same),
        ("pg", Meaning::Same),
        ("pgmq", Meaning::Preset { key: "kind", value: "pgmq" }),
        ("postgres-stock", Meaning::Preset { key: "client", value: "stock" }),
    ];
}

impl Client for Postgres {
    const NAME: &'static str = BACKEND;
    type Config = PostgresConfig;

    fn connect(config: PostgresConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(Self::open(config))
    }

    fn check(config: &PostgresConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(_: &PostgresConfig) -> Abilities {
        Abilities {
            delays: true,
            holds_snapshots: true,
            description: Some(
                "A PostgreSQL table. Consumers claim each row, and write again when it is done.",
            ),
            gains_by_resubscribing: true,
            footprint: crate::Footprint {
                files: [2, 1, 2],
                time_for_topic: std::time::Duration::from_millis(20),
                time_for_client: std::time::Duration::from_millis(5),
                heavy_part: Some("a process on the server"),
            },
            ..Abilities::retrying_by("an UPDATE that hides the row for the backoff")
        }
    }

    fn changed_defaults(config: &PostgresConfig) -> Vec<String> {
        let mut changed: Vec<_> = sql::VACUUM.split(", ").map(|setting| setting.replace(' ', "")).collect();
        if config.kind == Kind::Table {
            changed.push(format!("fillfactor={}", sql::FILL_FACTOR));
            changed.extend(sql::INDEX_SCANS_ONLY.map(|(name, value)| format!("{name}={value}")));
        }
        if config.durability == Durability::Volatile {
            changed.push("synchronous_commit=off".to_owned());
        }
        changed
    }

    fn fresh(spec: &QueueSpec<'_>) -> PostgresConfig {
        let default = PostgresConfig::default();
        // As in a URL, a path names the database.
        let (address, database) = Address::without_path(spec.address.unwrap_or(&default.address));
        PostgresConfig {
            address,
            database: database.unwrap_or(default.database),
            table: spec.name.to_owned(),
            durability: spec.durability,
            max_in_flight: spec.in_flight.max(1),
            ..default
        }
    }

    fn among(config: &mut PostgresConfig, number: u16) {
        if number > 0 {
            config.table.push_str(&format!("-{number}"));
        }
    }

    fn longest_payload(_: &PostgresConfig) -> Option<usize> {
        Some(LONGEST_PAYLOAD)
    }

    fn admit(settings: &mut Value, credentials: &Credentials) {
        if let Some(user) = &credentials.user {
            settings["user"] = json!(user);
        }
        if let Some(password) = &credentials.password {
            settings["password"] = json!(password);
        }
        Tls::admit(settings, credentials);
    }
}
