//! PostgreSQL as a queue: a table from which consumers claim unlocked rows.
//!
//! Messages published while a statement is in flight are batched into the next one, which is one commit. A consumer
//! selects the oldest rows with `FOR UPDATE SKIP LOCKED` and leases them; an acknowledgement deletes the row. `NOTIFY`
//! wakes one waiting consumer of each group, which wakes the next if it may have left rows.
//!
//! Guarantees: at-least-once delivery in publication order, to groups whose consumers share the rows. If the
//! connection breaks before the commit is confirmed, the message's outcome is unknown and it is not resent. Durability
//! depends on `synchronous_commit` and the server's `fsync`:
//!
//! | `synchronous_commit` | `fsync` | an acknowledgement survives |
//! |---|---|---|
//! | `off` | | nothing for sure: the commit is written up to some hundred milliseconds later |
//! | `on` | `off` | a server crash |
//! | `on` | `on` | a power loss |
//!
//! Deleted and updated rows remain until autovacuum removes them; `storage` reports the table's size and dead rows. The
//! tuned client's claims begin at the oldest row that is left. Those of the stock client and of pgmq walk the dead rows.
//! A row in a long backoff or lease holds the tuned client's start back, and a sequence with a `CACHE` above 1 turns it
//! off. Consumers of our table turn sequential and bitmap scans off, because a plan for the empty table would read all
//! of it until the first `ANALYZE`.
//!
//! The tuned consumers of a queue share one listening connection. Stock consumers each listen and race for each row, as
//! separate processes do. A consumer whose workers are all busy leaves new rows to the others, and fills its `prefetch`
//! only while its claims find a backlog.
//!
//! With pgmq the client calls `send_batch` (the stock one `send`), `read`, `set_vt`, and `delete` or `archive`. It rounds
//! `ack_wait_ms` up to seconds, and does not use pgmq's optional notifications.
//!
//! Bounds: `max_in_flight` for each publisher, `prefetch` for each subscriber, `batch_messages` for each statement, a
//! timeout for every response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;

mod address;
mod client;
mod config;
mod connection;
mod consumer;
mod control;
mod dispatch;
mod document;
mod examine;
mod floor;
mod groups;
mod low_water;
mod pgmq;
mod protocol;
mod publisher;
mod session;
mod sql;
mod statements;
#[cfg(feature = "stock-clients")]
mod stock;
mod variant;
mod wakeups;

pub use super::secret::Secret;
pub use super::wire::Tls;
pub use address::read_address;
pub use config::{PostgresAck, PostgresConfig};
pub use pgmq::install_pgmq;

use crate::connections::Connections;
use crate::delivery::{DeliveryContext, PrefetchSubscriber};
use crate::guest::Findings;
use crate::outbox::OutboxPublisher;
use crate::{
    Acknowledge, Bound, Completions, DeliveryPromise, Depth, DepthError, Holder, Promise, Queue, QueueError,
    Statistics, Storage, SubscribeOptions, compiled_here,
};
use consumer::Consumer;
use control::Control;
use dispatch::Dispatcher;
use groups::Groups;
use publisher::Sender;
pub use variant::Kind;
use variant::Variant;

const BACKEND: &str = "postgres";
const DUPLICATE_TABLE: &str = "42P07";
const NO_PRIVILEGE: &str = "42501";
const UNDEFINED_TABLE: &str = "42P01";
const UNIQUE_VIOLATION: &str = "23505";
const STOCK_BEHIND_POOLER: &str = "the stock client needs sessions of its own, and this is a pooler: give the server's address, or use the tuned client";

/// Server settings that determine durability and vacuuming.
const EVIDENCE: [&str; 7] = [
    "server_version",
    "fsync",
    "synchronous_standby_names",
    "full_page_writes",
    "wal_level",
    "shared_buffers",
    "autovacuum",
];

/// Reads a server's version, cluster name and number of streaming standbys, without opening a queue.
///
/// # Errors
/// As [`Postgres::open`].
pub async fn inspect(config: &PostgresConfig) -> Result<BTreeMap<String, String>, QueueError> {
    let control = Control::default();
    let mut info = control.settings(config, &["server_version", "cluster_name"]).await?;
    let standbys = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
    info.insert("standbys".to_owned(), control.query(config, standbys).await?.concat());
    Ok(info)
}

/// The server's values of those of `names` that it knows. `SHOW` would also echo any unknown name with a dot.
pub async fn read_settings(
    config: &PostgresConfig,
    names: &[&str],
) -> Result<BTreeMap<String, String>, QueueError> {
    let (control, mut values) = (Control::default(), BTreeMap::new());
    for &name in names {
        let literal = postgres_protocol::escape::escape_literal(name);
        let query =
            format!("SELECT current_setting(name) FROM pg_settings WHERE lower(name) = lower({literal})");
        values.extend(control.query(config, &query).await?.pop().map(|value| (name.to_owned(), value)));
    }
    Ok(values)
}

/// Receives from a table.
pub type PostgresSubscriber = PrefetchSubscriber<i64>;

/// A table for each group, and our connections to their server.
#[derive(Debug)]
pub struct Postgres {
    config: Arc<PostgresConfig>,
    variant: Arc<Variant>,
    control: Box<Control>,
    /// Whether this queue created the tables.
    created: bool,
    groups: Box<Groups>,
    dispatcher: Arc<Dispatcher>,
    /// How long new rows are hidden from consumers.
    delay: Mutex<Duration>,
    concurrency: Mutex<Option<usize>>,
    connections: Connections,
}

impl Postgres {
    /// Connects, checks the server's durability settings, and creates the table if it does not exist.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an invalid setting or a durability that the server does not provide,
    /// [`QueueError::Unreachable`] when it does not answer in time, else [`QueueError::Failed`].
    pub async fn open(mut config: PostgresConfig) -> Result<Self, QueueError> {
        let variant = Arc::new(Variant::read(&config)?);
        let control = Box::<Control>::default();
        if variant.kind == Kind::Pgmq && pgmq::version(&control, &config).await?.is_none() {
            return Err(config::setting("kind", pgmq::MISSING));
        }
        config.durability =
            examine::durability(&control, &config, &variant, &mut Findings::default()).await?;
        let exists = format!("SELECT {} IS NOT NULL", sql::find(&variant.relation(&variant.tables[0])));
        let created = match control.try_query(&config, &variant.create(&config)).await? {
            Ok(_) => true,
            // Two clients that create the table concurrently can conflict in the catalogue.
            Err(error) if error.has_code(&[DUPLICATE_TABLE, UNIQUE_VIOLATION]) => false,
            Err(error)
                if error.has_code(&[NO_PRIVILEGE]) && control.query(&config, &exists).await? == ["t"] =>
            {
                false
            }
            Err(error) => return Err(failed(&error.to_string())),
        };
        let (config, connections) = (Arc::new(config), Connections::new(BACKEND));
        Ok(Self {
            dispatcher: Arc::new(Dispatcher::new(Arc::clone(&config), Arc::clone(&connections.counters))),
            config,
            variant,
            control,
            created,
            groups: Box::default(),
            delay: Mutex::default(),
            concurrency: Mutex::default(),
            connections,
        })
    }

    /// Connects a subscriber and spawns its task.
    async fn start(&self, consumer: Consumer) -> Result<(), QueueError> {
        #[cfg(feature = "stock-clients")]
        if self.variant.client == crate::ClientKind::Stock {
            let pool = connection::retry(&self.config, || stock::consumer::connect(&consumer)).await?;
            self.connections.spawn(stock::consumer::run(consumer, pool));
            return Ok(());
        }
        self.connections
            .spawn(consumer.run(connection::open(&self.config).await?, Arc::clone(&self.dispatcher)));
        Ok(())
    }

    /// Runs a query whose answer is two counts.
    async fn counts(&self, sql: &str) -> Result<[u64; 2], DepthError> {
        let fields = self.control.try_query(&self.config, sql).await?.map_err(|error| {
            if error.has_code(&[UNDEFINED_TABLE]) {
                DepthError::gone(BACKEND, &error)
            } else {
                failed(&error.to_string()).into()
            }
        })?;
        let counts: Vec<u64> = fields.iter().filter_map(|field| field.parse().ok()).collect();
        counts.try_into().map_err(|_| failed(&format!("want two counts, got {fields:?}")).into())
    }

    /// See [`built_in::delay_messages`](crate::built_in::delay_messages).
    pub(crate) fn delay_messages(&self, delay: Duration) {
        *self.delay.lock() = delay;
    }

    /// See [`built_in::set_concurrency`](crate::built_in::set_concurrency).
    pub fn set_concurrency(&self, workers: usize) {
        *self.concurrency.lock() = Some(workers);
    }

    /// See [`built_in::hold_snapshot`](crate::built_in::hold_snapshot).
    pub(crate) async fn hold_snapshot(&self, duration: Duration) -> Result<(), QueueError> {
        let session = Control::default();
        session.query(&self.config, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await?;
        tokio::time::sleep(duration).await;
        // A savepoint is refused outside a transaction, so this fails if the server has ended ours.
        let ended = session.query(&self.config, "SAVEPOINT held; COMMIT").await;
        ended.map(drop).map_err(|error| failed(&format!("the long transaction ended early: {error}")))
    }
}

impl Queue for Postgres {
    type Publisher = OutboxPublisher;
    type Subscriber = PostgresSubscriber;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    fn carries_headers(&self) -> bool {
        true
    }

    fn promise(&self) -> Promise {
        // Statements on several connections overtake each other.
        let keeps_order = self.variant.pool_size == 1;
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            // A row may become due just after a scan has passed it.
            ordered_per_key: keeps_order && self.delay.lock().is_zero(),
            ordered_among_consumers: keeps_order,
            durability: self.config.durability,
        }
    }

    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<OutboxPublisher, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            let (config, variant) = (Arc::clone(&self.config), Arc::clone(&self.variant));
            let insert = variant.insert(&config, *self.delay.lock());
            let (most, longest) = (config.max_in_flight, config::LONGEST_PAYLOAD);
            #[cfg(feature = "stock-clients")]
            if variant.client == crate::ClientKind::Stock {
                let pool =
                    connection::retry(&config, || stock::publisher::connect(&config, &variant, &insert))
                        .await?;
                return self.connections.publisher(most, longest, completions, |outbox, stop| {
                    stock::publisher::run(Sender { config, outbox, stop, variant, insert }, pool)
                });
            }
            let connection = connection::open(&config).await?;
            self.connections.publisher(most, longest, completions, |outbox, stop| {
                Sender { config, outbox, stop, variant, insert }.run(connection)
            })
        })
    }

    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<PostgresSubscriber, QueueError>> + Send {
        compiled_here(async move {
            self.connections.check_open()?;
            let SubscribeOptions { group, prefetch, acknowledge } = options;
            if prefetch == 0 {
                return Err(config::setting("prefetch", "must be at least 1"));
            }
            let table = self.groups.join(&self.config, &self.variant, &group).await?;
            let acks_on_receipt = acknowledge == Acknowledge::OnReceive;
            let (context, dispositions) =
                DeliveryContext::new(BACKEND, true, Arc::clone(&self.connections.counters));
            context.server_backs_off.store(true, Ordering::Relaxed);
            let consumer = Consumer {
                concurrency: *self.concurrency.lock(),
                delay: *self.delay.lock(),
                config: Arc::clone(&self.config),
                variant: Arc::clone(&self.variant),
                statements: self.variant.consume(&self.config, &table, acks_on_receipt),
                table: self.dispatcher.table(&table),
                context: Arc::downgrade(&context),
                dispositions,
                prefetch,
                acks_on_receipt,
                closed: self.connections.closed.clone(),
                stop: self.connections.stop.clone(),
            };
            self.start(consumer).await?;
            Ok(PrefetchSubscriber { context, closed: self.connections.closed.clone(), is_shared: false })
        })
    }

    fn declare_group(&self, group: &str) -> impl Future<Output = Result<(), QueueError>> + Send {
        let group = group.to_owned();
        compiled_here(async move {
            if self.variant.tables.len() > 1 {
                self.groups.join(&self.config, &self.variant, &group).await?;
            }
            Ok(())
        })
    }

    /// The depth of the group that is furthest behind.
    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let (mut deepest, mut gone) = ([0, 0], None);
        for table in self.groups.tables(&self.variant).await {
            match self.counts(&self.variant.depth(&table)).await {
                Err(error @ DepthError::Gone { .. }) => gone = Some(error),
                counts => deepest = deepest.max(counts?),
            }
        }
        // The table of another group may still have messages to deliver.
        if let Some(error) = gone.filter(|_| deepest == [0, 0]) {
            return Err(error);
        }
        let [all, taken] = deepest;
        Ok(Depth { ready: all.checked_sub(taken), unacknowledged: Some(taken) })
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.connections.counters.errors.read()
    }

    fn bounds(&self) -> Vec<Bound> {
        let (inserts, claims, setting) = match self.variant.client {
            crate::ClientKind::Tuned => {
                let batch = self.config.batch_messages;
                (publisher::statements_in_flight(self.control.was_pooled()) * batch, batch, "batch_messages")
            }
            // A consumer's message takes one statement to claim it, and one to acknowledge it.
            crate::ClientKind::Stock => {
                (self.variant.pool_size, self.variant.pool_size.div_ceil(2), "pool_size")
            }
        };
        vec![
            Bound::messages(Holder::Publisher, self.config.max_in_flight, "max_in_flight"),
            Bound::messages(Holder::Publisher, inserts, setting),
            Bound::Prefetch,
            Bound::messages(Holder::Consumer, claims, setting),
        ]
    }

    fn statistics(&self) -> Statistics {
        self.connections.counters.read(None)
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let mut settings = self.control.settings(&self.config, &EVIDENCE).await?;
        let (is_pooled, is_encrypted) = self.control.is_pooled_and_encrypted().await;
        // Behind a pooler the session's value is not that of our transactions.
        settings.insert("synchronous_commit".to_owned(), self.config.synchronous_commit().to_owned());
        settings.insert("pooler".to_owned(), is_pooled.to_string());
        settings.insert("tls".to_owned(), is_encrypted.to_string());
        if self.variant.kind == Kind::Pgmq
            && let Some(version) = pgmq::version(&self.control, &self.config).await?
        {
            settings.insert("pgmq_version".to_owned(), version);
        }
        Ok(settings)
    }

    async fn storage(&self) -> Result<Option<Storage>, QueueError> {
        let [bytes, dead_rows] = self.counts(&self.variant.storage()).await?;
        Ok(Some(Storage { bytes, dead_rows }))
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.connections.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        if !self.created {
            return Ok(());
        }
        self.control.query(&self.config, &self.variant.remove()).await.map(drop)
    }
}

fn failed(reason: &str) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: reason.to_owned() }
}
