//! Opening a queue: topic creation, conflicting settings, unreachable brokers and reported settings.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use queuebench_queue::kafka::{Kafka, Sasl, SaslMechanism, Secret};
use queuebench_queue::{DepthError, Durability, Queue, QueueError};
use queuebench_waiting::{DEADLINE, until};

use super::common::{close_and_remove, fresh, open, publish_all, shared_topic, subscribe, take};

#[tokio::test]
#[ignore = "needs Kafka"]
async fn every_setting_that_differs_is_named_and_the_topic_left_alone() {
    let mut config = shared_topic("clash");
    config.partitions = 3;
    let first = open(config.clone()).await;
    config.partitions = 5;
    config.durability = Durability::PowerLoss;
    config.topic_settings.insert("retention.ms".to_owned(), "1000".to_owned());
    config.topic_settings.insert("no.such".to_owned(), "x".to_owned());
    let error = Kafka::open(config.clone()).await.unwrap_err();
    let QueueError::Clash { name, differences, .. } = &error else { panic!("{error}") };
    assert_eq!(*name, config.topic);
    for difference in [
        "partitions: 3 there, 5 wanted",
        "flush.messages: 9223372036854775807 there, 1 wanted",
        "retention.ms: 604800000 there, 1000 wanted",
        "no.such: unknown to the broker, x wanted",
    ] {
        assert!(differences.contains(difference), "{difference:?} is not in {differences:?}");
    }
    let settings = first.effective_settings().await.unwrap();
    assert_eq!(settings["topic.partitions"], "3");
    first.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn power_loss_is_a_setting_of_the_topic_that_the_server_confirms() {
    let mut config = shared_topic("durable");
    config.durability = Durability::PowerLoss;
    let queue = open(config).await;
    publish_all(&queue, 0..100).await;
    let settings = queue.effective_settings().await.unwrap();
    assert_eq!(settings["topic.flush.messages"], "1");
    assert_eq!(settings["topic.cleanup.policy"], "delete");
    assert_eq!(settings["topic.replicas"], "1");
    assert!(settings.contains_key("broker.log.flush.interval.messages"), "{settings:?}");
    assert_eq!(queue.promise().durability, Durability::PowerLoss);
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn only_what_this_queue_created_is_removed() {
    let config = shared_topic("removed");
    let creator = open(config.clone()).await;
    let guest = open(config.clone()).await;
    publish_all(&guest, 0..10).await;
    guest.remove().await.unwrap();
    assert_eq!(guest.depth().await.unwrap().ready, Some(10), "a guest removes nothing");
    creator.remove().await.unwrap();
    let again = open(config).await;
    assert_eq!(again.depth().await.unwrap().ready, Some(0), "made anew");
    again.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn more_replicas_than_brokers_is_an_error_that_counts_them() {
    let mut config = shared_topic("replicas");
    config.replication = 3;
    let error = Kafka::open(config).await.unwrap_err().to_string();
    assert!(error.contains("3 replicas wanted of 1 brokers"), "{error}");
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn the_broker_decides_on_replicas_where_none_are_asked_for() {
    let mut config = shared_topic("replicas");
    config.replication = 0;
    let queue = open(config.clone()).await;
    assert_eq!(queue.effective_settings().await.unwrap()["topic.replicas"], "1");
    open(config).await;
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn batches_fit_into_a_topic_of_small_ones() {
    let mut config = shared_topic("small");
    config.partitions = 1;
    config.linger_ms = 50;
    config.topic_settings.insert("max.message.bytes".to_owned(), "2000".to_owned());
    let queue = open(config).await;
    publish_all(&queue, 0..1_000).await;
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs a calm machine"]
async fn timed_an_unreachable_broker_fails_in_time_with_the_last_error() {
    // A port that nothing listens on: bound once, so known to be free, and released.
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let mut config = fresh(&format!("127.0.0.1:{port}"), "nobody");
    config.connect_timeout_ms = 1_500;
    let started = Instant::now();
    let error = Kafka::open(config).await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(4), "{:?}", started.elapsed());
    assert!(matches!(error, QueueError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains("Connection refused"), "{error}");
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_login_that_the_broker_does_not_know_is_an_error_without_the_password() {
    let mut config = shared_topic("login");

    config.sasl = Some(Sasl {
        mechanism: SaslMechanism::Plain,
        username: "user".to_owned(),
        password: Secret::new("hunter2"),
    });
    let error = Kafka::open(config).await.unwrap_err().to_string();
    assert!(error.contains("SASL"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

/// A member reads 20 messages, and commits that after its topic was replaced by one with the messages 100 to 129. Returns
/// the old client's last depth, and what the next member sees as the backlog and as the first message.
async fn after_a_late_commit(is_pinned: bool) -> (Result<(), DepthError>, Option<u64>, usize) {
    let mut config = shared_topic("replaced");
    config.partitions = 1;
    // Only leaving the group commits.
    config.commit_interval_ms = 3_600_000;
    let open_client = async || {
        let queue = open(config.clone()).await;
        if is_pinned {
            queue.pin_identity().await.unwrap();
        }
        queue
    };
    let old = open_client().await;
    publish_all(&old, 0..20).await;
    let mut member = subscribe(&old).await;
    for _ in 0..20 {
        take(&mut member).await;
    }
    old.remove().await.unwrap();
    until("the deletion", async || matches!(old.depth_or_gone().await, Err(DepthError::Gone { .. }))).await;

    let new = open_client().await;
    publish_all(&new, 100..130).await;
    let last_depth = old.depth_or_gone().await.map(drop);
    old.close(DEADLINE).await.unwrap();
    let mut member = subscribe(&new).await;
    let backlog = new.depth().await.unwrap().total();
    let first = take(&mut member).await;
    close_and_remove(&new).await;
    (last_depth, backlog, first)
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn an_offset_of_an_earlier_topic_skips_nothing_in_a_pinned_one() {
    let (by_name, pinned) = tokio::join!(after_a_late_commit(false), after_a_late_commit(true));
    assert_eq!(by_name, (Ok(()), Some(10), 120), "the race is forced");
    assert_eq!(pinned, (Err(DepthError::gone("kafka", &"another topic has taken its name")), Some(30), 100));
}
