//! Builds a backend on a client library: implement [`Driver`], and [`Driven`] supplies the queue traits.
//!
//! A driver only connects, sends, receives and acknowledges. `Driven` adds the in-flight limit, time limits, counters,
//! reconnection, cancel-safe receiving and an orderly close. It costs one allocation a message, for the pending
//! acknowledgement; a backend that cannot afford that implements [`Queue`] itself.
//!
//! # Writing a driver
//!
//! The folder `harness/examples/beanstalkd` of the repository has a whole driver to copy.
//!
//! 1. Implement `Driver` with your system's client library. State its guarantees in `promise`, and the run checks exactly
//!    those.
//! 2. Implement `depth` too, if the server can count the messages in a queue.
//! 3. Register the driver. `queuebench::Harness::new().with::<Driven<Mine>>().main()` gives you the whole command line.
//!    In a test, write `LoadTest::new("mine").with::<Driven<Mine>>().backends(["mine"])`.
//!
//! The payload of each message begins with a stamp of 48 binary bytes, which must arrive unchanged. If your client can
//! carry only its own types, set `stamp = "header"` in the profile's `[workload]`. The driver must then pass
//! `Message::headers` on, both when it sends and when it receives.
//!
//! The feature `conformance` adds the test suite that the built-in backends pass. The module `conformance` explains how
//! to run it on yours.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::client::{Client, QueueSpec};
use crate::client_errors::ErrorLog;
use crate::connections::Connections;
use crate::message::Message;
use crate::{
    Abilities, Bound, Completions, Depth, DepthError, Holder, OutboxPublisher, Outcome, Promise, Queue,
    QueueError, Statistics, SubscribeOptions,
};

mod panics;
mod publisher;
mod subscriber;

use panics::{as_error, as_queue_error, caught, named};
pub use subscriber::{DrivenDelivery, DrivenSubscriber};

/// The timeout for a driver to connect or to get a message acknowledged.
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// The maximum number of messages in flight per publisher.
const MAX_IN_FLIGHT: usize = 65_536;

/// What a driver's methods return. Any error will do.
pub type DriverResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A message as a driver received it.
#[derive(Debug)]
pub struct Received<R> {
    /// The message. The harness needs only its payload, and its headers if the stamp is in one.
    pub message: Message,
    /// Whether the server delivered it before, or may have.
    pub redelivered: bool,
    /// For [`Driver::ack`].
    pub receipt: R,
}

/// The second argument of [`Driver::check_with`] and [`Driver::open_with`]. It holds nothing, since every setting is a
/// field of the driver's [`Config`](Driver::Config).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {}

/// One queue of a system, through that system's client library.
///
/// After an error of [`send`](Self::send) or [`receive`](Self::receive) the producer or consumer is dropped and
/// opened again. The answer counts these restarts of consumers, and the gate `*.delivery.consumer_restarts == 0` forbids
/// them. A panic in any method fails the trial. So does a driver that fails most of its sends or acknowledgements although
/// the run injects no fault.
pub trait Driver: Sized + Send + Sync + 'static {
    /// The backend's name in flags, profiles and records.
    const NAME: &'static str;
    /// Whether the server deduplicates messages by id.
    const KNOWS_IDS: bool = false;
    /// The server that a run starts for this client: `nats`, `kafka`, `redis`, `postgres` or `rabbitmq`.
    ///
    /// [`fresh`](Self::fresh) then gets its address. The run injects its faults into that server, and reports its CPU and
    /// memory. PostgreSQL takes the user `postgres` without a password, and RabbitMQ takes `guest` with the password
    /// `guest`.
    ///
    /// With `None` you start the server yourself, and the run can neither watch it nor break it.
    const SERVER: Option<&'static str> = None;
    /// Whether the queue lives in the process of its clients. It is then ranked with `memory`, and not with servers.
    const IN_PROCESS: bool = false;
    /// The settings of a queue. A profile's `[subjects.NAME]` sets its fields.
    type Config: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync + 'static;
    /// A connection that sends.
    type Producer: Send + 'static;
    /// A connection that receives.
    type Consumer: Send + 'static;
    /// All that is needed to acknowledge one message.
    type Receipt: Send + 'static;

    /// The default settings of a queue that fits `spec`.
    ///
    /// For a server that the run starts, `spec.address` is `HOST:PORT`, with commas between replicas. It can be `None`,
    /// because the run checks the settings before it starts any server. Name your stream, topic or queue `spec.name`, so
    /// that the fault `kill-leader` finds its leader.
    fn fresh(spec: &QueueSpec<'_>) -> Self::Config;

    /// Gives the queue a distinct name as topic `number` of several.
    fn among(config: &mut Self::Config, number: u16);

    /// See [`Client::check`].
    ///
    /// # Errors
    /// The first invalid setting.
    fn check(_config: &Self::Config) -> Result<(), QueueError> {
        Ok(())
    }

    /// See [`Client::abilities`]. A driver that states retries implements [`nack`](Self::nack).
    fn abilities(_config: &Self::Config) -> Abilities {
        Abilities::default()
    }

    /// Creates the queue at the server.
    fn open(config: Self::Config) -> impl Future<Output = DriverResult<Self>> + Send;

    /// Calls [`check`](Self::check). Implement that one.
    ///
    /// # Errors
    /// The first invalid setting.
    fn check_with(config: &Self::Config, _options: &Options) -> Result<(), QueueError> {
        Self::check(config)
    }

    /// Calls [`open`](Self::open). Implement that one.
    fn open_with(config: Self::Config, _options: Options) -> impl Future<Output = DriverResult<Self>> + Send {
        Self::open(config)
    }

    /// How long a message may wait for its outcome, which is unknown after that. The default is 30 s.
    fn outcome_timeout(&self) -> Duration {
        TIME_LIMIT
    }

    /// The guarantees of this queue. The run checks exactly these.
    fn promise(&self) -> Promise;

    /// Opens a connection that sends.
    fn producer(&self) -> impl Future<Output = DriverResult<Self::Producer>> + Send;

    /// Sends one message and returns the future of its outcome. The next call does not wait for that future.
    ///
    /// Report `Outcome::Acknowledged` only when the server has stored the message, and `Outcome::Rejected` only when the
    /// server certainly does not have it. When in doubt, report `Outcome::Unknown`.
    fn send(
        producer: &mut Self::Producer,
        message: Message,
    ) -> impl Future<Output = DriverResult<impl Future<Output = Outcome> + Send + use<Self>>> + Send;

    /// Opens a connection that receives.
    fn consumer(
        &self,
        options: &SubscribeOptions,
    ) -> impl Future<Output = DriverResult<Self::Consumer>> + Send;

    /// Waits for the next message. It need not be cancel-safe.
    fn receive(
        consumer: &mut Self::Consumer,
    ) -> impl Future<Output = DriverResult<Received<Self::Receipt>>> + Send;

    /// Tells the server that a message is processed.
    fn ack(receipt: Self::Receipt) -> impl Future<Output = DriverResult<()>> + Send;

    /// Asks the server to deliver a message again after `delay`. By default the server waits for its own timeout.
    fn nack(_receipt: Self::Receipt, _delay: Duration) -> impl Future<Output = DriverResult<()>> + Send {
        async { Ok(()) }
    }

    /// Ends a consumer, and returns what its library has buffered. Each of those messages gets a [`nack`](Self::nack).
    fn leave(_consumer: Self::Consumer) -> Vec<Self::Receipt> {
        Vec::new()
    }

    /// See [`Queue::depth`]. Without it, a trial with faults waits out its drain deadline, and can seldom prove a loss.
    /// Return [`QueueError::gone`] if the server says that the queue does not exist.
    fn depth(&self) -> impl Future<Output = Result<Depth, QueueError>> + Send {
        async { Ok(Depth::default()) }
    }

    /// See [`Queue::depth_or_gone`].
    fn depth_or_gone(&self) -> impl Future<Output = Result<Depth, DepthError>> + Send {
        async { self.depth().await.map_err(DepthError::decode) }
    }

    /// See [`Queue::effective_settings`].
    fn effective_settings(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<String, String>, QueueError>> + Send {
        async { Ok(BTreeMap::new()) }
    }

    /// See [`Queue::remove`].
    fn remove(&self) -> impl Future<Output = Result<(), QueueError>> + Send {
        async { Ok(()) }
    }

    /// A failure of the client itself, such as a token that it could not renew. It fails the trial with this text, so that
    /// the server is not blamed.
    fn fatal_error(&self) -> Option<String> {
        None
    }

    /// The partition of a received message. See [`Delivery::partition`](crate::Delivery::partition).
    fn partition(_receipt: &Self::Receipt) -> Option<u32> {
        None
    }

    /// See [`Queue::bounds`].
    fn bounds(&self) -> Vec<Bound> {
        Vec::new()
    }

    /// See [`Queue::assignments_at_server`].
    fn assignments_at_server(&self, _group: &str) -> impl Future<Output = Vec<crate::Assignment>> + Send {
        async { Vec::new() }
    }
}

/// The [`Queue`] and [`Client`] of a [`Driver`].
pub struct Driven<D> {
    driver: Arc<D>,
    connections: Connections,
}

impl<D> Driven<D> {
    fn errors(&self) -> &ErrorLog {
        &self.connections.counters.errors
    }
}

impl<D: Driver> Debug for Driven<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Driven").field(&D::NAME).finish()
    }
}

/// Gives a call of the driver the time limit.
async fn limited<T>(call: impl Future<Output = DriverResult<T>>) -> DriverResult<T> {
    match timeout(TIME_LIMIT, call).await {
        Ok(result) => result,
        Err(_) => Err(format!("no answer within {TIME_LIMIT:?}").into()),
    }
}

/// [`limited`], with a [`QueueError`]: the driver's own, if it returned one.
async fn in_time<T>(
    backend: &'static str,
    call: impl Future<Output = DriverResult<T>>,
) -> Result<T, QueueError> {
    limited(call).await.map_err(|error| match error.downcast::<QueueError>() {
        Ok(error) => *error,
        Err(error) => QueueError::Failed { backend, reason: error.to_string() },
    })
}

impl<D: Driver> Client for Driven<D> {
    const NAME: &'static str = D::NAME;
    const KNOWS_IDS: bool = D::KNOWS_IDS;
    const SERVER: Option<&'static str> = D::SERVER;
    const IN_PROCESS: bool = D::IN_PROCESS;
    type Config = D::Config;

    async fn connect(config: D::Config) -> Result<Self, QueueError> {
        let connections = Connections::new(D::NAME);
        let opening = as_error("open", &connections.counters.errors, async {
            Box::pin(D::open_with(config, Options::default())).await
        });
        let driver = Arc::new(in_time(D::NAME, opening).await?);
        Ok(Self { driver, connections })
    }

    fn check(config: &D::Config) -> Result<(), QueueError> {
        named("check", || D::check_with(config, &Options::default()))
    }

    fn abilities(config: &D::Config) -> Abilities {
        named("abilities", || D::abilities(config))
    }

    fn fresh(spec: &QueueSpec<'_>) -> D::Config {
        named("fresh", || D::fresh(spec))
    }

    fn among(config: &mut D::Config, number: u16) {
        named("among", || D::among(config, number));
    }
}

// A library's future can be large, and an unoptimised build copies it so often that the stack overflows. So every call
// that is not made for each message is boxed, here and in the tasks.
impl<D: Driver> Queue for Driven<D> {
    type Publisher = OutboxPublisher;
    type Subscriber = DrivenSubscriber<D>;

    fn backend(&self) -> &'static str {
        D::NAME
    }

    fn promise(&self) -> Promise {
        named("promise", || self.driver.promise())
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<OutboxPublisher, QueueError> {
        self.connections.check_open()?;
        let opening = as_error("producer", self.errors(), async { Box::pin(self.driver.producer()).await });
        let producer = in_time(D::NAME, opening).await?;
        let counters = Arc::clone(&self.connections.counters);
        self.connections.publisher(MAX_IN_FLIGHT, usize::MAX, completions, |outbox, stop| {
            publisher::run(Arc::clone(&self.driver), producer, outbox, counters, stop)
        })
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<DrivenSubscriber<D>, QueueError> {
        self.connections.check_open()?;
        let opening =
            as_error("consumer", self.errors(), async { Box::pin(self.driver.consumer(&options)).await });
        let consumer = in_time(D::NAME, opening).await?;
        Ok(DrivenSubscriber::start(self, consumer, options))
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        as_queue_error(D::NAME, "depth", self.errors(), async { Box::pin(self.driver.depth()).await }).await
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let depth =
            caught("depth", self.errors(), async { Box::pin(self.driver.depth_or_gone()).await }).await;
        depth.map_err(|reason| DepthError::decode(QueueError::Failed { backend: D::NAME, reason }))?
    }

    fn bounds(&self) -> Vec<Bound> {
        let mut bounds = named("bounds", || self.driver.bounds());
        bounds.push(Bound::messages(Holder::Publisher, MAX_IN_FLIGHT, "producers"));
        bounds
    }

    async fn assignments_at_server(&self, group: &str) -> Vec<crate::Assignment> {
        let asking = async { Box::pin(self.driver.assignments_at_server(group)).await };
        // The log keeps a panic, which then fails the trial.
        caught("assignments_at_server", self.errors(), asking).await.unwrap_or_default()
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.errors().read().with_fatal(named("fatal_error", || self.driver.fatal_error()))
    }

    fn statistics(&self) -> Statistics {
        self.connections.counters.read(None)
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let reading = async { Box::pin(self.driver.effective_settings()).await };
        as_queue_error(D::NAME, "effective_settings", self.errors(), reading).await
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.connections.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        as_queue_error(D::NAME, "remove", self.errors(), async { Box::pin(self.driver.remove()).await }).await
    }
}
