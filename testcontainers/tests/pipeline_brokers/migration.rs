//! The move from NATS to Kafka that `docs/system/pipeline.md` describes, with rolling restarts under load.

use std::time::Duration;

use queuebench_queue::Queue as _;
use queuebench_queue::kafka::{Kafka, KafkaConfig};
use queuebench_testcontainers::Server;
use queuebench_waiting::until;

use super::deployment::{Broker, Processors, QueueKind, message};

const NAME: &str = "moved";
const PROCESSORS: usize = 2;
/// How long the load runs on each mix of old and new processors.
const MIXED: Duration = Duration::from_secs(1);

const START: QueueKind = ("nats", "nats", "fail-fast");
const STEPS: [QueueKind; 3] = [
    ("composite", "nats,kafka", "fail-fast"),
    ("composite", "kafka,nats", "fail-fast"),
    ("kafka", "kafka", "fail-fast"),
];

/// Kafka refuses the last commit of a member that leaves during a rebalance.
async fn until_balanced(kafka: &Broker) {
    let config = KafkaConfig { any_partitions: true, ..KafkaConfig::new(kafka.running.address(), NAME) };
    let topic = Kafka::open(config).await.unwrap();
    until("a stable group", async || {
        let groups = topic.assignments_at_server(NAME).await;
        groups.iter().any(|group| group.members.iter().sum::<usize>() == group.partitions)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
#[allow(clippy::print_stdout, reason = "it prints how many messages were repeated")]
async fn long_check_a_move_from_nats_to_kafka_loses_nothing_and_repeats_next_to_nothing() {
    let _ = tracing_subscriber::fmt().with_test_writer().with_ansi(false).try_init();
    let nats = Broker::start(Server::Nats).await;
    let kafka = Broker::start(Server::Kafka).await;
    let mut processors = Processors::new(NAME, START, &nats, Some(&kafka));
    for _ in 0..PROCESSORS {
        processors.add().await;
    }
    let load = processors.load();
    for step in STEPS {
        tracing::info!(?step, "the next step begins");
        processors.choose(step);
        for _ in 0..PROCESSORS {
            processors.add().await;
            until_balanced(&kafka).await;
            tokio::time::sleep(MIXED).await;
            processors.stop_oldest().await;
        }
        // The recipe waits until the backlog of the step before is gone.
        let marker = processors.next_id();
        let body = message(&marker);
        assert_eq!(processors.ask(0, "/enqueue", body).await.0, 202);
        until("the backlog", async || processors.counts.0.lock().contains_key(&marker)).await;
        tokio::time::sleep(MIXED * 2).await;

        if step.0 == "composite" {
            let (status, text) =
                processors.ask(0, "/enqueue", format!(r#"{{"data":"{}"}}"#, "x".repeat(790_000))).await;
            assert!(
                status == 413 && text.starts_with(b"Request body too large: the queue takes 1048576"),
                "{text:?}"
            );
        }
    }
    let accepted = load.stop().await;
    processors.accepted.extend(accepted.into_iter().map(|(id, _)| id));
    processors.check(true).await;
    processors.until_empty().await;

    let counts = processors.counts.0.lock().clone();
    let repeated = counts.values().filter(|count| **count > 1).count();
    println!("{repeated} of {} messages were processed twice", counts.len());
    // A message that is in work when its partition moves is processed again.
    assert!(repeated * 50 <= counts.len(), "{repeated} of {}", counts.len());
    processors.stop().await;
}
