//! One set of async traits for message queues, and backends that implement it.
//!
//! This crate is internal, and any release may change it. Users get a part of it as `queuebench::queue` and
//! `queuebench_system::queue`, with every public member of those traits and types. So what only the built-in backends can
//! do stands beside them: in [`built_in`], [`places`], [`BuiltInAbilities`] and [`ErrorDetails`].
//!
//! The in-memory queue and the composite of several queues are always built. The Cargo features `nats`, `kafka`,
//! `rabbitmq`, `redis` and `postgres` each add a backend; none is on by default. [`QueueConfig`] opens any of them.
//!
//! A [`Queue`] creates [`Publisher`]s and [`Subscriber`]s. Publishing has two steps. First the client accepts the
//! message, and [`Publisher::publish`] returns. Later the client reports the message's [`Outcome`] to a [`Completions`]
//! sink under the caller's [`Token`], on the thread that received the response. [`producer::Producer`] turns that
//! callback into one future per message. Neither form allocates per message or boxes a future.
//!
//! Delivery is at least once unless a backend's [`Promise`] says otherwise: the backend redelivers a [`Delivery`] that
//! is not acknowledged.
//!
//! ```
//! use queuebench_queue::message::Message;
//! use queuebench_queue::*;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let queue = QueueConfig::Memory(MemoryConfig::default()).open().await?;
//! let options = SubscribeOptions { group: "workers".into(), prefetch: 16, acknowledge: Acknowledge::Explicit };
//! let mut subscriber = queue.subscriber(options).await?;
//!
//! let producer = Producer::open(&queue, 16).await?;
//! assert_eq!(producer.publish(Message::new("hello")).await?.await, Outcome::Acknowledged);
//!
//! let delivery = subscriber.recv().await?;
//! assert_eq!(delivery.message().payload, "hello");
//! delivery.ack().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The shortest way to a backend of your own is a [`driver::Driver`].
//!
//! The table shows the cost to publish and receive one item in memory, without a server, on one core of a small virtual
//! machine (`cargo bench --bench queue_memory`):
//!
//! | One 152-byte item | ns |
//! |---|---|
//! | raw channels (kanal, crossfire, crossbeam) | 68, 58, 61 |
//! | [`Memory`]'s own calls, acknowledged when received | 37 |
//! | the same, acknowledged by the consumer | 41 |
//! | a [`Message`] with a key through the traits of an [`AnyQueue`], acknowledged by the consumer | 400 to 470 |

use std::any::Any;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// Lists the client of every backend that has a server. A new backend needs one line here.
macro_rules! with_clients {
    ($then:ident) => {
        $then! {
            #[cfg(feature = "nats")] Nats(crate::nats::Nats),
            #[cfg(feature = "kafka")] Kafka(crate::kafka::Kafka),
            #[cfg(feature = "redis")] Redis(crate::redis::Redis),
            #[cfg(feature = "postgres")] Postgres(crate::postgres::Postgres),
            #[cfg(feature = "rabbitmq")] Rabbitmq(crate::rabbitmq::Rabbitmq),
        }
    };
}

mod abilities;
#[allow(missing_docs, reason = "internal")]
pub mod address;
pub mod any;
mod bound;
#[allow(
    dead_code,
    unused_variables,
    unused_mut,
    reason = "each backend uses its part, and a build may have none"
)]
pub mod built_in;
pub mod client;
mod client_errors;
pub mod composite;
mod config;
#[cfg(feature = "conformance")]
pub mod conformance;
mod connections;
#[allow(missing_docs, reason = "internal")]
mod count;
mod counters;
#[cfg(feature = "wire")]
#[allow(dead_code, reason = "each backend uses its part")]
mod delivery;
pub mod driver;
mod error;
pub mod fields;
#[allow(missing_docs, reason = "internal")]
#[allow(
    dead_code,
    unused_variables,
    unused_mut,
    reason = "each backend uses its part, and a build may have none"
)]
pub mod guest;
#[cfg(feature = "kafka")]
pub mod kafka;
pub mod memory;
pub mod message;
#[allow(missing_docs, reason = "internal")]
pub mod names;
#[cfg(feature = "nats")]
pub mod nats;
mod outbox;
mod outcome;
pub mod places;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod producer;
#[cfg(feature = "rabbitmq")]
pub mod rabbitmq;
#[cfg(feature = "redis")]
pub mod redis;
mod secret;
#[allow(missing_docs, reason = "internal")]
#[allow(dead_code, unused_variables, reason = "each backend uses its part, and a build may have none")]
pub mod service;
mod slot_pool;
mod statistics;
#[cfg(feature = "wire")]
#[allow(dead_code, reason = "each backend uses its part")]
mod wire;

pub use abilities::{Abilities, BuiltInAbilities, Footprint, Limit};
pub use any::{AnyQueue, SingleQueue};
pub use bound::{Amount, Bound, Holder};
pub use client::{Client, ClientKind, Credentials};
pub use client_errors::{ClientErrors, ErrorDetails};
pub use composite::{Composite, CompositeConfig};
pub use config::QueueConfig;
pub use count::Count;
pub use driver::Options;
pub use error::{AckError, DepthError, Oversize, PublishError, QueueError, SubscribeError, with_causes};
pub use memory::{Memory, MemoryConfig};
pub use outbox::OutboxPublisher;
pub use outcome::{Outcome, RejectReason, Submitted, Token, UnknownReason};
pub use producer::{Acknowledgement, Producer};
pub use statistics::{Assignment, Depth, Statistics, Storage};

use crate::message::Message;

/// Boxes a future off the measured path. Without the box, every crate that awaits it compiles its whole body again,
/// with the tasks that it spawns.
fn compiled_here<'a, T>(
    future: impl Future<Output = T> + Send + 'a,
) -> futures_util::future::BoxFuture<'a, T> {
    Box::pin(future)
}

/// One queue (a stream, a topic, a buffer) of one backend, with its settings applied and verified.
pub trait Queue: Send + Sync + 'static {
    /// The sending side.
    type Publisher: Publisher;
    /// The receiving side.
    type Subscriber: Subscriber;

    /// The backend's name, such as `memory`, `nats`, `kafka` or `composite`.
    fn backend(&self) -> &'static str;

    /// What this queue, as configured, promises about delivery and order.
    fn promise(&self) -> Promise;

    /// Whether a message's headers reach its consumers. A [`Composite`] needs that to tell two equal messages apart.
    fn carries_headers(&self) -> bool {
        false
    }

    /// A new publisher whose outcomes go to `completions`. Background work (connection, acknowledgement
    /// reader) runs on the tokio runtime this is called on, or on the backend's own threads.
    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<Self::Publisher, QueueError>> + Send;

    /// A new subscriber. Subscribers of one group share the messages; every group gets them all.
    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<Self::Subscriber, QueueError>> + Send;

    /// Messages waiting and messages delivered but not yet acknowledged, as the backend itself counts them.
    fn depth(&self) -> impl Future<Output = Result<Depth, QueueError>> + Send;

    /// Like [`depth`](Self::depth), but the error's type tells whether the server answered that the queue does not
    /// exist. The default recognises [`QueueError::gone`].
    fn depth_or_gone(&self) -> impl Future<Output = Result<Depth, DepthError>> + Send {
        async { self.depth().await.map_err(DepthError::decode) }
    }

    /// Keeps messages for a group that subscribes later. Only a backend that routes each message to the groups that
    /// exist at that moment needs to act.
    fn declare_group(&self, _group: &str) -> impl Future<Output = Result<(), QueueError>> + Send {
        async { Ok(()) }
    }

    /// The disk space that the queue uses on the server, if the backend reports it.
    fn storage(&self) -> impl Future<Output = Result<Option<Storage>, QueueError>> + Send {
        async { Ok(None) }
    }

    /// What can limit this client while its server idles, such as a pool of connections. If one of these explains why a
    /// load fell behind, the report names it and does not blame the server.
    fn bounds(&self) -> Vec<Bound> {
        Vec::new()
    }

    /// How each group with members in this process divides the partitions, as those members know it. A run begins its load
    /// when all are balanced, and reports consumers without a partition. Empty if consumers own no partitions.
    fn assignments(&self) -> Vec<Assignment> {
        Vec::new()
    }

    /// Asks each server how it has divided the partitions among the members of `group`, in all processes. A run begins its
    /// load when they are balanced. Empty if consumers own no partitions, or the server does not tell.
    fn assignments_at_server(&self, _group: &str) -> impl Future<Output = Vec<Assignment>> + Send {
        async { Vec::new() }
    }

    /// Counters of this client since it was opened; for a composite also each child's.
    fn statistics(&self) -> Statistics;

    /// The errors that this client went on after, since it was opened.
    fn client_errors(&self) -> ClientErrors {
        ClientErrors::default()
    }

    /// The server's version and the settings that decide durability and limits, as evidence for a report. The values
    /// come from the server, not from our configuration.
    fn effective_settings(&self)
    -> impl Future<Output = Result<BTreeMap<String, String>, QueueError>> + Send;

    /// Stops accepting messages at once. Then waits up to `deadline` for every accepted message to get an outcome and
    /// every delivery an ack or nack, and disconnects. Idempotent.
    ///
    /// # Errors
    /// [`QueueError::CloseDeadline`] if messages were still outstanding at the deadline. The queue is closed anyway.
    fn close(&self, deadline: Duration) -> impl Future<Output = Result<(), QueueError>> + Send;

    /// Deletes what opening this queue created on the server (stream, topic). Data that was there before
    /// is left alone.
    fn remove(&self) -> impl Future<Output = Result<(), QueueError>> + Send;
}

/// The sending side. A clone shares the connection and the completions sink.
pub trait Publisher: Clone + Send + Sync + 'static {
    /// Passes one message to the client. Returns [`Submitted::Acknowledged`] if the message is acknowledged at once;
    /// the sink is then not called. Otherwise returns [`Submitted::Pending`], and the sink is called exactly once with
    /// `token`. Waits only for space in the client's own bounded buffer.
    fn publish(
        &self,
        message: Message,
        token: Token,
    ) -> impl Future<Output = Result<Submitted, PublishError>> + Send;

    /// Tells whether a message is too large, without sending or counting it. The pipeline learns from it by how much to
    /// shorten a dead letter. A server may still refuse a message that passes.
    ///
    /// # Errors
    /// The queue is known not to take a message of this size.
    fn check_size(&self, _message: &Message) -> Result<(), Oversize> {
        Ok(())
    }

    /// As [`publish`](Self::publish), but a queue in this process may let its consumers sleep until
    /// [`wake_consumers`](Self::wake_consumers), since a wake-up costs many times what a message does. It must wake them
    /// before it waits for room. A queue with a server keeps the default, of this method and of the next three.
    #[inline]
    fn publish_quietly(
        &self,
        message: Message,
        token: Token,
    ) -> impl Future<Output = Result<Submitted, PublishError>> + Send {
        self.publish(message, token)
    }

    /// Whether this publisher implements [`store_group`](Self::store_group).
    fn stores_groups(&self) -> bool {
        false
    }

    /// Stores several messages at once, in order and without waking consumers, until one would have to wait or be refused.
    /// Returns how many it stored, which are acknowledged. It may drop the first one that it does not store: the caller
    /// publishes that one again.
    fn store_group(&self, _group: impl Iterator<Item = Message>) -> usize {
        0
    }

    /// Wakes consumers for the messages of [`publish_quietly`](Self::publish_quietly) and
    /// [`store_group`](Self::store_group). Their caller calls it before it waits for anything else.
    fn wake_consumers(&self) {}

    /// Publishes messages from the front of `batch`, in order, until the client refuses one. The rest stay in `batch`.
    /// Each message succeeds or fails on its own, and the sink gets every outcome, even one that is known at once.
    /// Returns the number accepted, which is at least one unless `batch` is empty. Dropping the future loses no message
    /// that was not accepted.
    ///
    /// # Errors
    /// The client refused the first message, which stays in `batch`. If it refuses a later message, the call succeeds;
    /// the error comes when that message is the first.
    fn publish_batch(
        &self,
        batch: &mut std::collections::VecDeque<(Message, Token)>,
    ) -> impl Future<Output = Result<usize, PublishError>> + Send;

    /// Waits up to `deadline` until every message accepted so far has an outcome. Returns how many have none.
    fn flush(&self, deadline: Duration) -> impl Future<Output = usize> + Send;
}

/// The receiving side. It has a single owner.
pub trait Subscriber: Send + 'static {
    /// The type of a received message.
    type Delivery: Delivery;

    /// Waits for the next message. The default implementation receives a batch of one and allocates a `Vec` per
    /// message. Override it if your consumers take one message at a time.
    ///
    /// # Errors
    /// [`SubscribeError::Closed`] when the queue was closed and nothing is left.
    fn recv(&mut self) -> impl Future<Output = Result<Self::Delivery, SubscribeError>> + Send {
        async {
            let mut one = Vec::with_capacity(1);
            self.recv_batch(1, &mut one).await?;
            Ok(one.pop().expect("a batch of one holds one"))
        }
    }

    /// Waits for one message, then also takes those that have already arrived, up to `max` in total, and appends them
    /// to `into`. Cancel-safe: a message is either appended or still in the queue.
    fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> impl Future<Output = Result<usize, SubscribeError>> + Send;
}

/// A message delivered to a consumer. If it is dropped without an ack or nack, the backend redelivers it as soon as it
/// can (memory: at once; NATS: after the ack wait; Kafka: after a rebalance or restart).
pub trait Delivery: Send + 'static {
    /// The delivered message.
    fn message(&self) -> &Message;

    /// Takes the message out, for instance to pass it to a worker. The delivery still needs an ack or nack.
    fn take_message(&mut self) -> Message;

    /// The delivery count of this message, from 1, if the backend knows it.
    fn attempt(&self) -> Option<u32>;

    /// Whether the message was, or may have been, delivered before. A redelivered message may arrive after later
    /// messages of its key without breaking the order promise.
    fn redelivered(&self) -> bool {
        self.attempt().is_some_and(|attempt| attempt > 1)
    }

    /// The message's position, if the backend is a log.
    fn position(&self) -> Option<Position> {
        None
    }

    /// Where an operator finds the message, in its server's terms. The pipeline puts it into a header of the message's
    /// dead letter. The default gives the [`position`](Self::position).
    fn origin(&self) -> Option<String> {
        self.position().map(|Position { partition, offset }| format!("partition {partition} offset {offset}"))
    }

    /// The message's partition, if the backend has several that can fail separately. A run then notices a fault that stops
    /// only some of them.
    fn partition(&self) -> Option<u32> {
        None
    }

    /// Marks the message as processed, so that the backend does not redeliver it.
    fn ack(self) -> impl Future<Output = Result<(), AckError>> + Send;

    /// Acknowledges all `deliveries` in order, and leaves the list empty. Returns how many acknowledgements failed. For
    /// some backends this costs less than an [`ack`](Self::ack) for each. If the call is cancelled, clear the list: it
    /// may still hold deliveries, acknowledged or not.
    fn ack_all(deliveries: &mut Vec<Self>) -> impl Future<Output = usize> + Send
    where
        Self: Sized,
    {
        async {
            let mut failed = 0;
            for delivery in deliveries.drain(..) {
                if delivery.ack().await.is_err() {
                    failed += 1;
                }
            }
            failed
        }
    }

    /// Asks the backend to redeliver the message, after `delay` if the backend supports delays.
    fn nack(self, delay: Duration) -> impl Future<Output = Result<(), AckError>> + Send;

    /// Asks for another attempt at a job that failed, after `backoff`. The default is [`nack`](Self::nack). Override it if
    /// your nack keeps the message inside the client, so that a retry passes through the server.
    fn retry_after(self, backoff: Duration) -> impl Future<Output = Result<(), AckError>> + Send
    where
        Self: Sized,
    {
        self.nack(backoff)
    }
}

/// A position in a log. Every reader must find the same message at the same position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The partition, from 0. A log without partitions uses 0.
    pub partition: u32,
    /// Rises with each message of the partition, possibly with gaps.
    pub offset: u64,
}

/// Receives the outcomes of published messages, on the thread that learns them. Must not block.
pub trait Completions: Any + Send + Sync {
    /// Called exactly once for every token that was [`Submitted::Pending`].
    fn complete(&self, token: Token, outcome: Outcome);

    /// Call this in place of [`complete`](Self::complete) if you know the message's
    /// [partition](Delivery::partition).
    fn complete_in(&self, token: Token, outcome: Outcome, _partition: Option<u32>) {
        self.complete(token, outcome);
    }

    /// Call this in place of [`complete`](Self::complete) if your queue writes to several others, of which one refused the
    /// message as too large while others may have it. The outcome is unknown, but the pipeline counts no failure of the queue.
    fn complete_too_large_for_some(&self, token: Token) {
        self.complete(token, Outcome::Unknown(UnknownReason::Partial));
    }

    /// Takes the outcomes that one response of the server brought. An implementation must exhaust `outcomes`.
    fn complete_all(&self, outcomes: &mut dyn Iterator<Item = (Token, Outcome)>) {
        for (token, outcome) in outcomes {
            self.complete(token, outcome);
        }
    }
}

/// Ignores all outcomes.
impl Completions for () {
    fn complete(&self, _: Token, _: Outcome) {}
}

/// The options of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribeOptions {
    /// Subscribers of the same group share the messages.
    pub group: String,
    /// The most messages that this subscriber holds unacknowledged (delivered or prefetched).
    pub prefetch: usize,
    /// When a message counts as processed.
    pub acknowledge: Acknowledge,
}

/// When a delivered message counts as processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledge {
    /// When the consumer acknowledges it: at least once.
    Explicit,
    /// When it is delivered: at most once, and cheaper.
    OnReceive,
}

/// What an acknowledgement survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Nothing: the message lives in the memory of this process.
    Volatile,
    /// A crash of the server process: the message is in the operating system's page cache.
    ProcessCrash,
    /// The loss of power: the message was flushed to the disk before it was acknowledged.
    PowerLoss,
    /// The loss of any one node and its disk: another node had the message before it was acknowledged. This says
    /// nothing about flushing, so the class does not include [`PowerLoss`](Self::PowerLoss).
    NodeLoss,
}

/// The guarantees of a queue as configured. A broken promise is a violation; anything else is only measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Promise {
    /// How often an acknowledged message arrives.
    pub delivery: DeliveryPromise,
    /// Whether messages of one producer and key arrive at a group's only consumer in the order in which
    /// they were sent. One that is [redelivered](Delivery::redelivered) may come later.
    pub ordered_per_key: bool,
    /// Whether that also holds for what each of several consumers of a group receives.
    pub ordered_among_consumers: bool,
    /// What the acknowledgement survives.
    pub durability: Durability,
}

/// How often an acknowledged message arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeliveryPromise {
    /// Once or never.
    AtMostOnce,
    /// Once or more.
    AtLeastOnce,
    /// Once.
    ExactlyOnce,
}
