//! A queue's clients with their types erased, so that the working consumer is compiled once.
//!
//! That costs a few allocations for each message, which is little beside its work.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::message::Message;
use queuebench_queue::{
    AckError, Delivery, Outcome, Position, Producer, Publisher, SubscribeError, Subscriber, built_in,
};

/// The subscriber, and what it received.
pub(crate) type Fetched = (Box<dyn Source>, Result<Vec<Box<dyn Job>>, SubscribeError>);

/// A [`Subscriber`] behind a trait object: the source of a consumer's jobs.
pub(crate) trait Source {
    /// Receives 1 to `max` messages. The future owns the subscriber, so it can stay pending while workers finish.
    fn fetch(self: Box<Self>, max: usize) -> LocalBoxFuture<'static, Fetched>;
}

impl<S: Subscriber> Source for S {
    fn fetch(mut self: Box<Self>, max: usize) -> LocalBoxFuture<'static, Fetched> {
        Box::pin(async move {
            let mut batch = Vec::new();
            let received = self.recv_batch(max, &mut batch).await;
            let jobs = batch.into_iter().map(|delivery| Box::new(delivery) as Box<dyn Job>);
            (self as Box<dyn Source>, received.map(|_| jobs.collect()))
        })
    }
}

/// A [`Delivery`] behind a trait object: one received message, which a worker must acknowledge, retry or reject.
pub(crate) trait Job {
    fn message(&self) -> &Message;
    fn redelivered(&self) -> bool;
    /// Returns how often the server has delivered the message, including this time; `None` if it does not tell.
    fn deliveries(&self) -> Option<u32>;
    fn position(&self) -> Option<Position>;
    fn partition(&self) -> Option<u32>;
    fn ack(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), AckError>>;
    fn retry(self: Box<Self>, backoff: Duration) -> LocalBoxFuture<'static, Result<(), AckError>>;
    fn reject(self: Box<Self>);
}

impl<D: Delivery> Job for D {
    fn message(&self) -> &Message {
        Delivery::message(self)
    }

    fn redelivered(&self) -> bool {
        Delivery::redelivered(self)
    }

    fn deliveries(&self) -> Option<u32> {
        Delivery::attempt(self)
    }

    fn position(&self) -> Option<Position> {
        Delivery::position(self)
    }

    fn partition(&self) -> Option<u32> {
        Delivery::partition(self)
    }

    fn ack(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), AckError>> {
        Box::pin(Delivery::ack(*self))
    }

    fn retry(self: Box<Self>, backoff: Duration) -> LocalBoxFuture<'static, Result<(), AckError>> {
        Box::pin(Delivery::retry_after(*self, backoff))
    }

    fn reject(self: Box<Self>) {
        built_in::reject(*self);
    }
}

/// A [`Producer`] behind a trait object, which publishes dead letters.
pub(crate) trait Sink: Send + Sync {
    /// Publishes the message, and returns whether it was acknowledged.
    fn publish(&self, message: Message) -> LocalBoxFuture<'_, bool>;
}

impl<P: Publisher> Sink for Producer<P> {
    fn publish(&self, message: Message) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let Ok(outcome) = Producer::publish(self, message).await else { return false };
            outcome.await == Outcome::Acknowledged
        })
    }
}
