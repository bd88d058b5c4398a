//! Spreads a publisher's partitions over several connections when the brokers are far away.
//!
//! librdkafka puts one partition into a request, and an idempotent producer has at most five requests in flight. So 48
//! partitions take ten round trips for one round, where Kafka's Java producer takes one. Each connection is therefore a producer
//! of its own, with a few partitions. A key always takes the same one, so its order and the producer's idempotence hold.
//!
//! Near the brokers one connection is better: partitions that wait for their turn fill larger batches, and there are fewer threads.

use std::time::Duration;

use super::KafkaConfig;
use super::config::ENVELOPE_BYTES;

/// From this round trip on, a round over 48 partitions takes 50 ms on one connection.
pub(super) const FAR: Duration = Duration::from_millis(5);
/// One more than the requests in flight, so that librdkafka's thread holds one back and sleeps.
const PARTITIONS_PER_CONNECTION: u32 = 6;
/// Each connection costs four threads or more. The option `connections` may ask for more.
const CHOSEN_MAX: u32 = 16;
/// Messages without a key go to one partition for so long, as they do in librdkafka.
const STICKY: Duration = Duration::from_millis(10);

/// How each publisher of a topic divides its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Spread {
    pub(super) connections: u32,
    pub(super) partitions: u32,
}

impl Spread {
    /// `is_far` asks the brokers, so it is called only if the answer matters.
    pub(super) fn choose(config: &KafkaConfig, wanted: Option<u32>, is_far: impl FnOnce() -> bool) -> Self {
        let partitions = config.partitions.max(1);
        let needed = partitions.div_ceil(PARTITIONS_PER_CONNECTION).min(CHOSEN_MAX);
        let connections = match wanted {
            Some(wanted) => wanted.min(partitions),
            // A transaction belongs to one producer.
            None if needed > 1 && config.transactions.is_none() && is_far() => needed,
            None => 1,
        };
        Self { connections, partitions }
    }

    /// The settings of one connection, which has its part of the partitions and of the bytes in flight.
    pub(super) fn config_of_each(self, config: &KafkaConfig) -> KafkaConfig {
        if self.connections == 1 {
            return config.clone();
        }
        let two_messages = 2 * (config.max_payload_bytes + ENVELOPE_BYTES);
        KafkaConfig {
            partitions: self.partitions.div_ceil(self.connections),
            max_in_flight_bytes: (config.max_in_flight_bytes / self.connections as usize).max(two_messages),
            ..config.clone()
        }
    }

    pub(super) fn connection_of(self, partition: u32) -> usize {
        (partition % self.connections) as usize
    }

    /// The partition for a message without a key, at this age of the publisher.
    pub(super) fn sticky_partition(self, age: Duration) -> u32 {
        u32::try_from(age.as_millis() / STICKY.as_millis() % u128::from(self.partitions)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::Transactions;

    #[test]
    fn only_many_partitions_at_a_distance_get_more_connections() {
        let connections = |partitions, wanted, is_far| {
            Spread::choose(&KafkaConfig { partitions, ..KafkaConfig::default() }, wanted, || is_far)
                .connections
        };
        assert_eq!(
            [1, 6, 7, 48, 1_000].map(|partitions| connections(partitions, None, true)),
            [1, 1, 2, 8, 16]
        );
        assert_eq!(connections(48, None, false), 1);
        assert_eq!([connections(48, Some(24), false), connections(4, Some(24), true)], [24, 4]);

        let transactions = Some(Transactions::new("t"));
        let config = KafkaConfig { partitions: 48, transactions, ..KafkaConfig::default() };
        assert_eq!(Spread::choose(&config, None, || true).connections, 1);
    }
}
