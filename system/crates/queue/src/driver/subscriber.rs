//! Receiving through a driver. A task fills a bounded channel, which makes the subscriber's calls cancel-safe.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Driven, Driver, Received, in_time};
use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Acknowledge, Delivery, SubscribeError, SubscribeOptions, Subscriber};

/// The delay between reconnect attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// The subscriber of a [`Driven`] queue.
pub struct DrivenSubscriber<D: Driver> {
    prefetched: mpsc::Receiver<Received<Option<D::Receipt>>>,
    counters: Arc<Counters>,
    closed: CancellationToken,
    _stops_task: DropGuard,
}

impl<D: Driver> DrivenSubscriber<D> {
    pub(super) fn start(queue: &Driven<D>, consumer: D::Consumer, options: SubscribeOptions) -> Self {
        let Driven { driver, connections } = queue;
        let (into, prefetched) = mpsc::channel(options.prefetch.clamp(1, super::MAX_IN_FLIGHT));
        let stop = connections.stop.child_token();
        let receiving =
            receive(Arc::clone(driver), consumer, options, into, Arc::clone(&connections.counters));
        connections.spawn(stop.clone().run_until_cancelled_owned(receiving).map(drop));
        let (counters, closed) = (Arc::clone(&connections.counters), connections.closed.clone());
        Self { prefetched, counters, closed, _stops_task: stop.drop_guard() }
    }

    fn deliver(&self, received: Received<Option<D::Receipt>>) -> DrivenDelivery<D> {
        self.counters.delivered.fetch_add(1, Relaxed);
        self.counters.redelivered.fetch_add(received.redelivered.into(), Relaxed);
        DrivenDelivery { received, counters: Arc::clone(&self.counters), is_processed: false }
    }
}

async fn receive<D: Driver>(
    driver: Arc<D>,
    mut consumer: D::Consumer,
    options: SubscribeOptions,
    into: mpsc::Sender<Received<Option<D::Receipt>>>,
    counters: Arc<Counters>,
) {
    while let Ok(room) = into.reserve().await {
        match D::receive(&mut consumer).await {
            Ok(Received { message, redelivered, receipt }) => {
                let receipt = match options.acknowledge {
                    Acknowledge::Explicit => Some(receipt),
                    Acknowledge::OnReceive => match D::ack(receipt).await {
                        Ok(()) => None,
                        // The server delivers it again.
                        Err(_) => continue,
                    },
                };
                room.send(Received { message, redelivered, receipt });
            }
            Err(error) => {
                counters.errors.note("receiving", &error);
                drop(consumer);
                consumer = loop {
                    sleep(PAUSE).await;
                    match in_time(D::NAME, driver.consumer(&options)).await {
                        Ok(consumer) => break consumer,
                        Err(error) => counters.errors.note("subscribing", &error),
                    }
                };
            }
        }
    }
}

impl<D: Driver> Subscriber for DrivenSubscriber<D> {
    type Delivery = DrivenDelivery<D>;

    async fn recv(&mut self) -> Result<DrivenDelivery<D>, SubscribeError> {
        let received = self.closed.run_until_cancelled(self.prefetched.recv()).await.flatten();
        Ok(self.deliver(received.ok_or(SubscribeError::Closed)?))
    }

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<DrivenDelivery<D>>,
    ) -> Result<usize, SubscribeError> {
        let before = into.len();
        if max > 0 {
            into.push(self.recv().await?);
        }
        while into.len() - before < max
            && let Ok(received) = self.prefetched.try_recv()
        {
            into.push(self.deliver(received));
        }
        Ok(into.len() - before)
    }
}

/// A delivery from a [`Driven`] queue. After a nack, the server redelivers it when its own timeout expires.
pub struct DrivenDelivery<D: Driver> {
    received: Received<Option<D::Receipt>>,
    counters: Arc<Counters>,
    is_processed: bool,
}

impl<D: Driver> Delivery for DrivenDelivery<D> {
    fn message(&self) -> &Message {
        &self.received.message
    }

    fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.received.message)
    }

    fn attempt(&self) -> Option<u32> {
        None
    }

    fn redelivered(&self) -> bool {
        self.received.redelivered
    }

    async fn ack(mut self) -> Result<(), AckError> {
        self.is_processed = true;
        let Some(receipt) = self.received.receipt.take() else { return Ok(()) };
        D::ack(receipt).await.map_err(|error| AckError { backend: D::NAME, reason: error.to_string() })
    }

    async fn nack(self, _: Duration) -> Result<(), AckError> {
        Ok(())
    }
}

impl<D: Driver> Drop for DrivenDelivery<D> {
    fn drop(&mut self) {
        let counter = if self.is_processed { &self.counters.acked } else { &self.counters.nacked };
        counter.fetch_add(1, Relaxed);
    }
}

impl<D: Driver> fmt::Debug for DrivenSubscriber<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DrivenSubscriber").field(&D::NAME).finish()
    }
}

impl<D: Driver> fmt::Debug for DrivenDelivery<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DrivenDelivery").field(&self.received.message).finish()
    }
}
