//! The receiving side of the in-process queue.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep};

use super::delivery::MemoryDelivery;
use super::shared::Shared;
use super::state::{ReceiveResult, Receiver, SubscriberKey};
use crate::message::Message;
use crate::{SubscribeError, SubscribeOptions, Subscriber};

/// What a subscriber and its deliveries share. Each subscriber has its own, so only one consumer touches the reference
/// count.
pub(super) struct Subscription<T> {
    pub(super) shared: Arc<Shared<T>>,
    pub(super) place: SubscriberKey,
}

/// Receives from a [`Memory`](super::Memory) queue.
pub struct MemorySubscriber<T: Clone> {
    subscription: Arc<Subscription<T>>,
    /// Fires when the next delayed message is due. Created on first use.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<T: Clone> fmt::Debug for MemorySubscriber<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemorySubscriber").field("place", &self.subscription.place).finish_non_exhaustive()
    }
}

impl<T: Clone> MemorySubscriber<T> {
    pub(super) fn open(shared: Arc<Shared<T>>, options: &SubscribeOptions) -> Option<Self> {
        let place = shared.subscribe(options)?;
        Some(Self { subscription: Arc::new(Subscription { shared, place }), timer: None })
    }

    /// The next message; waits for one. Dropping the future loses nothing.
    pub fn receive(&mut self) -> Recv<'_, T> {
        Recv { subscriber: self, wanted: 1, registered: false }
    }

    /// The next message, if there is one now.
    ///
    /// # Errors
    /// The queue is closed and empty.
    #[inline(always)]
    pub fn try_receive(&mut self) -> Result<Option<MemoryDelivery<T>>, SubscribeError> {
        match self.look(None) {
            ReceiveResult::Message(envelope) => Ok(Some(MemoryDelivery::new(&self.subscription, envelope))),
            ReceiveResult::Wait(_) => Ok(None),
            ReceiveResult::Closed => Err(SubscribeError::Closed),
        }
    }

    #[inline(always)]
    fn look(&self, receiver: Option<Receiver<'_>>) -> ReceiveResult<T> {
        self.subscription.shared.take(self.subscription.place, receiver)
    }

    #[inline]
    fn poll_next(
        &mut self,
        wanted: usize,
        context: &mut Context<'_>,
    ) -> Poll<Result<MemoryDelivery<T>, SubscribeError>> {
        loop {
            match self.look(Some(Receiver { waker: context.waker(), wanted })) {
                ReceiveResult::Message(envelope) => {
                    return Poll::Ready(Ok(MemoryDelivery::new(&self.subscription, envelope)));
                }
                ReceiveResult::Closed => return Poll::Ready(Err(SubscribeError::Closed)),
                ReceiveResult::Wait(None) => return Poll::Pending,
                ReceiveResult::Wait(Some(due)) => ready!(self.poll_timer(due, context)),
            }
        }
    }

    #[cold]
    fn poll_timer(&mut self, due: Instant, context: &mut Context<'_>) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due)));
        if timer.deadline() != due || timer.is_elapsed() {
            timer.as_mut().reset(due);
        }
        timer.as_mut().poll(context)
    }

    /// Takes up to `max` messages without waiting.
    fn take_ready(&mut self, max: usize, into: &mut Vec<MemoryDelivery<T>>) -> usize {
        let Self { subscription, .. } = self;
        subscription.shared.step(|state, counters, wakes| {
            for count in 0..max {
                match state.take(subscription.place, counters, wakes) {
                    Some(envelope) => into.push(MemoryDelivery::new(subscription, envelope)),
                    None => return count,
                }
            }
            max
        })
    }
}

impl<T: Clone> Drop for MemorySubscriber<T> {
    fn drop(&mut self) {
        self.subscription.shared.unsubscribe(self.subscription.place);
    }
}

/// A receive that waits for one message.
#[must_use = "nothing is received until this is awaited"]
pub struct Recv<'a, T: Clone> {
    subscriber: &'a mut MemorySubscriber<T>,
    /// How many messages its caller takes in all.
    wanted: usize,
    registered: bool,
}

impl<T: Clone> fmt::Debug for Recv<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recv").field("waiting", &self.registered).finish_non_exhaustive()
    }
}

impl<T: Clone> Future for Recv<'_, T> {
    type Output = Result<MemoryDelivery<T>, SubscribeError>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let wanted = self.wanted;
        let polled = self.subscriber.poll_next(wanted, context);
        self.registered = polled.is_pending();
        polled
    }
}

impl<T: Clone> Drop for Recv<'_, T> {
    #[inline]
    fn drop(&mut self) {
        if self.registered {
            let subscription = &self.subscriber.subscription;
            subscription.shared.step(|state, _, wakes| state.stop_waiting(subscription.place, wakes));
        }
    }
}

impl Subscriber for MemorySubscriber<Message> {
    type Delivery = MemoryDelivery<Message>;

    #[inline]
    async fn recv(&mut self) -> Result<Self::Delivery, SubscribeError> {
        self.receive().await
    }

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        into.push(Recv { subscriber: self, wanted: max, registered: false }.await?);
        Ok(1 + self.take_ready(max - 1, into))
    }
}
