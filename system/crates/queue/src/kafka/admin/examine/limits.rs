//! Reads the limits of Kafka's brokers: the free disk of each, and the limits on connections. No request shows how many
//! connections are open.

use std::io;
use std::time::Instant;

use futures_util::future::{BoxFuture, try_join_all};
use rdkafka::admin::ResourceSpecifier;
use rdkafka::consumer::Consumer as _;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::free_disk::Connection;
use super::{admin, failed};
use crate::QueueError;
use crate::guest::limits::{ConnectionsOf, Gauge, Limit, Limited, Reading, Resource};
use crate::kafka::admin::describe;
use crate::kafka::{Kafka, KafkaConfig, blocking};

const SETTINGS: [&str; 2] = ["max.connections", "max.connections.per.ip"];
/// The default of both, which stands for no limit.
const UNLIMITED: u64 = 2_147_483_647;

struct Cluster {
    config: KafkaConfig,
    /// What does not change.
    of_settings: Reading,
    /// Each broker, with what it had free when the gauge was opened. Empty unless all show that.
    disks: Vec<(Broker, u64)>,
}

struct Broker {
    id: i32,
    address: String,
    /// `None` before the first question, and after one that failed.
    connection: Mutex<Option<Connection>>,
}

impl Limited for Kafka {
    fn gauge(config: &KafkaConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        Box::pin(open(config))
    }

    /// A client may keep its first connection beside that to a broker, and a consumer has one more to its coordinator.
    fn connections(_: &KafkaConfig) -> ConnectionsOf {
        ConnectionsOf { topic: 2, producer: 2, consumer: 3 }
    }
}

async fn open(config: &KafkaConfig) -> Result<Box<dyn Gauge>, QueueError> {
    let owned = config.clone();
    let (brokers, of_settings) = blocking::run("examine", move || read_brokers(owned)).await??;
    let free = try_join_all(brokers.iter().map(|broker| broker.free_bytes(config))).await.unwrap_or_default();
    Ok(Box::new(Cluster {
        config: config.clone(),
        of_settings,
        disks: brokers.into_iter().zip(free).collect(),
    }))
}

impl Broker {
    async fn free_bytes(&self, config: &KafkaConfig) -> io::Result<u64> {
        let mut kept = self.connection.lock().await;
        let asking = async {
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => Connection::open(&self.address, config).await?,
            };
            let free = connection.free_bytes().await?;
            *kept = Some(connection);
            Ok(free)
        };
        timeout(config.connect_timeout(), asking).await?
    }
}

impl Gauge for Cluster {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        Box::pin(async move {
            let mut questions = Vec::new();
            for (broker, _) in &self.disks {
                questions.push(broker.free_bytes(&self.config));
            }
            let answers = try_join_all(questions).await;
            let answers = answers.map_err(|error| failed("asking for the free disk", &error))?;
            let mut reading = self.of_settings.clone();
            // What others have on the disk is no concern of ours, so the limit is what was free.
            for ((broker, at_first), free) in self.disks.iter().zip(answers) {
                let setting = format!("the free disk of broker {}", broker.id);
                let used = at_first.saturating_sub(free);
                reading.limits.push(Limit::new(Resource::Storage, setting, *at_first, Some(used)));
            }
            Ok(reading)
        })
    }
}

/// Returns the brokers, and their limits on connections. For those, the first broker stands for all.
fn read_brokers(config: KafkaConfig) -> Result<(Vec<Broker>, Reading), QueueError> {
    let admin = admin(config)?;
    let time_limit = admin.config.connect_timeout();
    let cluster = admin.probe.fetch_metadata(None, time_limit).map_err(|_| admin.unreachable())?;
    let mut brokers = Vec::new();
    for broker in cluster.brokers() {
        let host = if broker.host().contains(':') {
            format!("[{}]", broker.host())
        } else {
            broker.host().to_owned()
        };
        let address = format!("{host}:{}", broker.port());
        brokers.push(Broker { id: broker.id(), address, connection: Mutex::default() });
    }

    let mut reading = Reading::default();
    let until = Instant::now() + time_limit;
    let first = brokers.first().map(|broker| ResourceSpecifier::Broker(broker.id));
    let Some(settings) = first.and_then(|broker| describe(&admin.config, until, broker).ok()) else {
        reading.unread.push("`max.connections` cannot be read without the right to describe the brokers");
        return Ok((brokers, reading));
    };
    for name in SETTINGS {
        // With a limit of 0 for each address, only those with a limit of their own can connect.
        if let Some(most) = settings.get(name).and_then(|value| value.parse::<u64>().ok())
            && (1..UNLIMITED).contains(&most)
        {
            reading.limits.push(Limit::new(Resource::Connections, format!("`{name}`"), most, None));
        }
    }
    Ok((brokers, reading))
}
