//! The Kafka `Client` implementation: default settings of a temporary topic, and credentials.

use serde_json::{Value, json};

use super::config::ShareGroups;
use super::{BACKEND, Kafka, KafkaConfig, token};
use crate::client::{Client, ClientKind, Credentials, QueueSpec, Visit};
use crate::driver::Driven;
use crate::names::Meaning;
use crate::{Abilities, Durability, QueueError};

const RETRY_BY_RELEASE: &str = "a release after the backoff, while its consumer fetches nothing";
const RETRY_IN_CONSUMER: &str =
    "redelivery inside the consumer, holding a prefetch slot and the partition's commit meanwhile";

impl Kafka {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] = &[("redpanda", Meaning::Compatible)];

    /// Gives `client` a transactional id of its own, since producers with the same one fence each other.
    pub(crate) fn distinguish(config: &mut KafkaConfig, client: &str) {
        if let Some(transactions) = &mut config.transactions {
            transactions.transactional_id.push_str(&format!("-{client}"));
        }
    }
}

impl Client for Kafka {
    const NAME: &'static str = BACKEND;
    type Config = KafkaConfig;

    async fn connect(config: KafkaConfig) -> Result<Self, QueueError> {
        Self::open(config).await
    }

    fn check(config: &KafkaConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(config: &KafkaConfig) -> Abilities {
        // `check` reports wrong settings.
        let share = ShareGroups::from_config(config).ok().flatten();
        let is_tuned = config.client == ClientKind::Tuned;
        let description = if share.is_some() {
            "A Kafka topic with a share group. Consumers acknowledge each message."
        } else if config.transactions.is_some() {
            "A Kafka topic, written in transactions."
        } else if config.commit_interval_ms == 1_000 {
            "A Kafka topic. Consumers acknowledge no single message, and commit once a second."
        } else {
            "A Kafka topic. Consumers acknowledge no single message, and commit at intervals."
        };
        Abilities {
            description: Some(description),
            has_headers: true,
            retry: is_tuned.then_some(if share.is_some() { RETRY_BY_RELEASE } else { RETRY_IN_CONSUMER }),
            // Exactly once does not cover work that a rebalance interrupts.
            regroups: config.transactions.is_none(),
            acknowledges_in_any_order: is_tuned,
            has_depth_per_process: share.is_some(),
            delivery_limit: share.map(|share| share.deliveries),
            rebalances: true,
            // An adaptive linger holds back only messages that would wait for the broker anyway.
            linger: if config.adapts_linger() { std::time::Duration::ZERO } else { config.linger() },
            keeps_processed: !config.topic_settings.keys().any(|key| key.starts_with("retention.")),
            may_lose_in_failover: config.is_leader_only() && config.replication != 1,
            footprint: crate::Footprint {
                files: [6, 5, 8],
                time_for_topic: std::time::Duration::from_millis(50),
                time_for_client: std::time::Duration::from_millis(20),
                heavy_part: Some("threads of its own"),
            },
            ..Abilities::default()
        }
    }

    fn fresh(spec: &QueueSpec<'_>) -> KafkaConfig {
        let default = KafkaConfig::default();
        KafkaConfig {
            brokers: spec.address.map_or(default.brokers, str::to_owned),
            topic: spec.name.to_owned(),
            partitions: spec.partitions.into(),
            replication: spec.replicas.into(),
            // Kafka's weakest promise is the page cache.
            durability: spec.durability.max(Durability::ProcessCrash),
            max_in_flight: spec.in_flight.max(1),
            // With a shorter one, consumers lose their places in a shorter outage, and the broker then waits for them.
            session_timeout_ms: KafkaConfig::STOCK_SESSION_TIMEOUT_MS,
            ..default
        }
    }

    fn changed_defaults(config: &KafkaConfig) -> Vec<String> {
        // `check` reports wrong settings.
        let share = ShareGroups::from_config(config).ok().flatten();
        super::defaults::changed(config, share.as_ref())
    }

    fn among(config: &mut KafkaConfig, number: u16) {
        if number > 0 {
            config.topic.push_str(&format!("-{number}"));
            Self::distinguish(config, &format!("topic-{number}"));
        }
    }

    fn longest_payload(config: &KafkaConfig) -> Option<usize> {
        Some(config.longest_payload())
    }

    fn choose<V: Visit>(config: &KafkaConfig, visitor: V) -> V::Output {
        match config.client {
            ClientKind::Tuned => visitor.visit::<Self>(config),
            ClientKind::Stock => visitor.visit::<Driven<super::StockKafka>>(config),
        }
    }

    fn admit(settings: &mut Value, credentials: &Credentials) {
        let mut protocol = credentials.security_protocol.as_deref();
        if credentials.sasl_mechanism.as_deref().is_some_and(token::is_mechanism) {
            // `Sasl` describes only the mechanisms that have a password.
            protocol = Some(token::protocol(protocol));
            settings["properties"]["sasl.mechanism"] = json!(token::MECHANISM);
            settings["properties"]["security.protocol"] = json!(protocol);
        } else if let (Some(user), Some(password)) = (&credentials.user, &credentials.password) {
            settings["sasl"] = json!({
                "mechanism": credentials.sasl_mechanism.as_deref().unwrap_or("PLAIN"),
                "username": user,
                "password": password,
            });
        }
        let is_encrypted = protocol.is_some_and(|name| name.contains("SSL"));
        if is_encrypted || credentials.tls_ca.is_some() || credentials.tls_certificate.is_some() {
            settings["tls"] = json!({
                "ca": credentials.tls_ca,
                "certificate": credentials.tls_certificate,
                "key": credentials.tls_key,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_has_the_session_timeout_of_the_makers() {
        let changed = Kafka::changed_defaults(&Kafka::fresh(&QueueSpec::new("t", "127.0.0.1:1")));
        assert!(!changed.iter().any(|setting| setting.starts_with("session.timeout.ms")), "{changed:?}");
    }

    #[test]
    fn the_linger_adapts_unless_somebody_chose_it() {
        let adapts = |mut settings: Value| {
            let named = Vec::from_iter(settings.as_object().unwrap().keys().cloned());
            let named = &Vec::from_iter(named.iter().map(String::as_str));
            let choices = crate::guest::Choices { named, is_given: false, delays: false, groups: 1 };
            crate::guest::complete(BACKEND, &mut settings, choices);
            let config: crate::QueueConfig = serde_json::from_value(json!({ "kafka": settings })).unwrap();
            config.abilities().linger.is_zero()
        };
        assert!(adapts(json!({})) && adapts(json!({ "linger_ms": 5, "adaptive_linger": true })));
        for fixed in [
            json!({ "linger_ms": 1 }),
            json!({ "linger_ms": 5 }),
            json!({ "properties": { "linger.ms": "1" } }),
            json!({ "client": "stock" }),
        ] {
            assert!(!adapts(fixed.clone()), "{fixed}");
        }
    }

    #[test]
    fn connections_that_cannot_work_are_refused() {
        for (settings, wanted) in [
            (json!({ "connections": 0 }), "from 1 to 64"),
            (json!({ "connections": "many" }), "from 1 to 64"),
            (json!({ "connections": 2, "client": "stock" }), "tuned"),
            (json!({ "connections": 2, "transactions": { "transactional_id": "t" } }), "`transactions`"),
        ] {
            let refusal = crate::config::refusal(BACKEND, &settings);
            assert!(refusal.contains(wanted), "{settings}: {refusal}");
        }
    }

    #[test]
    fn a_client_certificate_alone_turns_encryption_on() {
        let mut settings = json!({});
        Kafka::admit(
            &mut settings,
            &Credentials { tls_certificate: Some("me.pem".into()), ..Credentials::default() },
        );
        assert_eq!(settings["tls"]["certificate"], "me.pem");
    }
}
