//! The tuned PostgreSQL client beside tokio-postgres with the same batches, which `client = "stock"` does not make.
//!
//! Each side has one publisher and one consumer on a fresh table, and commits without waiting for a flush. Two things
//! differ. Ours acknowledges and claims in one transaction, and the library sends both at once as two. Ours looks up
//! where the oldest message is, and the library's side goes on after its last claim, which only a sole consumer can.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use queuebench_queue::client::{Client as _, QueueSpec};
use queuebench_queue::message::Message;
use queuebench_queue::postgres::{Postgres, PostgresConfig, Secret};
use queuebench_queue::{
    Acknowledge, Completions, Delivery, Durability, Outcome, Publisher as _, Queue, SubscribeOptions,
    Subscriber, Token,
};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Row, Statement};

use super::{Contender, Tally, sent_ns};

/// The default of `batch_messages`.
pub(super) const BATCH: usize = 500;
const CLOSE_LIMIT: Duration = Duration::from_secs(10);

fn password() -> String {
    std::env::var("POSTGRES_PASSWORD").unwrap_or_default()
}

/// Creates a table for one trial. Returns the queue and the table's name.
async fn open_queue(address: &str) -> Result<(Postgres, String)> {
    let table = format!("against_libraries_{}", std::process::id());
    let spec =
        QueueSpec { in_flight: BATCH, durability: Durability::Volatile, ..QueueSpec::new(&table, address) };
    let queue = Postgres::connect(PostgresConfig {
        password: Some(Secret::new(password())),
        ..Postgres::fresh(&spec)
    })
    .await?;
    Ok((queue, table))
}

async fn remove_queue(queue: Postgres, mut tasks: JoinSet<()>) -> Result<()> {
    tasks.shutdown().await;
    queue.close(CLOSE_LIMIT).await?;
    Ok(queue.remove().await?)
}

async fn note_any_failure(work: impl Future<Output = Result<()>>, tally: Arc<Tally>) {
    if let Err(error) = work.await {
        tally.note_failure(&error);
    }
}

pub(super) struct Ours {
    queue: Postgres,
    publisher: <Postgres as Queue>::Publisher,
    tasks: JoinSet<()>,
}

struct Acknowledgements(Arc<Tally>);

impl Completions for Acknowledgements {
    fn complete(&self, _: Token, outcome: Outcome) {
        if outcome == Outcome::Acknowledged {
            self.0.note_acknowledged(1);
        } else {
            self.0.note_failure(&outcome);
        }
    }
}

impl Contender for Ours {
    async fn connect(address: &str, tally: Arc<Tally>) -> Result<Self> {
        let (queue, _) = open_queue(address).await?;
        let options =
            SubscribeOptions { group: "g".into(), prefetch: 4_096, acknowledge: Acknowledge::Explicit };
        let consuming = consume_with_ours(queue.subscriber(options).await?, Arc::clone(&tally));
        let mut tasks = JoinSet::new();
        tasks.spawn(note_any_failure(consuming, Arc::clone(&tally)));
        let publisher = queue.publisher(Arc::new(Acknowledgements(tally))).await?;
        Ok(Self { queue, publisher, tasks })
    }

    async fn send(&mut self, payload: Bytes) -> Result<()> {
        let _pending = self.publisher.publish(Message::new(payload), Token(0)).await?;
        Ok(())
    }

    async fn close(self) -> Result<()> {
        remove_queue(self.queue, self.tasks).await
    }
}

async fn consume_with_ours(mut subscriber: impl Subscriber, tally: Arc<Tally>) -> Result<()> {
    let mut deliveries = Vec::new();
    loop {
        subscriber.recv_batch(BATCH, &mut deliveries).await?;
        for delivery in &deliveries {
            tally.note_received(sent_ns(&delivery.message().payload));
        }
        ensure!(Delivery::ack_all(&mut deliveries).await == 0, "an acknowledgement failed");
    }
}

pub(super) struct TokioPostgres {
    /// Only creates and removes the table.
    queue: Postgres,
    unsent: mpsc::Sender<Message>,
    tasks: JoinSet<()>,
}

impl Contender for TokioPostgres {
    async fn connect(address: &str, tally: Arc<Tally>) -> Result<Self> {
        let (queue, table) = open_queue(address).await?;
        let (unsent, to_publish) = mpsc::channel(BATCH);
        let publishing =
            publish(Session::open(address).await?, table.clone(), to_publish, Arc::clone(&tally));
        let consuming = consume(Session::open(address).await?, table, Arc::clone(&tally));
        let mut tasks = JoinSet::new();
        tasks.spawn(note_any_failure(publishing, Arc::clone(&tally)));
        tasks.spawn(note_any_failure(consuming, tally));
        Ok(Self { queue, unsent, tasks })
    }

    async fn send(&mut self, payload: Bytes) -> Result<()> {
        self.unsent.send(Message::new(payload)).await.context("the publisher has ended")
    }

    async fn close(self) -> Result<()> {
        remove_queue(self.queue, self.tasks).await
    }
}

/// A connection of the library.
struct Session {
    client: Client,
    notified: Arc<Notify>,
}

impl Session {
    async fn open(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (client, mut connection) =
            Config::new().user("postgres").password(password()).connect_raw(stream, NoTls).await?;
        let notified = Arc::new(Notify::new());
        let session = Self { client, notified: Arc::clone(&notified) };
        // It ends when the client is dropped. A broken connection fails the client's next statement.
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                if let AsyncMessage::Notification(_) = message {
                    notified.notify_one();
                }
            }
        });
        let settings = "SET synchronous_commit = off; SET enable_seqscan = off; SET enable_bitmapscan = off";
        session.client.batch_execute(settings).await?;
        Ok(session)
    }
}

async fn publish(
    session: Session,
    table: String,
    mut unsent: mpsc::Receiver<Message>,
    tally: Arc<Tally>,
) -> Result<()> {
    let sql = format!(
        "WITH added AS (INSERT INTO {table} (payload, key, id, headers) \
         SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::text[], $4::bytea[])) SELECT pg_notify('{table}', '')"
    );
    let statement = session.client.prepare(&sql).await?;
    let mut waiting = Vec::new();
    let mut running = FuturesOrdered::new();
    loop {
        // As with ours, a second statement goes out only if it is large.
        let least = if running.is_empty() { 1 } else { BATCH / 2 };
        if running.len() < 2 && waiting.len() >= least {
            running.push_back(insert(&session.client, &statement, std::mem::take(&mut waiting)));
        }
        tokio::select! {
            biased;
            Some(count) = running.next() => tally.note_acknowledged(count?),
            count = unsent.recv_many(&mut waiting, BATCH) => ensure!(count > 0, "the load has ended"),
        }
    }
}

/// Returns the number of messages.
async fn insert(client: &Client, statement: &Statement, messages: Vec<Message>) -> Result<usize> {
    let payloads: Vec<&[u8]> = messages.iter().map(|message| &message.payload[..]).collect();
    let keys: Vec<&[u8]> = messages.iter().map(|message| &message.key[..]).collect();
    let ids: Vec<&str> = messages.iter().map(|message| message.id.as_str()).collect();
    let headers: Vec<&[u8]> = vec![&[]; messages.len()];
    client.execute(statement, &[&payloads, &keys, &ids, &headers]).await?;
    Ok(messages.len())
}

async fn consume(session: Session, table: String, tally: Arc<Tally>) -> Result<()> {
    let Session { client, notified } = session;
    client.batch_execute(&format!("LISTEN {table}")).await?;
    let delete = client.prepare(&format!("DELETE FROM {table} WHERE seq = ANY ($1::bigint[])")).await?;
    let sql = format!(
        "UPDATE {table} SET taken_until = clock_timestamp() + interval '30 seconds', attempts = attempts + 1 \
         WHERE seq = ANY (ARRAY(SELECT seq FROM {table} \
         WHERE seq > (SELECT $2::bigint) AND NOT done AND taken_until < clock_timestamp() \
         ORDER BY seq LIMIT $1::bigint FOR UPDATE SKIP LOCKED)) \
         RETURNING seq, attempts, key, id, headers, payload"
    );
    let claim = client.prepare(&sql).await?;
    let most = i64::try_from(BATCH)?;
    let mut newest = 0_i64;
    let mut processed: Vec<i64> = Vec::new();
    loop {
        let rows = if processed.is_empty() {
            notified.notified().await;
            client.query(&claim, &[&most, &newest]).await?
        } else {
            let deleting = async { client.execute(&delete, &[&processed]).await };
            let claiming = async { client.query(&claim, &[&most, &newest]).await };
            tokio::try_join!(biased; deleting, claiming)?.1
        };
        processed.clear();
        for row in rows {
            let number = row.try_get(0)?;
            tally.note_received(sent_ns(&message_in(&row)?.payload));
            processed.push(number);
            newest = newest.max(number);
        }
    }
}

/// A delivery outlives its row, so it needs a copy.
fn message_in(row: &Row) -> Result<Message> {
    let key: Vec<u8> = row.try_get(2)?;
    let payload: Vec<u8> = row.try_get(5)?;
    Ok(Message::new(payload).with_key(key))
}
