//! What share groups do beyond the conformance suite.

use queuebench_queue::kafka::{GroupType, Kafka, KafkaConfig};
use queuebench_queue::{Delivery, Queue};
use queuebench_waiting::until;

use super::common::{close_and_remove, number_of, options, publish_all, receive, shared_topic, subscribe};

/// Share groups that members join quickly.
pub(crate) fn share_groups(config: KafkaConfig, lock_ms: u32, deliveries: u32) -> KafkaConfig {
    let settings = [
        ("share.heartbeat.interval.ms", 200),
        ("share.assignment.interval.ms", 0),
        ("share.record.lock.duration.ms", lock_ms),
        ("share.delivery.count.limit", deliveries),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_string()));
    KafkaConfig { group_type: Some(GroupType::Share), group_settings: Some(settings.into()), ..config }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn two_members_hold_messages_of_one_partition_and_what_was_accepted_stays_so() {
    let mut config = shared_topic("qb-one-partition");
    config.partitions = 1;
    let queue = Kafka::open(share_groups(config, 60_000, 10)).await.unwrap();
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
    let queue = Kafka::open(share_groups(config, 1_000, 3)).await.unwrap();
    let mut member = subscribe(&queue).await;
    publish_all(&queue, 0..1).await;
    until("the end of the lock", async || queue.client_errors().count() > 0).await;
    // A member that went on fetching would use up the two other deliveries meanwhile.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(number_of(&receive(&mut member).await), 0);
    close_and_remove(&queue).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn a_group_setting_that_the_broker_refuses_is_named() {
    let config = shared_topic("qb-refused");
    let queue = Kafka::open(share_groups(config, 30_000, 999)).await.unwrap();
    let error = queue.subscriber(options(queue.config())).await.unwrap_err().to_string();
    assert!(error.contains("share.delivery.count.limit"), "{error}");
    close_and_remove(&queue).await;
}
