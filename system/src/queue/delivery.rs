//! Unacknowledged deliveries of a subscriber, and their acknowledgements. Redis, PostgreSQL and RabbitMQ share this.
//! `I` names a message at the server.
//!
//! Answers go to the subscriber's task, which tells the server many at once.

use std::collections::{HashMap, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Delivery, SubscribeError, Subscriber};

/// What names a message at the server.
pub trait Name: Copy + Debug + Eq + Hash + Send + Sync + 'static {}

impl<T: Copy + Debug + Eq + Hash + Send + Sync + 'static> Name for T {}

/// A message as it came.
#[derive(Debug)]
pub(crate) struct Entry<I> {
    pub(crate) id: I,
    pub(crate) message: Message,
    /// Which delivery it is; none where the server does not say.
    pub(crate) attempt: Option<u32>,
}

/// What a subscriber's task tells the server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Answer<I> {
    /// Processed.
    Done(I),
    /// For the group's next receiving subscriber.
    GivenUp(I),
}

/// What the deliveries of one subscriber share with it.
#[derive(Debug)]
pub(crate) struct DeliveryContext<I> {
    pub(crate) backend: &'static str,
    pub(crate) counters: Arc<Counters>,
    pub(crate) answers: mpsc::UnboundedSender<Answer<I>>,
    /// Whether the server waits for acknowledgements.
    pub(crate) needs_acks: bool,
    /// What came and is not answered: the look at which each was last reported as being worked on.
    pub(crate) held: Mutex<HashMap<I, u32, foldhash::fast::RandomState>>,
    /// Counts the looks.
    pub(crate) look: AtomicU32,
    /// Messages that come to the subscriber by another way than its requests.
    pub(crate) returned: Mutex<VecDeque<Entry<I>>>,
    /// Told when something was returned or answered.
    pub(crate) changed: Notify,
    /// How many are in a consumer's hands.
    pub(crate) count: AtomicUsize,
    /// Whether the subscriber takes nothing any more.
    pub(crate) is_over: AtomicBool,
    pub(crate) runtime: Handle,
}

impl<I: Name> DeliveryContext<I> {
    /// For one subscriber, on whose runtime this is called; what its consumers answer comes out at the other end.
    pub(crate) fn new(
        backend: &'static str,
        needs_acks: bool,
        counters: Arc<Counters>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Answer<I>>) {
        let (answers, heard) = mpsc::unbounded_channel();
        let context = Self {
            backend,
            counters,
            answers,
            needs_acks,
            held: Mutex::default(),
            look: AtomicU32::new(0),
            returned: Mutex::default(),
            changed: Notify::new(),
            count: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
            runtime: Handle::current(),
        };
        (Arc::new(context), heard)
    }

    /// Notes messages that came, until they are answered.
    pub(crate) fn arrived<'a>(&self, entries: impl IntoIterator<Item = &'a Entry<I>>) {
        if self.needs_acks {
            let look = self.look.load(Relaxed);
            self.held.lock().extend(entries.into_iter().map(|entry| (entry.id, look)));
        }
    }

    /// Those that came before the last call and are still here: the server has to be told that they are worked on.
    pub(crate) fn in_progress(&self) -> Vec<I> {
        let look = self.look.fetch_add(1, Relaxed);
        let mut held = self.held.lock();
        let old = held.iter_mut().filter(|(_, seen)| **seen < look);
        old.map(|(id, seen)| {
            *seen = look;
            *id
        })
        .collect()
    }

    /// Gives messages to the subscriber by another way than its own requests.
    pub(crate) fn hand_over(&self, entries: Vec<Entry<I>>) {
        if !entries.is_empty() {
            self.arrived(&entries);
            self.push(entries);
        }
    }

    /// The same where the server needs no sign that they are still worked on.
    pub(crate) fn push(&self, entries: impl IntoIterator<Item = Entry<I>>) {
        self.returned.lock().extend(entries);
        self.changed.notify_one();
        if self.is_over.load(Ordering::Acquire) {
            self.end(std::iter::empty());
        }
    }

    /// How many messages there is room for, where `most` may be here and in consumers' hands.
    pub(crate) fn room(&self, most: usize) -> usize {
        // In this order: what leaves the list is counted before.
        let returned = self.returned.lock().len();
        most.saturating_sub(self.count.load(Ordering::Acquire) + returned)
    }

    /// The subscriber takes nothing any more; what it had goes to others.
    pub(crate) fn end(&self, fetched: impl Iterator<Item = Entry<I>>) {
        self.is_over.store(true, Ordering::Release);
        let returned = std::mem::take(&mut *self.returned.lock());
        for entry in fetched.chain(returned) {
            self.give_up(entry.id);
        }
    }

    fn give_up(&self, id: I) {
        self.held.lock().remove(&id);
        // The task is there for as long as the queue is; after that the server gives it to others in time.
        let _ = self.answers.send(Answer::GivenUp(id));
    }

    /// Gives a message to the subscriber again, or to the others of its group.
    fn give_back(&self, mut entry: Entry<I>) {
        if self.is_over.load(Ordering::Acquire) {
            return self.give_up(entry.id);
        }
        entry.attempt = entry.attempt.map(|attempt| attempt + 1);
        self.returned.lock().push_back(entry);
        self.changed.notify_one();
    }
}

/// A message in a consumer's hands. Dropped without an answer, it comes again at once.
#[derive(Debug)]
pub struct TrackedDelivery<I: Name> {
    entry: Option<Entry<I>>,
    context: Arc<DeliveryContext<I>>,
}

impl<I: Name> TrackedDelivery<I> {
    pub(crate) fn new(entry: Entry<I>, context: &Arc<DeliveryContext<I>>) -> Self {
        context.counters.delivered.fetch_add(1, Relaxed);
        if entry.attempt != Some(1) {
            context.counters.redelivered.fetch_add(1, Relaxed);
        }
        context.count.fetch_add(1, Ordering::AcqRel);
        Self { entry: Some(entry), context: Arc::clone(context) }
    }

    fn entry(&self) -> &Entry<I> {
        self.entry.as_ref().expect("it is answered once, by value")
    }

    /// Out of the consumer's hands.
    fn release(&mut self, is_processed: bool) -> Option<Entry<I>> {
        let entry = self.entry.take()?;
        let context = &self.context;
        let counter = if is_processed { &context.counters.acked } else { &context.counters.nacked };
        counter.fetch_add(1, Relaxed);
        if is_processed && context.needs_acks {
            context.held.lock().remove(&entry.id);
        }
        context.count.fetch_sub(1, Ordering::AcqRel);
        context.changed.notify_one();
        Some(entry)
    }
}

impl<I: Name> Delivery for TrackedDelivery<I> {
    fn message(&self) -> &Message {
        &self.entry().message
    }

    fn take_message(&mut self) -> Message {
        // Kept as well, to be given back; only counts are copied.
        self.entry().message.clone()
    }

    fn attempt(&self) -> Option<u32> {
        self.entry().attempt
    }

    fn redelivered(&self) -> bool {
        self.entry().attempt != Some(1)
    }

    async fn ack(mut self) -> Result<(), AckError> {
        let Some(entry) = self.release(true) else { return Ok(()) };
        if self.context.needs_acks && self.context.answers.send(Answer::Done(entry.id)).is_err() {
            return Err(AckError { backend: self.context.backend, reason: "the queue is closed".to_owned() });
        }
        Ok(())
    }

    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        let Some(entry) = self.release(false) else { return Ok(()) };
        if delay.is_zero() {
            self.context.give_back(entry);
        } else {
            let context = Arc::clone(&self.context);
            self.context.runtime.spawn(async move {
                tokio::time::sleep(delay).await;
                context.give_back(entry);
            });
        }
        Ok(())
    }
}

impl<I: Name> Drop for TrackedDelivery<I> {
    fn drop(&mut self) {
        if let Some(entry) = self.release(false) {
            self.context.give_back(entry);
        }
    }
}

/// A subscriber whose task prefetches all its messages.
#[derive(Debug)]
pub struct PrefetchSubscriber<I: Name> {
    pub(crate) context: Arc<DeliveryContext<I>>,
    pub(crate) closed: CancellationToken,
    /// Whether other subscribers take from the same context, which then outlives this one.
    pub(crate) is_shared: bool,
}

impl<I: Name> Subscriber for PrefetchSubscriber<I> {
    type Delivery = TrackedDelivery<I>;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<TrackedDelivery<I>>,
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        while !self.closed.is_cancelled() {
            {
                let mut returned = self.context.returned.lock();
                let count = max.min(returned.len());
                // Counted before they are out of the list, so that there is never more room than there should be.
                into.extend(returned.drain(..count).map(|entry| TrackedDelivery::new(entry, &self.context)));
                if count > 0 {
                    return Ok(count);
                }
            }
            tokio::select! {
                () = self.closed.cancelled() => {}
                () = self.context.changed.notified() => {}
            }
        }
        Err(SubscribeError::Closed)
    }
}

impl<I: Name> Drop for PrefetchSubscriber<I> {
    fn drop(&mut self) {
        if self.is_shared {
            self.context.changed.notify_one();
        } else {
            self.context.end(std::iter::empty());
        }
    }
}
