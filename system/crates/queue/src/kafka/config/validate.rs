//! Validates the settings before connecting. Each error names its setting.

use super::{Acks, Compression, ENVELOPE_BYTES, KafkaConfig, SaslMechanism, ShareGroups, builtin_features};
use crate::kafka::{invalid, token};
use crate::{ClientKind, Durability, QueueError};

/// The properties that this backend's promises depend on, with all their aliases.
const RESERVED: &[&str] = &[
    "auto.commit.enable",
    "auto.offset.reset",
    "bootstrap.servers",
    // Every message needs a delivery report to get an outcome.
    "delivery.report.only.error",
    // A caller that waits for an outcome also relies on this timeout.
    "delivery.timeout.ms",
    "enable.auto.commit",
    "enable.auto.offset.store",
    "enable.idempotence",
    "group.id",
    "isolation.level",
    "max.in.flight",
    "max.in.flight.requests.per.connection",
    "message.send.max.retries",
    "message.timeout.ms",
    "metadata.broker.list",
    "offset.store.method",
    "partition.assignment.strategy",
    "partitioner",
    "request.required.acks",
    "retries",
    // Statistics reports show when a client is ready.
    "statistics.interval.ms",
    "transaction.timeout.ms",
    "transactional.id",
];

impl KafkaConfig {
    /// Checks what can be checked without a broker.
    ///
    /// # Errors
    /// [`QueueError::Setting`] naming the first invalid setting and its valid values.
    pub fn validate(&self) -> Result<(), QueueError> {
        let wrong = |setting, reason: &str| Err(invalid(setting, reason));
        let within = |setting, value: usize, most: usize| {
            if (1..=most).contains(&value) {
                Ok(())
            } else {
                wrong(setting, &format!("{value} is not within 1 and {most}"))
            }
        };
        if self.brokers.split(',').any(|broker| broker.trim().is_empty()) {
            return wrong("brokers", "want host:port, separated by commas");
        }
        if let Some(reason) = topic_name_fault(&self.topic) {
            return wrong("topic", &reason);
        }
        if self.partitions == 0 || i32::try_from(self.partitions).is_err() {
            return wrong(
                "partitions",
                &format!("{} is not a number of partitions; want 1 or more", self.partitions),
            );
        }
        if i16::try_from(self.replication).is_err() {
            return wrong(
                "replication",
                &format!("{} is more replicas than Kafka supports", self.replication),
            );
        }
        if self.durability == Durability::Volatile {
            return wrong("durability", "kafka writes a log; want process-crash or power-loss");
        }
        if self.durability == Durability::PowerLoss
            && self.topic_settings.get("flush.messages").is_some_and(|messages| messages != "1")
        {
            return wrong("topic_settings", "durability power-loss needs flush.messages=1");
        }
        let one_in_sync = self.topic_settings.get("min.insync.replicas").is_some_and(|least| least == "1");
        if self.durability == Durability::NodeLoss && (self.replication < 3 || one_in_sync) {
            return wrong("durability", "node-loss needs 3 replicas or more, 2 of them in sync");
        }
        if self.client == ClientKind::Stock && self.transactions.is_some() {
            return wrong("client", "`stock` has no transactions; want `tuned`");
        }
        // librdkafka's own bound on message.max.bytes is 1,000,000,000.
        within("max_payload_bytes", self.max_payload_bytes, 900_000_000)?;
        within("max_in_flight", self.max_in_flight, 1_000_000)?;
        if self.max_in_flight_bytes < 2 * (self.max_payload_bytes + ENVELOPE_BYTES) {
            return wrong("max_in_flight_bytes", "want room for two of the largest messages");
        }
        if self.linger_ms >= self.delivery_timeout_ms {
            return wrong("linger_ms", "want less than delivery_timeout_ms");
        }
        within("batch_bytes", self.batch_bytes, i32::MAX as usize)?;
        within("batch_messages", self.batch_messages as usize, 1_000_000)?;
        within("request_timeout_ms", self.request_timeout_ms as usize, 900_000)?;
        if self.session_timeout_ms < 6_000 {
            return wrong("session_timeout_ms", "brokers accept 6000 and more");
        }
        if self.connect_timeout_ms == 0 {
            return wrong("connect_timeout_ms", "want 1 or more");
        }
        if let Some(transactions) = &self.transactions {
            if transactions.transactional_id.is_empty() {
                return wrong("transactions.transactional_id", "want a name");
            }
            if transactions.max_messages == 0 || transactions.max_messages > self.max_in_flight {
                return wrong(
                    "transactions.max_messages",
                    "want 1 to max_in_flight: at most one transaction is in flight",
                );
            }
            if transactions.interval_ms == 0 || transactions.interval_ms >= transactions.timeout_ms {
                return wrong("transactions.interval_ms", "want 1 or more and less than timeout_ms");
            }
        }
        if let Some(name) = self.properties.keys().find(|name| RESERVED.contains(&name.as_str())) {
            return wrong(
                "properties",
                &format!("`{name}` is set by this backend, whose guarantees depend on it"),
            );
        }
        if self.properties.get("auto.commit.interval.ms").is_some_and(|interval| interval.trim() == "0") {
            let reason = "`auto.commit.interval.ms` of 0 would switch commits off; want 1 or more";
            return wrong("properties", reason);
        }
        self.validate_acks()?;
        self.validate_security()?;
        self.validate_publishing()?;
        ShareGroups::from_config(self)?;
        Ok(())
    }

    /// Refuses a setting whose property is also among `properties`, with another value.
    fn expect_no_other_value(
        &self,
        setting: &'static str,
        property: &str,
        value: &str,
    ) -> Result<(), QueueError> {
        if self.properties.get(property).is_some_and(|given| given != value) {
            return Err(invalid(setting, "`properties` has another value for it; want only one of them"));
        }
        Ok(())
    }

    fn validate_publishing(&self) -> Result<(), QueueError> {
        if self.compression == Compression::Zstd {
            self.expect_no_other_value("compression", "compression.type", "zstd")?;
        }
        if self.connections.is_some_and(|connections| connections.get() > 1) {
            if self.client == ClientKind::Stock {
                return Err(invalid(
                    "connections",
                    "the stock client has one connection; for more, set `client = \"tuned\"`",
                ));
            }
            if self.transactions.is_some() {
                return Err(invalid(
                    "connections",
                    "transactions work with one connection only; use one, or leave out `transactions`",
                ));
            }
        }
        if self.adaptive_linger == Some(true) && !self.can_adapt_linger() {
            return Err(invalid("adaptive_linger", "needs the tuned client, and no `transactions`"));
        }
        Ok(())
    }

    fn validate_acks(&self) -> Result<(), QueueError> {
        let setting = self.acks.map(Acks::property);
        if let Some(value) = setting {
            self.expect_no_other_value("acks", "acks", value)?;
        }
        match self.properties.get("acks").map(String::as_str).or(setting) {
            Some("1") if self.durability == Durability::NodeLoss => Err(invalid(
                "durability",
                "node-loss needs `acks = \"all\"`; with 1 only the leader has a message",
            )),
            Some("1") if self.transactions.is_some() => Err(invalid("transactions", "need `acks = \"all\"`")),
            None | Some("1" | "all" | "-1") => Ok(()),
            Some(_) => {
                let reason = "`acks` is set by this backend to `all`, or to `1` if you ask: every message needs an answer";
                Err(invalid("properties", reason))
            }
        }
    }

    /// Refuses security settings that this librdkafka build lacks. They would otherwise look like a silent broker.
    fn validate_security(&self) -> Result<(), QueueError> {
        let needs_tls = |setting, what: &str| {
            let reason = format!("{what} needs a build with the cargo feature `kafka-tls`");
            invalid(setting, &format!("{reason}; this librdkafka has: {}", builtin_features()))
        };
        let has = |feature: &str| builtin_features().split(',').any(|built_in| built_in == feature);
        if self.tls.is_some() && !has("ssl") {
            return Err(needs_tls("tls", "TLS"));
        }
        if token::is_needed(&self.observer()) && !has("sasl_oauthbearer") {
            return Err(needs_tls("properties", token::MECHANISM));
        }
        match self.sasl.as_ref().map(|sasl| sasl.mechanism) {
            Some(SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512) if !has("sasl_scram") => {
                Err(needs_tls("sasl.mechanism", "SCRAM"))
            }
            Some(SaslMechanism::Plain) if !has("sasl_plain") => Err(needs_tls("sasl.mechanism", "PLAIN")),
            _ => Ok(()),
        }
    }
}

/// Kafka's rules for topic names.
fn topic_name_fault(name: &str) -> Option<String> {
    if name.is_empty() || name == "." || name == ".." {
        return Some(format!("`{name}` is not a topic name"));
    }
    if name.len() > 249 {
        return Some(format!("{} characters; want at most 249", name.len()));
    }
    let wrong = name.chars().find(|&c| !(c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')))?;
    Some(format!("`{wrong}` may not be in a topic name; want letters, digits, `.`, `_` and `-`"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fault(change: impl FnOnce(&mut KafkaConfig)) -> String {
        let mut config = KafkaConfig::default();
        change(&mut config);
        config.validate().expect_err("should have been refused").to_string()
    }

    #[test]
    fn each_impossible_setting_is_named() {
        assert!(fault(|c| c.topic = "a b".to_owned()).contains("setting `topic`: ` ` may not be"));
        assert!(fault(|c| c.partitions = 0).contains("`partitions`"));
        assert!(fault(|c| c.durability = Durability::Volatile).contains("`durability`"));
        assert!(fault(|c| c.max_in_flight = 0).contains("`max_in_flight`"));
        assert!(fault(|c| c.session_timeout_ms = 1).contains("`session_timeout_ms`"));
        assert!(fault(|c| c.brokers = "a,,b".to_owned()).contains("`brokers`"));
        let acks = fault(|c| drop(c.properties.insert("acks".to_owned(), "0".to_owned())));
        assert!(acks.contains("`acks` is set by this backend"), "{acks}");
        let silent =
            fault(|c| drop(c.properties.insert("statistics.interval.ms".to_owned(), "0".to_owned())));
        assert!(silent.contains("`statistics.interval.ms` is set by this backend"), "{silent}");
    }

    #[cfg(not(feature = "kafka-tls"))]
    #[test]
    fn tls_without_tls_in_the_build_says_which_feature_is_missing() {
        use crate::kafka::{Sasl, Secret, Tls};

        assert!(fault(|c| c.tls = Some(Tls::default())).contains("`kafka-tls`"));
        let scram = Sasl {
            mechanism: SaslMechanism::ScramSha256,
            username: "u".to_owned(),
            password: Secret::new("p"),
        };
        assert!(fault(|c| c.sasl = Some(scram)).contains("SCRAM needs"));
    }

    #[test]
    fn a_misspelt_key_is_refused_and_secrets_are_not_printed() {
        let error = serde_json::from_str::<KafkaConfig>(r#"{"linger": 5}"#).unwrap_err().to_string();
        assert!(error.contains("unknown field `linger`"), "{error}");
        let config: KafkaConfig = serde_json::from_str(
            r#"{"sasl": {"mechanism": "PLAIN", "username": "u", "password": "hunter2"}}"#,
        )
        .unwrap();
        assert!(!format!("{config:?}").contains("hunter2"));
        assert!(!serde_json::to_string(&config).unwrap().contains("hunter2"));
    }

    #[test]
    fn debug_output_hides_the_values_of_properties() {
        let mut config = KafkaConfig::default();
        config.properties.insert("sasl.password".to_owned(), "hunter2".to_owned());
        let shown = format!("{config:?}");
        assert!(!shown.contains("hunter2") && shown.contains("sasl.password"), "{shown}");
    }

    #[test]
    fn what_cannot_work_is_refused_by_name() {
        let lock = json!({ "share.record.lock.duration.ms": "soon" });
        let start = json!({ "share.auto.offset.reset": "latest" });
        for (settings, wanted) in [
            (json!({ "acks": 0 }), "0 is not supported"),
            (json!({ "acks": 2, "client": "stock" }), "2 is not supported"),
            (json!({ "acks": 1, "properties": { "acks": "all" } }), "another value"),
            (json!({ "acks": 1, "durability": "node-loss", "replication": 3 }), "node-loss needs `acks"),
            (json!({ "acks": 1, "transactions": { "transactional_id": "t" } }), "`transactions`: need `acks"),
            (json!({ "compression": "brotli" }), "`lz4`, `zstd`"),
            (json!({ "compression": "zstd", "properties": { "compression.type": "lz4" } }), "another value"),
            (json!({ "group_typ": "share" }), "`group_type`"),
            (json!({ "group_type": "shared" }), "expected `consumer` or `share`"),
            (json!({ "group_type": "share", "client": "stock" }), "no share consumer"),
            (json!({ "group_type": "share", "transactions": { "transactional_id": "t" } }), "at least once"),
            (
                json!({ "group_type": "share", "properties": { "group.protocol": "classic" } }),
                "group.protocol",
            ),
            (
                json!({ "group_type": "share", "properties": { "share.acknowledgement.mode": "x" } }),
                "is set by",
            ),
            (json!({ "group_type": "share", "group_settings": lock }), "must be a number"),
            (json!({ "group_type": "share", "group_settings": start }), "would skip"),
            (json!({ "group_settings": {} }), "needs `group_type"),
        ] {
            let error = crate::config::refusal("kafka", &settings);
            assert!(error.contains(wanted), "{settings}: {error}");
        }
    }

    #[test]
    fn zstd_reaches_both_producers() {
        let config = KafkaConfig { compression: Compression::Zstd, ..KafkaConfig::default() };
        for producer in [config.producer(0), config.stock_producer()] {
            assert_eq!(producer.get("compression.type"), Some("zstd"));
            producer.create_native_config().unwrap();
        }
    }

    #[test]
    fn leader_only_acks_reach_both_producers_and_turn_idempotence_off() {
        let config = KafkaConfig { acks: Some(Acks::Leader), ..KafkaConfig::default() };
        for producer in [config.producer(0), config.stock_producer()] {
            assert_eq!(producer.get("acks"), Some("1"));
            assert_ne!(producer.get("enable.idempotence"), Some("true"));
        }
    }
}
