//! The suite that every queue backend must pass, on a real broker that is restarted in the last case.

use std::time::Duration;

use queuebench_system::queue::QueueError;
use queuebench_system::queue::conformance::{self, Capabilities, Factory, Full, Requirements};
use queuebench_system::queue::kafka::{Kafka, Transactions};
use queuebench_testcontainers::Server;

use super::common::{fresh, own_server};

struct Topics {
    brokers: String,
    transactional: bool,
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
        if self.transactional {
            config.transactions =
                Some(Transactions { interval_ms: 5, ..Transactions::new(config.topic.clone()) });
        }
        Kafka::open(config).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_conforms_across_a_restart_with_and_without_transactions() {
    let Some(broker) = own_server(Server::Kafka).await else { return };
    for transactional in [false, true] {
        let topics = Topics { brokers: broker.address().to_owned(), transactional };
        let report = conformance::run_all_disturbed(&topics, async || {
            broker.restart().await.map_err(|error| error.to_string())
        });
        Box::pin(report).await.assert_passed();
    }
    broker.stop(Duration::from_secs(20)).await.unwrap();
}
