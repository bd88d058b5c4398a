//! Delivery, redelivery and acknowledgement.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_executor::block_on;
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Delivery, Outcome, PublishError, Publisher, Queue, RejectReason, Subscriber, Token,
};
use queuebench_waiting::{DEADLINE, until};

use super::common::{
    close_and_remove, number_of, numbered, open, open_publisher, options, publish_all, receive, send,
    shared_topic, stays_silent, subscribe, take,
};

#[test]
#[ignore = "needs Kafka"]
fn everything_works_on_a_thread_without_a_runtime_and_at_the_bound() {
    let mut config = shared_topic("plain-thread");
    config.max_in_flight = 8;
    let queue = block_on(open(config));
    let (publisher, outcomes) = block_on(open_publisher(&queue));
    for number in 0..400 {
        let _ = block_on(publisher.publish(numbered(number), Token(number as u64))).unwrap();
        let statistics = queue.statistics();
        assert!(statistics.accepted - statistics.acknowledged <= 8, "{statistics:?}");
    }
    assert_eq!(block_on(publisher.flush(DEADLINE)), 0);
    assert_eq!(outcomes.count(Outcome::Acknowledged), 400);
    let mut subscriber = block_on(subscribe(&queue));
    let mut missing: BTreeSet<usize> = (0..400).collect();
    while !missing.is_empty() {
        let delivery = block_on(subscriber.recv()).unwrap();
        assert!(missing.remove(&number_of(&delivery)), "twice");
        block_on(delivery.ack()).unwrap();
    }
    block_on(close_and_remove(&queue));
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn only_uncommitted_messages_are_redelivered_after_a_restart() {
    let mut config = shared_topic("again");
    config.partitions = 1;
    let queue = open(config.clone()).await;
    publish_all(&queue, 0..10).await;
    let mut first = subscribe(&queue).await;
    let mut held = Vec::new();
    for number in 0..10 {
        let delivery = receive(&mut first).await;
        assert_eq!(number_of(&delivery), number);
        // 0..4 are a processed prefix; 4 and 7 stay open, so nothing after 4 may be committed.
        if number == 4 || number == 7 { held.push(delivery) } else { delivery.ack().await.unwrap() }
    }
    assert_eq!(
        queue.close(Duration::from_millis(100)).await.unwrap_err().to_string(),
        "kafka closed at its deadline with 2 messages unanswered"
    );
    drop(held);
    let again = open(config).await;
    let mut second = subscribe(&again).await;
    for number in 4..10 {
        assert_eq!(take(&mut second).await, number);
    }
    assert!(stays_silent(&mut second).await);
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_nacked_or_dropped_delivery_is_redelivered_with_its_count_after_its_delay() {
    let config = shared_topic("nack");
    let queue = open(config).await;
    publish_all(&queue, 0..1).await;
    let mut subscriber = subscribe(&queue).await;
    let delivery = receive(&mut subscriber).await;
    assert_eq!(delivery.attempt(), None, "Kafka does not know");
    drop(delivery);
    let mut delivery = receive(&mut subscriber).await;
    assert_eq!((number_of(&delivery), delivery.attempt()), (0, Some(2)));
    assert_eq!(delivery.take_message(), numbered(0));
    let given_back = Instant::now();
    delivery.nack(Duration::from_millis(300)).await.unwrap();
    let delivery = receive(&mut subscriber).await;
    assert!(given_back.elapsed() >= Duration::from_millis(300));
    assert_eq!((number_of(&delivery), delivery.attempt()), (0, Some(3)));
    delivery.ack().await.unwrap();
    let statistics = queue.statistics();
    assert_eq!(
        (statistics.delivered, statistics.redelivered, statistics.acked, statistics.nacked),
        (3, 2, 1, 2)
    );
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn no_more_than_the_prefetch_is_held_and_every_answer_makes_room() {
    let config = shared_topic("prefetch");
    let queue = open(config).await;
    publish_all(&queue, 0..50).await;
    let mut narrow = options(queue.config());
    narrow.prefetch = 3;
    let mut subscriber = queue.subscriber(narrow).await.unwrap();
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(receive(&mut subscriber).await);
    }
    assert!(stays_silent(&mut subscriber).await);
    let depth = queue.depth().await.unwrap();
    assert_eq!((depth.ready, depth.unacknowledged), (Some(47), Some(3)));
    for _ in 0..47 {
        held.remove(0).ack().await.unwrap();
        held.push(receive(&mut subscriber).await);
    }
    for delivery in held {
        delivery.ack().await.unwrap();
    }
    until("the depth is 0", async || queue.depth().await.unwrap().total() == Some(0)).await;
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_partition_that_moves_takes_its_unanswered_messages_along() {
    let config = shared_topic("rebalance");
    let queue = open(config).await;
    publish_all(&queue, 0..64).await;
    let mut one = subscribe(&queue).await;
    let mut held = Vec::new();
    let mut done = BTreeSet::new();
    for position in 0..64 {
        let delivery = receive(&mut one).await;
        if position % 2 == 0 {
            done.insert(number_of(&delivery));
            delivery.ack().await.unwrap();
        } else {
            held.push(delivery);
        }
    }
    let mut two = subscribe(&queue).await;
    // Its share of the partitions, from the first message that was not processed in each.
    let mut moved = BTreeSet::from([take(&mut two).await]);
    let (mut refused, mut taken) = (0, 0);
    for delivery in held {
        let number = number_of(&delivery);
        match delivery.ack().await {
            Ok(()) => {
                taken += 1;
                done.insert(number);
            }
            Err(error) => {
                assert!(error.reason.contains("delivered again"), "{error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 0, "no partition moved");
    assert!(taken > 0, "all partitions moved");
    while done.union(&moved).count() < 64 {
        moved.insert(take(&mut two).await);
    }
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn acknowledged_on_receive_is_never_delivered_again() {
    let config = shared_topic("once-at-most");
    let queue = open(config).await;
    publish_all(&queue, 0..20).await;
    let mut at_most_once = options(queue.config());
    at_most_once.acknowledge = Acknowledge::OnReceive;
    let mut first = queue.subscriber(at_most_once.clone()).await.unwrap();
    let mut seen = BTreeSet::new();
    for _ in 0..20 {
        let delivery = receive(&mut first).await;
        assert!(seen.insert(number_of(&delivery)));
        drop(delivery);
    }
    drop(first);
    let mut second = queue.subscriber(at_most_once).await.unwrap();
    assert!(stays_silent(&mut second).await);
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_publisher_dropped_with_messages_in_flight_still_sends_and_reports_them() {
    let mut config = shared_topic("dropped");
    config.linger_ms = 200;
    let queue = open(config).await;
    // A publisher whose batch has left before the drop shows nothing.
    until("a publisher is dropped while its batch waits", async || {
        let (publisher, outcomes) = open_publisher(&queue).await;
        send(&publisher, 0..100).await;
        drop(publisher);
        let was_in_flight = outcomes.len() == 0;
        until("all are acknowledged", async || outcomes.count(Outcome::Acknowledged) == 100).await;
        was_in_flight
    })
    .await;
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn closing_gives_every_accepted_message_an_outcome_and_refuses_the_rest() {
    let config = shared_topic("closing");
    let queue = Arc::new(open(config).await);
    let (publisher, outcomes) = open_publisher(&queue).await;
    let publishing = tokio::spawn(async move {
        let mut accepted = 0;
        loop {
            match publisher.publish(numbered(accepted), Token(accepted as u64)).await {
                Ok(_) => accepted += 1,
                Err(PublishError::Closed) => return accepted,
                Err(error) => panic!("{error}"),
            }
            tokio::task::yield_now().await;
        }
    });
    until("the publisher is under way", async || outcomes.len() > 100).await;
    queue.close(DEADLINE).await.unwrap();
    let accepted = publishing.await.unwrap();
    assert_eq!(outcomes.count(Outcome::Acknowledged), accepted);
    let statistics = queue.statistics();
    assert_eq!((statistics.accepted, statistics.refused), (accepted as u64, 1));
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn what_the_topic_refuses_is_rejected_and_the_others_go_on() {
    let mut config = shared_topic("refused");
    // The broker takes nothing without a key for a compacted topic.
    config.topic_settings.insert("cleanup.policy".to_owned(), "compact".to_owned());
    let queue = open(config).await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    for (token, key) in [(0, "k"), (1, ""), (2, "k")] {
        let _ = publisher.publish(Message::new("payload").with_key(key), Token(token)).await.unwrap();
        assert_eq!(publisher.flush(DEADLINE).await, 0);
    }
    assert_eq!(outcomes.for_token(0), Some(Outcome::Acknowledged));
    assert_eq!(outcomes.for_token(1), Some(Outcome::Rejected(RejectReason::Refused)));
    assert_eq!(outcomes.for_token(2), Some(Outcome::Acknowledged));
    queue.remove().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn headers_that_kafka_cannot_carry_are_refused_by_name() {
    let config = shared_topic("headers");
    let queue = open(config).await;
    let (publisher, _) = open_publisher(&queue).await;
    let mut message = numbered(0);
    message.headers.push((b"message_id"[..].into(), b"other"[..].into()));
    let error = publisher.publish(message, Token(0)).await.unwrap_err();
    assert!(
        matches!(error, PublishError::Invalid { .. }) && error.to_string().contains("`message_id`"),
        "{error}"
    );
    queue.remove().await.unwrap();
}
