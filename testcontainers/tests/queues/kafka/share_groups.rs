//! What share groups do beyond the conformance suite.

use queuebench_queue::kafka::Kafka;
use queuebench_queue::{Client as _, Delivery, Options, Queue};
use serde_json::json;

use super::common::{
    close_and_remove, eventually, number_of, options, publish_all, receive, shared_topic, subscribe,
};

/// Share groups that members join quickly.
pub(crate) fn share_groups(lock_ms: u32, deliveries: u32) -> Options {
    let settings = json!({
        "share.heartbeat.interval.ms": "200",
        "share.assignment.interval.ms": "0",
        "share.record.lock.duration.ms": lock_ms.to_string(),
        "share.delivery.count.limit": deliveries.to_string(),
    });
    Options::default().with("group_type", "share").with("group_settings", settings)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn two_members_hold_messages_of_one_partition_and_what_was_accepted_stays_so() {
    let mut config = shared_topic("qb-one-partition");
    config.partitions = 1;
    let queue = Kafka::connect_with(config, share_groups(60_000, 10)).await.unwrap();
    publish_all(&queue, 0..1).await;
    let mut first = subscribe(&queue).await;
    let held = receive(&mut first).await;
    let mut second = subscribe(&queue).await;
    publish_all(&queue, 1..2).await;
    let other = receive(&mut second).await;
    assert_eq!((number_of(&held), number_of(&other)), (0, 1));

    held.ack().await.unwrap();
    drop((first, second));
    let mut third = subscribe(&queue).await;
    let again = receive(&mut third).await;
    assert_eq!(number_of(&again), 1);
    // Both close at once, so the first member's last fetch may take what the second returns.
    assert!(matches!(again.attempt(), Some(2 | 3)), "{:?}", again.attempt());
    assert!(other.ack().await.is_err());
    again.ack().await.unwrap();
    close_and_remove(&queue).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn a_paused_member_does_not_use_up_the_deliveries_of_a_message() {
    let config = shared_topic("qb-paused");
    let queue = Kafka::connect_with(config, share_groups(1_000, 3)).await.unwrap();
    let mut member = subscribe(&queue).await;
    publish_all(&queue, 0..1).await;
    eventually("the end of the lock", async || queue.client_errors().count(), |errors| *errors > 0).await;
    // Time enough for the two other deliveries.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(number_of(&receive(&mut member).await), 0);
    close_and_remove(&queue).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn a_group_setting_that_the_broker_refuses_is_named() {
    let config = shared_topic("qb-refused");
    let queue = Kafka::connect_with(config, share_groups(30_000, 999)).await.unwrap();
    let error = queue.subscriber(options(queue.config())).await.unwrap_err().to_string();
    assert!(error.contains("share.delivery.count.limit"), "{error}");
    close_and_remove(&queue).await;
}
