//! Receiving through a driver. A task fills a bounded channel, which makes the subscriber's calls cancel-safe.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::panics::{as_error, caught};
use super::{Driven, Driver, DriverResult, Received, in_time};
use crate::client_errors::ErrorLog;
use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Acknowledge, Delivery, SubscribeError, SubscribeOptions, Subscriber};

/// The delay between reconnect attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a subscriber that leaves may take to return its messages.
const LEAVING: Duration = Duration::from_secs(1);

/// The subscriber of a [`Driven`] queue.
pub struct DrivenSubscriber<D: Driver> {
    prefetched: mpsc::Receiver<Received<Option<D::Receipt>>>,
    counters: Arc<Counters>,
    closed: CancellationToken,
    /// Stops the task, and gives it the prefetched messages to return.
    leaving: Option<oneshot::Sender<Vec<D::Receipt>>>,
}

impl<D: Driver> DrivenSubscriber<D> {
    pub(super) fn start(queue: &Driven<D>, consumer: D::Consumer, options: SubscribeOptions) -> Self {
        let Driven { driver, connections } = queue;
        let (into, prefetched) = mpsc::channel(options.prefetch.clamp(1, super::MAX_IN_FLIGHT));
        let (leaving, mut left) = oneshot::channel();
        let driver = Arc::clone(driver);
        let stop = connections.stop.clone();
        let counters = Arc::clone(&connections.counters);
        connections.spawn(async move {
            let mut consumer = Some(consumer);
            let prefetched = tokio::select! {
                biased;
                prefetched = &mut left => prefetched.ok(),
                () = stop.cancelled() => None,
                () = receive(driver, &mut consumer, options, into, &counters.errors) => left.try_recv().ok(),
            };
            leave::<D>(consumer, prefetched.unwrap_or_default(), &counters.errors).await;
        });
        Self {
            prefetched,
            counters: Arc::clone(&connections.counters),
            closed: connections.closed.clone(),
            leaving: Some(leaving),
        }
    }

    fn deliver(&self, received: Received<Option<D::Receipt>>) -> DrivenDelivery<D> {
        self.counters.delivered.fetch_add(1, Relaxed);
        self.counters.redelivered.fetch_add(received.redelivered.into(), Relaxed);
        DrivenDelivery { received, counters: Arc::clone(&self.counters), is_processed: false }
    }
}

impl<D: Driver> Drop for DrivenSubscriber<D> {
    fn drop(&mut self) {
        let mut receipts = Vec::new();
        while let Ok(received) = self.prefetched.try_recv() {
            if let Some(receipt) = received.receipt {
                receipts.push(receipt);
            }
        }
        if let Some(leaving) = self.leaving.take() {
            drop(leaving.send(receipts));
        }
    }
}

/// Ends a consumer, and returns to the server the messages of `receipts` and those that the library has buffered.
async fn leave<D: Driver>(consumer: Option<D::Consumer>, mut receipts: Vec<D::Receipt>, log: &ErrorLog) {
    if let Some(consumer) = consumer
        && let Ok(buffered) = caught("leave", log, async { D::leave(consumer) }).await
    {
        receipts.extend(buffered);
    }
    // What cannot be returned comes again after the server's own timeout.
    drop(timeout(LEAVING, give_back::<D>(receipts, log)).await);
}

async fn give_back<D: Driver>(receipts: Vec<D::Receipt>, log: &ErrorLog) -> DriverResult<()> {
    for receipt in receipts {
        nack::<D>(receipt, Duration::ZERO, log).await?;
    }
    Ok(())
}

async fn ack<D: Driver>(receipt: D::Receipt, log: &ErrorLog) -> DriverResult<()> {
    let acknowledged = as_error("ack", log, async { D::ack(receipt).await }).await;
    match &acknowledged {
        Ok(()) => log.note_sent_ack(),
        Err(error) => log.note_failed_ack(error),
    }
    acknowledged
}

async fn nack<D: Driver>(receipt: D::Receipt, delay: Duration, log: &ErrorLog) -> DriverResult<()> {
    as_error("nack", log, async { D::nack(receipt, delay).await }).await
}

/// Fills the channel `into` until the subscriber is gone. `consumer` is `None` while it is opened again after an error.
async fn receive<D: Driver>(
    driver: Arc<D>,
    consumer: &mut Option<D::Consumer>,
    options: SubscribeOptions,
    into: mpsc::Sender<Received<Option<D::Receipt>>>,
    log: &ErrorLog,
) {
    while let Ok(room) = into.reserve().await
        && let Some(connected) = consumer
    {
        match as_error("receive", log, async { D::receive(connected).await }).await {
            Ok(Received { message, redelivered, receipt }) => {
                let receipt = match options.acknowledge {
                    Acknowledge::Explicit => Some(receipt),
                    Acknowledge::OnReceive => match ack::<D>(receipt, log).await {
                        Ok(()) => None,
                        // The server delivers it again.
                        Err(_) => continue,
                    },
                };
                room.send(Received { message, redelivered, receipt });
            }
            Err(error) => {
                log.note("receiving", &error);
                log.note_consumer_restart();
                // Close the broken connection before the pause.
                *consumer = None;
                *consumer = Some(subscribe_again(&*driver, &options, log).await);
            }
        }
    }
}

async fn subscribe_again<D: Driver>(driver: &D, options: &SubscribeOptions, log: &ErrorLog) -> D::Consumer {
    loop {
        sleep(PAUSE).await;
        let opening = as_error("consumer", log, async { Box::pin(driver.consumer(options)).await });
        match in_time(D::NAME, opening).await {
            Ok(consumer) => return consumer,
            Err(error) => log.note("subscribing", &error),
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

/// A delivery from a [`Driven`] queue.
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

    fn partition(&self) -> Option<u32> {
        self.received.receipt.as_ref().and_then(D::partition)
    }

    async fn ack(mut self) -> Result<(), AckError> {
        self.is_processed = true;
        let Some(receipt) = self.received.receipt.take() else { return Ok(()) };
        ack::<D>(receipt, &self.counters.errors)
            .await
            .map_err(|error| AckError { backend: D::NAME, reason: error.to_string() })
    }

    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        let Some(receipt) = self.received.receipt.take() else { return Ok(()) };
        nack::<D>(receipt, delay, &self.counters.errors)
            .await
            .map_err(|error| AckError { backend: D::NAME, reason: error.to_string() })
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
