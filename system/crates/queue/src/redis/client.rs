//! The `Client` implementation: settings for a temporary stream, and credentials.

use serde_json::{Value, json};

use super::config::LONGEST_PAYLOAD;
use super::{BACKEND, Redis, RedisConfig, Tls};
use crate::address::Address;
use crate::client::{Client, Credentials, QueueSpec};
use crate::names::Meaning;
use crate::{Abilities, ClientKind, QueueError};

impl Redis {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] =
        &[("valkey", Meaning::Preset { key: "server", value: "valkey" })];
}

impl Client for Redis {
    const NAME: &'static str = BACKEND;
    type Config = RedisConfig;

    fn connect(config: RedisConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(Self::open(config))
    }

    fn check(config: &RedisConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(config: &RedisConfig) -> Abilities {
        Abilities {
            has_headers: true,
            gains_by_resubscribing: true,
            keeps_processed: !config.trim,
            stores_in_memory: true,
            description: Some("A Redis stream with a consumer group. Consumers acknowledge each message."),
            footprint: crate::Footprint {
                files: [1, 1, 2],
                time_for_topic: std::time::Duration::from_millis(1),
                ..crate::Footprint::USUAL
            },
            ..Abilities::retrying_by("XCLAIM of the pending entry after the backoff")
        }
    }

    fn changed_defaults(config: &RedisConfig) -> Vec<String> {
        let mut changed = Vec::new();
        // A stream keeps its entries until somebody trims it.
        if config.trim {
            changed.push("trim=true".to_owned());
        }
        // The library gives a request up after 500 ms.
        if config.client == ClientKind::Stock {
            changed.push(format!("answer_timeout_ms={}", config.answer_timeout_ms));
        }
        changed
    }

    fn fresh(spec: &QueueSpec<'_>) -> RedisConfig {
        let default = RedisConfig::default();
        // As in a URL, a path names the database.
        let whole = spec.address.unwrap_or(&default.address);
        let (address, path) = Address::without_path(whole);
        let database = path.map_or(Ok(default.database), |path| path.parse());
        RedisConfig {
            // A path that is no number stays, so that validation refuses it.
            address: if database.is_ok() { address } else { whole.to_owned() },
            database: database.unwrap_or(default.database),
            stream: spec.name.to_owned(),
            durability: spec.durability,
            max_in_flight: spec.in_flight.max(1),
            ..default
        }
    }

    fn among(config: &mut RedisConfig, number: u16) {
        if number > 0 {
            config.stream.push_str(&format!("-{number}"));
        }
    }

    fn longest_payload(_: &RedisConfig) -> Option<usize> {
        Some(LONGEST_PAYLOAD)
    }

    fn admit(settings: &mut Value, credentials: &Credentials) {
        if let Some(password) = &credentials.password {
            settings["user"] = json!(credentials.user);
            settings["password"] = json!(password);
        }
        Tls::admit(settings, credentials);
    }
}
