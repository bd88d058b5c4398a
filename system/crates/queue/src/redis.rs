//! Redis and Valkey: a stream with consumer groups.
//!
//! A message is an entry of the stream with the fields `payload`, `key` and `id`, and `header:NAME` for each header,
//! so that any client can read it. Publishers pipeline `XADD`. Subscribers block in `XREADGROUP`, and a separate task
//! sends their `XACK`s in batches.
//!
//! Guarantees: at-least-once delivery in publication order, as long as the server keeps its memory or its file.
//! Durability depends on the server's settings, which are checked when the queue is opened:
//!
//! | `appendonly`, `appendfsync` | an acknowledgement survives |
//! |---|---|
//! | `no` | nothing |
//! | `yes`, `everysec` (the usual) | nothing for sure: the server may reply up to two seconds before it writes |
//! | `yes`, `no` | a server crash: the server writes before it replies |
//! | `yes`, `no`, with several `io-threads` | nothing for sure: since version 8, a thread may reply before the write |
//! | `yes`, `always` | a power loss |
//!
//! If the connection breaks before the reply, the message's outcome is unknown. It is not resent, because the server
//! would store the copy as a new message.
//!
//! Bounds: `max_in_flight` for each publisher, `prefetch` for each subscriber, a timeout for every reply. Only the
//! server's `maxmemory` bounds the stream; at that limit messages are rejected as full.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

mod acknowledger;
mod address;
mod backlog;
mod client;
mod commands;
mod config;
mod connection;
mod control;
mod entry;
mod examine;
mod publisher;
mod resp;
mod searches;
mod service;
#[cfg(feature = "stock-clients")]
mod stock;
mod subscriber;

pub use super::secret::Secret;
pub use super::wire::Tls;
pub use address::read_address;
pub use config::RedisConfig;
pub use control::inspect;
pub use control::{other_product, read_info, read_settings};
pub use subscriber::RedisSubscriber;

use crate::connections::{Connections, every};
use crate::counters::Counters;
use crate::delivery::{DeliveryContext, TrackedDelivery};
use crate::guest::Findings;
use crate::outbox::OutboxPublisher;
use crate::{
    Acknowledge, Bound, Completions, DeliveryPromise, Depth, DepthError, Holder, Promise, Queue, QueueError,
    Statistics, SubscribeOptions, compiled_here,
};
use acknowledger::Acknowledger;
use connection::Connection;
use control::Control;
use publisher::{Layout, Sender};
use searches::Searches;

const BACKEND: &str = "redis";

/// The fields of an entry.
const PAYLOAD: &[u8] = b"payload";
const KEY: &[u8] = b"key";
const ID: &[u8] = b"id";
const HEADER: &[u8] = b"header:";

/// How often processed messages are removed.
const TRIM: Duration = Duration::from_secs(1);
/// The same while fewer messages than [`WORTH_A_TRIM`] pass through this process, as on each of thousands of streams.
const QUIET_TRIM: Duration = Duration::from_secs(10);
/// Redis removes only whole nodes, of up to 100 entries or 4 KiB.
const WORTH_A_TRIM: u64 = 4;

/// A delivered message. If it is dropped without an ack or nack, it is redelivered at once.
pub type RedisDelivery = TrackedDelivery<entry::EntryId>;

/// One stream and our connections to its server.
#[derive(Debug)]
pub struct Redis {
    config: Arc<RedisConfig>,
    control: Arc<Control>,
    layout: Arc<Layout>,
    /// Whether this queue created the stream.
    created: bool,
    /// The groups that were subscribed to, and whether this queue created each.
    groups: Mutex<BTreeMap<String, bool>>,
    subscribers: AtomicUsize,
    /// By group.
    searches: Mutex<BTreeMap<String, Arc<Searches>>>,
    connections: Connections,
}

impl Redis {
    /// Connects, checks the server's durability settings, and creates the stream if it does not exist.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an invalid setting or a durability that the server does not provide,
    /// [`QueueError::Unreachable`] when it does not answer in time, else [`QueueError::Failed`].
    pub async fn open(config: RedisConfig) -> Result<Self, QueueError> {
        config.validate()?;
        let control = Arc::new(Control::open(Arc::new(config.clone())).await?);
        let durability = examine::durability(&control, &config, &mut Findings::default()).await?;
        let config = Arc::new(RedisConfig { durability, ..config });
        let created = control.ensure_stream().await?;
        let this = Self { created, ..Self::new(config, control) };
        if this.config.trim {
            let Connections { counters, stop, .. } = &this.connections;
            this.connections.spawn(trim(Arc::clone(&this.control), Arc::clone(counters), stop.clone()));
        }
        Ok(this)
    }

    fn new(config: Arc<RedisConfig>, control: Arc<Control>) -> Self {
        Self {
            config,
            control,
            layout: Arc::new(Layout::OURS),
            created: false,
            groups: Mutex::default(),
            searches: Mutex::default(),
            subscribers: AtomicUsize::new(0),
            connections: Connections::new(BACKEND),
        }
    }

    #[cfg(feature = "stock-clients")]
    async fn library(&self, connection: Connection) -> Result<stock::Library, QueueError> {
        stock::Library::over(connection, &self.config).await.map_err(|error| failed(&error.to_string()))
    }
}

async fn trim(control: Arc<Control>, counters: Arc<Counters>, stop: CancellationToken) {
    let mut due = every(TRIM);
    let (mut trimmed_at, mut passed_before) = (Instant::now(), 0);
    while stop.run_until_cancelled(due.tick()).await.is_some() {
        let Statistics { accepted, acked, .. } = counters.read(None);
        if accepted + acked < passed_before + WORTH_A_TRIM && trimmed_at.elapsed() < QUIET_TRIM {
            continue;
        }
        (trimmed_at, passed_before) = (Instant::now(), accepted + acked);
        if let Err(error) = control.trim().await {
            tracing::debug!(%error, "cannot trim processed messages yet");
        }
    }
}

impl Queue for Redis {
    type Publisher = OutboxPublisher;
    type Subscriber = RedisSubscriber;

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
            durability: self.config.durability,
        }
    }

    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<OutboxPublisher, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            let connection = Connection::open(&self.config).await?;
            let config = Arc::clone(&self.config);
            let (most, longest) = (config.max_in_flight, config::LONGEST_PAYLOAD);
            #[cfg(feature = "stock-clients")]
            if self.config.client == crate::ClientKind::Stock {
                let library = self.library(connection).await?;
                let send = |outbox, stop| library.publish(config, outbox, stop);
                return self.connections.publisher(most, longest, completions, send);
            }
            let layout = Arc::clone(&self.layout);
            let send = |outbox, stop| Sender { config, layout, outbox, stop }.run(connection);
            self.connections.publisher(most, longest, completions, send)
        })
    }

    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<RedisSubscriber, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            let SubscribeOptions { group, prefetch, acknowledge } = options;
            if group.is_empty() {
                return Err(config::setting("group", "must be a name"));
            }
            if prefetch == 0 {
                return Err(config::setting("prefetch", "must be at least 1"));
            }
            let created = self.control.ensure_group(&group).await?;
            *self.groups.lock().entry(group.clone()).or_default() |= created;
            let number = self.subscribers.fetch_add(1, Ordering::Relaxed);
            let consumer = format!("queuebench-{}-{number}", uuid::Uuid::new_v4().simple());
            let (connection, ack_connection) =
                tokio::try_join!(Connection::open(&self.config), Connection::open(&self.config))?;
            let needs_acks = acknowledge == Acknowledge::Explicit;
            let (context, dispositions) =
                DeliveryContext::new(BACKEND, needs_acks, Arc::clone(&self.connections.counters));
            let acknowledger = Acknowledger {
                config: Arc::clone(&self.config),
                group: group.clone(),
                consumer: consumer.clone(),
                context: Arc::downgrade(&context),
                dispositions,
                prefetch,
                stop: self.connections.stop.clone(),
                cursor: None,
                searches: Arc::clone(self.searches.lock().entry(group.clone()).or_default()),
            };
            let mut subscriber = RedisSubscriber {
                config: Arc::clone(&self.config),
                control: Arc::clone(&self.control),
                group,
                consumer,
                context,
                connection: None,
                #[cfg(feature = "stock-clients")]
                stock: None,
                has_request: false,
                fetched: VecDeque::new(),
                prefetch,
                waiting_since: Instant::now(),
                retry: every(Duration::from_millis(250)),
                closed: self.connections.closed.clone(),
            };
            #[cfg(feature = "stock-clients")]
            if self.config.client == crate::ClientKind::Stock {
                subscriber.stock = Some(stock::Reader::Idle(Some(self.library(connection).await?)));
                self.connections.spawn(acknowledger.run(self.library(ack_connection).await?));
                return Ok(subscriber);
            }
            subscriber.connection = Some(connection);
            self.connections.spawn(acknowledger.run(ack_connection));
            Ok(subscriber)
        })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let groups = self.groups.lock().keys().cloned().collect();
        self.control.depth(&groups).await
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.connections.counters.errors.read()
    }

    fn bounds(&self) -> Vec<Bound> {
        vec![
            Bound::messages(Holder::Publisher, self.config.max_in_flight, "max_in_flight"),
            Bound::Prefetch,
            Bound::messages(Holder::Consumer, subscriber::BATCH, "consumers"),
        ]
    }

    fn statistics(&self) -> Statistics {
        self.connections.counters.read(None)
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.control.evidence().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.connections.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        if self.created {
            return self.control.remove().await;
        }
        let groups = self.groups.lock().clone();
        for (group, created) in groups {
            if created {
                self.control.remove_group(&group).await?;
            }
        }
        Ok(())
    }
}

fn failed(reason: &str) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: reason.to_owned() }
}
