//! Tests of the publisher buffer. They open it by calling the path for a contended lock directly.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};

use futures_util::FutureExt;

use super::super::{FullPolicy, Memory, MemoryConfig, MemorySubscriber};
use super::{Refusal, Wake};
use crate::{Acknowledge, SubscribeOptions};

const CAPACITY: usize = 4;

/// A queue with `1` in a group and its publisher buffer open.
fn with_open_buffer() -> Memory<u32> {
    let config = MemoryConfig { capacity: CAPACITY, full: FullPolicy::Reject, max_payload_bytes: None };
    let queue = Memory::open(config).unwrap();
    assert_eq!(queue.shared.offer_contended(Some(1), Wake::Now), (None, Ok(())));
    assert!(is_open(&queue));
    queue
}

fn is_open(queue: &Memory<u32>) -> bool {
    queue.shared.buffer_open.load(Ordering::Relaxed)
}

fn send(queue: &Memory<u32>, item: u32) -> Result<(), Refusal> {
    queue.shared.offer(&mut Some(item), Wake::Now)
}

fn subscribe<T: Clone>(queue: &Memory<T>, group: &str) -> MemorySubscriber<T> {
    let options =
        SubscribeOptions { group: group.to_owned(), prefetch: CAPACITY, acknowledge: Acknowledge::Explicit };
    queue.receiver(&options).unwrap()
}

fn take(subscriber: &mut MemorySubscriber<u32>) -> Option<u32> {
    subscriber.try_receive().unwrap().map(|delivery| delivery.accepted())
}

#[test]
fn buffered_messages_count_and_keep_their_order() {
    let queue = with_open_buffer();
    assert_eq!(send(&queue, 2), Ok(()));
    assert_eq!(queue.shared.buffer.lock().fresh.len(), 1);
    assert_eq!(queue.shared.depth().ready, Some(2));
    assert_eq!(send(&queue, 3), Ok(()));
    let mut subscriber = subscribe(&queue, "g");
    let first = subscriber.try_receive().unwrap().unwrap();
    assert_eq!(send(&queue, 4), Ok(()));
    assert_eq!(send(&queue, 5), Err(Refusal::Full), "one is in hand and three are ready");
    drop(first);
    assert_eq!(take(&mut subscriber), Some(1), "what came back is first");
    assert_eq!(send(&queue, 5), Ok(()));
    assert_eq!([(); 5].map(|()| take(&mut subscriber)), [Some(2), Some(3), Some(4), Some(5), None]);
    assert!(is_open(&queue), "nobody waits");
    let counted = queue.shared.statistics();
    assert_eq!((counted.accepted, counted.delivered, counted.acked), (5, 6, 5));
}

#[test]
fn a_waiting_consumer_or_a_second_group_closes_the_buffer() {
    let queue = with_open_buffer();
    let mut first = subscribe(&queue, "first");
    assert_eq!(take(&mut first), Some(1));
    {
        let mut context = Context::from_waker(Waker::noop());
        let mut receive = pin!(first.receive());
        assert!(receive.as_mut().poll(&mut context).is_pending());
        assert!(!is_open(&queue));
        assert_eq!(send(&queue, 2), Ok(()));
        assert!(receive.as_mut().poll(&mut context).is_ready());
    }
    assert_eq!(take(&mut first), Some(2), "the delivery was dropped");
    assert_eq!(queue.shared.offer_contended(Some(3), Wake::Now), (None, Ok(())));
    assert_eq!(send(&queue, 4), Ok(()));
    assert!(is_open(&queue));
    let mut second = subscribe(&queue, "second");
    assert!(!is_open(&queue));
    assert_eq!(send(&queue, 5), Ok(()));
    assert_eq!([(); 4].map(|()| take(&mut first)), [Some(3), Some(4), Some(5), None]);
    assert_eq!([(); 2].map(|()| take(&mut second)), [Some(5), None], "it came after the others");
}

#[tokio::test]
async fn buffered_messages_are_outstanding_when_the_queue_closes() {
    let queue = with_open_buffer();
    assert_eq!(send(&queue, 2), Ok(()));
    let closed = queue.shared.close(std::time::Duration::ZERO).await;
    let left = super::QueueError::CloseDeadline { backend: super::BACKEND, outstanding: 2 };
    assert_eq!(closed, Err(left));
    assert_eq!(send(&queue, 3), Err(Refusal::Closed));
}

/// Empty envelopes are reused on both paths, so only the first messages allocate.
#[test]
fn spare_envelopes_are_neither_lost_nor_accumulated() {
    let queue = with_open_buffer();
    let mut subscriber = subscribe(&queue, "g");
    assert_eq!(take(&mut subscriber), Some(1));
    for round in 0..10 {
        // First through the buffer, then past it, because a waiting receive closes it.
        (0..3).for_each(|item| send(&queue, item).unwrap());
        (0..3).for_each(|item| assert_eq!(take(&mut subscriber), Some(item)));
        assert!(subscriber.receive().now_or_never().is_none());
        assert!(!is_open(&queue));
        (0..4).for_each(|item| send(&queue, item).unwrap());
        (0..4).for_each(|item| assert_eq!(take(&mut subscriber), Some(item)));
        assert_eq!(queue.shared.state.lock().spares(), CAPACITY, "round {round}");
        assert_eq!(queue.shared.offer_contended(Some(1), Wake::Now), (None, Ok(())));
        assert_eq!(take(&mut subscriber), Some(1));
    }
}

#[test]
fn threads_keep_the_order_of_each_and_the_bound() {
    const BOUND: usize = 1000;
    const EACH: u32 = 50_000;
    let config = MemoryConfig { capacity: BOUND, full: FullPolicy::Wait, max_payload_bytes: None };
    let queue = Memory::open(config).unwrap();
    let mut subscriber = subscribe(&queue, "g");
    std::thread::scope(|scope| {
        for producer in 0..3 {
            let sender = queue.sender().unwrap();
            scope.spawn(move || (0..EACH).for_each(|item| sender.send_blocking((producer, item)).unwrap()));
        }
        let mut next = [0; 3];
        for _ in 0..3 * EACH {
            let (producer, item) = subscriber.receive_blocking().unwrap().accepted();
            assert_eq!(item, next[producer]);
            next[producer] += 1;
            // Only now and then, because `depth` empties the buffer.
            if item % 64 == 0 {
                let depth = queue.shared.depth().total().unwrap();
                assert!(depth <= BOUND as u64, "{depth}");
            }
        }
    });
}
