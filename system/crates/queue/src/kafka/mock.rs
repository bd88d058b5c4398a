//! librdkafka's in-process mock cluster, for tests that delay responses or observe librdkafka's own behaviour. It
//! supports no admin requests, so [`Kafka::open`](super::Kafka::open) does not work with it.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use queuebench_waiting::DEADLINE;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use rdkafka::{Offset, TopicPartitionList};

use super::producers::Layout;
use super::publisher::Core;
use super::spread::Spread;
use super::{KafkaConfig, KafkaPublisher};
use crate::message::Message;
use crate::{Completions, Outcome, Publisher, Token};

/// The one topic.
pub(super) const TOPIC: &str = "t";

/// One broker.
pub(super) struct Broker(MockCluster<'static, DefaultProducerContext>);

/// Receives the outcomes in the order in which they are reported.
pub(super) type OutcomeReceiver = mpsc::Receiver<(Token, Outcome)>;

struct ChannelSink(mpsc::Sender<(Token, Outcome)>);

impl Completions for ChannelSink {
    fn complete(&self, token: Token, outcome: Outcome) {
        // The test may have dropped the receiver.
        let _ = self.0.send((token, outcome));
    }
}

impl Broker {
    pub(super) fn start(partitions: i32) -> Self {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic(TOPIC, partitions, 1).unwrap();
        Self(cluster)
    }

    pub(super) fn config(&self) -> KafkaConfig {
        let connect_timeout_ms = DEADLINE.as_millis().try_into().unwrap();
        KafkaConfig { connect_timeout_ms, ..KafkaConfig::new(self.0.bootstrap_servers(), TOPIC) }
    }

    /// Delays every response by this long.
    pub(super) fn delay(&self, delay: Duration) {
        self.0.broker_round_trip_time(1, delay).unwrap();
    }

    /// Closes its connections, and takes no more.
    pub(super) fn stop(&self) {
        self.0.broker_down(1).unwrap();
    }

    /// Answers the next requests of a kind with these errors.
    pub(super) fn refuse(&self, requests: RDKafkaApiKey, errors: &[RDKafkaRespErr]) {
        self.0.request_errors(requests, errors);
    }
}

/// A producer and the receiver of its outcomes.
pub(super) fn core(config: &KafkaConfig) -> (Arc<Core>, OutcomeReceiver) {
    core_with(config, Spread::choose(config, None, false), false)
}

pub(super) fn core_with(
    config: &KafkaConfig,
    spread: Spread,
    adapts_linger: bool,
) -> (Arc<Core>, OutcomeReceiver) {
    let (sender, outcomes) = mpsc::channel();
    let sink: Arc<dyn Completions> = Arc::new(ChannelSink(sender));
    (
        Core::open(config, Layout { spread, adapts_linger, number: 0 }, &sink, &Arc::default()).unwrap(),
        outcomes,
    )
}

/// A publisher and the receiver of its outcomes.
pub(super) fn publisher(config: &KafkaConfig) -> (KafkaPublisher, OutcomeReceiver) {
    let (core, outcomes) = core(config);
    (KafkaPublisher::new(core, Arc::default()), outcomes)
}

/// Publishes `messages` messages and waits until they are acknowledged.
pub(super) async fn fill(config: &KafkaConfig, messages: u64) {
    let (publisher, outcomes) = publisher(config);
    for token in 0..messages {
        let _ = publisher.publish(Message::new(format!("{token}")), Token(token)).await.unwrap();
    }
    for _ in 0..messages {
        assert_eq!(outcomes.recv_timeout(DEADLINE).unwrap().1, Outcome::Acknowledged);
    }
}

/// A group's position in the first partition.
pub(super) fn committed(config: &KafkaConfig, group: &str) -> Option<i64> {
    let reader: BaseConsumer = config.observer().set("group.id", group).create().unwrap();
    let mut partition = TopicPartitionList::new();
    partition.add_partition(TOPIC, 0);
    match reader.committed_offsets(partition, DEADLINE).unwrap().elements()[0].offset() {
        Offset::Offset(offset) => Some(offset),
        _ => None,
    }
}
