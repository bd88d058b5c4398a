//! One queue of the processor, which is opened again when its client cannot go on.
//!
//! A broker's client reconnects by itself, but it does not create a lost stream or topic again. So a task watches the
//! queue (`supervisor`) and replaces the client. The publisher and the subscribers move to the new client. A client
//! belongs to one stream or topic, and a new one of the same name needs a new client.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::standby::{Progress, Siblings, StandbyFilter};
use queuebench_queue::any::AnyPublisher;
use queuebench_queue::message::Message;
use queuebench_queue::{
    AnyQueue, Completions, DeliveryPromise, Depth, DepthError, Durability, Outcome, Oversize, Promise,
    PublishError, Publisher, Queue, QueueConfig, QueueError, Statistics, Submitted, SubscribeOptions, Token,
};

mod subscriber;
mod supervisor;

use subscriber::SupervisedSubscriber;

/// How long a queue that is down may take to close.
const CLOSE_WHILE_DOWN: Duration = Duration::from_secs(1);

/// How one queue is opened and watched.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The queue's name among the children of a composite.
    pub(super) name: String,
    pub(super) config: QueueConfig,
    /// How long the queue may take to answer.
    pub(super) patience: Duration,
    pub(super) replace: Replace,
    /// Whether the broker drops a message whose id it has seen.
    pub(super) drops_repeated_ids: bool,
    /// The group that processes the messages. Dead letters have none.
    #[cfg_attr(not(feature = "kafka"), expect(dead_code, reason = "only the upkeep of a topic reads it"))]
    pub(super) group: Option<String>,
    pub(super) upkeep: Option<Upkeep>,
}

/// Work that a kind of queue needs while it is up. It begins again after each outage.
pub(super) type Upkeep = fn(&Plan) -> BoxFuture<'_, ()>;

/// When an open client is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replace {
    Never,
    /// When a new client opens while the old one still fails.
    WhileFailing,
}

/// A handle to a supervised queue. It is also the queue's only publisher.
#[derive(Clone)]
pub(super) struct Supervised {
    shared: Arc<Shared>,
    /// `Some` for a composite's child.
    siblings: Option<Siblings>,
    /// Ends the supervisor with the last handle.
    _stop: Arc<DropGuard>,
}

struct Shared {
    plan: Plan,
    /// `None` until the queue was opened for the first time.
    client: watch::Sender<Option<Arc<Client>>>,
    /// `None` until the first attempt to open the queue has ended.
    health: watch::Sender<Option<Result<(), DepthError>>>,
    progress: Arc<Progress>,
    outcomes: Arc<Outcomes>,
    /// What the replaced clients have counted.
    retired: Mutex<Statistics>,
    stop: CancellationToken,
}

struct Client {
    queue: AnyQueue,
    publisher: AnyPublisher,
    /// It must be replaced, even if the broker answers it. Kafka's producer fails for good once the broker has
    /// forgotten its sequence numbers, and the depth does not show that.
    is_broken: AtomicBool,
}

impl Client {
    fn note(&self, error: &PublishError) {
        if matches!(error, PublishError::Client { .. }) {
            self.is_broken.store(true, Ordering::Relaxed);
        }
    }
}

/// Passes the outcomes of every client to the sink, which is known only after the first client is open.
#[derive(Default)]
struct Outcomes(OnceLock<Arc<dyn Completions>>);

impl Completions for Outcomes {
    fn complete(&self, token: Token, outcome: Outcome) {
        if let Some(sink) = self.0.get() {
            sink.complete(token, outcome);
        }
    }
}

impl Shared {
    fn backend(&self) -> &'static str {
        self.plan.config.backend()
    }

    fn client(&self) -> Option<Arc<Client>> {
        self.client.borrow().clone()
    }

    fn failed(&self, reason: String) -> QueueError {
        QueueError::Failed { backend: self.backend(), reason }
    }

    /// Whether standby copies may wait in this queue. They must neither fill a memory queue nor hold up its close.
    fn keeps_standby_copies(&self) -> bool {
        let QueueConfig::Memory(memory) = &self.plan.config else { return true };
        let counted = self.client().map(|client| client.queue.statistics()).unwrap_or_default();
        let waiting = counted.acknowledged.saturating_sub(counted.acked);
        !self.stop.is_cancelled() && waiting < memory.capacity as u64 / 2
    }

    /// Asks the broker for the depth.
    async fn ask(&self, client: &Client, limit: Duration) -> Result<Depth, DepthError> {
        let asked_at = Progress::now_ms();
        let delivered_ms = self.progress.delivered_ms();
        let depth = tokio::time::timeout(limit, client.queue.depth_or_gone()).await;
        let depth = depth.map_err(|_| self.failed(format!("no answer within {limit:?}")))??;
        // The answer also proves that what was delivered before came from the queue that was opened.
        let passed_ms = if depth.total() == Some(0) { asked_at } else { delivered_ms };
        self.progress.passed(passed_ms, client.queue.statistics().reconnects);
        Ok(depth)
    }
}

impl Supervised {
    /// Begins to open the queue in the background, and keeps trying.
    pub(super) fn spawn(plan: Plan) -> Self {
        let shared = Arc::new(Shared {
            progress: Arc::new(Progress::new(&plan.name, plan.replace != Replace::Never)),
            plan,
            client: watch::Sender::new(None),
            health: watch::Sender::new(None),
            outcomes: Arc::default(),
            retired: Mutex::default(),
            stop: CancellationToken::new(),
        });
        tokio::spawn(shared.stop.clone().run_until_cancelled_owned(supervisor::run(Arc::clone(&shared))));
        Self { _stop: Arc::new(shared.stop.clone().drop_guard()), shared, siblings: None }
    }

    /// Spawns the children of a composite, which are in the order of preference.
    pub(super) fn spawn_children(plans: Vec<Plan>) -> Vec<Self> {
        let mut children: Vec<_> = plans.into_iter().map(Self::spawn).collect();
        let all: Arc<[_]> = children.iter().map(|child| Arc::clone(&child.shared.progress)).collect();
        for (own, child) in children.iter_mut().enumerate() {
            child.siblings = Some(Siblings { all: Arc::clone(&all), own });
        }
        children
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.shared.plan
    }

    /// Waits for the end of the first attempt to open the queue.
    pub(super) async fn opened(&self) -> Result<(), QueueError> {
        // The sender lives as long as `self`.
        let _ = self.shared.health.subscribe().wait_for(Option::is_some).await;
        if self.is_open() { Ok(()) } else { Ok(self.health()?) }
    }

    /// Whether the queue has a client, even one that fails.
    pub(super) fn is_open(&self) -> bool {
        self.shared.client.borrow().is_some()
    }

    /// What the supervisor has last seen.
    pub(super) fn health(&self) -> Result<(), DepthError> {
        let health = self.shared.health.borrow().clone();
        health.unwrap_or_else(|| Err(self.not_open().into()))
    }

    fn not_open(&self) -> QueueError {
        self.shared.failed("the queue is not open yet".to_owned())
    }

    fn client_to_publish(&self) -> Result<Arc<Client>, PublishError> {
        let refusal = || PublishError::Client { backend: self.backend(), reason: "not open yet".to_owned() };
        self.shared.client().ok_or_else(refusal)
    }
}

impl Queue for Supervised {
    type Publisher = Self;
    type Subscriber = SupervisedSubscriber;

    fn backend(&self) -> &'static str {
        self.shared.backend()
    }

    fn promise(&self) -> Promise {
        // Only a broker's queue can be waiting for its first client.
        let of_any_broker = Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::ProcessCrash,
        };
        self.shared.client().map_or(of_any_broker, |client| client.queue.promise())
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<Self, QueueError> {
        let is_first = self.shared.outcomes.0.set(completions).is_ok();
        if is_first { Ok(self.clone()) } else { Err(self.shared.failed("it has a publisher".to_owned())) }
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<SupervisedSubscriber, QueueError> {
        let filter = self.siblings.clone().map(StandbyFilter::new);
        SupervisedSubscriber::open(Arc::clone(&self.shared), options, filter).await
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    /// Fails at once while the queue is down. A composite's child gives up early, so that its siblings' answers count.
    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        const CHILD_LIMIT: Duration = Duration::from_millis(700);
        self.health()?;
        let client = self.shared.client().ok_or_else(|| self.not_open())?;
        let limit = if self.siblings.is_some() { CHILD_LIMIT } else { super::depth::LIMIT };
        self.shared.ask(&client, limit).await
    }

    fn statistics(&self) -> Statistics {
        let retired = self.shared.retired.lock();
        let mut counted = self.shared.client().map(|client| client.queue.statistics()).unwrap_or_default();
        add(&mut counted, &retired);
        counted
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.shared.client().ok_or_else(|| self.not_open())?.queue.effective_settings().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.shared.stop.cancel();
        let Some(client) = self.shared.client() else { return Ok(()) };
        if self.siblings.is_some() && self.health().is_err() {
            // Its siblings have what it could not take, so the composite's work is done.
            let _ = client.queue.close(deadline.min(CLOSE_WHILE_DOWN)).await;
            return Ok(());
        }
        client.queue.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        let Some(client) = self.shared.client() else { return Ok(()) };
        client.queue.remove().await
    }
}

impl Publisher for Supervised {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        let client = self.client_to_publish()?;
        client.publisher.publish(message, token).await.inspect_err(|error| client.note(error))
    }

    fn check_size(&self, message: &Message) -> Result<(), Oversize> {
        self.shared.client().map_or(Ok(()), |client| client.publisher.check_size(message))
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let client = self.client_to_publish()?;
        client.publisher.publish_batch(batch).await.inspect_err(|error| client.note(error))
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let Some(client) = self.shared.client() else { return 0 };
        client.publisher.flush(deadline).await
    }
}

/// Adds the counters that `/stats` shows.
fn add(total: &mut Statistics, more: &Statistics) {
    total.acknowledged += more.acknowledged;
    total.delivered += more.delivered;
    total.redelivered += more.redelivered;
}

#[cfg(test)]
mod tests {
    use queuebench_queue::MemoryConfig;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_cannot_publish_is_replaced_although_its_broker_answers() {
        let queue = Supervised::spawn(Plan {
            name: "memory".to_owned(),
            config: QueueConfig::Memory(MemoryConfig::default()),
            patience: Duration::from_secs(1),
            replace: Replace::WhileFailing,
            drops_repeated_ids: false,
            group: None,
            upkeep: None,
        });
        queue.opened().await.unwrap();
        let first = queue.shared.client().unwrap();
        let is_replaced = async |error: PublishError| {
            first.note(&error);
            tokio::time::sleep(Duration::from_secs(10)).await;
            !Arc::ptr_eq(&first, &queue.shared.client().unwrap())
        };
        assert!(!is_replaced(PublishError::Full).await);
        assert!(is_replaced(PublishError::Client { backend: "memory", reason: "fatal".to_owned() }).await);
        assert_eq!(queue.health(), Ok(()));
    }
}
