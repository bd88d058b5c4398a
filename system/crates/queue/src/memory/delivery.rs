//! A message that a consumer holds.

use std::fmt;
use std::mem::needs_drop;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::BACKEND;
use super::envelope::Envelope;
use super::subscriber::Subscription;
use crate::message::Message;
use crate::{AckError, Delivery};

/// An item taken from a [`Memory`](super::Memory) queue. Dropping it unacknowledged returns it to the queue.
pub struct MemoryDelivery<T: Clone> {
    /// `None` once it is acknowledged or returned.
    envelope: Option<Box<Envelope<T>>>,
    subscription: Arc<Subscription<T>>,
}

/// `Instant` cannot hold every delay, and thirty years are as good as for ever.
const LONGEST_DELAY: Duration = Duration::from_hours(30 * 365 * 24);

/// The `expect` message for access to the item.
const UNANSWERED: &str = "only ack and nack empty the delivery, and they consume it";

impl<T: Clone> fmt::Debug for MemoryDelivery<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryDelivery").field("attempts", &self.attempts()).finish_non_exhaustive()
    }
}

impl<T: Clone> MemoryDelivery<T> {
    #[inline]
    pub(super) fn new(subscription: &Arc<Subscription<T>>, envelope: Box<Envelope<T>>) -> Self {
        Self { envelope: Some(envelope), subscription: Arc::clone(subscription) }
    }

    /// The delivered item.
    #[inline]
    pub fn item(&self) -> &T {
        self.envelope.as_ref().and_then(|envelope| envelope.item.as_ref()).expect(UNANSWERED)
    }

    /// Which delivery of this item this is, counted from 1.
    pub fn attempts(&self) -> u32 {
        self.envelope.as_ref().map_or(0, |envelope| envelope.attempt)
    }

    /// Acknowledges the item, so that it is not delivered again.
    #[inline(always)]
    pub fn accept(mut self) {
        self.discard();
    }

    #[inline(always)]
    fn discard(&mut self) {
        let Some(mut envelope) = self.envelope.take() else { return };
        // Drop the item outside the lock, since its destructor may call into the queue. An item that needs no drop
        // stays until it is overwritten: a write here would take the cache line away from the publisher.
        if needs_drop::<T>() {
            envelope.item = None;
        }
        self.finish(envelope);
    }

    #[inline(always)]
    fn finish(&self, envelope: Box<Envelope<T>>) {
        self.subscription.shared.finish(self.subscription.place, [envelope]);
    }

    /// Returns the item for redelivery after `delay`. False: the queue is closed and dropped the item.
    pub fn give_back(mut self, delay: Duration) -> bool {
        self.put_back(delay)
    }

    fn put_back(&mut self, delay: Duration) -> bool {
        if self.subscription.place.on_receive {
            self.discard();
            return true;
        }
        let subscription = &self.subscription;
        let Some(back) = self.envelope.take() else { return true };
        let due = if delay.is_zero() { None } else { Some(Instant::now() + delay.min(LONGEST_DELAY)) };
        let dropped = subscription
            .shared
            .step(|state, counters, wakes| state.nack(subscription.place, back, due, counters, wakes));
        dropped.is_none()
    }
}

impl<T: Clone> Drop for MemoryDelivery<T> {
    #[inline]
    fn drop(&mut self) {
        if self.envelope.is_some() {
            self.put_back(Duration::ZERO);
        }
    }
}

impl Delivery for MemoryDelivery<Message> {
    #[inline]
    fn message(&self) -> &Message {
        self.item()
    }

    /// With explicit acknowledgement the queue keeps a copy that shares the payload, to deliver it again.
    fn take_message(&mut self) -> Message {
        let item = self.envelope.as_mut().and_then(|envelope| envelope.item.as_mut()).expect(UNANSWERED);
        if self.subscription.place.on_receive { std::mem::take(item) } else { item.clone() }
    }

    fn attempt(&self) -> Option<u32> {
        Some(self.attempts())
    }

    #[inline]
    async fn ack(self) -> Result<(), AckError> {
        self.accept();
        Ok(())
    }

    async fn ack_all(deliveries: &mut Vec<Self>) -> usize {
        for run in deliveries.chunk_by_mut(|one, next| Arc::ptr_eq(&one.subscription, &next.subscription)) {
            // As in `discard`, the items are dropped outside the lock.
            for delivery in &mut *run {
                if let Some(envelope) = &mut delivery.envelope {
                    envelope.item = None;
                }
            }
            let subscription = Arc::clone(&run[0].subscription);
            let envelopes = run.iter_mut().filter_map(|delivery| delivery.envelope.take());
            subscription.shared.finish(subscription.place, envelopes);
        }
        deliveries.clear();
        0
    }

    async fn nack(self, delay: Duration) -> Result<(), AckError> {
        if self.give_back(delay) {
            return Ok(());
        }
        Err(AckError {
            backend: BACKEND,
            reason: "the queue is closed and delivers nothing again".to_owned(),
        })
    }
}
