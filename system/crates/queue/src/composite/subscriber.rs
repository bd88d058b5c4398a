//! Receiving from all children, each message once.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::DropGuard;

use super::delivery::{AckContext, CompositeDelivery};
use super::fingerprint::Fingerprint;
use super::merge::{Disposition, Merge};
use super::{ChildDelivery, Inner};
use crate::connections::boxed_task;
use crate::counters::Counters;
use crate::{Acknowledge, Delivery, Queue, QueueError, SubscribeError, SubscribeOptions, Subscriber};

/// The most messages taken from a child at once, before another subscriber of the group has its turn.
const BATCH: usize = 16;

/// The redelivery delay for a copy that exceeds the limit of kept copies. Without a delay it would displace the next
/// copy, in a loop, for as long as a consumer holds the message.
const COPY_REDELIVERY_DELAY: Duration = Duration::from_secs(1);

/// Receives from a [`Composite`](super::Composite). One task per child fetches messages, and resubscribes after a
/// failure until the subscriber is dropped.
pub struct CompositeSubscriber<Q: Queue> {
    /// Bounded by the prefetch, because each message here holds a permit.
    ready: mpsc::UnboundedReceiver<CompositeDelivery<ChildDelivery<Q>>>,
    counters: Arc<Counters>,
    _stop: DropGuard,
}

impl<Q: Queue> fmt::Debug for CompositeSubscriber<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompositeSubscriber").field("ready", &self.ready.len()).finish_non_exhaustive()
    }
}

impl<Q: Queue> CompositeSubscriber<Q> {
    /// Subscribes to all children, and retries in the background those that are down. Fails if all are down.
    pub(super) async fn open(inner: &Arc<Inner<Q>>, options: SubscribeOptions) -> Result<Self, QueueError> {
        let subscribing = inner.children.iter().map(|(_, queue)| {
            tokio::time::timeout(inner.settings.answer_timeout, queue.subscriber(options.clone()))
        });
        let mut subscribers = Vec::new();
        let mut failure = None;
        for result in futures_util::future::join_all(subscribing).await {
            match result {
                Ok(Ok(subscriber)) => subscribers.push(Some(subscriber)),
                // A retry cannot help.
                Ok(Err(error @ (QueueError::Setting { .. } | QueueError::Clash { .. }))) => {
                    return Err(error);
                }
                Ok(Err(error)) => {
                    failure = failure.or(Some(error));
                    subscribers.push(None);
                }
                Err(_) => subscribers.push(None),
            }
        }
        if subscribers.iter().all(Option::is_none) {
            return Err(
                failure.unwrap_or_else(|| inner.unreachable("no child accepted the subscription in time"))
            );
        }
        let (pass, ready) = mpsc::unbounded_channel();
        let stop = inner.stop.child_token();
        let permits = Arc::new(Semaphore::new(options.prefetch.min(Semaphore::MAX_PERMITS)));
        let merge = inner.merge(&options.group);
        for (child, subscriber) in subscribers.into_iter().enumerate() {
            let puller = Puller {
                inner: Arc::clone(inner),
                child,
                options: options.clone(),
                merge: Arc::clone(&merge),
                permits: Arc::clone(&permits),
                pass: pass.clone(),
            };
            let pulling = stop.clone().run_until_cancelled_owned(puller.pull(subscriber));
            inner.tasks.spawn(boxed_task(pulling.map(drop)));
        }
        Ok(Self { ready, counters: Arc::clone(&inner.common.counters), _stop: stop.drop_guard() })
    }

    fn hand_out(&self, delivery: &mut CompositeDelivery<ChildDelivery<Q>>) {
        self.counters.delivered.fetch_add(1, Relaxed);
        if delivery.attempt() > Some(1) {
            self.counters.redelivered.fetch_add(1, Relaxed);
        }
        delivery.handed_out();
    }
}

impl<Q: Queue> Subscriber for CompositeSubscriber<Q> {
    type Delivery = CompositeDelivery<ChildDelivery<Q>>;

    async fn recv(&mut self) -> Result<Self::Delivery, SubscribeError> {
        let mut delivery = self.ready.recv().await.ok_or(SubscribeError::Closed)?;
        self.hand_out(&mut delivery);
        Ok(delivery)
    }

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        let first = into.len();
        if self.ready.recv_many(into, max).await == 0 {
            return Err(SubscribeError::Closed);
        }
        for delivery in &mut into[first..] {
            self.hand_out(delivery);
        }
        Ok(into.len() - first)
    }
}

/// Fetches from one child for one subscriber.
struct Puller<Q: Queue> {
    inner: Arc<Inner<Q>>,
    child: usize,
    options: SubscribeOptions,
    merge: Arc<Merge<ChildDelivery<Q>>>,
    permits: Arc<Semaphore>,
    pass: mpsc::UnboundedSender<CompositeDelivery<ChildDelivery<Q>>>,
}

impl<Q: Queue> Puller<Q> {
    /// Runs until the child is closed. Cancelling drops what was fetched, which gives it back.
    async fn pull(self, mut subscriber: Option<Q::Subscriber>) {
        let (name, queue) = &self.inner.children[self.child];
        loop {
            let error = match subscriber.take() {
                Some(subscriber) => match self.pull_from(subscriber).await {
                    SubscribeError::Closed => return,
                    error => error.to_string(),
                },
                None => match queue.subscriber(self.options.clone()).await {
                    Ok(again) => {
                        subscriber = Some(again);
                        continue;
                    }
                    Err(QueueError::Closed(_)) => return,
                    Err(error) => error.to_string(),
                },
            };
            tracing::warn!(child = name, error, "cannot receive from a child; retrying");
            tokio::time::sleep(self.inner.settings.retry_after).await;
        }
    }

    async fn pull_from(&self, mut subscriber: Q::Subscriber) -> SubscribeError {
        let mut taken = Vec::new();
        loop {
            if let Err(error) = subscriber.recv_batch(BATCH, &mut taken).await {
                return error;
            }
            for delivery in taken.drain(..) {
                self.classify(delivery).await;
            }
            tokio::task::yield_now().await;
        }
    }

    async fn classify(&self, delivery: ChildDelivery<Q>) {
        let message = delivery.message();
        if let Some(watcher) = self.inner.common.watcher.get() {
            watcher.delivered(&message.id, self.child);
        }
        let Some(id) = self.merge.fingerprint(message) else {
            // Another client published this directly to the child, so it has no copies.
            self.take_permit().await;
            let attempt = delivery.attempt().unwrap_or(1);
            let _ = self.pass.send(self.delivery(delivery, None, attempt));
            return;
        };
        // A copy of a held message needs no permit, and must not wait for one.
        let disposition = match self.merge.classify(id, self.child, delivery) {
            Disposition::Wanted(delivery) => {
                self.take_permit().await;
                let first = delivery.attempt().unwrap_or(1);
                // If the subscriber is gone, the send fails. Drop that delivery outside the merge's lock, because its
                // destructor takes the lock.
                let mut unsent = None;
                let disposition =
                    self.merge.classify_or_pass(id, self.child, delivery, first, |delivery, attempt| {
                        unsent = self.pass.send(self.delivery(delivery, Some(id), attempt)).err();
                    });
                drop(unsent);
                if !matches!(disposition, Disposition::Passed) {
                    self.permits.add_permits(1);
                }
                disposition
            }
            other => other,
        };
        match disposition {
            Disposition::Passed | Disposition::Wanted(_) => {}
            Disposition::Kept(displaced) => {
                self.inner.common.counters.deduplicated.fetch_add(1, Relaxed);
                if let Some(copy) = displaced
                    && let Err(error) = copy.nack(COPY_REDELIVERY_DELAY).await
                {
                    tracing::debug!(%error, "cannot nack a copy; the child will redeliver it later");
                }
            }
            Disposition::Late(copy) => {
                self.inner.common.counters.deduplicated.fetch_add(1, Relaxed);
                if let Err(error) = copy.ack().await {
                    tracing::debug!(%error, "cannot acknowledge a late copy; the child will redeliver it");
                }
            }
        }
    }

    async fn take_permit(&self) {
        self.permits.acquire().await.expect("the semaphore of the prefetch is never closed").forget();
    }

    fn delivery(
        &self,
        delivery: ChildDelivery<Q>,
        id: Option<Fingerprint>,
        attempt: u32,
    ) -> CompositeDelivery<ChildDelivery<Q>> {
        let context = AckContext {
            merge: Arc::clone(&self.merge),
            permits: Arc::clone(&self.permits),
            counters: Arc::clone(&self.inner.common.counters),
            on_receive: self.options.acknowledge == Acknowledge::OnReceive,
        };
        CompositeDelivery::new(delivery, id, attempt, context)
    }
}
