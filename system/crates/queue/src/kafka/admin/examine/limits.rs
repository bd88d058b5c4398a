//! Reads the limits of Kafka's brokers on connections. No request shows how many are open, and librdkafka cannot ask for
//! the free space of the log directories.

use std::time::Instant;

use futures_util::future::BoxFuture;
use rdkafka::admin::ResourceSpecifier;
use rdkafka::consumer::Consumer as _;

use super::admin;
use crate::QueueError;
use crate::guest::limits::{ConnectionsOf, Gauge, Limit, Limited, Reading, Resource};
use crate::kafka::admin::describe;
use crate::kafka::{Kafka, KafkaConfig, blocking};

const SETTINGS: [&str; 2] = ["max.connections", "max.connections.per.ip"];
/// The default of both, which stands for no limit.
const UNLIMITED: u64 = 2_147_483_647;

struct Cluster(KafkaConfig);

impl Limited for Kafka {
    const SHOWS_USE: bool = false;

    fn gauge(config: &KafkaConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        let cluster: Box<dyn Gauge> = Box::new(Cluster(config.clone()));
        Box::pin(std::future::ready(Ok(cluster)))
    }

    /// A client may keep its first connection beside that to a broker, and a consumer has one more to its coordinator.
    fn connections(_: &KafkaConfig) -> ConnectionsOf {
        ConnectionsOf { topic: 2, producer: 2, consumer: 3 }
    }
}

impl Gauge for Cluster {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        let config = self.0.clone();
        Box::pin(async move { blocking::run("examine", move || read(config)).await? })
    }
}

/// The first broker stands for all.
fn read(config: KafkaConfig) -> Result<Reading, QueueError> {
    let admin = admin(config)?;
    let time_limit = admin.config.connect_timeout();
    let cluster = admin.probe.fetch_metadata(None, time_limit).map_err(|_| admin.unreachable())?;
    let mut reading = Reading::default();
    reading.unread.push("the free disk cannot be read");
    let until = Instant::now() + time_limit;
    let broker = cluster.brokers().first().map(|broker| ResourceSpecifier::Broker(broker.id()));
    let Some(settings) = broker.and_then(|broker| describe(&admin.config, until, broker).ok()) else {
        reading.unread.push("`max.connections` cannot be read without the right to describe the brokers");
        return Ok(reading);
    };
    for name in SETTINGS {
        // With a limit of 0 for each address, only those with a limit of their own can connect.
        if let Some(most) = settings.get(name).and_then(|value| value.parse::<u64>().ok())
            && (1..UNLIMITED).contains(&most)
        {
            reading.limits.push(Limit::new(Resource::Connections, format!("`{name}`"), most, None));
        }
    }
    Ok(reading)
}
