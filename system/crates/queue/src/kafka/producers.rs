//! The native producers of one publisher: one for each connection of its [`Spread`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::producer::{Producer, PurgeConfig, ThreadedProducer};

use super::flusher::Flusher;
use super::native::TopicHandle;
use super::reports::Reports;
use super::spread::{Spread, StickyPartition};
use super::token;
use super::{BACKEND, KafkaConfig, failed};
use crate::QueueError;
use crate::message::Message;

/// How often a new producer is asked whether it has its id.
const ID_POLL: Duration = Duration::from_millis(30);

pub(super) struct Producers {
    pub(super) connections: Vec<Connection>,
    layout: Layout,
    sticky: StickyPartition,
}

/// What a publisher's producers are like, beyond their settings.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) spread: Spread,
    pub(super) adapts_linger: bool,
    /// Tells a queue's transactional producers apart.
    pub(super) number: usize,
}

/// One native producer.
pub(super) struct Connection {
    /// Present if the linger adapts. It stops before the producer does.
    flusher: Option<Flusher>,
    pub(super) topic: Arc<TopicHandle<Reports>>,
}

impl Connection {
    fn open(config: &KafkaConfig, properties: &ClientConfig, reports: &Reports) -> Result<Self, QueueError> {
        let topic = Arc::new(connect(config, properties, reports.for_another_producer())?);
        let flusher = if reports.linger.is_some() { Some(Flusher::start(Arc::clone(&topic))?) } else { None };
        Ok(Self { flusher, topic })
    }

    /// Ends the wait of the messages that the producer has now, if its linger adapts and they need no batch.
    pub(super) fn send_unless_batching(&self) {
        if let Some(flusher) = &self.flusher
            && let Some(linger) = &self.topic.producer().client().context().linger
            && !linger.is_batching()
        {
            flusher.wake();
        }
    }
}

impl Producers {
    /// Creates the producers and blocks until they can send without delay.
    pub(super) fn connect(
        config: &KafkaConfig,
        layout: Layout,
        reports: &Reports,
    ) -> Result<Self, QueueError> {
        let Layout { spread, number, .. } = layout;
        let mut properties = spread.config_of_each(config).producer(number);
        properties
            .set("max.in.flight.requests.per.connection", spread.requests_in_flight(config).to_string());
        // Each takes several round trips, so all connect at once.
        let connections = std::thread::scope(|scope| {
            let mut others = Vec::new();
            for _ in 1..spread.connections {
                others.push(
                    std::thread::Builder::new()
                        .spawn_scoped(scope, || Connection::open(config, &properties, reports)),
                );
            }
            let mut all = vec![Connection::open(config, &properties, reports)?];
            for other in others {
                let thread = other.map_err(|error| failed(format!("no thread to connect: {error}")))?;
                all.push(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
            }
            Ok::<_, QueueError>(all)
        })?;
        let sticky = StickyPartition::among(spread.partitions);
        Ok(Self { connections, layout, sticky })
    }

    /// Connects producers like these with other settings.
    pub(super) fn connect_again(&self, config: &KafkaConfig) -> Result<Self, QueueError> {
        Self::connect(config, self.layout, self.first().client().context())
    }

    /// With transactions it is the only one.
    pub(super) fn first(&self) -> &ThreadedProducer<Reports> {
        self.connections[0].topic.producer()
    }

    /// The connection that takes a message, and its partition unless the partitioner chooses that.
    ///
    /// The connection follows from the key alone. So a key keeps its order also with another partitioner, or after the topic
    /// has gained partitions.
    pub(super) fn route(&self, message: &Message) -> (&Connection, Option<u32>) {
        let spread = self.layout.spread;
        match &self.connections[..] {
            [only] => (only, None),
            all if message.key.is_empty() => {
                let partition = self.sticky.now();
                (&all[spread.connection_of(partition)], Some(partition))
            }
            all => {
                let partition = all[0].topic.partition_of(&message.key, spread.partitions);
                (&all[spread.connection_of(partition)], None)
            }
        }
    }

    /// Fails every message that has no report yet.
    pub(super) fn purge(&self) {
        for Connection { topic, .. } in &self.connections {
            topic.producer().purge(PurgeConfig::default().queue().inflight());
        }
    }
}

fn unreachable(config: &KafkaConfig, started: Instant, status: &super::ClientStatus) -> QueueError {
    QueueError::Unreachable {
        backend: BACKEND,
        address: config.brokers.clone(),
        waited: started.elapsed(),
        reason: status.recent_errors(),
    }
}

/// Creates a native producer and blocks until it can send without delay.
fn connect(
    config: &KafkaConfig,
    properties: &ClientConfig,
    context: Reports,
) -> Result<TopicHandle<Reports>, QueueError> {
    let started = Instant::now();
    let limit = config.connect_timeout();
    let status = Arc::clone(&context.status);
    let transaction = context.transaction.clone();
    let producer: Arc<ThreadedProducer<Reports>> =
        token::create(properties, context).map_err(|error| failed(error.to_string()))?;
    if let Some(transaction) = &transaction {
        transaction
            .init(&producer, limit)
            .map_err(|reason| failed(format!("{reason}; {}", status.recent_errors())))?;
    }
    // Without this the first message would wait for the partitions' leaders.
    if let Err(error) = producer.client().fetch_metadata(Some(&config.topic), limit) {
        tracing::debug!(%error, "no metadata for a new producer");
        return Err(unreachable(config, started, &status));
    }
    // An idempotent producer would also wait for its id.
    while !config.is_leader_only() && !status.producer_ready() {
        if started.elapsed() >= limit {
            return Err(unreachable(config, started, &status));
        }
        // librdkafka asks for the id after each response with metadata, and otherwise only after half a second.
        let _ =
            producer.client().fetch_metadata(Some(&config.topic), limit.saturating_sub(started.elapsed()));
        std::thread::sleep(ID_POLL);
    }
    TopicHandle::new(producer, &config.topic).map_err(failed)
}
