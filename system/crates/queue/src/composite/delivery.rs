//! One logical message that a consumer holds, with the copies that other children delivered meanwhile.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::fingerprint::Fingerprint;
use super::marks;
use super::merge::Merge;
use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Delivery};

/// The composite's state that an ack or nack updates.
#[derive(Debug)]
pub(super) struct AckContext<D> {
    pub(super) merge: Arc<Merge<D>>,
    /// The subscriber's prefetch.
    pub(super) permits: Arc<Semaphore>,
    pub(super) counters: Arc<Counters>,
    /// The children count a message as processed when they hand it out.
    pub(super) on_receive: bool,
}

/// A message of a [`Composite`](super::Composite). An ack or nack applies to every copy that has arrived. After a nack,
/// the first copy to arrive again is delivered.
pub struct CompositeDelivery<D: Delivery> {
    /// `None` after an ack or nack.
    delivery: Option<D>,
    /// What the consumer sees of a message that has a mark.
    unmarked: Option<Box<Message>>,
    /// `None` if the message has no copies.
    id: Option<Fingerprint>,
    attempt: u32,
    handed_out: bool,
    context: AckContext<D>,
}

impl<D: Delivery> fmt::Debug for CompositeDelivery<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompositeDelivery")
            .field("id", &self.delivery.as_ref().map(|delivery| &delivery.message().id))
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}

/// The `expect` message for access to the delivery.
const UNANSWERED: &str = "only ack and nack empty the delivery, and they consume it";

impl<D: Delivery> CompositeDelivery<D> {
    pub(super) fn new(delivery: D, id: Option<Fingerprint>, attempt: u32, context: AckContext<D>) -> Self {
        Self { delivery: Some(delivery), unmarked: None, id, attempt, handed_out: false, context }
    }

    pub(super) fn handed_out(&mut self) {
        self.handed_out = true;
        if marks::read(self.message()).is_some() {
            let mut message = self.message().clone();
            marks::remove(&mut message);
            self.unmarked = Some(Box::new(message));
        }
        if self.context.on_receive {
            self.context.counters.acked.fetch_add(1, Relaxed);
            self.context.permits.add_permits(1);
            // The children need no ack. Only remember the id, so that later copies are dropped.
            drop(self.settled());
        }
    }

    fn settled(&self) -> Vec<D> {
        self.id.map_or(Vec::new(), |id| self.context.merge.settle(id))
    }

    /// Takes the message back from the consumer. Returns the children's deliveries to nack.
    fn take_back(&mut self) -> (Option<D>, Vec<D>) {
        let Some(delivery) = self.delivery.take() else { return (None, Vec::new()) };
        let context = &self.context;
        if context.on_receive && self.handed_out {
            return (Some(delivery), Vec::new());
        }
        let copies = self.id.map_or(Vec::new(), |id| context.merge.give_back(id, self.handed_out));
        if self.handed_out {
            context.counters.nacked.fetch_add(1, Relaxed);
        }
        context.permits.add_permits(1);
        (Some(delivery), copies)
    }
}

impl<D: Delivery> Drop for CompositeDelivery<D> {
    fn drop(&mut self) {
        // Dropping the children's deliveries gives them back.
        drop(self.take_back());
    }
}

impl<D: Delivery> Delivery for CompositeDelivery<D> {
    fn message(&self) -> &Message {
        self.unmarked.as_deref().unwrap_or_else(|| self.delivery.as_ref().expect(UNANSWERED).message())
    }

    fn take_message(&mut self) -> Message {
        match &mut self.unmarked {
            Some(message) => std::mem::take(&mut **message),
            None => self.delivery.as_mut().expect(UNANSWERED).take_message(),
        }
    }

    fn attempt(&self) -> Option<u32> {
        Some(self.attempt)
    }

    fn redelivered(&self) -> bool {
        self.attempt > 1 || self.delivery.as_ref().is_some_and(Delivery::redelivered)
    }

    fn origin(&self) -> Option<String> {
        self.delivery.as_ref()?.origin()
    }

    /// Fails only if no child accepted the ack. A child that missed it redelivers its copy, which is then recognised
    /// and dropped.
    async fn ack(mut self) -> Result<(), AckError> {
        let delivery = self.delivery.take().expect(UNANSWERED);
        if self.context.on_receive {
            return Ok(());
        }
        let copies = self.settled();
        self.context.counters.acked.fetch_add(1, Relaxed);
        self.context.permits.add_permits(1);
        let mut result = delivery.ack().await;
        for copy in copies {
            result = result.or(copy.ack().await);
        }
        result
    }

    /// Fails if any child did not accept the nack. That child redelivers after its own timeout.
    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        let (delivery, copies) = self.take_back();
        let mut result = Ok(());
        for copy in delivery.into_iter().chain(copies) {
            result = result.and(copy.nack(delay).await);
        }
        result
    }
}
