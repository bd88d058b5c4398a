use std::collections::VecDeque;

use futures_util::{FutureExt, poll};
use queuebench_waiting::DEADLINE;
use tokio::time::Instant;

use super::*;
use crate::{Acknowledge, PublishError, Publisher, SubscribeError, Subscriber, Token};

fn options(group: &str, prefetch: usize, acknowledge: Acknowledge) -> SubscribeOptions {
    SubscribeOptions { group: group.to_owned(), prefetch, acknowledge }
}

fn explicit(group: &str) -> SubscribeOptions {
    options(group, 1000, Acknowledge::Explicit)
}

fn open(capacity: usize, full: FullPolicy) -> Memory<u32> {
    Memory::open(MemoryConfig { capacity, full, max_payload_bytes: None }).unwrap()
}

/// A queue with a sender, and a receiver of the group `g`.
fn connected(
    capacity: usize,
    full: FullPolicy,
) -> (Memory<u32>, MemoryPublisher<u32>, MemorySubscriber<u32>) {
    let queue = open(capacity, full);
    let (sender, receiver) = (queue.sender().unwrap(), queue.receiver(&explicit("g")).unwrap());
    (queue, sender, receiver)
}

fn send(sender: &MemoryPublisher<u32>, item: u32) -> Result<(), PublishError> {
    sender.send(item).now_or_never().expect("a rejecting queue does not wait")
}

fn take(receiver: &mut MemorySubscriber<u32>) -> MemoryDelivery<u32> {
    receiver.try_receive().unwrap().expect("there is a message")
}

impl<T: Clone> MemoryDelivery<T> {
    /// Acknowledges the item, and returns it.
    pub(super) fn accepted(self) -> T {
        let item = self.item().clone();
        self.accept();
        item
    }
}

#[test]
fn capacity_counts_what_is_delivered_and_not_acknowledged() {
    let (queue, sender, mut receiver) = connected(2, FullPolicy::Reject);
    send(&sender, 1).unwrap();
    send(&sender, 2).unwrap();
    let (first, second) = (take(&mut receiver), take(&mut receiver));
    assert_eq!(send(&sender, 3), Err(PublishError::Full));
    drop(second);
    assert_eq!(send(&sender, 3), Err(PublishError::Full));
    assert_eq!(first.accepted(), 1);
    send(&sender, 3).unwrap();
    let counted = queue.shared.statistics();
    assert_eq!((counted.accepted, counted.refused), (3, 2));
}

#[test]
fn requeued_messages_are_delivered_first_and_oldest_first() {
    let (queue, sender, mut receiver) = connected(10, FullPolicy::Reject);
    (1..=4).for_each(|item| send(&sender, item).unwrap());
    let (one, two, three) = (take(&mut receiver), take(&mut receiver), take(&mut receiver));
    drop(three);
    drop(one);
    assert!(two.give_back(Duration::ZERO));
    let order: Vec<_> = (0..4)
        .map(|_| {
            let delivery = take(&mut receiver);
            (delivery.attempts(), delivery.accepted())
        })
        .collect();
    assert_eq!(order, [(2, 1), (2, 2), (2, 3), (1, 4)]);
    let counted = queue.shared.statistics();
    assert_eq!((counted.delivered, counted.redelivered, counted.acked, counted.nacked), (7, 3, 4, 3));
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_reaches_a_waiting_subscriber_after_its_delay() {
    let (queue, sender, mut receiver) = connected(10, FullPolicy::Reject);
    let mut other = queue.receiver(&explicit("g")).unwrap();
    send(&sender, 1).unwrap();
    let delivery = take(&mut receiver);
    let start = Instant::now();
    // `other` starts to wait before any message is delayed, and `receiver` abandons its timer.
    let waiting = tokio::spawn(async move { other.receive().await.map(MemoryDelivery::accepted) });
    tokio::task::yield_now().await;
    assert!(delivery.give_back(Duration::from_secs(3)));
    assert!(tokio::time::timeout(Duration::from_secs(1), receiver.receive()).await.is_err());
    assert_eq!(waiting.await.unwrap().unwrap(), 1);
    let waited = start.elapsed();
    assert!(waited >= Duration::from_secs(3) && waited < Duration::from_millis(3100), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn the_longest_delay_is_not_taken_for_none() {
    let (_queue, sender, mut receiver) = connected(10, FullPolicy::Reject);
    send(&sender, 1).unwrap();
    assert!(take(&mut receiver).give_back(Duration::MAX));
    assert!(tokio::time::timeout(Duration::from_hours(1), receiver.receive()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_served_by_its_timer_does_not_take_the_next_wake_up() {
    let (queue, sender, mut busy) = connected(10, FullPolicy::Reject);
    let mut other = queue.receiver(&explicit("g")).unwrap();
    send(&sender, 1).unwrap();
    assert!(take(&mut busy).give_back(Duration::from_secs(1)));
    let held = busy.receive().await.unwrap();
    let waiting = tokio::spawn(async move { other.receive().await.map(MemoryDelivery::accepted) });
    tokio::task::yield_now().await;
    send(&sender, 2).unwrap();
    let served = tokio::time::timeout(Duration::from_secs(1), waiting).await;
    assert_eq!(served.expect("it was woken").unwrap().unwrap(), 2);
    held.accept();
}

#[tokio::test]
async fn prefetch_bounds_what_one_subscriber_holds() {
    let queue = open(10, FullPolicy::Reject);
    let sender = queue.sender().unwrap();
    let mut receiver = queue.receiver(&options("g", 1, Acknowledge::Explicit)).unwrap();
    send(&sender, 1).unwrap();
    send(&sender, 2).unwrap();
    let first = receiver.receive().await.unwrap();
    let mut second = Box::pin(receiver.receive());
    assert!(poll!(second.as_mut()).is_pending());
    first.accepted();
    assert_eq!(second.await.unwrap().accepted(), 2);
    assert!(queue.receiver(&options("g", 0, Acknowledge::Explicit)).is_err());
}

#[tokio::test]
async fn a_publisher_that_waits_gets_the_room_of_an_acknowledged_message() {
    let (_queue, sender, mut receiver) = connected(1, FullPolicy::Wait);
    sender.send(1).await.unwrap();
    let mut cancelled = Box::pin(sender.send(2));
    let mut waiting = Box::pin(sender.send(3));
    assert!(poll!(cancelled.as_mut()).is_pending() && poll!(waiting.as_mut()).is_pending());
    // The first waiter is woken, but is dropped before it can use the room.
    take(&mut receiver).accepted();
    drop(cancelled);
    waiting.await.unwrap();
    assert_eq!(take(&mut receiver).accepted(), 3);
}

#[tokio::test]
async fn a_dropped_receive_passes_its_wake_up_on() {
    let (queue, sender, mut one) = connected(10, FullPolicy::Reject);
    let mut two = queue.receiver(&explicit("g")).unwrap();
    let mut cancelled = Box::pin(one.receive());
    assert!(poll!(cancelled.as_mut()).is_pending());
    let waiting = tokio::spawn(async move { two.receive().await.map(MemoryDelivery::accepted) });
    tokio::task::yield_now().await;
    send(&sender, 7).unwrap();
    drop(cancelled);
    assert_eq!(waiting.await.unwrap().unwrap(), 7);
}

#[test]
fn a_late_group_gets_what_is_published_from_then_on() {
    let queue = open(2, FullPolicy::Reject);
    let sender = queue.sender().unwrap();
    send(&sender, 1).unwrap();
    let mut first = queue.receiver(&explicit("first")).unwrap();
    let mut late = queue.receiver(&explicit("late")).unwrap();
    send(&sender, 2).unwrap();
    assert_eq!(take(&mut first).accepted(), 1);
    assert_eq!(take(&mut first).accepted(), 2);
    assert_eq!(take(&mut late).accepted(), 2);
    send(&sender, 3).unwrap();
    send(&sender, 4).unwrap();
    take(&mut first).accepted();
    take(&mut first).accepted();
    assert_eq!(send(&sender, 5), Err(PublishError::Full), "the late group has its backlog");
}

#[tokio::test(start_paused = true)]
async fn close_waits_for_consumers_and_delivers_what_is_left() {
    let (queue, sender, mut receiver) = connected(10, FullPolicy::Reject);
    (1..=3).for_each(|item| send(&sender, item).unwrap());
    let held = take(&mut receiver);
    let closing = {
        let shared = Arc::clone(&queue.shared);
        tokio::spawn(async move { shared.close(Duration::from_secs(10)).await })
    };
    tokio::task::yield_now().await;
    assert_eq!(send(&sender, 4), Err(PublishError::Closed));
    assert!(queue.sender().is_err() && queue.receiver(&explicit("g")).is_err());
    drop(held);
    for expected in 1..=3 {
        assert_eq!(receiver.receive().await.unwrap().accepted(), expected);
    }
    assert_eq!(receiver.receive().await.unwrap_err(), SubscribeError::Closed);
    assert_eq!(closing.await.unwrap(), Ok(()));
    assert_eq!(queue.shared.close(Duration::ZERO).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn close_ends_at_its_deadline_and_says_what_is_left() {
    let (queue, sender, mut receiver) = connected(10, FullPolicy::Reject);
    (1..=3).for_each(|item| send(&sender, item).unwrap());
    let held = take(&mut receiver);
    let start = Instant::now();
    let closed = queue.shared.close(Duration::from_secs(2)).await;
    assert_eq!(closed, Err(QueueError::CloseDeadline { backend: BACKEND, outstanding: 3 }));
    assert!(start.elapsed() >= Duration::from_secs(2));
    assert_eq!(receiver.receive().await.unwrap_err(), SubscribeError::Closed);
    assert!(!held.give_back(Duration::ZERO), "nothing is delivered again after close");
    assert_eq!(queue.shared.depth().total(), Some(0));
}

#[tokio::test(start_paused = true)]
async fn close_does_not_wait_for_a_group_without_subscribers() {
    let queue = open(10, FullPolicy::Reject);
    send(&queue.sender().unwrap(), 1).unwrap();
    let start = Instant::now();
    let closed = queue.shared.close(Duration::from_secs(60)).await;
    assert_eq!(closed, Err(QueueError::CloseDeadline { backend: BACKEND, outstanding: 1 }));
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn a_batch_stops_at_the_message_that_does_not_fit_and_keeps_the_order() {
    let config = MemoryConfig { capacity: 3, max_payload_bytes: Some(4), ..MemoryConfig::default() };
    let queue = Memory::<Message>::open(config).unwrap();
    let publisher = queue.sender().unwrap();
    let sizes =
        |batch: &VecDeque<(Message, Token)>| batch.iter().map(|(m, _)| m.payload.len()).collect::<Vec<_>>();
    let mut batch: VecDeque<_> =
        [1, 2, 5, 3, 4].iter().map(|size| (Message::new(vec![0; *size]), Token(0))).collect();
    assert_eq!(publisher.publish_batch(&mut batch).await, Ok(2));
    assert_eq!(sizes(&batch), [5, 3, 4]);
    let too_large = PublishError::TooLarge { size: 5, limit: 4 };
    assert_eq!(publisher.publish_batch(&mut batch).await, Err(too_large));
    assert_eq!(sizes(&batch), [5, 3, 4]);
    batch.pop_front();
    assert_eq!(publisher.publish_batch(&mut batch).await, Ok(1));
    assert_eq!(publisher.publish_batch(&mut batch).await, Err(PublishError::Full));
    assert_eq!(sizes(&batch), [4]);
    assert_eq!(queue.statistics().refused, 2);
}

#[tokio::test]
async fn on_receive_needs_no_answer() {
    let queue = Memory::<Message>::open(MemoryConfig { capacity: 1, ..MemoryConfig::default() }).unwrap();
    let publisher = queue.sender().unwrap();
    let mut subscriber = queue.receiver(&options("g", 1, Acknowledge::OnReceive)).unwrap();
    for _ in 0..3 {
        assert!(publisher.publish(Message::new("x"), Token(0)).await.is_ok());
        drop(subscriber.recv().await.unwrap());
    }
    let counted = queue.statistics();
    assert_eq!((counted.delivered, counted.acked, counted.nacked), (3, 3, 0));
}

/// With any mix of threads, no message is lost, duplicated or miscounted.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn many_producers_and_consumers_lose_nothing() {
    const PRODUCERS: u32 = 4;
    const EACH: u32 = 20_000;
    let queue = open(16, FullPolicy::Wait);
    let mut consumers = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let mut receiver = queue.receiver(&options("g", 3, Acknowledge::Explicit)).unwrap();
        consumers.spawn(async move {
            let mut sum = 0_u64;
            let mut turn = 0_u32;
            while let Ok(delivery) = receiver.receive().await {
                turn += 1;
                match turn % 10 {
                    0 => drop(delivery),
                    1 => drop(delivery.give_back(Duration::ZERO)),
                    _ => sum += u64::from(delivery.accepted()),
                }
            }
            sum
        });
    }
    let mut producers = tokio::task::JoinSet::new();
    for producer in 0..PRODUCERS {
        let sender = queue.sender().unwrap();
        producers.spawn(async move {
            for item in 0..EACH {
                sender.send(producer * EACH + item).await.unwrap();
            }
        });
    }
    producers.join_all().await;
    queue.shared.close(DEADLINE).await.unwrap();
    let sum: u64 = consumers.join_all().await.iter().sum();
    let all = u64::from(PRODUCERS * EACH);
    assert_eq!(sum, all * (all - 1) / 2);
    let counted = queue.shared.statistics();
    assert_eq!((counted.accepted, counted.acked), (all, all));
    assert_eq!(counted.delivered, counted.acked + counted.nacked);
}

/// Threads without a runtime, at a queue so small that all of them sleep and wake.
#[test]
fn threads_block_and_lose_nothing() {
    const EACH: u32 = 5_000;
    let queue = open(2, FullPolicy::Wait);
    let receivers: Vec<_> = (0..3).map(|_| queue.receiver(&explicit("g")).unwrap()).collect();
    let consumers: Vec<_> = receivers
        .into_iter()
        .map(|mut receiver| {
            std::thread::spawn(move || {
                let mut sum = 0_u64;
                while let Ok(delivery) = receiver.receive_blocking() {
                    sum += u64::from(delivery.accepted());
                }
                sum
            })
        })
        .collect();
    std::thread::scope(|scope| {
        for producer in 0..3 {
            let sender = queue.sender().unwrap();
            scope.spawn(move || {
                (0..EACH).for_each(|item| sender.send_blocking(producer * EACH + item).unwrap());
            });
        }
    });
    let late = queue.sender().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(queue.shared.close(DEADLINE)).unwrap();
    assert_eq!(late.send_blocking(0), Err(PublishError::Closed));
    assert_eq!(queue.shared.statistics().refused, 1);
    let sum: u64 = consumers.into_iter().map(|consumer| consumer.join().unwrap()).sum();
    let all = u64::from(3 * EACH);
    assert_eq!(sum, all * (all - 1) / 2);
    assert_eq!(queue.sender().err(), Some(QueueError::Closed(BACKEND)));
}
