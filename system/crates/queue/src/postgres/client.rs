//! The `Client` implementation: settings for a temporary table, and credentials.

use serde_json::{Value, json};

use super::config::LONGEST_PAYLOAD;
use super::{BACKEND, Postgres, PostgresConfig, Tls};
use crate::QueueError;
use crate::address::Address;
use crate::client::{Client, Credentials, QueueSpec};

impl Client for Postgres {
    const NAME: &'static str = BACKEND;
    type Config = PostgresConfig;

    fn connect(config: PostgresConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(Self::open(config))
    }

    fn check(config: &PostgresConfig) -> Result<(), QueueError> {
        config.validate()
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
