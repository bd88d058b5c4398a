//! Names the settings in which our clients differ from librdkafka and the broker as they are shipped.

use rdkafka::ClientConfig;

use super::KafkaConfig;
use super::config::{Assignors, ShareGroups};
use crate::ClientKind;

/// The producer's properties that decide a figure or the length of an outage, with librdkafka's defaults.
const OF_PRODUCER: [(&str, &str); 13] = [
    ("linger.ms", "5"),
    ("batch.num.messages", "10000"),
    ("batch.size", "1000000"),
    ("enable.idempotence", "false"),
    ("max.in.flight.requests.per.connection", "1000000"),
    ("partitioner", "consistent_random"),
    ("sticky.partitioning.linger.ms", "10"),
    ("delivery.timeout.ms", "300000"),
    ("request.timeout.ms", "30000"),
    ("socket.timeout.ms", "60000"),
    ("socket.connection.setup.timeout.ms", "30000"),
    ("reconnect.backoff.ms", "100"),
    ("reconnect.backoff.max.ms", "10000"),
];

/// The consumer's properties that decide what it gets, or how long a rebalance or a backlog takes.
const OF_CONSUMER: [(&str, &str); 10] = [
    ("auto.offset.reset", "largest"),
    ("isolation.level", "read_committed"),
    ("enable.auto.offset.store", "true"),
    ("auto.commit.interval.ms", "5000"),
    ("session.timeout.ms", "45000"),
    ("heartbeat.interval.ms", "3000"),
    ("partition.assignment.strategy", "range,roundrobin"),
    ("fetch.wait.max.ms", "500"),
    ("fetch.queue.backoff.ms", "1000"),
    ("queued.min.messages", "100000"),
];

/// The broker's defaults for a share group.
const OF_SHARE_GROUP: [(&str, &str); 3] = [
    ("share.auto.offset.reset", "latest"),
    ("share.delivery.count.limit", "5"),
    ("share.record.lock.duration.ms", "30000"),
];

/// Each changed setting as `key=value`.
pub(super) fn changed(config: &KafkaConfig, share: Option<&ShareGroups>) -> Vec<String> {
    let (producer, consumer) = clients(config);
    let mut changed = differing(&OF_PRODUCER, |key| producer.get(key));
    changed.extend(match share {
        Some(share) => differing(&OF_SHARE_GROUP, |key| share.settings.get(key).map(String::as_str)),
        None => differing(&OF_CONSUMER, |key| consumer.get(key)),
    });
    changed
}

fn clients(config: &KafkaConfig) -> (ClientConfig, ClientConfig) {
    match config.client {
        ClientKind::Tuned => (config.producer(0), config.consumer("any", Assignors::Cooperative)),
        ClientKind::Stock => (config.stock_producer(), config.stock_member("any")),
    }
}

fn differing<'a>(defaults: &[(&str, &str)], value_of: impl Fn(&str) -> Option<&'a str>) -> Vec<String> {
    let mut changed = Vec::new();
    for (key, default) in defaults {
        if let Some(value) = value_of(key).filter(|value| value != default) {
            changed.push(format!("{key}={value}"));
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::QueueConfig;
    use crate::kafka::GroupType;

    #[test]
    fn the_defaults_are_those_of_librdkafka() {
        // The library shows the defaults of a topic once one of them is set.
        let untouched = ClientConfig::new().set("acks", "all").create_native_config().unwrap();
        for (key, default) in OF_PRODUCER.into_iter().chain(OF_CONSUMER) {
            let shown = untouched.get(key).unwrap();
            let shown = shown.trim_end_matches('\0');
            assert!(shown == default || (shown, default) == ("end", "largest"), "{key} is {shown}");
        }
    }

    #[test]
    fn no_property_is_set_in_silence() {
        // Names, the login, sizes that follow the load, values that are the defaults, and who creates the topic.
        const HARMLESS: &str = "bootstrap.servers client.id group.id security.protocol socket.keepalive.enable \
                                statistics.interval.ms message.max.bytes queue.buffering.max.messages \
                                queue.buffering.max.kbytes acks compression.type enable.auto.commit \
                                allow.auto.create.topics";
        let tuned = KafkaConfig { replication: 3, batch_bytes: 1_000, ..KafkaConfig::default() };
        for (producer, consumer) in [clients(&tuned), clients(&tuned.clone().with_stock_defaults())] {
            for key in producer.config_map().into_keys().chain(consumer.config_map().into_keys()) {
                let is_named = OF_PRODUCER.iter().chain(&OF_CONSUMER).any(|(named, _)| *named == key);
                assert!(is_named || HARMLESS.split(' ').any(|harmless| harmless == key), "{key}");
            }
        }
    }

    #[test]
    fn the_stock_client_and_share_groups_name_their_changes_too() {
        let stock = QueueConfig::Kafka(Box::new(KafkaConfig::default().with_stock_defaults()));
        let of_stock = "reconnect.backoff.ms=50 reconnect.backoff.max.ms=1000 \
                        auto.offset.reset=earliest enable.auto.offset.store=false";
        assert_eq!(stock.changed_defaults().join(" "), of_stock);

        let share = KafkaConfig { group_type: Some(GroupType::Share), ..KafkaConfig::default() };
        let share = QueueConfig::Kafka(Box::new(share));
        assert!(share.changed_defaults().contains(&"share.delivery.count.limit=10".to_owned()));
    }
}
