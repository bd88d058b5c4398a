//! Spreads a publisher's partitions over several connections when the brokers are far away.
//!
//! librdkafka puts one partition into a request, and an idempotent producer has at most five requests in flight. So 48
//! partitions take ten round trips for one round, where Kafka's Java producer takes one. Each connection is therefore a producer
//! of its own, with a few partitions. A key always takes the same one, so its order and the producer's idempotence hold.
//!
//! Near the brokers one connection is better: partitions that wait for their turn fill larger batches, and there are fewer threads.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use super::KafkaConfig;
use super::config::ENVELOPE_BYTES;

/// From this round trip on, a round over 48 partitions takes 50 ms on one connection.
pub(super) const FAR: Duration = Duration::from_millis(5);
/// One more than the requests in flight, so that librdkafka's thread holds one back and sleeps.
const PARTITIONS_PER_CONNECTION: u32 = 6;
/// The most that an idempotent producer may have.
const REQUESTS_MAX: u32 = 5;
/// Each connection costs four threads or more. The option `connections` may ask for more.
const CHOSEN_MAX: u32 = 16;
/// Messages without a key go to one partition for so long, as they do in librdkafka.
const STICKY: Duration = Duration::from_millis(10);

/// How each publisher of a topic divides its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Spread {
    pub(super) connections: u32,
    pub(super) partitions: u32,
    is_far: bool,
}

impl Spread {
    pub(super) fn choose(config: &KafkaConfig, wanted: Option<u32>, is_far: bool) -> Self {
        let partitions = config.partitions.max(1);
        let connections = match wanted {
            Some(wanted) => wanted.min(partitions),
            // A transaction belongs to one producer.
            None if is_far && config.transactions.is_none() => {
                partitions.div_ceil(PARTITIONS_PER_CONNECTION).min(CHOSEN_MAX)
            }
            None => 1,
        };
        Self { connections, partitions, is_far }
    }

    /// Those of one connection. Near the brokers, a request that is held back saves CPU. Far away, it waits a round trip.
    pub(super) fn requests_in_flight(self, config: &KafkaConfig) -> u32 {
        if self.is_far { REQUESTS_MAX } else { self.config_of_each(config).requests_in_flight() }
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
}

/// Draws the partition for the messages without a key, anew for each short period.
pub(super) struct StickyPartition {
    partitions: u32,
    opened: Instant,
    draws: RandomState,
}

impl StickyPartition {
    pub(super) fn among(partitions: u32) -> Self {
        Self { partitions, opened: Instant::now(), draws: RandomState::new() }
    }

    pub(super) fn now(&self) -> u32 {
        self.at(self.opened.elapsed())
    }

    /// If the partitions took turns, a constant rate would meet only a few of them.
    fn at(&self, age: Duration) -> u32 {
        let period = age.as_millis() / STICKY.as_millis();
        u32::try_from(self.draws.hash_one(period) % u64::from(self.partitions)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::Transactions;

    #[test]
    fn only_many_partitions_at_a_distance_get_more_connections() {
        let connections = |partitions, wanted, is_far| {
            Spread::choose(&KafkaConfig { partitions, ..KafkaConfig::default() }, wanted, is_far).connections
        };
        assert_eq!(
            [1, 6, 7, 48, 1_000].map(|partitions| connections(partitions, None, true)),
            [1, 1, 2, 8, 16]
        );
        assert_eq!(connections(48, None, false), 1);
        assert_eq!([connections(48, Some(24), false), connections(4, Some(24), true)], [24, 4]);

        let transactions = Some(Transactions::new("t"));
        let config = KafkaConfig { partitions: 48, transactions, ..KafkaConfig::default() };
        assert_eq!(Spread::choose(&config, None, true).connections, 1);
    }

    #[test]
    fn only_near_brokers_get_fewer_requests_than_idempotence_allows() {
        let requests = |partitions, is_far| {
            let config = KafkaConfig { partitions, ..KafkaConfig::default() };
            Spread::choose(&config, None, is_far).requests_in_flight(&config)
        };
        assert_eq!([1, 4, 7, 48].map(|partitions| requests(partitions, false)), [2, 3, 5, 5]);
        assert_eq!([1, 4, 7, 48].map(|partitions| requests(partitions, true)), [5; 4]);
    }

    #[test]
    fn any_constant_rate_reaches_all_partitions_alike() {
        let sticky = StickyPartition::among(10);
        for gap_ms in [10, 20, 100, 1_000] {
            let mut counts = [0; 10];
            for number in 0..10_000 {
                counts[sticky.at(Duration::from_millis(number * gap_ms)) as usize] += 1;
            }
            // Seven standard deviations.
            assert!(counts.iter().all(|count| (790..1_210).contains(count)), "{gap_ms} ms: {counts:?}");
        }
        assert_eq!(sticky.at(Duration::ZERO), sticky.at(Duration::from_millis(9)), "a batch may fill");
    }
}
