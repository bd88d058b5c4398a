//! The settings that are plain properties of librdkafka. Every client that we open begins with these, and the stock
//! client takes no further choice of ours.

use rdkafka::ClientConfig;
use serde_json::{Value, json};

use super::KafkaConfig;
use super::native::{AT_ONCE_MS, canonical};
use crate::ClientKind;

/// Each setting with its property.
pub(super) const OF_PRODUCER: [(&str, &str); 8] = [
    ("batch_bytes", "batch.size"),
    ("batch_messages", "batch.num.messages"),
    ("compression", "compression.type"),
    ("delivery_timeout_ms", "delivery.timeout.ms"),
    ("linger_ms", "linger.ms"),
    ("max_in_flight", "queue.buffering.max.messages"),
    ("max_in_flight_bytes", "queue.buffering.max.kbytes"),
    ("request_timeout_ms", "request.timeout.ms"),
];
pub(super) const OF_CONSUMER: [(&str, &str); 3] = [
    ("commit_interval_ms", "auto.commit.interval.ms"),
    ("fetch_wait_ms", "fetch.wait.max.ms"),
    ("session_timeout_ms", "session.timeout.ms"),
];
/// The broker keeps the session and the offsets of a share consumer.
pub(super) const OF_SHARE_CONSUMER: [(&str, &str); 1] = [("fetch_wait_ms", "fetch.wait.max.ms")];

const STOCK_REQUEST_TIMEOUT_MS: u32 = 30_000;

impl KafkaConfig {
    /// The default of librdkafka and of Kafka's Java consumer.
    pub(in crate::kafka) const STOCK_SESSION_TIMEOUT_MS: u32 = 45_000;

    pub(in crate::kafka) fn tuning_names() -> impl Iterator<Item = &'static str> {
        OF_PRODUCER.into_iter().chain(OF_CONSUMER).map(|(name, _)| name)
    }

    /// The stock client with librdkafka's defaults.
    pub(in crate::kafka) fn with_stock_defaults(self) -> Self {
        Self {
            client: ClientKind::Stock,
            batch_bytes: 1_000_000,
            batch_messages: 10_000,
            delivery_timeout_ms: 300_000,
            linger_ms: 5,
            max_in_flight: 100_000,
            max_in_flight_bytes: 1 << 30,
            request_timeout_ms: STOCK_REQUEST_TIMEOUT_MS,
            commit_interval_ms: 5_000,
            session_timeout_ms: Self::STOCK_SESSION_TIMEOUT_MS,
            ..self
        }
    }

    /// The settings that have no effect because of `properties`.
    pub(in crate::kafka) fn overridden(&self) -> Vec<&'static str> {
        let is_overridden = |&(name, property): &(&str, &str)| match name {
            "session_timeout_ms" if !self.has_classic_groups() => true,
            "max_in_flight" if self.client == ClientKind::Tuned => false,
            _ => self.properties.keys().any(|given| canonical(given) == property),
        };
        OF_PRODUCER.into_iter().chain(OF_CONSUMER).filter(is_overridden).map(|(name, _)| name).collect()
    }

    pub(in crate::kafka) fn stock_producer(&self) -> ClientConfig {
        self.within_topic_limit(self.with_properties(self.producer_base()))
    }

    /// What all producers share. By default a producer makes the broker create a topic that is gone, with the broker's
    /// settings in place of ours. Consumers never do.
    pub(super) fn producer_base(&self) -> ClientConfig {
        let mut config = self.base(&OF_PRODUCER);
        config.set("allow.auto.create.topics", "false");
        config
    }

    pub(in crate::kafka) fn stock_consumer(&self) -> ClientConfig {
        self.without_acks(self.base(&OF_CONSUMER))
    }

    /// A stock consumer in `group`. It begins at the oldest message, and commits only what was acknowledged.
    pub(in crate::kafka) fn stock_member(&self, group: &str) -> ClientConfig {
        let mut config = self.stock_consumer();
        config
            .set("group.id", group)
            .set("auto.offset.reset", "earliest")
            .set("enable.auto.offset.store", "false");
        config
    }

    /// The connection, and these settings. librdkafka checks the user's properties against them in every client.
    pub(super) fn base(&self, settings: &[(&str, &str)]) -> ClientConfig {
        let mut config = self.common();
        let values = json!(self);
        let overridden = self.overridden();
        for &(name, property) in settings.iter().filter(|(name, _)| !overridden.contains(name)) {
            let value = match (name, &values[name]) {
                ("max_in_flight_bytes", _) => (self.max_in_flight_bytes / 1024).to_string(),
                ("commit_interval_ms", _) if self.commit_interval_ms == 0 => AT_ONCE_MS.to_string(),
                (_, Value::String(word)) => word.clone(),
                (_, number) => number.to_string(),
            };
            config.set(property, value);
        }
        // The broker enforces the request timeout, so only this one gives up a silent connection.
        if self.request_timeout_ms != STOCK_REQUEST_TIMEOUT_MS {
            config.set("socket.timeout.ms", self.fetch_timeout_ms().to_string());
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stock_defaults_are_those_of_librdkafka() {
        let stock =
            KafkaConfig::default().with_stock_defaults().base(&[&OF_PRODUCER[..], &OF_CONSUMER].concat());
        // The library shows the defaults of a topic once one of them is set.
        let untouched = ClientConfig::new().set("acks", "all").create_native_config().unwrap();
        for (_, property) in OF_PRODUCER.into_iter().chain(OF_CONSUMER) {
            assert_eq!(
                stock.get(property),
                Some(untouched.get(property).unwrap().trim_end_matches('\0')),
                "{property}"
            );
        }
    }

    #[test]
    fn a_setting_takes_effect_or_is_named_as_overridden() {
        let mut config = KafkaConfig { linger_ms: 200, ..KafkaConfig::default().with_stock_defaults() };
        assert_eq!((config.stock_producer().get("linger.ms"), config.overridden()), (Some("200"), vec![]));
        config.properties.insert("queue.buffering.max.ms".to_owned(), "7".to_owned());
        assert_eq!(
            (config.stock_producer().get("linger.ms"), config.overridden()),
            (Some("7"), vec!["linger_ms"])
        );
    }

    #[test]
    fn the_request_timeout_reaches_the_sockets_of_both_stock_clients() {
        let config =
            KafkaConfig { request_timeout_ms: 2_000, ..KafkaConfig::default().with_stock_defaults() };
        for client in [config.stock_producer(), config.stock_consumer()] {
            assert_eq!(client.get("socket.timeout.ms"), Some("2000"));
        }
    }
}
