//! Whom a publisher wakes, and when.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use futures_util::FutureExt as _;

use super::*;
use crate::{Acknowledge, Delivery as _, Publisher as _, Subscriber as _, Token};

/// A task that only notes whether it was woken.
#[derive(Default)]
struct Sleeper(AtomicBool);

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Sleeper {
    fn on(future: Pin<&mut impl Future>) -> Arc<Self> {
        let sleeper = Arc::<Self>::default();
        assert!(future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(&sleeper)))).is_pending());
        sleeper
    }

    fn is_woken(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

fn open(capacity: usize) -> (Memory<Message>, MemoryPublisher<Message>) {
    let queue =
        Memory::open(MemoryConfig { capacity, full: FullPolicy::Wait, max_payload_bytes: None }).unwrap();
    let publisher = queue.sender().unwrap();
    (queue, publisher)
}

fn subscribe(queue: &Memory<Message>, prefetch: usize) -> MemorySubscriber<Message> {
    let options = SubscribeOptions { group: "g".to_owned(), prefetch, acknowledge: Acknowledge::Explicit };
    queue.receiver(&options).unwrap()
}

fn publish_quietly(publisher: &MemoryPublisher<Message>, count: u64) {
    for token in 0..count {
        let _ = publisher.publish_quietly(Message::new("x"), Token(token)).now_or_never().unwrap().unwrap();
    }
}

#[test]
fn quiet_messages_wake_as_many_consumers_as_it_takes_to_receive_them() {
    for (batch, prefetch, wanted) in [(100, 100, 1), (3, 100, 2), (100, 3, 2), (1, 100, 3)] {
        let (queue, publisher) = open(10);
        let mut consumers = [(); 3].map(|()| (subscribe(&queue, prefetch), Vec::new()));
        let mut receives = consumers.each_mut().map(|(it, into)| Box::pin(it.recv_batch(batch, into)));
        let sleepers = receives.each_mut().map(|receive| Sleeper::on(receive.as_mut()));
        let woken = || sleepers.iter().filter(|sleeper| sleeper.is_woken()).count();
        publish_quietly(&publisher, 5);
        assert_eq!(woken(), 0);
        publisher.wake_consumers();
        assert_eq!(woken(), wanted, "batches of {batch}, prefetch {prefetch}");
    }
}

#[test]
fn a_usual_message_wakes_a_consumer_at_once() {
    let (queue, publisher) = open(10);
    let mut subscriber = subscribe(&queue, 10);
    let mut receive = pin!(subscriber.receive());
    let sleeper = Sleeper::on(receive.as_mut());
    let _ = publisher.publish(Message::new("x"), Token(0)).now_or_never().unwrap().unwrap();
    assert!(sleeper.is_woken());
}

#[test]
fn a_quiet_publisher_wakes_the_consumers_before_it_waits_for_room() {
    let (queue, publisher) = open(2);
    let (mut subscriber, mut batch) = (subscribe(&queue, 10), Vec::new());
    let mut receive = Box::pin(subscriber.recv_batch(10, &mut batch));
    let consumer = Sleeper::on(receive.as_mut());
    publish_quietly(&publisher, 2);
    let mut third = pin!(publisher.publish_quietly(Message::new("x"), Token(2)));
    let producer = Sleeper::on(third.as_mut());
    assert!(consumer.is_woken());

    assert_eq!(receive.now_or_never(), Some(Ok(2)));
    assert_eq!(MemoryDelivery::ack_all(&mut batch).now_or_never(), Some(0));
    assert!(producer.is_woken() && batch.is_empty());
    assert_eq!((queue.statistics().acked, queue.statistics().refused), (2, 0));
}

#[test]
fn a_group_is_stored_as_far_as_there_is_room_and_nothing_is_refused() {
    let (queue, publisher) = open(2);
    assert_eq!(publisher.store_group(["a", "b", "c"].into_iter().map(Message::new)), 2);
    assert_eq!((queue.statistics().accepted, queue.statistics().refused), (2, 0));
    assert_eq!(subscribe(&queue, 1).try_receive().unwrap().unwrap().message().payload, "a");
}

#[test]
fn a_cancelled_receive_passes_all_its_messages_on() {
    let (queue, publisher) = open(10);
    let (mut first, mut batch) = (subscribe(&queue, 10), Vec::new());
    let mut cancelled = Box::pin(first.recv_batch(10, &mut batch));
    Sleeper::on(cancelled.as_mut());
    let mut others = [(); 2].map(|()| subscribe(&queue, 10));
    let mut receives = others.each_mut().map(|other| Box::pin(other.receive()));
    let sleepers = receives.each_mut().map(|receive| Sleeper::on(receive.as_mut()));
    publish_quietly(&publisher, 2);
    publisher.wake_consumers();
    drop(cancelled);
    assert!(sleepers.iter().all(|sleeper| sleeper.is_woken()));
}
