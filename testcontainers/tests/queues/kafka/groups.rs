//! Groups with members of other kinds, and the newer protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use queuebench_queue::Queue;
use queuebench_waiting::{DEADLINE, block_until, until};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use tokio::task::block_in_place;

use super::common::{
    close_and_remove, deadline_ms, open, options, publish_all, shared_topic, subscribe, take,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn a_subscriber_joins_a_group_that_uses_round_robin_assignment() {
    let config = shared_topic("older-member");
    let queue = open(config.clone()).await;
    let older: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &config.brokers)
        .set("group.id", options(&config).group)
        .set("partition.assignment.strategy", "roundrobin")
        .set("auto.offset.reset", "earliest")
        .create()
        .unwrap();
    older.subscribe(&[config.topic.as_str()]).unwrap();
    let assigned = || older.assignment().unwrap().count();
    // A member that does not poll is soon removed from the group.
    let poll_until_it_has = |partitions: usize| {
        block_until(&format!("the older member has {partitions} partitions"), || {
            drop(older.poll(Duration::ZERO));
            assigned() == partitions
        });
    };
    block_in_place(|| poll_until_it_has(4));
    let joining = tokio::spawn(async move {
        let subscriber = subscribe(&queue).await;
        (queue, subscriber)
    });
    block_in_place(|| poll_until_it_has(2));
    let (queue, _subscriber) = joining.await.unwrap();
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_subscriber_without_a_partition_tells_the_broker_that_it_leaves() {
    let mut config = shared_topic("spare-member");
    config.partitions = 1;
    // A member that is silent stays in the group until after the deadline.
    config.session_timeout_ms = deadline_ms() + 30_000;
    let queue = open(config.clone()).await;
    let observer: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", &config.brokers).create().unwrap();
    let members = async || {
        let groups = observer.fetch_group_list(Some(&options(&config).group), DEADLINE).unwrap();
        groups.groups()[0].members().len()
    };
    let _owner = subscribe(&queue).await;
    let spare = subscribe(&queue).await;
    assert_eq!(members().await, 2);
    drop(spare);
    until("it has left", async || members().await == 1).await;
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn the_newer_group_protocol_serves_too() {
    let mut config = shared_topic("newer-protocol");
    config.properties.insert("group.protocol".to_owned(), "consumer".to_owned());
    let queue = open(config).await;
    publish_all(&queue, 0..100).await;
    let mut subscriber = subscribe(&queue).await;
    let mut received = BTreeSet::new();
    while received.len() < 100 {
        received.insert(take(&mut subscriber).await);
    }
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn the_broker_tells_when_a_group_of_either_protocol_has_divided_the_partitions() {
    for protocol in ["classic", "consumer"] {
        let mut config = shared_topic("divided");
        config.partitions = 4;
        config.properties.insert("group.protocol".to_owned(), protocol.to_owned());
        let queue = open(config).await;
        let group = options(queue.config()).group;
        let before = queue.assignments_at_server(&group).await;
        assert!(before.len() == 1 && before[0].members.is_empty(), "{protocol}: {before:?}");

        let _members = [subscribe(&queue).await, subscribe(&queue).await];
        until(protocol, async || {
            let found = queue.assignments_at_server(&group).await;
            if found.len() == 1 && found[0].members == [2, 2] { Ok(()) } else { Err(found) }
        })
        .await;
        close_and_remove(&queue).await;
    }
}
