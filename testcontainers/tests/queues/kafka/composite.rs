//! The suite that every queue backend must pass, for a composite of a real NATS and a real Kafka server, each
//! of which goes away once.

use queuebench_queue::composite::Strategy;
use queuebench_queue::conformance::{self, Capabilities, Factory, Full, Requirements, Verdict};
use queuebench_queue::kafka::KafkaConfig;
use queuebench_queue::nats::NatsConfig;
use queuebench_queue::{AnyQueue, CompositeConfig, QueueConfig, QueueError};
use queuebench_testcontainers::{MAX_PAYLOAD_BYTES, Running, Server};
use queuebench_waiting::DEADLINE;

use super::common::{fresh, own_server};
use crate::common::ack_wait_ms;

/// The largest payload that both children accept. The NATS servers started here take 64 KiB beside the payload,
/// headers included: one with an id and a mark still fits, and a byte more with a key as well does not.
const LIMIT: usize = MAX_PAYLOAD_BYTES + 64 * 1024 - 40 - MARK_BYTES;
/// What the composite's mark adds to the headers of NATS.
const MARK_BYTES: usize = 51;

struct Pairs {
    nats: Running,
    kafka: Running,
    strategy: Strategy,
    /// Only the retry of a failed publish is dropped, which is all that the restart case sends twice.
    deduplicates: bool,
}

impl Pairs {
    async fn restart(server: &Running) -> Result<(), String> {
        server.kill().await.map_err(|error| error.to_string())?;
        server.restart().await.map_err(|error| error.to_string())
    }
}

impl Factory for Pairs {
    type Queue = AnyQueue;

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            // Kafka has no bound, so what a full NATS refuses is in one child all the same: unknown, not rejected.
            full: Full::Never,
            max_payload_bytes: Some(LIMIT),
            deduplicates: self.deduplicates,
            ..Capabilities::plain(DEADLINE)
        }
    }

    async fn open(&self, wanted: Requirements) -> Result<AnyQueue, QueueError> {
        let kafka = KafkaConfig { max_payload_bytes: LIMIT, ..fresh(self.kafka.address(), wanted.case) };
        let nats = NatsConfig {
            servers: vec![format!("nats://{}", self.nats.address().trim_start_matches("nats://"))],
            subject: format!("test.{}", kafka.topic),
            stream: kafka.topic.clone(),
            ack_wait_ms: ack_wait_ms(wanted),
            ..NatsConfig::default()
        };
        let children = vec![QueueConfig::Nats(Box::new(nats)), QueueConfig::Kafka(Box::new(kafka))];
        let config = CompositeConfig { strategy: self.strategy, ..CompositeConfig::new(children) };
        QueueConfig::Composite(config).open().await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs NATS and Kafka"]
async fn long_check_a_composite_of_nats_and_kafka_conforms_across_a_restart_of_either() {
    let nats = own_server(Server::Nats).await;
    let kafka = own_server(Server::Kafka).await;
    let mut pairs = Pairs { nats, kafka, strategy: Strategy::FailFast, deduplicates: true };
    let restart_nats = async || Pairs::restart(&pairs.nats).await;
    Box::pin(conformance::run_all_disturbed(&pairs, restart_nats)).await.assert_passed();
    // Kafka delivers what NATS drops.
    pairs.deduplicates = false;
    assert_eq!(Box::pin(conformance::repeated_id(&pairs)).await, Ok(Verdict::Passed));
    pairs.deduplicates = true;

    pairs.strategy = Strategy::BestEffort;
    let restart_kafka = async || Pairs::restart(&pairs.kafka).await;
    let restarted = Box::pin(conformance::broker_restart(&pairs, restart_kafka)).await;
    assert_eq!(restarted, Ok(Verdict::Passed));
    for server in [&pairs.nats, &pairs.kafka] {
        server.stop(DEADLINE).await.unwrap();
    }
}
