//! The suite that every queue backend must pass, on a real broker that is restarted in the last case.

use std::time::Duration;

use queuebench_queue::QueueError;
use queuebench_queue::conformance::{self, Capabilities, Factory, Full, Requirements};
use queuebench_queue::driver::Driven;
use queuebench_queue::kafka::{Acks, Kafka, KafkaConfig, StockKafka, Transactions};
use queuebench_testcontainers::Server;
use serde_json::json;

use super::common::{fresh, own_server, shared_topic};
use super::share_groups::share_groups;
use crate::refusals::{self, refuses};

/// These tests start three brokers at once, and each answers slowly meanwhile.
const CONNECT_TIMEOUT_MS: u32 = 60_000;

struct Topics {
    brokers: String,
    transactional: bool,
    change: fn(KafkaConfig) -> KafkaConfig,
}

impl Factory for Topics {
    type Queue = Kafka;

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            max_payload_bytes: Some(2 * 1024 * 1024),
            full: Full::Never,
            ..Capabilities::plain(Duration::from_secs(60))
        }
    }

    async fn open(&self, wanted: Requirements) -> Result<Kafka, QueueError> {
        let mut config = fresh(&self.brokers, wanted.case);
        config.max_payload_bytes = 2 * 1024 * 1024;
        config.connect_timeout_ms = CONNECT_TIMEOUT_MS;
        if self.transactional {
            let mut transactions = Transactions { interval_ms: 5, ..Transactions::new(config.topic.clone()) };
            // A producer does not survive a broker that is away for longer than its transaction may last. On a busy
            // machine, a restart takes longer than the default allows.
            if wanted.case == "broker_restart" {
                transactions.timeout_ms = 300_000;
                config.delivery_timeout_ms = 300_000;
            }
            config.transactions = Some(transactions);
        }
        Kafka::open((self.change)(config)).await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn kafka_conforms_across_a_restart_with_and_without_transactions() {
    let broker = own_server(Server::Kafka).await;
    for transactional in [false, true] {
        let topics = Topics { brokers: broker.address().to_owned(), transactional, change: |config| config };
        let report = conformance::run_all_disturbed(&topics, async || {
            broker.restart().await.map_err(|error| error.to_string())
        });
        Box::pin(report).await.assert_passed();
    }
    broker.stop(Duration::from_secs(20)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn leader_only_acks_conform() {
    let config = shared_topic("leader-only");
    let topics = Topics {
        brokers: config.brokers,
        transactional: false,
        change: |config| KafkaConfig { acks: Some(Acks::Leader), ..config },
    };
    Box::pin(conformance::run_all(&topics)).await.assert_passed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn share_groups_conform_across_a_restart() {
    let broker = own_server(Server::Kafka).await;
    let topics = Topics {
        brokers: broker.address().to_owned(),
        transactional: false,
        change: |config| share_groups(config, 15_000, 10),
    };
    let report = conformance::run_all_disturbed(&topics, async || {
        broker.restart().await.map_err(|error| error.to_string())
    });
    Box::pin(report).await.assert_passed();
    broker.stop(Duration::from_secs(20)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn no_client_acknowledges_what_the_broker_refused() {
    let brokers = shared_topic("refused").brokers;
    let address = brokers.parse().unwrap();
    // With six partitions, five requests are in flight.
    let plain = json!({ "partitions": 6, "connect_timeout_ms": CONNECT_TIMEOUT_MS });
    for refusal in [refusals::Kafka::NoSuchPartition(address), refusals::Kafka::WrongChecksum(address)] {
        let mut transactional = plain.clone();
        transactional["transactions"] =
            json!({ "transactional_id": fresh(&brokers, "refused").topic, "interval_ms": 200 });
        tokio::join!(
            refuses::<Kafka>(&brokers, refusal, plain.clone()),
            refuses::<Kafka>(&brokers, refusal, transactional),
            refuses::<Kafka>(
                &brokers,
                refusal,
                json!({ "acks": 1, "connect_timeout_ms": CONNECT_TIMEOUT_MS })
            ),
            refuses::<Driven<StockKafka>>(&brokers, refusal, plain.clone()),
        );
    }
}
