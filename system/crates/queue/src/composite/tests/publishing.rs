//! Publishing when only some children accept a message.

use std::task::Poll;

use futures_util::{FutureExt, poll};

use super::*;
use crate::memory::FullPolicy;
use crate::{Delivery, ErrorDetails as _, SubscribeError, UnknownReason};

#[tokio::test(start_paused = true)]
async fn fail_fast_reports_partial_acceptance_and_a_retry_is_deduplicated() {
    let (children, queue, producer) = setup(Strategy::FailFast, [10, 1]).await;
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    assert_eq!(outcome(&producer, "b").await, Outcome::Unknown(UnknownReason::Partial));
    assert_eq!(children.each_ref().map(|child| child.queue.statistics().accepted), [2, 1]);
    let mut subscriber = queue.subscriber(options()).await.unwrap();
    let a = subscriber.recv().await.unwrap();
    assert_eq!(a.message().id.as_str(), "a");
    a.ack().await.unwrap();
    while children[1].queue.depth().await.unwrap().total() != Some(0) {
        tokio::task::yield_now().await;
    }
    assert_eq!(outcome(&producer, "b").await, Outcome::Acknowledged);
    let b = subscriber.recv().await.unwrap();
    assert_eq!((b.message().id.as_str(), b.attempt()), ("b", Some(1)));
    b.ack().await.unwrap();
    queue.close(Duration::from_secs(5)).await.unwrap();
    assert_eq!(subscriber.recv().await.unwrap_err(), SubscribeError::Closed);
    let counted = queue.statistics();
    assert_eq!((counted.accepted, counted.acknowledged, counted.unknown, counted.partial), (3, 2, 1, 1));
    assert_eq!((counted.delivered, counted.acked), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn only_fail_fast_refuses_a_message_that_is_too_large_for_one_child() {
    let small = MemoryConfig { max_payload_bytes: Some(4), ..MemoryConfig::default() };
    let children = [Child::new(10), Child::open(small)];
    let fail_fast = composite(Strategy::FailFast, &children).await;
    let producer = Producer::open(&fail_fast, 8).await.unwrap();
    let refused = producer.publish(message("large")).await.unwrap_err();
    assert_eq!(refused, PublishError::TooLarge { size: 5, limit: 4 });
    assert_eq!(children[0].queue.statistics().accepted, 0);
    assert_eq!(outcome(&producer, "fits").await, Outcome::Acknowledged);

    let best_effort = composite(Strategy::BestEffort, &children).await;
    let producer = Producer::open(&best_effort, 8).await.unwrap();
    assert_eq!(outcome(&producer, "large").await, Outcome::Acknowledged);
}

#[tokio::test(start_paused = true)]
async fn fail_fast_refuses_before_any_child_has_the_message_while_one_is_down() {
    let (children, _queue, producer) = setup(Strategy::FailFast, [10, 10]).await;
    children[1].set(FAILING);
    assert_eq!(outcome(&producer, "a").await, Outcome::Unknown(UnknownReason::Partial));
    let refused = producer.publish(message("b")).await.unwrap_err();
    assert!(refused.to_string().contains("memory-2"), "{refused}");
    assert_eq!(children[0].queue.statistics().accepted, 1);
    children[1].set(UP);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(outcome(&producer, "b").await, Outcome::Acknowledged);
    assert_eq!(outcome(&producer, "c").await, Outcome::Acknowledged);
}

#[tokio::test(start_paused = true)]
async fn fail_fast_goes_on_when_children_that_went_down_at_different_times_are_back() {
    let (children, _queue, producer) = setup(Strategy::FailFast, [10, 10]).await;
    children[1].set(SILENT);
    let unanswered = producer.publish(message("a")).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_600)).await;
    children[1].set(UP);
    children[0].set(FAILING);
    assert_eq!(outcome(&producer, "b").await, Outcome::Unknown(UnknownReason::Partial));
    children[0].set(UP);
    // The second is marked down half a second after the first.
    assert_eq!(unanswered.await, Outcome::Unknown(UnknownReason::Partial));
    let back = tokio::time::timeout(Duration::from_secs(10), async {
        while producer.publish(message("c")).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    back.await.expect("somebody publishes all the time, and both are tried all the same");
    assert_eq!(outcome(&producer, "d").await, Outcome::Acknowledged);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_had_to_wait_for_room_has_its_whole_time_to_answer() {
    let waiting = MemoryConfig { capacity: 1, full: FullPolicy::Wait, ..MemoryConfig::default() };
    let children = [Child::new(10), Child::open(waiting)];
    let queue = composite(Strategy::FailFast, &children).await;
    let producer = Producer::open(&queue, 8).await.unwrap();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    children[1].set(SLOW);
    let mut publishing = Box::pin(producer.publish(message("b")));
    assert!(poll!(publishing.as_mut()).is_pending(), "the second child is full");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let mut consumer = children[1].queue.subscriber(options()).await.unwrap();
    consumer.recv().await.unwrap().ack().await.unwrap();
    let sent = publishing.await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    children[1].acknowledge();
    assert_eq!(sent.await, Outcome::Acknowledged);
}

#[tokio::test(start_paused = true)]
async fn best_effort_goes_on_without_a_child_and_takes_it_back() {
    let (children, _queue, producer) = setup(Strategy::BestEffort, [100, 100]).await;
    children[1].set(SILENT);
    let start = Instant::now();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    let waited = start.elapsed();
    assert!(waited >= Duration::from_secs(2) && waited < Duration::from_secs(3), "{waited:?}");
    let start = Instant::now();
    for id in ["b", "c", "d"] {
        assert_eq!(outcome(&producer, id).await, Outcome::Acknowledged);
    }
    assert_eq!(start.elapsed(), Duration::ZERO, "a child that is down is not waited for");
    tokio::time::advance(Duration::from_millis(1_500)).await;
    assert_eq!(outcome(&producer, "probe").await, Outcome::Acknowledged);
    assert_eq!(start.elapsed(), Duration::from_millis(1_500), "nor is a probe");
    children[1].set(UP);
    tokio::time::advance(Duration::from_millis(1_500)).await;
    assert_eq!(outcome(&producer, "back").await, Outcome::Acknowledged);
    assert_eq!(outcome(&producer, "both").await, Outcome::Acknowledged);
    assert_eq!(children[1].queue.statistics().accepted, 2);
    assert_eq!(children[0].queue.statistics().accepted, 7);
}

#[tokio::test(start_paused = true)]
async fn a_stale_timeout_does_not_mark_a_recovered_child_down() {
    let (children, _queue, producer) = setup(Strategy::BestEffort, [10, 10]).await;
    children[1].set(SILENT);
    let first = producer.publish(message("a")).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let second = producer.publish(message("b")).await.unwrap();
    assert_eq!(first.await, Outcome::Acknowledged);
    children[1].set(UP);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(outcome(&producer, "c").await, Outcome::Acknowledged);
    assert_eq!(second.await, Outcome::Acknowledged);
    assert_eq!(outcome(&producer, "d").await, Outcome::Acknowledged);
    assert_eq!(children[1].queue.statistics().accepted, 2, "c and d");
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_back_and_full_is_not_down() {
    let (children, _queue, producer) = setup(Strategy::FailFast, [10, 1]).await;
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    children[1].set(FAILING);
    assert_eq!(outcome(&producer, "b").await, Outcome::Unknown(UnknownReason::Partial));
    children[1].set(UP);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(outcome(&producer, "b").await, Outcome::Unknown(UnknownReason::Partial), "it is full");
    let mut consumer = children[1].queue.subscriber(options()).await.unwrap();
    consumer.recv().await.unwrap().ack().await.unwrap();
    assert_eq!(outcome(&producer, "b").await, Outcome::Acknowledged, "without waiting for its next try");
}

#[tokio::test(start_paused = true)]
async fn best_effort_is_no_success_when_no_child_has_the_message() {
    let (children, queue, producer) = setup(Strategy::BestEffort, [1, 1]).await;
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    assert_eq!(producer.publish(message("b")).await.unwrap_err(), PublishError::Full);
    children.iter().for_each(|child| child.set(FAILING));
    assert!(matches!(producer.publish(message("c")).await, Err(PublishError::Client { .. })));
    assert!(matches!(producer.publish(message("d")).await, Err(PublishError::Client { .. })));
    let counted = queue.statistics();
    assert_eq!((counted.accepted, counted.refused), (1, 3));
    assert_eq!(producer.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn best_effort_does_not_reject_a_message_that_a_recovered_child_may_have() {
    let (children, _queue, producer) = setup(Strategy::BestEffort, [1, 100]).await;
    children.iter().for_each(|child| child.set(FAILING));
    assert!(producer.publish(message("a")).await.is_err());
    // Both have recovered, but acknowledge slowly.
    children.iter().for_each(|child| child.set(SLOW));
    tokio::time::advance(Duration::from_secs(1)).await;
    let mut sent = producer.publish(message("b")).await.unwrap();
    assert_eq!(poll!(&mut sent), Poll::Pending);
    children.iter().for_each(Child::acknowledge);
    assert_eq!(sent.await, Outcome::Acknowledged);
    // The first is full from here on, and the second was down.
    children[1].set(FAILING);
    assert_eq!(producer.publish(message("c")).await.unwrap_err(), PublishError::Full);
    children[1].set(SLOW);
    tokio::time::advance(Duration::from_secs(1)).await;
    let mut sent = producer.publish(message("d")).await.unwrap();
    assert_eq!(poll!(&mut sent), Poll::Pending);
    children[1].acknowledge();
    assert_eq!(sent.await, Outcome::Acknowledged);
    // A probe that gets no response has the same timeout as any other message.
    children[1].set(FAILING);
    assert_eq!(producer.publish(message("e")).await.unwrap_err(), PublishError::Full);
    children[1].set(SILENT);
    tokio::time::advance(Duration::from_secs(1)).await;
    let start = Instant::now();
    assert_eq!(outcome(&producer, "f").await, Outcome::Unknown(UnknownReason::Partial));
    assert!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn quorum_does_not_wait_for_the_last_child() {
    let (children, _queue, producer) = setup(Strategy::Quorum, [10, 10, 10]).await;
    children[2].set(SILENT);
    let start = Instant::now();
    assert_eq!(outcome(&producer, "a").await, Outcome::Acknowledged);
    assert_eq!(start.elapsed(), Duration::ZERO);
    children[1].set(SILENT);
    assert_eq!(outcome(&producer, "b").await, Outcome::Unknown(UnknownReason::Partial));
    assert!(start.elapsed() >= Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn messages_in_flight_are_bounded_and_a_dropped_publish_frees_its_place() {
    let children = [Child::new(100), Child::new(100)];
    let config = CompositeConfig { max_in_flight: 1, ..CompositeConfig::new(children.to_vec()) };
    let queue = Composite::open(config, async |child: Child| Ok(child)).await.unwrap();
    let publisher = queue.publisher(Arc::new(())).await.unwrap();
    children.iter().for_each(|child| child.set(SILENT));
    assert_eq!(publisher.publish(message("a"), Token(1)).await, Ok(Submitted::Pending));
    let mut second = Box::pin(publisher.publish(message("b"), Token(2)));
    assert!(poll!(second.as_mut()).is_pending());
    drop(second);
    assert_eq!(publisher.flush(Duration::from_millis(10)).await, 1);
    // The first message times out, which frees its slot.
    children.iter().for_each(|child| child.set(UP));
    assert_eq!(publisher.flush(Duration::from_secs(60)).await, 0);
    let third = tokio::time::timeout(Duration::from_secs(60), async {
        // Both children stay marked down for a moment after the timeout.
        while publisher.publish(message("c"), Token(3)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    third.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn close_gives_every_message_an_outcome_though_a_child_is_silent() {
    let (children, queue, producer) = setup(Strategy::FailFast, [100, 100]).await;
    children[1].set(SILENT);
    let pending = producer.publish(message("a")).await.unwrap();
    let closed = queue.close(Duration::from_millis(500)).await;
    assert_eq!(pending.now_or_never(), Some(Outcome::Unknown(UnknownReason::Partial)));
    assert!(matches!(closed, Err(QueueError::CloseDeadline { outstanding: 1, .. })), "{closed:?}");
    assert_eq!(queue.close(Duration::from_millis(500)).await, Ok(()));
    assert!(children.iter().all(|child| child.queue.sender().is_err()), "both children are closed");
    assert_eq!(producer.publish(message("b")).await.unwrap_err(), PublishError::Closed);
}

#[tokio::test]
async fn a_thread_without_a_runtime_can_publish_with_every_strategy() {
    for strategy in [Strategy::FailFast, Strategy::BestEffort, Strategy::Quorum] {
        let (children, _queue, producer) = setup(strategy, [10, 10]).await;
        let publish = move || matches!(producer.publish(message("a")).now_or_never(), Some(Ok(_)));
        assert!(std::thread::spawn(publish).join().unwrap(), "{strategy:?}");
        assert!(children.iter().all(|child| child.queue.statistics().accepted == 1), "{strategy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_does_not_wait_for_a_child_that_is_down() {
    let children = [10, 10].map(Child::new);
    let queue = composite(Strategy::BestEffort, &children).await;
    let publisher = queue.publisher(Arc::new(())).await.unwrap();
    children[1].set(SILENT);
    assert_eq!(publisher.publish(message("a"), Token(0)).await, Ok(Submitted::Pending));

    let begin = Instant::now();
    assert_eq!(publisher.flush(Duration::from_secs(60)).await, 0);
    assert!(begin.elapsed() < Duration::from_secs(3), "only until the answer times out");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_while_a_child_is_down_is_temporary_and_names_the_child() {
    let (children, queue, producer) = setup(Strategy::FailFast, [10, 10]).await;
    children[1].set(SILENT);
    assert_eq!(outcome(&producer, "a").await, Outcome::Unknown(UnknownReason::Partial));

    assert!(producer.publish(message("b")).await.unwrap_err().is_temporary());
    let errors = queue.client_errors();
    assert_eq!(
        errors.rejection(crate::RejectReason::NotSent),
        Some("the composite's child memory-2 was down")
    );
}
