//! The suite that every queue backend must pass, for the variants of the client. [`super::faults`] runs it for the plain one.

use queuebench_queue::QueueError;
use queuebench_queue::conformance::{self, Capabilities, Factory, Full, Requirements};
use queuebench_queue::driver::Driven;
use queuebench_queue::kafka::{Acks, Kafka, KafkaConfig, StockKafka, Transactions};
use queuebench_testcontainers::{Running, Server};
use queuebench_waiting::DEADLINE;
use serde_json::json;

use super::common::{deadline_ms, fresh, own_server, shared_topic};
use super::share_groups::share_groups;
use crate::refusals::{self, refuses};

pub(crate) struct Topics {
    pub(crate) brokers: String,
    pub(crate) change: fn(KafkaConfig) -> KafkaConfig,
}

impl Factory for Topics {
    type Queue = Kafka;

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            max_payload_bytes: Some(2 * 1024 * 1024),
            full: Full::Never,
            ..Capabilities::plain(DEADLINE)
        }
    }

    async fn open(&self, wanted: Requirements) -> Result<Kafka, QueueError> {
        let mut config = fresh(&self.brokers, wanted.case);
        config.max_payload_bytes = 2 * 1024 * 1024;

        Kafka::open((self.change)(config)).await
    }
}

fn with_transactions(config: KafkaConfig) -> KafkaConfig {
    // A producer does not survive a broker that is away for longer than its transaction may last.
    let transactions =
        Transactions { interval_ms: 5, timeout_ms: deadline_ms(), ..Transactions::new(config.topic.clone()) };
    KafkaConfig { transactions: Some(transactions), ..config }
}

fn with_share_groups(config: KafkaConfig) -> KafkaConfig {
    share_groups(config, 15_000, 10)
}

async fn conforms_across_a_restart(broker: &Running, change: fn(KafkaConfig) -> KafkaConfig) {
    let topics = Topics { brokers: broker.address().to_owned(), change };
    let restart = async || broker.restart().await.map_err(|error| error.to_string());
    Box::pin(conformance::run_all_disturbed(&topics, restart)).await.assert_passed();
}

/// No other test on the shared broker may run the suite: its groups have fixed names, and a name has one type.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn share_groups_conform() {
    let topics = Topics { brokers: shared_topic("share").brokers, change: with_share_groups };
    Box::pin(conformance::run_all(&topics)).await.assert_passed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn long_check_kafka_conforms_with_transactions_and_with_leader_only_acks() {
    let broker = own_server(Server::Kafka).await;
    conforms_across_a_restart(&broker, |config| config).await;
    conforms_across_a_restart(&broker, with_transactions).await;
    let leader_only = Topics {
        brokers: broker.address().to_owned(),
        change: |config| KafkaConfig { acks: Some(Acks::Leader), ..config },
    };
    Box::pin(conformance::run_all(&leader_only)).await.assert_passed();
    broker.stop(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn long_check_share_groups_conform_across_a_restart() {
    let broker = own_server(Server::Kafka).await;
    conforms_across_a_restart(&broker, with_share_groups).await;
    broker.stop(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn no_client_acknowledges_what_the_broker_refused() {
    let brokers = shared_topic("refused").brokers;
    let address = brokers.parse().unwrap();
    // With six partitions, five requests are in flight.
    let plain = json!({ "partitions": 6 });
    for refusal in [refusals::Kafka::NoSuchPartition(address), refusals::Kafka::WrongChecksum(address)] {
        let mut transactional = plain.clone();
        transactional["transactions"] =
            json!({ "transactional_id": fresh(&brokers, "refused").topic, "interval_ms": 200 });
        tokio::join!(
            refuses::<Kafka>(&brokers, refusal, plain.clone()),
            refuses::<Kafka>(&brokers, refusal, transactional),
            refuses::<Kafka>(&brokers, refusal, json!({ "acks": 1 })),
            refuses::<Driven<StockKafka>>(&brokers, refusal, plain.clone()),
        );
    }
}
