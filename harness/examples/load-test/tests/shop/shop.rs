//! The service under test, which stands for your own crate. It knows nothing of queuebench.
//!
//! Orders wait in a JetStream stream, and a worker saves them. `SHOP_BUG=saves-twice` and `SHOP_BUG=gives-up` each plant a
//! bug, so that you can see the tests fail.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::context::PublishAckFuture;
use async_nats::jetstream::{self, stream};
use futures_util::StreamExt as _;
use tokio::task::JoinHandle;

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

fn has_bug(name: &str) -> bool {
    std::env::var("SHOP_BUG").is_ok_and(|bug| bug == name)
}

/// The numbers of the saved orders.
#[derive(Clone, Default)]
pub(crate) struct Database(Arc<Mutex<Vec<u64>>>);

impl Database {
    /// Saves an order like `order 17`. A queue may deliver one twice.
    pub(crate) fn save(&self, order: &[u8]) -> Result<(), Error> {
        let number = str::from_utf8(order)?.strip_prefix("order ").ok_or("that is no order")?.parse()?;
        let mut rows = self.rows();
        if !rows.contains(&number) || has_bug("saves-twice") {
            rows.push(number);
        }
        Ok(())
    }

    pub(crate) fn rows(&self) -> MutexGuard<'_, Vec<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection to a stream of orders.
pub(crate) struct Orders {
    jetstream: jetstream::Context,
    name: String,
    pub(crate) consumer: PullConsumer,
}

impl Orders {
    pub(crate) async fn connect(url: &str, name: &str) -> Result<Self, Error> {
        let attempts = if has_bug("gives-up") { Some(2) } else { None };
        let client = async_nats::ConnectOptions::new().max_reconnects(attempts).connect(url).await?;
        let jetstream = jetstream::new(client);
        let config =
            stream::Config { name: name.to_owned(), subjects: vec![name.to_owned()], ..Default::default() };
        let workers = pull::Config {
            durable_name: Some("workers".to_owned()),
            ack_wait: Duration::from_secs(3),
            ..Default::default()
        };
        let stream = jetstream.get_or_create_stream(config).await?;
        let consumer = stream.get_or_create_consumer("workers", workers).await?;
        Ok(Self { jetstream, name: name.to_owned(), consumer })
    }

    /// Sends an order. The second future ends when the server has stored it.
    pub(crate) async fn send(&self, order: Vec<u8>) -> Result<PublishAckFuture, Error> {
        Ok(self.jetstream.publish(self.name.clone(), order.into()).await?)
    }

    pub(crate) async fn worker(&self) -> Result<Worker, Error> {
        let pulls = self.consumer.stream().expires(Duration::from_secs(2)).heartbeat(Duration::from_secs(1));
        Ok(Worker(pulls.messages().await?))
    }
}

pub(crate) struct Worker(pull::Stream);

impl Worker {
    /// Waits for the next order. An error ends the worker.
    pub(crate) async fn next(&mut self) -> Result<jetstream::Message, Error> {
        loop {
            match self.0.next().await.ok_or("the connection is closed")? {
                Ok(message) => return Ok(message),
                // The server is away, and the client reconnects.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }
}

/// The running service.
pub(crate) struct Shop {
    orders: Orders,
    pub(crate) database: Database,
    worker: JoinHandle<Result<(), Error>>,
}

pub(crate) async fn start(url: &str) -> Result<Shop, Error> {
    let orders = Orders::connect(url, "orders").await?;
    let database = Database::default();
    let worker = tokio::spawn(work(orders.worker().await?, database.clone()));
    Ok(Shop { orders, database, worker })
}

async fn work(mut worker: Worker, database: Database) -> Result<(), Error> {
    loop {
        let message = worker.next().await?;
        database.save(&message.payload)?;
        message.ack().await?;
    }
}

impl Shop {
    /// Returns when the order is safe.
    pub(crate) async fn place(&self, number: u64) -> Result<(), Error> {
        self.orders.send(format!("order {number}").into_bytes()).await?.await?;
        Ok(())
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        self.worker.abort();
    }
}
