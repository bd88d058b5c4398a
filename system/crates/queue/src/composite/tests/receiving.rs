//! Receiving: the children's copies become one delivery.

use super::*;
use crate::{Delivery, SubscribeError};

#[tokio::test(start_paused = true)]
async fn every_message_is_delivered_once_and_acknowledged_everywhere() {
    let (_children, queue, producer) = setup(Strategy::FailFast, [100, 100, 100]).await;
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    for number in 0..50 {
        // Every other message has no id of its own.
        let id = if number % 2 == 0 { format!("{number}") } else { String::new() };
        let sent = producer.publish(Message::new(format!("{number}")).with_id(id)).await.unwrap();
        assert_eq!(sent.await, Outcome::Acknowledged);
        let delivery = subscriber.recv().await.unwrap();
        assert_eq!(delivery.message().payload, format!("{number}"));
        assert!(!delivery.message().id.is_empty());
        delivery.ack().await.unwrap();
    }
    queue.close(Duration::from_secs(5)).await.unwrap();
    assert_eq!(subscriber.recv().await.unwrap_err(), SubscribeError::Closed);
    let counted = queue.statistics();
    assert_eq!((counted.accepted, counted.delivered, counted.acked, counted.nacked), (50, 50, 50, 0));
    assert_eq!(counted.deduplicated, 100);
    for (name, child) in &counted.children {
        assert_eq!((child.accepted, child.acked, child.nacked), (50, 50, 0), "{name}");
    }
    assert_eq!(queue.children().collect::<Vec<_>>(), ["memory", "memory-2", "memory-3"]);
}

#[tokio::test(start_paused = true)]
async fn a_nacked_or_dropped_message_is_redelivered_once() {
    let (_children, queue, producer) = setup(Strategy::FailFast, [100, 100]).await;
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    for attempt in 1..=4 {
        let delivery = subscriber.recv().await.unwrap();
        assert_eq!(delivery.attempt(), Some(attempt));
        match attempt {
            1 => delivery.nack(Duration::ZERO).await.unwrap(),
            2 => drop(delivery),
            3 => {
                // The consumer dies while it holds the message, and another replaces it.
                subscriber = queue.subscriber(options()).await.unwrap();
                drop(delivery);
            }
            _ => delivery.ack().await.unwrap(),
        }
    }
    queue.close(Duration::from_secs(5)).await.unwrap();
    assert_eq!(subscriber.recv().await.unwrap_err(), SubscribeError::Closed);
    let counted = queue.statistics();
    assert_eq!((counted.delivered, counted.redelivered, counted.nacked, counted.acked), (4, 3, 3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_is_not_delivered_early_from_another_child() {
    let (_children, queue, producer) = setup(Strategy::FailFast, [100, 100]).await;
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    let delivery = subscriber.recv().await.unwrap();
    // Both copies have arrived, and the second waits for the ack or nack of the first.
    while queue.statistics().deduplicated == 0 {
        tokio::task::yield_now().await;
    }
    let start = Instant::now();
    delivery.nack(Duration::from_secs(3)).await.unwrap();
    let again = subscriber.recv().await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(3), "{:?}", start.elapsed());
    again.ack().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn excess_copies_are_not_redelivered_in_a_loop() {
    let (children, queue, producer) = setup(Strategy::FailFast, [100, 100]).await;
    queue.expect_unique_ids();
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    for _ in 0..6 {
        assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    }
    let delivery = subscriber.recv().await.unwrap();
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    let delivered: u64 = children.iter().map(|child| child.queue.statistics().delivered).sum();
    assert_eq!(delivered, 12, "each copy came once");
    delivery.ack().await.unwrap();
    // The returned copies are redelivered and recognised.
    tokio::time::sleep(Duration::from_secs(2)).await;
    for child in &children {
        assert_eq!(child.queue.depth().await.unwrap().total(), Some(0));
    }
    assert_eq!(queue.statistics().delivered, 1);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_lags_behind_the_window_is_not_delivered_again() {
    let children = [Child::new(100), Child::new(100)];
    let queue = composite(Strategy::FailFast, &children).await;
    let producer = Producer::open(&queue, 16).await.unwrap();
    // Subscribing to the second child fails at first, so its copies lag.
    children[1].set(NO_SUBSCRIBERS);
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    for number in 0..6 {
        assert_eq!(outcome(&producer, &format!("{number}")).await, Outcome::Acknowledged);
        subscriber.recv().await.unwrap().ack().await.unwrap();
    }
    children[1].set(UP);
    // The window holds only 4 of the 6 ids.
    assert!(tokio::time::timeout(Duration::from_secs(60), subscriber.recv()).await.is_err());
    queue.close(Duration::from_secs(5)).await.unwrap();
    assert_eq!(subscriber.recv().await.unwrap_err(), SubscribeError::Closed);
    let counted = queue.statistics();
    assert_eq!((counted.delivered, counted.deduplicated), (6, 6));
    assert_eq!(counted.children[1].1.acked, 6, "late copies are acknowledged at their child");
}

#[tokio::test(start_paused = true)]
async fn a_child_that_cannot_be_received_from_joins_later() {
    let (children, queue, producer) = setup(Strategy::BestEffort, [100, 100]).await;
    children[1].set(FAILING);
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    children[1].set(UP);
    children[0].set(FAILING);
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged, "only the second child has it");
    let delivery = subscriber.recv().await.unwrap();
    assert_eq!(delivery.message().id.as_str(), "a");
    delivery.ack().await.unwrap();
    children.iter().for_each(|child| child.set(FAILING));
    assert!(queue.subscriber(options()).await.is_err(), "all children failed");
}

#[tokio::test(start_paused = true)]
async fn prefetch_bounds_what_a_subscriber_holds() {
    let (_children, queue, producer) = setup(Strategy::FailFast, [100, 100]).await;
    let mut subscriber = queue.subscriber(SubscribeOptions { prefetch: 1, ..options() }).await.unwrap();
    for id in ["a", "b"] {
        assert_eq!(outcome(&producer, id).await, Outcome::Acknowledged);
    }
    let first = subscriber.recv().await.unwrap();
    assert!(tokio::time::timeout(Duration::from_secs(5), subscriber.recv()).await.is_err());
    first.ack().await.unwrap();
    assert_eq!(subscriber.recv().await.unwrap().message().id.as_str(), "b");
}

#[tokio::test(start_paused = true)]
async fn a_group_is_declared_on_every_child_that_answers() {
    let ([first, second], queue, _producer) = setup(Strategy::BestEffort, [1, 1]).await;
    queue.declare_group("both").await.unwrap();
    first.set(FAILING);
    queue.declare_group("one").await.unwrap();
    second.set(FAILING);
    queue.declare_group("none").await.unwrap_err();
    assert_eq!(*first.declared.lock(), ["both"]);
    assert_eq!(*second.declared.lock(), ["both", "one"]);
}
