//! The exactly-once mode: what readers see of committed and aborted transactions.

use std::collections::BTreeSet;
use std::time::Duration;

use queuebench_queue::kafka::{KafkaConfig, Transactions};
use queuebench_queue::{
    Delivery, DeliveryPromise, Outcome, PublishError, Publisher, Queue, RejectReason, Token,
};
use queuebench_waiting::{DEADLINE, until};

use super::common::{
    close_and_remove, deadline_ms, numbered, open, open_publisher, options_as, receive, send, send_and_flush,
    shared_topic, stays_silent, subscribe, take,
};

fn transactional(name: &str) -> KafkaConfig {
    let mut config = shared_topic(name);
    config.transactions =
        Some(Transactions { timeout_ms: 2 * deadline_ms(), ..Transactions::new(config.topic.clone()) });
    config
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn messages_become_visible_with_their_group_and_only_then_are_acknowledged() {
    let mut config = transactional("visible");
    config.transactions.as_mut().unwrap().interval_ms = deadline_ms();
    let queue = open(config.clone()).await;
    assert_eq!(queue.promise().delivery, DeliveryPromise::ExactlyOnce);
    let mut reader = subscribe(&queue).await;
    config.transactions = None;
    let dirty = open(config).await;
    let mut dirty_reader = dirty.subscriber(options_as("dirty", dirty.config())).await.unwrap();

    let (publisher, outcomes) = open_publisher(&queue).await;
    send(&publisher, 0..50).await;
    // They are in the log already, as a reader of uncommitted data sees.
    for _ in 0..50 {
        receive(&mut dirty_reader).await.ack().await.unwrap();
    }
    assert!(stays_silent(&mut reader).await, "read before the commit");
    assert_eq!(outcomes.len(), 0, "acknowledged before the commit");
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(outcomes.count(Outcome::Acknowledged), 50);
    let mut seen = BTreeSet::new();
    for _ in 0..50 {
        assert!(seen.insert(take(&mut reader).await));
    }
    dirty.close(DEADLINE).await.unwrap();
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn messages_behind_an_open_transaction_count_as_waiting() {
    let mut config = transactional("behind");
    config.partitions = 1;
    config.transactions.as_mut().unwrap().interval_ms = deadline_ms();
    let queue = open(config.clone()).await;
    let plain = open(KafkaConfig { transactions: None, ..config }).await;
    let mut dirty_reader = subscribe(&plain).await;
    let (undecided, _) = open_publisher(&queue).await;
    send(&undecided, [0]).await;
    receive(&mut dirty_reader).await.ack().await.unwrap();

    let (publisher, _) = open_publisher(&plain).await;
    send_and_flush(&publisher, [1]).await;
    assert_eq!(queue.depth().await.unwrap().ready, Some(2));
    plain.close(DEADLINE).await.unwrap();
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn groups_end_by_number_and_by_age_and_many_follow_each_other() {
    let mut config = transactional("groups");
    config.transactions.as_mut().unwrap().max_messages = 100;
    let queue = open(config).await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    send(&publisher, 0..1_050).await;
    // Nobody flushes: the last half-full transaction ends by its age.
    until("all are acknowledged", async || outcomes.count(Outcome::Acknowledged) == 1_050).await;
    let mut reader = subscribe(&queue).await;
    let mut seen = BTreeSet::new();
    while seen.len() < 1_050 {
        assert!(seen.insert(take(&mut reader).await), "twice");
    }
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn an_aborted_group_is_rejected_and_never_seen() {
    let mut config = transactional("aborted");
    config.transactions.as_mut().unwrap().interval_ms = deadline_ms();
    // The broker takes nothing without a key for a compacted topic, so it refuses the whole transaction.
    config.topic_settings.insert("cleanup.policy".to_owned(), "compact".to_owned());
    config.partitions = 1;
    let queue = open(config).await;
    let mut reader = subscribe(&queue).await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    send(&publisher, 0..10).await;
    let _ = publisher.publish(numbered(10).with_key(""), Token(10)).await.unwrap();
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(outcomes.count(Outcome::Rejected(RejectReason::NotSent)), 11);
    // The refused batch leaves a gap in the partition's sequence numbers, which may cost one more transaction.
    for number in [11, 12] {
        send_and_flush(&publisher, [number]).await;
    }
    let first =
        if outcomes.for_token(11) == Some(Outcome::Rejected(RejectReason::NotSent)) { 12 } else { 11 };
    for number in first..=12 {
        assert_eq!(outcomes.for_token(number as u64), Some(Outcome::Acknowledged));
        assert_eq!(take(&mut reader).await, number, "something of an aborted group was seen");
    }
    assert!(stays_silent(&mut reader).await);
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_second_producer_of_the_same_name_fences_the_first() {
    let config = transactional("fenced");
    let old = open(config.clone()).await;
    let (old_publisher, old_outcomes) = open_publisher(&old).await;
    send_and_flush(&old_publisher, [0]).await;
    let new = open(config).await;
    let (new_publisher, new_outcomes) = open_publisher(&new).await;
    send_and_flush(&new_publisher, [1]).await;
    assert_eq!(new_outcomes.for_token(1), Some(Outcome::Acknowledged));
    send_and_flush(&old_publisher, [2]).await;
    assert!(
        matches!(old_outcomes.for_token(2), Some(Outcome::Unknown(_) | Outcome::Rejected(_))),
        "{:?}",
        old_outcomes.for_token(2)
    );
    let error = old_publisher.publish(numbered(3), Token(3)).await.unwrap_err();
    assert!(matches!(error, PublishError::Client { .. }), "{error}");
    let mut reader = subscribe(&new).await;
    let mut seen = BTreeSet::new();
    for _ in 0..2 {
        seen.insert(take(&mut reader).await);
    }
    assert_eq!(seen, BTreeSet::from([0, 1]));
    assert!(stays_silent(&mut reader).await);
    let _ = old.close(Duration::from_secs(5)).await;
    new.close(DEADLINE).await.unwrap();
    old.remove().await.unwrap();
}
