//! Several messages with one id.

use super::*;
use crate::{Delivery, UnknownReason};

/// Receives and acknowledges until nothing more comes.
async fn drain(subscriber: &mut CompositeSubscriber<Child>) -> Vec<Message> {
    let mut received = Vec::new();
    while let Ok(delivery) = tokio::time::timeout(Duration::from_secs(5), subscriber.recv()).await {
        let delivery = delivery.unwrap();
        received.push(delivery.message().clone());
        delivery.ack().await.unwrap();
    }
    received
}

fn order(state: &'static str) -> Message {
    Message::new(state).with_id("order-7")
}

/// Publishes a message to one child, past the composite.
async fn store(child: &Child, message: Message) {
    let producer = Producer::open(child, 1).await.unwrap();
    assert_eq!(producer.publish(message).await.unwrap().await, Outcome::Acknowledged);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_one_id_arrives_unchanged_after_a_restart() {
    let children = [Child::new(10), Child::new(10)];
    let sent = ["created", "created", "paid"].map(order);
    for message in sent.clone() {
        let before = composite(Strategy::FailFast, &children).await;
        let producer = Producer::open(&before, 1).await.unwrap();
        assert_eq!(producer.publish(message).await.unwrap().await, Outcome::Acknowledged);
    }
    let after = composite(Strategy::FailFast, &children).await;
    assert_eq!(drain(&mut after.subscriber(options()).await.unwrap()).await, sent);
}

#[tokio::test(start_paused = true)]
async fn equal_messages_in_different_children_are_two() {
    let (children, queue, producer) = setup(Strategy::BestEffort, [10, 10]).await;
    for child in &children {
        child.set(FAILING);
        assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
        child.set(UP);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(drain(&mut queue.subscriber(options()).await.unwrap()).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn only_the_next_equal_message_is_the_retry_of_a_failed_one() {
    let (children, queue, producer) = setup(Strategy::FailFast, [10, 1]).await;
    let send = async |message| producer.publish(message).await.unwrap().await;
    store(&children[1], message("filler")).await;
    assert_eq!(send(order("created")).await, Outcome::Unknown(UnknownReason::Partial));
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    assert_eq!(drain(&mut subscriber).await.len(), 2);
    for (state, count) in [("paid", 1), ("created", 0), ("created", 1)] {
        assert_eq!(send(order(state)).await, Outcome::Acknowledged);
        assert_eq!(drain(&mut subscriber).await, vec![order(state); count]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_copies_that_an_older_version_stored_are_matched_by_their_content() {
    let (children, queue, _producer) = setup(Strategy::FailFast, [10, 10]).await;
    let stored = ["created", "paid"].map(order);
    for child in &children {
        for message in stored.clone() {
            store(child, message).await;
        }
    }
    assert_eq!(drain(&mut queue.subscriber(options()).await.unwrap()).await, stored);
}

#[tokio::test(start_paused = true)]
async fn a_child_without_headers_makes_no_duplicates() {
    let children = [Child::new(10), Child { carries_headers: false, ..Child::new(10) }];
    let queue = composite(Strategy::FailFast, &children).await;
    let producer = Producer::open(&queue, 1).await.unwrap();
    let sent = ["created", "paid"].map(order);
    for message in sent.clone() {
        assert_eq!(producer.publish(message).await.unwrap().await, Outcome::Acknowledged);
    }
    assert_eq!(drain(&mut queue.subscriber(options()).await.unwrap()).await, sent);
}

#[tokio::test(start_paused = true)]
async fn a_message_with_a_unique_id_reaches_the_children_unchanged() {
    let (children, queue, producer) = setup(Strategy::FailFast, [10, 10]).await;
    queue.expect_unique_ids();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    let delivery = children[0].subscriber(options()).await.unwrap().recv().await.unwrap();
    assert_eq!(*delivery.message(), message("a"));
}
