//! The null subject, which acknowledges and delivers at once.
//!
//! It measures the harness itself: pacer, producer, envelope, ledger, recorder and consumer, with the cheapest possible
//! hand-over in between. Each consumer group has an inbox of 65,536 messages, and publishers wait when it is full.
//! There is no acknowledgement state and no redelivery, so delivery is at most once. Messages sent before any group has
//! subscribed go to the first group.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, RwLock};
use queuebench_queue::message::Message;
use queuebench_queue::{
    AckError, Completions, Delivery, DeliveryPromise, Depth, Durability, Outcome, Promise, PublishError,
    Publisher, Queue, QueueError, Statistics, Submitted, SubscribeError, SubscribeOptions, Subscriber, Token,
};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

mod inbox;

use inbox::{CAPACITY, Inbox, Offered};

/// The group name that holds messages until the first group subscribes.
const UNCLAIMED_GROUP: &str = "";

/// The null subject.
#[derive(Debug, Default)]
pub struct Null {
    groups: RwLock<BTreeMap<String, Arc<Group>>>,
    accepted: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Group {
    inbox: CachePadded<Mutex<Inbox>>,
    /// Wakes one consumer at a time. One that leaves messages behind wakes the next.
    filled: Notify,
    emptied: Notify,
    delivered: AtomicU64,
}

/// Publishes to every group that subscribed before this publisher was created. If there was none, it publishes to the
/// first group that subscribes.
#[derive(Clone)]
pub struct NullPublisher {
    groups: Arc<[Arc<Group>]>,
    accepted: Arc<AtomicU64>,
    completions: Arc<dyn Completions>,
}

impl std::fmt::Debug for NullPublisher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NullPublisher").field("groups", &self.groups.len()).finish_non_exhaustive()
    }
}

/// Receives for one group.
#[derive(Debug)]
pub struct NullSubscriber {
    group: Arc<Group>,
}

/// A message of the null subject.
#[derive(Debug)]
pub struct NullDelivery(Message);

impl Queue for Null {
    type Publisher = NullPublisher;
    type Subscriber = NullSubscriber;

    fn backend(&self) -> &'static str {
        "null"
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtMostOnce,
            ordered_per_key: true,
            ordered_among_consumers: true,
            durability: Durability::Volatile,
        }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<NullPublisher, QueueError> {
        let mut groups = self.groups.write();
        if groups.is_empty() {
            groups.insert(UNCLAIMED_GROUP.to_owned(), Arc::default());
        }
        Ok(NullPublisher {
            groups: groups.values().cloned().collect(),
            accepted: Arc::clone(&self.accepted),
            completions,
        })
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<NullSubscriber, QueueError> {
        let mut groups = self.groups.write();
        let waiting = groups.remove(UNCLAIMED_GROUP);
        let group = groups.entry(options.group).or_insert_with(|| waiting.unwrap_or_default());
        Ok(NullSubscriber { group: Arc::clone(group) })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        let ready = self.groups.read().values().map(|g| g.inbox.lock().len() as u64).sum();
        Ok(Depth { ready: Some(ready), unacknowledged: Some(0) })
    }

    fn statistics(&self) -> Statistics {
        let accepted = self.accepted.load(Ordering::Relaxed);
        let delivered = self.groups.read().values().map(|g| g.delivered.load(Ordering::Relaxed)).sum();
        Statistics { accepted, acknowledged: accepted, delivered, acked: delivered, ..Statistics::default() }
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        Ok(BTreeMap::from([("capacity".to_owned(), CAPACITY.to_string())]))
    }

    async fn close(&self, _deadline: Duration) -> Result<(), QueueError> {
        for group in self.groups.read().values() {
            group.inbox.lock().close();
            group.filled.notify_waiters();
            group.emptied.notify_waiters();
        }
        Ok(())
    }

    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}

impl Group {
    async fn push(&self, mut message: Message) -> Result<(), PublishError> {
        loop {
            match self.offer(message) {
                Ok(None) => return Ok(()),
                Ok(Some((back, room))) => {
                    message = back;
                    self.filled.notify_one();
                    room.await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Enqueues a message. If the inbox is full, returns the message and a future that resolves when there is room.
    fn offer(&self, message: Message) -> Result<Option<(Message, Notified<'_>)>, PublishError> {
        let mut inbox = self.inbox.lock();
        match inbox.offer(NullDelivery(message)) {
            Offered::Taken => Ok(None),
            // Create the future under the lock, so that no consumer's notification is missed.
            Offered::Full(NullDelivery(message)) => Ok(Some((message, self.emptied.notified()))),
            Offered::Closed => Err(PublishError::Closed),
        }
    }

    /// Takes up to `max` messages without waiting.
    fn take(&self, max: usize, into: &mut Vec<NullDelivery>) -> usize {
        let before = into.len();
        let mut emptied = None;
        loop {
            let room = max - (into.len() - before);
            let (chunk, should_wake) = self.inbox.lock().take(room, emptied.take());
            if should_wake {
                self.emptied.notify_waiters();
            }
            let Some(mut chunk) = chunk else { break };
            into.append(&mut chunk);
            emptied = Some(chunk);
        }
        let taken = into.len() - before;
        if taken > 0 {
            self.delivered.fetch_add(taken as u64, Ordering::Relaxed);
        }
        if taken == max {
            self.filled.notify_one();
        }
        taken
    }

    /// If the inbox is empty, returns a future that resolves when a message arrives.
    fn wait(&self) -> Result<Option<Notified<'_>>, SubscribeError> {
        let inbox = self.inbox.lock();
        match inbox.must_wait() {
            Ok(true) => Ok(Some(self.filled.notified())),
            Ok(false) => Ok(None),
            Err(inbox::Closed) => Err(SubscribeError::Closed),
        }
    }
}

impl Publisher for NullPublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        let submitted = self.publish_quietly(message, token).await;
        self.wake_consumers();
        submitted
    }

    async fn publish_quietly(&self, message: Message, _token: Token) -> Result<Submitted, PublishError> {
        if let [group] = &*self.groups {
            group.push(message).await?;
        } else {
            for group in &*self.groups {
                group.push(message.clone()).await?;
            }
        }
        self.accepted.fetch_add(1, Ordering::Relaxed);
        Ok(Submitted::Acknowledged)
    }

    /// With several consumer groups, a message would have to fit into all or none.
    fn stores_groups(&self) -> bool {
        self.groups.len() == 1
    }

    fn store_group(&self, group: impl Iterator<Item = Message>) -> usize {
        let [only] = &*self.groups else { return 0 };
        let mut inbox = only.inbox.lock();
        let offers = group.map(|message| inbox.offer(NullDelivery(message)));
        let stored = offers.take_while(|offered| matches!(offered, Offered::Taken)).count();
        self.accepted.fetch_add(stored as u64, Ordering::Relaxed);
        stored
    }

    fn wake_consumers(&self) {
        for group in self.groups.iter() {
            group.filled.notify_one();
        }
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut taken = 0;
        while let Some((message, token)) = batch.pop_front() {
            let _ = self.publish(message, token).await?;
            self.completions.complete(token, Outcome::Acknowledged);
            taken += 1;
        }
        Ok(taken)
    }

    async fn flush(&self, _deadline: Duration) -> usize {
        0
    }
}

impl Subscriber for NullSubscriber {
    type Delivery = NullDelivery;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<NullDelivery>,
    ) -> Result<usize, SubscribeError> {
        loop {
            let taken = self.group.take(max, into);
            if taken > 0 {
                return Ok(taken);
            }
            if let Some(filled) = self.group.wait()? {
                filled.await;
            }
        }
    }
}

impl Delivery for NullDelivery {
    fn message(&self) -> &Message {
        &self.0
    }

    fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.0)
    }

    fn attempt(&self) -> Option<u32> {
        Some(1)
    }

    async fn ack(self) -> Result<(), AckError> {
        Ok(())
    }

    async fn nack(self, _delay: Duration) -> Result<(), AckError> {
        Ok(())
    }
}
