//! What limits the Kafka clients when the brokers are far away.

use std::time::Duration;

use super::KafkaConfig;
use super::spread::Spread;
use crate::{Bound, Holder};

/// librdkafka's default for `max.partition.fetch.bytes`.
const FETCH_BYTES: usize = 1 << 20;
/// The broker's default for `group.consumer.session.timeout.ms`.
const SESSION_AT_BROKER: Duration = Duration::from_secs(45);

/// Those of the tuned producer, which has one batch in flight for each partition.
pub(super) fn of_publisher(config: &KafkaConfig, spread: Spread) -> Vec<Bound> {
    let in_flight = spread.connections * spread.requests_in_flight(config);
    let batches = if config.is_leader_only() { in_flight } else { in_flight.min(spread.partitions) } as usize;
    vec![
        Bound::messages(Holder::Publisher, config.max_in_flight, "max_in_flight"),
        Bound::messages(Holder::Publisher, batches * config.batch_messages as usize, "batch_messages"),
        Bound::bytes(Holder::Publisher, batches * config.batch_bytes, "batch_bytes"),
        Bound::bytes(Holder::Publisher, config.max_in_flight_bytes, "max_in_flight_bytes"),
        Bound::Requests { in_flight, partitions: spread.partitions },
    ]
}

/// Those of a consumer group, with either client. A consumer has one fetch in flight to each broker.
pub(super) fn of_group(config: &KafkaConfig, partitions: u32) -> Vec<Bound> {
    let number = |property: &str| config.properties.get(property)?.parse::<u32>().ok();
    let fetch_bytes = number("max.partition.fetch.bytes").map_or(FETCH_BYTES, |bytes| bytes as usize);
    let session = if config.has_classic_groups() {
        Duration::from_millis(number("session.timeout.ms").unwrap_or(config.session_timeout_ms).into())
    } else {
        SESSION_AT_BROKER
    };
    vec![
        Bound::bytes(Holder::Group, partitions as usize * fetch_bytes, "partitions"),
        Bound::SessionTimeout(session),
    ]
}
