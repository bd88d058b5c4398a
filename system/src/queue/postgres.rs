//! PostgreSQL as a queue: a table from which consumers take rows that nobody else is taking.
//!
//! What publishers hand over while one statement is under way goes with the next one, as one commit. A consumer takes
//! the oldest rows with `FOR UPDATE SKIP LOCKED` and marks them as its own for a while; an acknowledgement deletes the
//! row. A consumer that waits for messages is woken by `NOTIFY`.
//!
//! Promises: at least once, in the order of publication, to one group: its consumers share the rows. A message whose
//! connection breaks before the commit is confirmed has no clear fate and is not sent again. What an acknowledgement
//! survives is decided by `synchronous_commit` and the server's `fsync`:
//!
//! | `synchronous_commit` | `fsync` | an acknowledgement survives |
//! |---|---|---|
//! | `off` | | nothing for sure: the commit is written up to some hundred milliseconds later |
//! | `on` | `off` | the death of the server |
//! | `on` | `on` | the loss of power |
//!
//! Deleted and updated rows stay until autovacuum removes them, and are passed over until then. So a table that is
//! written faster than it is swept gets slower and larger; `storage` tells its size and dead rows.
//!
//! Bounds: `max_in_flight` for each publisher, `prefetch` for each subscriber, `batch_messages` for each statement, a
//! time limit for every answer.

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

/// Settings of the server that decide what an acknowledgement survives, and how dead rows are swept.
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

/// What a server says of itself, before there is a queue on it: its version, the name of its cluster, and how
/// many standbys stream from it.
///
/// # Errors
/// As [`Postgres::open`].
pub async fn inspect(config: &PostgresConfig) -> Result<BTreeMap<String, String>, QueueError> {
    let client = connection::open(config, None).await?;
    let mut said = BTreeMap::new();
    for name in ["server_version", "cluster_name"] {
        let row = client.query_one(&format!("SHOW {name}"), &[]).await;
        said.insert(name.to_owned(), row.map_err(|error| failed(&error.to_string()))?.get(0));
    }
    let standbys = "SELECT count(*)::text FROM pg_stat_replication WHERE state = 'streaming'";
    let row = client.query_one(standbys, &[]).await.map_err(|error| failed(&error.to_string()))?;
    said.insert("standbys".to_owned(), row.get(0));
    Ok(said)
}

/// Receives from a table.
pub type PostgresSubscriber = PrefetchSubscriber<i64>;
/// A message in a consumer's hands. Dropped without an answer, it comes again at once.
pub type PostgresDelivery = TrackedDelivery<i64>;

/// One table and our connections to its server.
#[derive(Debug)]
pub struct Postgres {
    config: Arc<PostgresConfig>,
    /// For questions, not for messages; made anew when it broke.
    control: Box<tokio::sync::Mutex<tokio_postgres::Client>>,
    /// Whether the table was not there before.
    created: bool,
    group: Mutex<Option<String>>,
    connections: Connections,
}

impl Postgres {
    /// Connects, checks what the server's acknowledgements survive, and creates the table unless it is there.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an impossible setting or a durability that the server does not keep,
    /// [`QueueError::Unreachable`] when it does not answer in time, else [`QueueError::Failed`].
    pub async fn open(config: PostgresConfig) -> Result<Self, QueueError> {
        config.validate()?;
        let control = connection::open(&config, None).await?;
        let wrong = |error: tokio_postgres::Error| failed(&connection::Failure::from(error).to_string());
        if config.durability == Durability::PowerLoss {
            let fsync: String = control.query_one("SHOW fsync", &[]).await.map_err(wrong)?.get(0);
            if fsync != "on" {
                let reason = format!("power-loss needs `fsync = on`; the server has `fsync = {fsync}`");
                return Err(config::setting("durability", &reason));
            }
        }
        if config.durability == Durability::NodeLoss {
            let standbys: String =
                control.query_one("SHOW synchronous_standby_names", &[]).await.map_err(wrong)?.get(0);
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
            // Two that create it at once can meet in the catalogue.
            Err(error) if error.code() == Some(&tokio_postgres::error::SqlState::UNIQUE_VIOLATION) => false,
            Err(error) => return Err(wrong(error)),
        };
        Ok(Self {
            config: Arc::new(config),
            control: Box::new(tokio::sync::Mutex::new(control)),
            created,

            group: Mutex::default(),
            connections: Connections::new(BACKEND),
        })
    }

    /// A connection for questions that lives.
    async fn control(&self) -> Result<tokio::sync::MutexGuard<'_, tokio_postgres::Client>, QueueError> {
        let mut control = self.control.lock().await;
        if control.is_closed() {
            *control = connection::open(&self.config, None).await?;
        }
        Ok(control)
    }

    /// Waits for an answer, within the time limit.
    async fn told<T>(
        &self,
        answer: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, QueueError> {
        match timeout(self.config.answer_timeout(), answer).await {
            Ok(answer) => answer.map_err(|error| failed(&connection::Failure::from(error).to_string())),
            Err(_) => Err(failed(&connection::Failure::Late(self.config.answer_timeout()).to_string())),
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
                    let reason =
                        format!("the consumers of a table share its rows: there is `{only}` already");
                    return Err(config::setting("group", &reason));
                }
            }
            let heard = Arc::new(Notify::new());
            let client = connection::open(&self.config, Some(Arc::clone(&heard))).await?;
            let (context, answers) =
                DeliveryContext::new(BACKEND, true, Arc::clone(&self.connections.counters));
            let consumer = Consumer {
                config: Arc::clone(&self.config),
                context: Arc::downgrade(&context),
                answers,
                prefetch,
                is_on_receipt: acknowledge == Acknowledge::OnReceive,
                heard,
                closed: self.connections.closed.clone(),
                stop: self.connections.stop.clone(),
            };
            self.connections.tasks.spawn(consumer.run(client));
            Ok(PrefetchSubscriber { context, closed: self.connections.closed.clone(), is_shared: false })
        })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        let question = sql::depth(&self.config.table);
        let control = self.control().await?;
        let row = self.told(control.query_one(&question, &[])).await?;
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
            let question = format!("SHOW {name}");
            let row = self.told(control.query_one(&question, &[])).await?;
            evidence.insert(name.to_owned(), row.get(0));
        }
        Ok(evidence)
    }

    async fn storage(&self) -> Result<Option<Storage>, QueueError> {
        let control = self.control().await?;
        let row = self.told(control.query_one(sql::STORAGE, &[&sql::name(&self.config.table)])).await?;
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
        let question = format!("DROP TABLE IF EXISTS {}", sql::name(&self.config.table));
        let control = self.control().await?;
        self.told(control.batch_execute(&question)).await
    }
}

fn failed(reason: &str) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: reason.to_owned() }
}
