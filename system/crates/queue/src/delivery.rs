//! Unacknowledged deliveries of a subscriber, and their acknowledgements. Redis, PostgreSQL and RabbitMQ share this.
//! `I` is the server's id of a message.
//!
//! Acknowledgements go to the subscriber's task, which sends them to the server in batches.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Delivery, SubscribeError, Subscriber};

mod unacknowledged;

use unacknowledged::Unacknowledged;
pub(crate) use unacknowledged::{Disposition, Dispositions};

/// The server's id of a message.
pub trait Name: Copy + Debug + Send + Sync + 'static {}

impl<T: Copy + Debug + Send + Sync + 'static> Name for T {}

/// A received message.
#[derive(Debug)]
pub(crate) struct Entry<I> {
    pub(crate) id: I,
    pub(crate) message: Message,
    /// The delivery attempt, counted from 1; `None` if the server does not report it.
    pub(crate) attempt: Option<u32>,
    /// Its key in [`Unacknowledged::held`], while it is tracked there.
    key: Option<u32>,
}

impl<I> Entry<I> {
    pub(crate) fn new(id: I, message: Message, attempt: Option<u32>) -> Self {
        Self { id, message, attempt, key: None }
    }

    fn forget(&self, unacknowledged: &mut Unacknowledged<I>) {
        if let Some(key) = self.key {
            unacknowledged.held.remove(key as usize);
        }
    }
}

/// State shared by a subscriber and its deliveries.
#[derive(Debug)]
pub(crate) struct DeliveryContext<I> {
    pub(crate) backend: &'static str,
    pub(crate) counters: Arc<Counters>,
    /// Whether the server waits for acknowledgements.
    pub(crate) needs_acks: bool,
    unacknowledged: Arc<Mutex<Unacknowledged<I>>>,
    /// Messages that the subscriber did not request itself: prefetched, claimed or nacked ones.
    pub(crate) returned: Mutex<VecDeque<Entry<I>>>,
    /// Notified when a message is added to `returned`, or when there is room again after `room_or_wake`.
    pub(crate) changed: Notify,
    /// Whether the subscriber has ended.
    pub(crate) is_over: AtomicBool,
    /// Whether the server waits out the backoff of a retry. Otherwise the subscriber does.
    pub(crate) server_backs_off: AtomicBool,
    pub(crate) runtime: Handle,
}

impl<I: Name> DeliveryContext<I> {
    /// Must be called on the subscriber's runtime. The returned receiver yields the acknowledgements and releases.
    pub(crate) fn new(
        backend: &'static str,
        needs_acks: bool,
        counters: Arc<Counters>,
    ) -> (Arc<Self>, Dispositions<I>) {
        let receiver = Dispositions::new();
        let context = Self {
            backend,
            counters,
            needs_acks,
            unacknowledged: Arc::clone(&receiver.0),
            returned: Mutex::default(),
            changed: Notify::new(),
            is_over: AtomicBool::new(false),
            server_backs_off: AtomicBool::new(false),
            runtime: Handle::current(),
        };
        (Arc::new(context), receiver)
    }

    /// Counts an error of a subscriber's task, unless the subscriber is gone.
    pub(crate) fn note_error(this: &std::sync::Weak<Self>, doing: &str, error: &dyn std::fmt::Display) {
        if let Some(this) = this.upgrade() {
            this.counters.errors.note(doing, error);
        }
    }

    /// Tracks received messages until they are acknowledged or released.
    pub(crate) fn arrived<'a>(&self, entries: impl IntoIterator<Item = &'a mut Entry<I>>) {
        if self.needs_acks {
            let Unacknowledged { held, round, .. } = &mut *self.unacknowledged.lock();
            for entry in entries {
                entry.key = u32::try_from(held.insert((entry.id, *round))).ok();
            }
        }
    }

    /// Starts a new round and returns the unacknowledged messages that arrived before the previous call. The caller
    /// reports them to the server as in progress.
    pub(crate) fn in_progress(&self) -> Vec<I> {
        let mut unacknowledged = self.unacknowledged.lock();
        let round = unacknowledged.round;
        unacknowledged.round += 1;
        let old =
            unacknowledged.held.iter_mut().map(|(_, message)| message).filter(|(_, seen)| *seen < round);
        old.map(|(id, seen)| {
            *seen = round;
            *id
        })
        .collect()
    }

    /// Tracks the entries that `append` adds to the subscriber's queue, and wakes the subscriber.
    pub(crate) fn hand_over<T>(&self, append: impl FnOnce(&mut VecDeque<Entry<I>>) -> T) -> T {
        let mut returned = self.returned.lock();
        let before = returned.len();
        let result = append(&mut returned);
        self.arrived(returned.range_mut(before..));
        let has_grown = returned.len() > before;
        drop(returned);
        if has_grown {
            self.announce();
        }
        result
    }

    /// Queues `entries` for the subscriber without tracking them, for servers that need no progress reports.
    pub(crate) fn push(&self, entries: impl IntoIterator<Item = Entry<I>>) {
        self.returned.lock().extend(entries);
        self.announce();
    }

    /// Wakes the subscriber for new entries, or releases them if it has ended.
    fn announce(&self) {
        self.changed.notify_one();
        if self.is_over.load(Ordering::Acquire) {
            self.end(std::iter::empty());
        }
    }

    /// How many more messages fit, if at most `most` may be queued or held by consumers.
    pub(crate) fn room(&self, most: usize) -> usize {
        // Read `returned` first: a message counts as delivered before it leaves that list.
        let returned = self.returned.lock().len();
        most.saturating_sub(self.unacknowledged.lock().delivered + returned)
    }

    /// How many more deliveries consumers may hold, of at most `most`. If none, `changed` tells when they may again.
    pub(crate) fn room_or_wake(&self, most: usize) -> usize {
        let mut unacknowledged = self.unacknowledged.lock();
        unacknowledged.wake_at = most;
        most.saturating_sub(unacknowledged.delivered)
    }

    /// Ends the subscriber and releases its buffered messages to other consumers.
    pub(crate) fn end(&self, fetched: impl Iterator<Item = Entry<I>>) {
        self.is_over.store(true, Ordering::Release);
        let returned = std::mem::take(&mut *self.returned.lock());
        for entry in fetched.chain(returned) {
            self.give_up(&entry);
        }
    }

    /// Passes up to `max` entries of `from` to `sink` as deliveries, and returns their number. The counters change once
    /// for all of them.
    pub(crate) fn deliver(
        self: &Arc<Self>,
        from: &mut VecDeque<Entry<I>>,
        max: usize,
        mut sink: impl FnMut(TrackedDelivery<I>),
    ) -> usize {
        let count = max.min(from.len());
        if count > 0 {
            let again = from.iter().take(count).filter(|entry| entry.attempt != Some(1)).count();
            self.counters.delivered.fetch_add(count as u64, Relaxed);
            self.counters.redelivered.fetch_add(again as u64, Relaxed);
            self.unacknowledged.lock().delivered += count;
            for entry in from.drain(..count) {
                sink(TrackedDelivery { entry, is_settled: false, context: Arc::clone(self) });
            }
        }
        count
    }

    fn give_up(&self, entry: &Entry<I>) {
        self.dispose(entry, Disposition::GivenUp(entry.id));
    }

    fn retry(&self, entry: &Entry<I>, backoff: Duration) {
        if self.is_over.load(Ordering::Acquire) {
            return self.give_up(entry);
        }
        let backoff_ms = u32::try_from(backoff.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX);
        self.dispose(entry, Disposition::Retry(entry.id, backoff_ms));
    }

    fn dispose(&self, entry: &Entry<I>, disposition: Disposition<I>) {
        let mut unacknowledged = self.unacknowledged.lock();
        entry.forget(&mut unacknowledged);
        // The task lives as long as the queue. After that, the server redelivers the message by itself.
        unacknowledged.send(disposition);
    }

    /// Requeues a message for this subscriber, or releases it to the group if the subscriber has ended.
    fn give_back(&self, mut entry: Entry<I>) {
        if self.is_over.load(Ordering::Acquire) {
            return self.give_up(&entry);
        }
        entry.attempt = entry.attempt.map(|attempt| attempt + 1);
        self.returned.lock().push_back(entry);
        self.changed.notify_one();
    }
}

impl<I> Drop for DeliveryContext<I> {
    /// The subscriber and all its deliveries are gone, so its task may end.
    fn drop(&mut self) {
        self.unacknowledged.lock().close();
    }
}

/// A delivered message. If it is dropped without an ack or nack, it is redelivered at once.
#[derive(Debug)]
pub struct TrackedDelivery<I: Name> {
    entry: Entry<I>,
    /// A flag, because taking the entry out of an `Option` would copy it twice for each message.
    is_settled: bool,
    context: Arc<DeliveryContext<I>>,
}

impl<I: Name> TrackedDelivery<I> {
    /// Settles deliveries of one subscriber: updates the counters, acknowledges processed messages, and wakes the
    /// subscriber if it waits for room. Returns how many acknowledgements can no longer be sent.
    fn settle(deliveries: &mut [Self], is_processed: bool) -> usize {
        for delivery in &mut *deliveries {
            delivery.is_settled = true;
        }
        let Some(Self { context, .. }) = deliveries.first() else { return 0 };
        let counter = if is_processed { &context.counters.acked } else { &context.counters.nacked };
        counter.fetch_add(deliveries.len() as u64, Relaxed);
        let mut unacknowledged = context.unacknowledged.lock();
        let before = unacknowledged.delivered;
        unacknowledged.delivered -= deliveries.len();
        if (unacknowledged.delivered + 1..=before).contains(&unacknowledged.wake_at) {
            context.changed.notify_one();
        }
        let mut failed = 0;
        if is_processed {
            for Self { entry, .. } in &*deliveries {
                entry.forget(&mut unacknowledged);
                failed +=
                    usize::from(context.needs_acks && !unacknowledged.send(Disposition::Done(entry.id)));
            }
        }
        failed
    }

    /// See [`built_in::reject`](crate::built_in::reject).
    pub(crate) fn reject(&mut self) {
        let entry = self.release();
        self.context.dispose(&entry, Disposition::Rejected(entry.id));
    }

    /// Settles the delivery as not processed, and returns its entry for redelivery.
    fn release(&mut self) -> Entry<I> {
        Self::settle(slice::from_mut(self), false);
        Entry { message: std::mem::take(&mut self.entry.message), ..self.entry }
    }
}

impl<I: Name> Delivery for TrackedDelivery<I> {
    fn message(&self) -> &Message {
        &self.entry.message
    }

    fn take_message(&mut self) -> Message {
        // Keep a copy for redelivery. The payload is reference-counted, so it is not copied.
        self.entry.message.clone()
    }

    fn attempt(&self) -> Option<u32> {
        self.entry.attempt
    }

    fn redelivered(&self) -> bool {
        self.entry.attempt != Some(1)
    }

    async fn ack(mut self) -> Result<(), AckError> {
        if Self::settle(slice::from_mut(&mut self), true) > 0 {
            return Err(AckError { backend: self.context.backend, reason: "the queue is closed".to_owned() });
        }
        Ok(())
    }

    async fn ack_all(deliveries: &mut Vec<Self>) -> usize {
        let by_subscriber = deliveries.chunk_by_mut(|a, b| Arc::ptr_eq(&a.context, &b.context));
        let failed = by_subscriber.map(|deliveries| Self::settle(deliveries, true)).sum();
        deliveries.clear();
        failed
    }

    async fn retry_after(mut self, backoff: Duration) -> Result<(), AckError> {
        let entry = self.release();
        let context = Arc::clone(&self.context);
        if backoff.is_zero() || context.server_backs_off.load(Relaxed) {
            context.retry(&entry, backoff);
        } else {
            self.context.runtime.spawn(async move {
                tokio::time::sleep(backoff).await;
                context.retry(&entry, Duration::ZERO);
            });
        }
        Ok(())
    }

    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        let entry = self.release();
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
        if !self.is_settled {
            let entry = self.release();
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

impl<I: Name> PrefetchSubscriber<I> {
    /// Waits for a message, then passes up to `max` to `sink`.
    async fn take(
        &self,
        max: usize,
        mut sink: impl FnMut(TrackedDelivery<I>),
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        while !self.closed.is_cancelled() {
            {
                // The list stays locked until the deliveries are counted, so that `room` never overestimates.
                let mut returned = self.context.returned.lock();
                let count = self.context.deliver(&mut returned, max, &mut sink);
                if self.is_shared && !returned.is_empty() {
                    self.context.changed.notify_one();
                }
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

impl<I: Name> Subscriber for PrefetchSubscriber<I> {
    type Delivery = TrackedDelivery<I>;

    async fn recv(&mut self) -> Result<TrackedDelivery<I>, SubscribeError> {
        let mut one = None;
        self.take(1, |delivery| one = Some(delivery)).await?;
        Ok(one.expect("`take` waits for a message"))
    }

    fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<TrackedDelivery<I>>,
    ) -> impl Future<Output = Result<usize, SubscribeError>> + Send {
        self.take(max, |delivery| into.push(delivery))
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

#[cfg(test)]
mod tests;
