//! RabbitMQ over AMQP 0-9-1: quorum queues, classic queues or streams, with confirms and manual acknowledgements.
//!
//! Publishers send to a fanout exchange. What is bound to it depends on the [`RabbitmqKind`]:
//!
//! | kind | at the server | a confirm means | an acknowledgement survives |
//! |---|---|---|---|
//! | `quorum` | a quorum queue for each group | a majority of the replicas flushed the message | the loss of power |
//! | `classic` | a classic queue for each group | the node wrote it without a flush, or it was consumed | the death of the server |
//! | `stream` | one stream that all groups read | a majority wrote it, without a flush | the death of the server |
//!
//! Delivery is at least once, in the order of publication. A message whose connection breaks before its confirm is
//! unknown and is not sent again. With queues a group gets the messages from its first subscription or from
//! [`Queue::declare_group`] on; a message that no group would get is rejected. The server keeps no position in a
//! stream, so a group's consumers share a stream's messages within one process only.
//!
//! A quorum queue moves dead letters through a dead-letter exchange, at least once. That needs RabbitMQ 3.10 and an
//! exchange that this client created. A classic queue's exchange may drop messages, so its consumer publishes them.
//!
//! The stock client is lapin. It confirms without waiting, and acknowledges all that is done in order at once.
//!
//! Bounds: `max_in_flight` for each publisher, `prefetch` for each subscriber, a timeout for every response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

mod address;
mod config;
mod connection;
mod consumer;
mod content;
mod deliveries;
mod examine;
mod frame;
mod management;
mod properties;
mod publisher;
mod queue_kind;
mod service;
#[cfg(feature = "stock-clients")]
mod stock;

pub use super::secret::Secret;
pub use super::wire::Tls;
pub use address::read_address;
pub use config::{RabbitmqConfig, RabbitmqKind};
pub use queue_kind::DeliveryLimit;

use crate::connections::Connections;
use crate::delivery::{DeliveryContext, PrefetchSubscriber};
use crate::guest::Findings;
use crate::{
    Acknowledge, Bound, Completions, DeliveryPromise, Depth, DepthError, Holder, OutboxPublisher, Promise,
    Queue, QueueError, Statistics, SubscribeOptions, compiled_here,
};
use connection::{Connection, ConnectionError};
use consumer::Consumer;
use publisher::Target;

const BACKEND: &str = "rabbitmq";

/// RabbitMQ 4.2 persists the name of a new Raft group with a delay. Each quorum queue is such a group, and so is the
/// coordinator that the first stream starts. A single node that is killed before then restarts without the group's log
/// and never serves the queue again ("name_not_registered", "Stream not found"). So publishers wait until a queue is
/// this old.
const REGISTERED_AFTER: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
struct Queues {
    used: BTreeSet<String>,
    /// The queues that we created, and when.
    created: BTreeMap<String, Instant>,
    dead_letter_exchange: Option<String>,
}

/// The name of a server that is not RabbitMQ, such as LavinMQ, from the properties that [`inspect`] returns.
pub fn other_product(properties: &BTreeMap<String, String>) -> Option<&str> {
    properties.get("product").map(String::as_str).filter(|product| !product.contains("RabbitMQ"))
}

/// The properties that a server reports when a client connects: `product`, `version`, `cluster_name`, `platform`.
///
/// # Errors
/// As [`Rabbitmq::open`].
pub async fn inspect(config: &RabbitmqConfig) -> Result<BTreeMap<String, String>, QueueError> {
    let connection = Connection::open(config).await?;
    let properties = connection.properties.clone();
    connection.close().await;
    Ok(properties)
}

/// Receives from a queue or a stream.
pub type RabbitmqSubscriber = PrefetchSubscriber<u64>;

/// One exchange, the queues behind it, and our connections to the server.
#[derive(Debug)]
pub struct Rabbitmq {
    config: Arc<RabbitmqConfig>,
    target: Target,
    /// Whether we created the exchange.
    created: bool,
    /// Whether the queues keep a dead letter until its new queue has it.
    keeps_dead_letters: bool,
    /// Whether the server is RabbitMQ itself, whose kinds of queues we know.
    is_rabbitmq: bool,
    queues: Box<Mutex<Queues>>,
    /// A stream has one reader for each group.
    readers: Box<tokio::sync::Mutex<BTreeMap<String, Arc<DeliveryContext<u64>>>>>,
    /// AMQP does not report unacknowledged messages, so the consumers count theirs here.
    unacknowledged: Arc<AtomicU64>,
    connections: Connections,
}

impl Rabbitmq {
    /// Connects and creates the exchange if it does not exist.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an invalid setting, [`QueueError::Unreachable`] when no server answers in time, else
    /// [`QueueError::Failed`] with the server's error message.
    pub async fn open(config: RabbitmqConfig) -> Result<Self, QueueError> {
        config.validate()?;
        let mut connection = Connection::open(&config).await?;
        let created = connection.ensure_exchange(&config.exchange).await?;
        let version = connection.properties.get("version").map(String::as_str);
        // The queues of an exchange that was there before have their arguments already.
        let is_rabbitmq = other_product(&connection.properties).is_none();
        let keeps_dead_letters = created
            && is_rabbitmq
            && config.kind == RabbitmqKind::Quorum
            && Findings::default().version(version, (3, 10));
        connection.close().await;
        let this = Self { created, keeps_dead_letters, is_rabbitmq, ..Self::new(config, Target::Ours) };
        if this.config.kind == RabbitmqKind::Stream
            && let Err(refusal) = this.declare_group("").await
        {
            // The refusal says more than a failure to clean up.
            drop(this.remove().await);
            return Err(refusal);
        }
        Ok(this)
    }

    fn new(config: RabbitmqConfig, target: Target) -> Self {
        Self {
            config: Arc::new(config),
            target,
            created: false,
            keeps_dead_letters: false,
            is_rabbitmq: false,
            queues: Box::default(),
            readers: Box::default(),
            unacknowledged: Arc::default(),
            connections: Connections::new(BACKEND),
        }
    }

    async fn declare_queue(&self, connection: &mut Connection, queue: &str) -> Result<(), ConnectionError> {
        let dead_letters = self.queues.lock().dead_letter_exchange.clone();
        connection.declare_queue(queue, &self.config, dead_letters.as_deref()).await
    }

    /// Creates and binds the queue that `group` reads; returns its name.
    async fn declare(&self, connection: &mut Connection, group: &str) -> Result<String, QueueError> {
        let queue = self.config.queue_of(group)?;
        if connection.ready_messages(&queue).await?.is_none() {
            // A new queue could not be bound, and would hide that the old one is gone.
            if !connection.has_exchange(&self.config.exchange).await? {
                return Err(QueueError::gone(BACKEND, &"NOT_FOUND - no exchange"));
            }
            self.declare_queue(connection, &queue).await?;
            self.queues.lock().created.insert(queue.clone(), Instant::now());
        }
        connection.bind(&queue, &self.config.exchange).await?;
        self.queues.lock().used.insert(queue.clone());
        Ok(queue)
    }

    async fn consume(&self, options: &SubscribeOptions) -> Result<Arc<DeliveryContext<u64>>, QueueError> {
        let mut connection = Connection::open(&self.config).await?;
        let queue = self.declare(&mut connection, &options.group).await?;
        // Acknowledgements are the credit that bounds prefetching, so they are sent in either mode.
        let (context, dispositions) =
            DeliveryContext::new(BACKEND, true, Arc::clone(&self.connections.counters));
        let consumer = Consumer {
            config: Arc::clone(&self.config),
            queue,
            prefetch: u16::try_from(options.prefetch).unwrap_or(u16::MAX),
            drops_redelivered: options.acknowledge == Acknowledge::OnReceive,
            context: Arc::downgrade(&context),
            dispositions,
            unacknowledged: Arc::clone(&self.unacknowledged),
            stop: self.connections.stop.clone(),
            next_offset: 0,
        };
        #[cfg(feature = "stock-clients")]
        if self.config.client == crate::ClientKind::Stock {
            connection.close().await;
            let subscription = stock::Subscription::open(&consumer).await.map_err(ConnectionError::from)?;
            self.connections.spawn(subscription.run(consumer));
            return Ok(context);
        }
        consumer.subscribe(&mut connection).await?;
        self.connections.spawn(consumer.run(connection));
        Ok(context)
    }

    /// See [`built_in::dead_letter_address`](crate::built_in::dead_letter_address).
    pub(crate) fn dead_letter_address(&self) -> &str {
        &self.config.exchange
    }

    /// See [`built_in::send_dead_letters_to`](crate::built_in::send_dead_letters_to).
    pub(crate) fn send_dead_letters_to(&self, address: &str) -> bool {
        self.queues.lock().dead_letter_exchange = self.keeps_dead_letters.then(|| address.to_owned());
        self.keeps_dead_letters
    }
}

impl Queue for Rabbitmq {
    type Publisher = OutboxPublisher;
    type Subscriber = RabbitmqSubscriber;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    fn carries_headers(&self) -> bool {
        true
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: true,
            ordered_among_consumers: true,
            durability: self
                .is_rabbitmq
                .then(|| self.config.kind.proof(&self.config, None))
                .and_then(|proof| proof.class())
                .unwrap_or(self.config.durability),
        }
    }

    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<OutboxPublisher, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            let newest = self.queues.lock().created.values().max().copied();
            if let Some(created) = newest {
                sleep_until(created + REGISTERED_AFTER).await;
            }
            let mut connection = Connection::open(&self.config).await?;
            let config = Arc::clone(&self.config);
            let (most, longest) = (config.max_in_flight, config.max_payload_bytes);
            #[cfg(feature = "stock-clients")]
            if self.config.client == crate::ClientKind::Stock {
                // Our connection has waited for the server, and would have named a refusal.
                connection.close().await;
                let channel = stock::Confirming::open(&config).await.map_err(ConnectionError::from)?;
                let send = |outbox, stop| channel.run(config, outbox, stop);
                return self.connections.publisher(most, longest, completions, send);
            }
            connection.select_confirms().await?;
            let target = self.target.clone();
            let send = |outbox, stop| publisher::run(config, target, connection, outbox, stop);
            self.connections.publisher(most, longest, completions, send)
        })
    }

    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<RabbitmqSubscriber, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            if options.prefetch == 0 {
                return Err(config::setting("prefetch", "must be at least 1"));
            }
            let is_shared = self.config.kind == RabbitmqKind::Stream;
            // The lock also keeps two subscribers from declaring one queue at once.
            let mut readers = self.readers.lock().await;
            let context = match readers.get(&options.group) {
                Some(context) => Arc::clone(context),
                None => self.consume(&options).await?,
            };
            if is_shared {
                readers.insert(options.group, Arc::clone(&context));
            }
            Ok(PrefetchSubscriber { context, closed: self.connections.closed.clone(), is_shared })
        })
    }

    async fn declare_group(&self, group: &str) -> Result<(), QueueError> {
        let _one_at_a_time = self.readers.lock().await;
        let mut connection = Connection::open(&self.config).await?;
        self.declare(&mut connection, group).await?;
        connection.close().await;
        Ok(())
    }

    /// The depth of a stream is unknown, because the server reports its length seconds late.
    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let mut connection = Connection::open(&self.config).await?;
        let queues = self.queues.lock().used.clone();
        let (mut ready, mut is_gone) = (0, !queues.is_empty());
        for queue in &queues {
            let count = connection.ready_messages(queue).await?;
            ready = ready.max(count.unwrap_or(0));
            is_gone = is_gone && count.is_none() && connection.lacks_queue(queue).await?;
        }
        connection.close().await;
        if is_gone {
            return Err(DepthError::gone(BACKEND, &"NOT_FOUND - no queue"));
        }
        if self.config.kind == RabbitmqKind::Stream {
            return Ok(Depth::default());
        }
        Ok(Depth { ready: Some(ready.into()), unacknowledged: Some(self.unacknowledged.load(Relaxed)) })
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.connections.counters.errors.read()
    }

    fn bounds(&self) -> Vec<Bound> {
        vec![Bound::messages(Holder::Publisher, self.config.max_in_flight, "max_in_flight"), Bound::Prefetch]
    }

    fn statistics(&self) -> Statistics {
        self.connections.counters.read(None)
    }

    /// The server refuses to declare an existing queue with another type, so a successful declaration proves the type.
    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let mut connection = Connection::open(&self.config).await?;
        let mut settings = connection.properties.clone();
        let queue = self.queues.lock().used.first().cloned();
        if let Some(queue) = queue {
            match self.declare_queue(&mut connection, &queue).await {
                // A queue that was there before may overflow in another way.
                Err(ConnectionError::Closed(connection::PRECONDITION_FAILED, reason))
                    if reason.contains("x-overflow") => {}
                declared => declared?,
            }
            settings.insert("x-queue-type".to_owned(), self.config.kind.name().to_owned());
        }
        connection.close().await;
        Ok(settings)
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.connections.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        let mut connection = Connection::open(&self.config).await?;
        let created = self.queues.lock().created.clone();
        for queue in created.keys() {
            connection.delete(frame::QUEUE_DELETE, queue).await?;
        }
        if self.created {
            connection.delete(frame::EXCHANGE_DELETE, &self.config.exchange).await?;
        }
        connection.close().await;
        Ok(())
    }
}

impl From<ConnectionError> for DepthError {
    fn from(failure: ConnectionError) -> Self {
        Self::Failed(failure.into())
    }
}

impl From<ConnectionError> for QueueError {
    fn from(failure: ConnectionError) -> Self {
        Self::Failed { backend: BACKEND, reason: failure.to_string() }
    }
}
