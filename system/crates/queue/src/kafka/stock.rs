//! `client = "stock"`: rdkafka's `FutureProducer` and `StreamConsumer` with librdkafka's defaults.
//!
//! Only the address, the log-in, the size limit, the reconnect delays and what the profile names differ from them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rdkafka::Message as _;
use rdkafka::consumer::{Consumer as _, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, Headers as _, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};

use super::stats::NoStatistics;
use super::token::{self, TakesToken};
use super::{BACKEND, Kafka, KafkaConfig};
use crate::client::{Client as _, ClientKind, QueueSpec};
use crate::driver::{Driver, DriverResult, Received};
use crate::message::{Message, MessageId};
use crate::{
    Abilities, Bound, Depth, DepthError, Holder, Outcome, Promise, Queue as _, QueueError, RejectReason,
    SubscribeOptions, UnknownReason,
};

const ID_HEADER: &str = "message_id";
/// The pause when the library's queue is full. `FutureProducer::send` uses the same.
const QUEUE_FULL_PAUSE: Duration = Duration::from_millis(100);

/// The stock Kafka driver. It uses the tuned client only to create, inspect and remove the topic.
#[derive(Debug)]
pub struct StockKafka(Kafka, Producers);

/// The producers that log in with a token. Each gets new ones for as long as it is here.
type Producers = parking_lot::Mutex<Vec<Arc<dyn TakesToken>>>;

impl Driver for StockKafka {
    const NAME: &'static str = BACKEND;
    type Config = KafkaConfig;
    type Producer = (FutureProducer<NoStatistics>, String);
    type Consumer = Arc<(StreamConsumer<NoStatistics>, String)>;
    /// The consumer, the partition and the offset.
    type Receipt = (Self::Consumer, i32, i64);

    fn fresh(spec: &QueueSpec<'_>) -> KafkaConfig {
        Kafka::fresh(spec).with_stock_defaults()
    }

    fn among(config: &mut KafkaConfig, number: u16) {
        Kafka::among(config, number);
    }

    fn abilities(config: &KafkaConfig) -> Abilities {
        Kafka::abilities(config)
    }

    fn check(config: &KafkaConfig) -> Result<(), QueueError> {
        config.validate()
    }

    async fn open(config: KafkaConfig) -> DriverResult<Self> {
        config.validate()?;
        let tuned =
            KafkaConfig { client: ClientKind::Tuned, adaptive_linger: None, connections: None, ..config };
        Ok(Self(Kafka::open(tuned).await?, Producers::default()))
    }

    fn fatal_error(&self) -> Option<String> {
        token::lapse()
    }

    fn outcome_timeout(&self) -> Duration {
        Duration::from_millis(self.0.config().delivery_timeout_ms.into())
    }

    /// The default producer is not idempotent, and the consumer cannot tell a redelivery: no order can be proven.
    fn promise(&self) -> Promise {
        Promise { ordered_per_key: false, ..self.0.promise() }
    }

    fn bounds(&self) -> Vec<Bound> {
        let config = self.0.config();
        let mut bounds = super::bounds::of_group(config, self.0.0.spread.partitions);
        bounds.push(Bound::messages(Holder::Publisher, config.max_in_flight, "max_in_flight"));
        bounds
    }

    fn producer(&self) -> impl Future<Output = DriverResult<Self::Producer>> + Send {
        crate::compiled_here(async move {
            let properties = self.0.config().stock_producer();
            let producer: Arc<FutureProducer<_>> = token::create(&properties, NoStatistics)?;
            if token::is_needed(&properties) {
                self.1.lock().push(Arc::clone(&producer) as _);
            }
            Ok((Arc::unwrap_or_clone(producer), self.0.config().topic.clone()))
        })
    }

    async fn send(
        producer: &mut Self::Producer,
        message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        let mut record = FutureRecord::to(&producer.1).payload(&*message.payload);
        if !message.key.is_empty() {
            record.key = Some(&*message.key);
        }
        if !message.headers.is_empty() || !message.id.is_empty() {
            record.headers = Some(headers_with_id(&message));
        }
        let sent = loop {
            match producer.0.send_result(record) {
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => record = back,
                sent => break sent.ok(),
            }
            tokio::time::sleep(QUEUE_FULL_PAUSE).await;
        };
        Ok(async move {
            let Some(report) = sent else { return Outcome::Rejected(RejectReason::NotSent) };
            match report.await {
                Ok(Ok(_)) => Outcome::Acknowledged,
                // This interface does not say whether an earlier attempt was stored.
                _ => Outcome::Unknown(UnknownReason::Disconnected),
            }
        })
    }

    fn consumer(
        &self,
        options: &SubscribeOptions,
    ) -> impl Future<Output = DriverResult<Self::Consumer>> + Send {
        let group = options.group.clone();
        crate::compiled_here(async move {
            self.0.place_group(&group).await?;
            let config = self.0.config();
            let properties = config.stock_member(&group);
            let consumer: Self::Consumer =
                Arc::new((properties.create_with_context(NoStatistics)?, config.topic.clone()));
            if token::is_needed(&properties) {
                token::supply(&(Arc::clone(&consumer) as _))?;
            }
            consumer.0.subscribe(&[&config.topic])?;
            self.0.0.groups.lock().insert(group);
            Ok(consumer)
        })
    }

    async fn receive(consumer: &mut Self::Consumer) -> DriverResult<Received<Self::Receipt>> {
        let record = loop {
            match consumer.0.recv().await {
                // The library reconnects by itself.
                Err(KafkaError::MessageConsumption(code)) if !super::poller::is_unreadable(code) => {
                    tracing::debug!(%code, "no message")
                }
                record => break record?,
            }
        };
        let mut message = Message::new(copy(record.payload())).with_key(copy(record.key()));
        for Header { key, value } in record.headers().into_iter().flat_map(|headers| headers.iter()) {
            match key {
                ID_HEADER => message.id = MessageId::from_utf8(copy(value)).unwrap_or_default(),
                _ => message.headers.push((copy(Some(key.as_bytes())), copy(value))),
            }
        }
        let receipt = (Arc::clone(consumer), record.partition(), record.offset());
        Ok(Received { message, redelivered: false, receipt })
    }

    fn partition((_, partition, _): &Self::Receipt) -> Option<u32> {
        u32::try_from(*partition).ok()
    }

    /// Covers all earlier messages of the partition, so consumers must acknowledge in order.
    async fn ack((consumer, partition, offset): Self::Receipt) -> DriverResult<()> {
        Ok(consumer.0.store_offset(&consumer.1, partition, offset)?)
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        self.0.depth().await
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        self.0.depth_or_gone().await
    }

    async fn assignments_at_server(&self, group: &str) -> Vec<crate::Assignment> {
        self.0.assignments_at_server(group).await
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.0.effective_settings().await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        self.0.remove().await
    }
}

/// The message's headers, and after them its id.
fn headers_with_id(message: &Message) -> OwnedHeaders {
    let mut headers = OwnedHeaders::new();
    for (name, value) in &message.headers {
        headers = headers.insert(Header { key: &String::from_utf8_lossy(name), value: Some(&**value) });
    }
    if !message.id.is_empty() {
        headers = headers.insert(Header { key: ID_HEADER, value: Some(message.id.as_bytes()) });
    }
    headers
}

/// An absent part of a record is empty.
fn copy(bytes: Option<&[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.unwrap_or_default())
}
