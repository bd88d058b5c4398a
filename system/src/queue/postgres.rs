//! PostgreSQL as a queue: a table from which consumers claim unlocked rows.
//!
//! Messages published while a statement is in flight are batched into the next one, which is one commit. A consumer
//! selects the oldest rows with `FOR UPDATE SKIP LOCKED` and leases them; an acknowledgement deletes the row. `NOTIFY`
//! wakes waiting consumers.
//!
//! Guarantees: at-least-once delivery in publication order, to one group whose consumers share the rows. If the
//! connection breaks before the commit is confirmed, the message's outcome is unknown and it is not resent. Durability
//! depends on `synchronous_commit` and the server's `fsync`:
//!
//! | `synchronous_commit` | `fsync` | an acknowledgement survives |
//! |---|---|---|
//! | `off` | | nothing for sure: the commit is written up to some hundred milliseconds later |
//! | `on` | `off` | a server crash |
//! | `on` | `on` | a power loss |
//!
//! Deleted and updated rows remain until autovacuum removes them, and scans must skip them. A table that is written
//! faster than it is vacuumed gets slower and larger; `storage` reports its size and dead rows.
//!
//! Bounds: `max_in_flight` for each publisher, `prefetch` for each subscriber, `batch_messages` for each statement, a
//! timeout for every response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

mod client;
mod config;
mod connection;
mod consumer;
mod publisher;
mod sql;

pub use super::secret::Secret;
pub use super::wire::Tls;
pub use config::{PostgresAck, PostgresConfig};

use crate::connections::Connections;
use crate::delivery::{DeliveryContext, PrefetchSubscriber, TrackedDelivery};
use crate::outbox::OutboxPublisher;
use crate::{
    Acknowledge, Completions, DeliveryPromise, Depth, Durability, Promise, Queue, QueueError, Statistics,
    Storage, SubscribeOptions, compiled_here,
};
use consumer::Consumer;
use publisher::Sender;

const BACKEND: &str = "postgres";

/// Server settings that determine durability and vacuuming.
const EVIDENCE: [&str; 8] = [
    "server_version",
    "fsync",
    "synchronous_commit",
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
    let client = connection::open(config, None).await?;
    let mut info = BTreeMap::new();
    for name in ["server_version", "cluster_name"] {
        let row = client.query_one(&format!("SHOW {name}"), &[]).await;
        info.insert(name.to_owned(), row.map_err(|error| failed(&error.to_string()))?.get(0));
    }
    let standbys = "SELECT count(*)::text FROM pg_stat_replication WHERE state = 'streaming'";
    let row = client.query_one(standbys, &[]).await.map_err(|error| failed(&error.to_string()))?;
    info.insert("standbys".to_owned(), row.get(0));
    Ok(info)
}

/// Receives from a table.
pub type PostgresSubscriber = PrefetchSubscriber<i64>;
/// A delivered message. If it is dropped without an ack or nack, it is redelivered at once.
pub type PostgresDelivery = TrackedDelivery<i64>;

/// One table and our connections to its server.
#[derive(Debug)]
pub struct Postgres {
    config: Arc<PostgresConfig>,
    /// The connection for administrative queries. It is reopened after a failure.
    control: Box<tokio::sync::Mutex<tokio_postgres::Client>>,
    /// Whether this queue created the table.
    created: bool,
    group: Mutex<Option<String>>,
    connections: Connections,
}

impl Postgres {
    /// Connects, checks the server's durability settings, and creates the table if it does not exist.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an invalid setting or a durability that the server does not provide,
    /// [`QueueError::Unreachable`] when it does not answer in time, else [`QueueError::Failed`].
    pub async fn open(config: PostgresConfig) -> Result<Self, QueueError> {
        config.validate()?;
        let control = connection::open(&config, None).await?;
        let to_error =
            |error: tokio_postgres::Error| failed(&connection::ConnectionError::from(error).to_string());
        if config.durability == Durability::PowerLoss {
            let fsync: String = control.query_one("SHOW fsync", &[]).await.map_err(to_error)?.get(0);
            if fsync != "on" {
                let reason = format!("power-loss needs `fsync = on`; the server has `fsync = {fsync}`");
                return Err(config::setting("durability", &reason));
            }
        }
        if config.durability == Durability::NodeLoss {
            let standbys: String =
                control.query_one("SHOW synchronous_standby_names", &[]).await.map_err(to_error)?.get(0);
            if standbys.is_empty() {
                return Err(config::setting(
                    "durability",
                    "node-loss needs `synchronous_standby_names` on the server",
                ));
            }
        }
        let created = match control.batch_execute(&sql::create(&config)).await {
            Ok(()) => true,
            Err(error) if error.code() == Some(&tokio_postgres::error::SqlState::DUPLICATE_TABLE) => false,
            // Two clients that create the table concurrently can conflict in the catalogue.
            Err(error) if error.code() == Some(&tokio_postgres::error::SqlState::UNIQUE_VIOLATION) => false,
            Err(error) => return Err(to_error(error)),
        };
        Ok(Self {
            config: Arc::new(config),
            control: Box::new(tokio::sync::Mutex::new(control)),
            created,

            group: Mutex::default(),
            connections: Connections::new(BACKEND),
        })
    }

    /// Locks the administrative connection, and reopens it if it is closed.
    async fn control(&self) -> Result<tokio::sync::MutexGuard<'_, tokio_postgres::Client>, QueueError> {
        let mut control = self.control.lock().await;
        if control.is_closed() {
            *control = connection::open(&self.config, None).await?;
        }
        Ok(control)
    }

    /// Waits for a response, up to the answer timeout.
    async fn with_timeout<T>(
        &self,
        answer: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, QueueError> {
        match timeout(self.config.answer_timeout(), answer).await {
            Ok(answer) => {
                answer.map_err(|error| failed(&connection::ConnectionError::from(error).to_string()))
            }
            Err(_) => {
                Err(failed(&connection::ConnectionError::TimedOut(self.config.answer_timeout()).to_string()))
            }
        }
    }
}

impl Queue for Postgres {
    type Publisher = OutboxPublisher;
    type Subscriber = PostgresSubscriber;

    fn backend(&self) -> &'static str {
        BACKEND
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
            let client = connection::open(&self.config, None).await?;
            let config = Arc::clone(&self.config);
            self.connections.publisher(
                config.max_in_flight,
                config::LONGEST_PAYLOAD,
                completions,
                |outbox, stop| Sender { config, outbox, stop }.run(client),
            )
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
            {
                let mut only = self.group.lock();
                let only = only.get_or_insert_with(|| group.clone());
                if *only != group {
                    let reason = format!("a table supports one consumer group, and `{only}` already exists");
                    return Err(config::setting("group", &reason));
                }
            }
            let wakeup = Arc::new(Notify::new());
            let client = connection::open(&self.config, Some(Arc::clone(&wakeup))).await?;
            let (context, answers) =
                DeliveryContext::new(BACKEND, true, Arc::clone(&self.connections.counters));
            let consumer = Consumer {
                config: Arc::clone(&self.config),
                context: Arc::downgrade(&context),
                answers,
                prefetch,
                acks_on_receipt: acknowledge == Acknowledge::OnReceive,
                wakeup,
                closed: self.connections.closed.clone(),
                stop: self.connections.stop.clone(),
            };
            self.connections.tasks.spawn(consumer.run(client));
            Ok(PrefetchSubscriber { context, closed: self.connections.closed.clone(), is_shared: false })
        })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        let query = sql::depth(&self.config.table);
        let control = self.control().await?;
        let row = self.with_timeout(control.query_one(&query, &[])).await?;
        let (all, taken): (i64, i64) = (row.get(0), row.get(1));
        Ok(Depth { ready: u64::try_from(all - taken).ok(), unacknowledged: u64::try_from(taken).ok() })
    }

    fn statistics(&self) -> Statistics {
        self.connections.counters.read(None)
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let control = self.control().await?;
        let mut evidence = BTreeMap::new();
        for name in EVIDENCE {
            let query = format!("SHOW {name}");
            let row = self.with_timeout(control.query_one(&query, &[])).await?;
            evidence.insert(name.to_owned(), row.get(0));
        }
        Ok(evidence)
    }

    async fn storage(&self) -> Result<Option<Storage>, QueueError> {
        let control = self.control().await?;
        let row =
            self.with_timeout(control.query_one(sql::STORAGE, &[&sql::name(&self.config.table)])).await?;
        let column = |index: usize| row.get::<_, i64>(index).unsigned_abs();
        Ok(Some(Storage { bytes: column(0), dead_rows: column(1) }))
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.connections.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        if !self.created {
            return Ok(());
        }
        let query = format!("DROP TABLE IF EXISTS {}", sql::name(&self.config.table));
        let control = self.control().await?;
        self.with_timeout(control.batch_execute(&query)).await
    }
}

fn failed(reason: &str) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: reason.to_owned() }
}
