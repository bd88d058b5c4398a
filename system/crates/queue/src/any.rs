//! One queue type for all backends, selected by the settings at run time.
//!
//! [`AnyQueue`] and its publisher, subscriber and delivery are enums over this crate's backends. The dispatch adds no
//! boxed future and no allocation per message. [`SingleQueue`] covers every backend except the composite, and is the
//! type of a composite's children.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::{
    AckError, Completions, Composite, Delivery, Depth, DepthError, Memory, Promise, PublishError, Publisher,
    Queue, QueueError, Statistics, Storage, Submitted, SubscribeError, SubscribeOptions, Subscriber, Token,
};
use crate::message::Message;

type PublisherOf<Q> = <Q as Queue>::Publisher;
type SubscriberOf<Q> = <Q as Queue>::Subscriber;
type DeliveryOf<Q> = <SubscriberOf<Q> as Subscriber>::Delivery;

/// Defines four enums with the same variants and implements the queue traits for them. Attributes after the names apply
/// to all four.
macro_rules! family {
    (
        $(#[$about:meta])*
        $queue:ident, $publisher:ident, $subscriber:ident, $delivery:ident $(#[$each:meta])* {
            $($(#[cfg($gate:meta)])? $variant:ident($inner:ty)),+ $(,)?
        }
    ) => {
        $(#[$about])*
        #[derive(Debug)]
        #[expect(missing_docs, reason = "a variant is named after what it holds")]
        $(#[$each])*
        pub enum $queue {
            $($(#[cfg($gate)])? $variant($inner)),+
        }

        #[doc = concat!("The publisher of a [`", stringify!($queue), "`].")]
        #[derive(Clone)]
        #[expect(missing_docs, reason = "a variant is named after what it holds")]
        $(#[$each])*
        pub enum $publisher {
            $($(#[cfg($gate)])? $variant(PublisherOf<$inner>)),+
        }

        #[doc = concat!("The subscriber of a [`", stringify!($queue), "`], beside a buffer that batches pass through.")]
        #[expect(missing_docs, reason = "a variant is named after what it holds")]
        #[expect(clippy::large_enum_variant, reason = "one of a consumer's life, never moved on the measured path")]
        $(#[$each])*
        pub enum $subscriber {
            $($(#[cfg($gate)])? $variant(SubscriberOf<$inner>, Vec<DeliveryOf<$inner>>)),+
        }

        #[doc = concat!("A message delivered by a [`", stringify!($queue), "`].")]
        #[expect(missing_docs, reason = "a variant is named after what it holds")]
        $(#[$each])*
        pub enum $delivery {
            $($(#[cfg($gate)])? $variant(DeliveryOf<$inner>)),+
        }

        family!(@debug $publisher { $($(#[cfg($gate)])? $variant),+ });
        family!(@debug $subscriber { $($(#[cfg($gate)])? $variant),+ });
        family!(@debug $delivery { $($(#[cfg($gate)])? $variant),+ });

        $(
            $(#[cfg($gate)])?
            impl From<$inner> for $queue {
                fn from(queue: $inner) -> Self {
                    Self::$variant(queue)
                }
            }
        )+

        impl Queue for $queue {
            type Publisher = $publisher;
            type Subscriber = $subscriber;

            fn backend(&self) -> &'static str {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.backend()),+ }
            }

            fn carries_headers(&self) -> bool {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.carries_headers()),+ }
            }

            fn promise(&self) -> Promise {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.promise()),+ }
            }

            async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<$publisher, QueueError> {
                match self {
                    $($(#[cfg($gate)])? Self::$variant(inner) => {
                        inner.publisher(completions).await.map($publisher::$variant)
                    }),+
                }
            }

            async fn subscriber(&self, options: SubscribeOptions) -> Result<$subscriber, QueueError> {
                match self {
                    $($(#[cfg($gate)])? Self::$variant(inner) => {
                        let inner = inner.subscriber(options).await?;
                        Ok($subscriber::$variant(inner, Vec::new()))
                    }),+
                }
            }

            async fn depth(&self) -> Result<Depth, QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.depth().await),+ }
            }

            async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.depth_or_gone().await),+ }
            }

            async fn declare_group(&self, group: &str) -> Result<(), QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.declare_group(group).await),+ }
            }

            async fn storage(&self) -> Result<Option<Storage>, QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.storage().await),+ }
            }

            async fn assignments_at_server(&self, group: &str) -> Vec<crate::Assignment> {
                match self {
                    $($(#[cfg($gate)])? Self::$variant(inner) => inner.assignments_at_server(group).await),+
                }
            }

            fn bounds(&self) -> Vec<crate::Bound> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.bounds()),+ }
            }

            fn client_errors(&self) -> crate::ClientErrors {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.client_errors()),+ }
            }

            fn statistics(&self) -> Statistics {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.statistics()),+ }
            }

            async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.effective_settings().await),+ }
            }

            async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.close(deadline).await),+ }
            }

            async fn remove(&self) -> Result<(), QueueError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.remove().await),+ }
            }
        }

        impl Publisher for $publisher {
            #[inline]
            #[allow(clippy::manual_async_fn, reason = "an `async fn` copies its arguments once more")]
            fn publish(&self, message: Message, token: Token) -> impl Future<Output = Result<Submitted, PublishError>> + Send {
                async move {
                    match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.publish(message, token).await),+ }
                }
            }

            fn check_size(&self, message: &Message) -> Result<(), crate::Oversize> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.check_size(message)),+ }
            }

            async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.publish_batch(batch).await),+ }
            }

            async fn flush(&self, deadline: Duration) -> usize {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.flush(deadline).await),+ }
            }
        }

        impl Subscriber for $subscriber {
            type Delivery = $delivery;

            #[inline]
            async fn recv(&mut self) -> Result<$delivery, SubscribeError> {
                match self {
                    $($(#[cfg($gate)])? Self::$variant(inner, taken) => {
                        // Two returns, because joining the branches in a variable copies the delivery several times.
                        if !taken.is_empty() {
                            return Ok($delivery::$variant(taken.remove(0)));
                        }
                        inner.recv().await.map($delivery::$variant)
                    }),+
                }
            }

            async fn recv_batch(
                &mut self,
                max: usize,
                into: &mut Vec<$delivery>,
            ) -> Result<usize, SubscribeError> {
                match self {
                    $($(#[cfg($gate)])? Self::$variant(inner, taken) => {
                        // The buffer still holds messages if an earlier call was cancelled or failed after receiving
                        // them.
                        if taken.is_empty() {
                            inner.recv_batch(max, taken).await?;
                        }
                        let count = taken.len().min(max);
                        into.extend(taken.drain(..count).map($delivery::$variant));
                        Ok(count)
                    }),+
                }
            }
        }

        impl Delivery for $delivery {
            #[inline]
            fn message(&self) -> &Message {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.message()),+ }
            }

            fn take_message(&mut self) -> Message {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.take_message()),+ }
            }

            fn attempt(&self) -> Option<u32> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.attempt()),+ }
            }

            #[inline]
            fn redelivered(&self) -> bool {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.redelivered()),+ }
            }

            fn position(&self) -> Option<crate::Position> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.position()),+ }
            }

            fn origin(&self) -> Option<String> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.origin()),+ }
            }

            fn partition(&self) -> Option<u32> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.partition()),+ }
            }

            #[inline]
            #[allow(clippy::manual_async_fn, reason = "an `async fn` copies its arguments once more")]
            fn ack(self) -> impl Future<Output = Result<(), AckError>> + Send {
                async move { match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.ack().await),+ } }
            }

            async fn nack(self, delay: Duration) -> Result<(), AckError> {
                match self { $($(#[cfg($gate)])? Self::$variant(inner) => inner.nack(delay).await),+ }
            }
        }
    };
    (@debug $name:ident { $($(#[cfg($gate:meta)])? $variant:ident),+ }) => {
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let variant = match self { $($(#[cfg($gate)])? Self::$variant(..) => stringify!($variant)),+ };
                f.debug_tuple(stringify!($name)).field(&variant).finish()
            }
        }
    };
}

macro_rules! single {
    ($($clients:tt)+) => {
        family! {
            /// A queue of one backend.
            SingleQueue, SinglePublisher, SingleSubscriber, SingleDelivery #[non_exhaustive] {
                Memory(Memory<Message>),
                $($clients)+
            }
        }
    };
}

with_clients!(single);

family! {
    /// A queue of one backend, or a composite of several.
    AnyQueue, AnyPublisher, AnySubscriber, AnyDelivery {
        Single(SingleQueue),
        Composite(Composite<SingleQueue>),
    }
}

impl AnyQueue {
    /// Ties this client to the topic or stream that has the name now, on Kafka and NATS. If the server later has another one
    /// of that name, [`Queue::depth_or_gone`] says that the queue is gone. Call it before the queue has subscribers.
    pub async fn pin_identity(&self) -> Result<(), QueueError> {
        #[cfg(feature = "kafka")]
        if let Self::Single(SingleQueue::Kafka(kafka)) = self {
            return kafka.pin_identity().await;
        }
        #[cfg(feature = "nats")]
        if let Self::Single(SingleQueue::Nats(nats)) = self {
            return nats.pin_identity().await;
        }
        Ok(())
    }
}
