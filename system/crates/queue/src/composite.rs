//! Several queues used as one: every message goes to all of them, every message is received once.
//!
//! A publish goes to all children concurrently, and a [`Strategy`] says how many must acknowledge it. A message without
//! an id gets a random one. A message with an id gets a mark, in a header that consumers do not see, so two messages
//! may have the same id. A retry gets the mark of the failed publish with its id and payload, and counts as that
//! message. Unless every child [carries headers](Queue::carries_headers), there are no marks, and all messages with the
//! same id and payload count as one.
//!
//! Receiving merges all children. Copies that arrive while a consumer holds the message are acknowledged or returned
//! with it; later copies are acknowledged at their child. A message is remembered until its last copy has come.
//! [`CompositeConfig::window`] bounds that memory; a copy that lags further behind is delivered again.
//!
//! A child that fails or times out is skipped, and probed with single messages. Meanwhile `fail-fast` refuses a publish
//! before any child gets the message. Messages are remembered per process, so consumers of one group in two processes
//! may each get a copy.
//!
//! Bounds: messages in flight per publisher, unacknowledged messages per subscriber (its prefetch, and as many again at
//! each child), 8 copies of an unacknowledged message, and a timeout for every response.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{
    Completions, DeliveryPromise, Depth, DepthError, Promise, Queue, QueueError, Statistics, Storage,
    SubscribeOptions, Subscriber,
};
use crate::counters::Counters;
use crate::message::MessageId;

mod awaited;
mod config;
mod delivery;
mod fingerprint;
mod health;
mod in_flight;
mod marks;
mod merge;
mod publisher;
mod strategy;
mod subscriber;
#[cfg(test)]
mod tests;

pub use config::CompositeConfig;
pub use delivery::CompositeDelivery;
pub use marks::{Mark, Marks};
pub use publisher::CompositePublisher;
pub use strategy::MAX_CHILDREN;
pub use strategy::{ChildSet, Strategy};
pub use subscriber::CompositeSubscriber;

use health::Health;
use in_flight::{InFlightTable, TableContext};
use merge::{Matching, Merge};

pub(crate) const BACKEND: &str = "composite";

/// The minimum time that a child gets to close, even if earlier children used up the deadline.
const MIN_CLOSE_TIME: Duration = Duration::from_millis(100);

type ChildDelivery<Q> = <<Q as Queue>::Subscriber as Subscriber>::Delivery;

/// Learns which child takes and which delivers each message. Children are numbered as in [`Composite::children`]. No
/// method may block.
pub trait CopyWatcher: Send + Sync + 'static {
    /// Called once for each message, when every child has answered or timed out.
    fn stored(&self, id: &MessageId, acknowledged_by: ChildSet);

    /// Called for each copy that a child delivers, before the copies are merged.
    fn delivered(&self, id: &MessageId, child: usize);

    /// Called for each message that consumers forget before these children have delivered their copy.
    fn forgot(&self, missing: ChildSet);
}

/// Several queues used as one.
#[derive(Debug)]
pub struct Composite<Q: Queue> {
    inner: Arc<Inner<Q>>,
}

#[derive(Debug)]
struct Settings {
    window: usize,
    max_in_flight: u32,
    answer_timeout: Duration,
    retry_after: Duration,
}

struct Inner<Q: Queue> {
    /// Name and queue.
    children: Vec<(String, Q)>,
    settings: Settings,
    common: TableContext,
    groups: Mutex<HashMap<String, Arc<Merge<ChildDelivery<Q>>>>>,
    tables: Mutex<Vec<Weak<InFlightTable>>>,
    /// Unset unless the owner has told what to expect.
    matching: OnceLock<Matching>,
    /// `None` if a child would lose a mark.
    marks: Option<Arc<Marks>>,
    closed: AtomicBool,
    /// Ends all tasks.
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl<Q: Queue> std::fmt::Debug for Inner<Q> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let children: Vec<_> = self.children.iter().map(|(name, _)| name).collect();
        f.debug_struct("Inner")
            .field("children", &children)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl<Q: Queue> Drop for Composite<Q> {
    fn drop(&mut self) {
        self.inner.stop.cancel();
    }
}

impl<Q: Queue> Composite<Q> {
    /// Checks the settings, then opens the children in their order with `open`. If one fails, those opened
    /// before it are closed again, the last first.
    ///
    /// # Errors
    /// An impossible setting, or why a child could not be opened.
    pub async fn open<C, F>(config: CompositeConfig<C>, open: impl Fn(C) -> F) -> Result<Self, QueueError>
    where
        F: Future<Output = Result<Q, QueueError>>,
    {
        config.validate()?;
        let CompositeConfig { children, strategy, window, max_in_flight, answer_timeout_ms, retry_after_ms } =
            config;
        let settings = Settings {
            window,
            max_in_flight,
            answer_timeout: Duration::from_millis(answer_timeout_ms),
            retry_after: Duration::from_millis(retry_after_ms),
        };
        let mut opened: Vec<(String, Q)> = Vec::new();
        for child in children {
            match open(child).await {
                Ok(queue) => {
                    let name = unused_name(&opened, queue.backend());
                    opened.push((name, queue));
                }
                Err(error) => {
                    for (name, queue) in opened.iter().rev() {
                        if let Err(close) = queue.close(settings.answer_timeout).await {
                            tracing::warn!(child = name, error = %close, "closing after a sibling failed");
                        }
                    }
                    return Err(error);
                }
            }
        }
        let count = opened.len();
        let marks = opened.iter().all(|(_, queue)| queue.carries_headers()).then(Arc::default);
        Ok(Self {
            inner: Arc::new(Inner {
                common: TableContext {
                    children: count,
                    strategy,
                    counters: Arc::new(Counters::default()),
                    health: Arc::new(Health::new(count, settings.retry_after)),
                    watcher: Arc::new(OnceLock::new()),
                },
                children: opened,
                settings,
                groups: Mutex::new(HashMap::new()),
                tables: Mutex::new(Vec::new()),
                matching: OnceLock::new(),
                marks,
                closed: AtomicBool::new(false),
                stop: CancellationToken::new(),
                tasks: TaskTracker::new(),
            }),
        })
    }

    /// The children's names, in order: the backend's, numbered from the second of a kind on.
    pub fn children(&self) -> impl Iterator<Item = &str> {
        self.inner.children.iter().map(|(name, _)| name.as_str())
    }

    /// Registers `watcher`, unless one is registered. Call it before the queue has clients.
    pub fn watch_copies(&self, watcher: Arc<dyn CopyWatcher>) {
        self.inner.common.watcher.get_or_init(|| watcher);
    }

    /// Says that most messages are delivered by only one child, and that those with copies have a [`Mark`]. Call it
    /// before the queue has clients.
    pub fn expect_single_copies(&self) {
        self.inner.matching.get_or_init(|| Matching::Mark);
    }

    /// Says that no two messages have the same id, so that none needs a mark. Call it before the queue has clients.
    pub fn expect_unique_ids(&self) {
        self.inner.matching.get_or_init(|| Matching::Id);
    }

    /// The queues of the children, in order.
    pub fn child_queues(&self) -> impl Iterator<Item = &Q> {
        self.inner.children.iter().map(|(_, queue)| queue)
    }
}

fn unused_name<Q>(taken: &[(String, Q)], backend: &str) -> String {
    let is_free = |name: &str| taken.iter().all(|(other, _)| other != name);
    let numbered = (2..).map(|number| format!("{backend}-{number}"));
    std::iter::once(backend.to_owned()).chain(numbered).find(|name| is_free(name)).unwrap_or_default()
}

impl<Q: Queue> Inner<Q> {
    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    fn matching(&self) -> Matching {
        self.matching.get().copied().unwrap_or_default()
    }

    /// `None` if messages get no mark.
    fn marks(&self) -> Option<&Arc<Marks>> {
        if self.matching() == Matching::Id { None } else { self.marks.as_ref() }
    }

    fn merge(&self, group: &str) -> Arc<Merge<ChildDelivery<Q>>> {
        let matching = self.matching();
        let copies = if matching == Matching::Mark { 0 } else { self.children.len() };
        let watcher = self.common.watcher.get().cloned();
        let new = || Merge::new(self.settings.window, matching, ChildSet::all(copies), watcher);
        Arc::clone(self.groups.lock().entry(group.to_owned()).or_insert_with(|| Arc::new(new())))
    }

    fn register(&self, table: &Arc<InFlightTable>) {
        let mut tables = self.tables.lock();
        tables.retain(|table| table.strong_count() > 0);
        tables.push(Arc::downgrade(table));
    }

    fn tables(&self) -> Vec<Arc<InFlightTable>> {
        self.tables.lock().iter().filter_map(Weak::upgrade).collect()
    }

    fn names(&self, of: ChildSet) -> String {
        of.iter().map(|child| self.children[child].0.as_str()).collect::<Vec<_>>().join(", ")
    }

    fn down_reason(&self, children: ChildSet) -> String {
        format!("down; next retry within {:?}: {}", self.settings.retry_after, self.names(children))
    }

    fn unreachable(&self, reason: &str) -> QueueError {
        QueueError::Unreachable {
            backend: BACKEND,
            address: self.names(ChildSet::all(self.children.len())),
            waited: self.settings.answer_timeout,
            reason: reason.to_owned(),
        }
    }
}

impl<Q: Queue> Queue for Composite<Q> {
    type Publisher = CompositePublisher<Q>;
    type Subscriber = CompositeSubscriber<Q>;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    /// Delivery is at least once, with the durability that the strategy guarantees for at least one child. Order per
    /// key holds if every child must acknowledge and every child promises order, and only for a group with a single
    /// consumer. With several, the children may give a key's messages to different consumers, so a consumer can get a
    /// later message from one child before an earlier one from another.
    fn promise(&self) -> Promise {
        let Inner { children, common, .. } = &*self.inner;
        let needed = common.strategy.needed(children.len());
        let classes: Vec<_> = children.iter().map(|(_, queue)| queue.promise().durability).collect();
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: needed == children.len()
                && children.iter().all(|(_, queue)| queue.promise().ordered_per_key),
            ordered_among_consumers: false,
            durability: common.strategy.durability(&classes),
        }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<Self::Publisher, QueueError> {
        if self.inner.is_closed() {
            return Err(QueueError::Closed(BACKEND));
        }
        CompositePublisher::open(&self.inner, completions).await
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        if self.inner.is_closed() {
            return Err(QueueError::Closed(BACKEND));
        }
        CompositeSubscriber::open(&self.inner, options).await
    }

    /// The longest backlog of any child, less what consumers hold. Ignores children that report no depth.
    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let Inner { children, common, .. } = &*self.inner;
        let in_hand = common.counters.in_hand();
        let mut longest = None;
        let mut failure = None;
        for depth in join_all(children.iter().map(|(_, queue)| queue.depth_or_gone())).await {
            match depth {
                Ok(depth) => longest = longest.max(depth.total().or(depth.ready)),
                // The queue is gone only if every child says so.
                Err(_) if matches!(failure, Some(DepthError::Failed(_))) => {}
                Err(error) => failure = Some(error),
            }
        }
        match (longest, failure) {
            (None, Some(error)) => Err(error),
            (longest, _) => Ok(Depth {
                ready: longest.map(|longest: u64| longest.saturating_sub(in_hand)),
                unacknowledged: Some(in_hand),
            }),
        }
    }

    /// Declares the group on every child. As with a subscription, one child that answers is enough.
    async fn declare_group(&self, group: &str) -> Result<(), QueueError> {
        let inner = &self.inner;
        let declare =
            |queue| tokio::time::timeout(inner.settings.answer_timeout, Q::declare_group(queue, group));
        let results = join_all(inner.children.iter().map(|(_, queue)| declare(queue))).await;
        let answered = results.into_iter().flatten().reduce(Result::or);
        answered.unwrap_or_else(|| Err(inner.unreachable("no child declared the group in time")))
    }

    fn bounds(&self) -> Vec<crate::Bound> {
        let own = crate::Bound::messages(
            crate::Holder::Publisher,
            self.inner.settings.max_in_flight as usize,
            "max_in_flight",
        );
        self.child_queues().flat_map(Queue::bounds).chain([own]).collect()
    }

    async fn assignments_at_server(&self, group: &str) -> Vec<crate::Assignment> {
        join_all(self.child_queues().map(|queue| queue.assignments_at_server(group))).await.concat()
    }

    /// The sum over the children that report their storage.
    async fn storage(&self) -> Result<Option<Storage>, QueueError> {
        let mut total = None;
        for (_, queue) in &self.inner.children {
            if let Some(storage) = queue.storage().await? {
                let total: &mut Storage = total.get_or_insert_default();
                total.bytes += storage.bytes;
                total.dead_rows += storage.dead_rows;
            }
        }
        Ok(total)
    }

    fn client_errors(&self) -> crate::ClientErrors {
        let own = self.inner.common.counters.errors.read();
        self.child_queues().map(Queue::client_errors).chain([own]).sum()
    }

    /// Logical messages; `deduplicated` counts copies that were not delivered.
    fn statistics(&self) -> Statistics {
        let Inner { children, common, .. } = &*self.inner;
        let children: Vec<_> =
            children.iter().map(|(name, queue)| (name.clone(), queue.statistics())).collect();
        // If all children must acknowledge, the smallest capacity is the bound.
        let capacity = match common.strategy {
            Strategy::FailFast => children.iter().filter_map(|(_, child)| child.capacity).min(),
            Strategy::BestEffort | Strategy::Quorum => None,
        };
        let reconnects = children.iter().map(|(_, child)| child.reconnects).sum();
        Statistics { reconnects, children, ..common.counters.read(capacity) }
    }

    /// Each child's settings, under its name.
    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let mut all = BTreeMap::new();
        for (name, queue) in &self.inner.children {
            let settings = queue.effective_settings().await?;
            all.extend(settings.into_iter().map(|(key, value)| (format!("{name}.{key}"), value)));
        }
        Ok(all)
    }

    /// Waits for pending outcomes, then closes the children in order. Closes all of them even if one fails, and returns
    /// the first error.
    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let inner = &self.inner;
        let until = Instant::now() + deadline;
        inner.closed.store(true, Ordering::Release);
        let tables = inner.tables();
        let settling = join_all(tables.iter().map(|table| table.settle()));
        // The sweeps below decide whatever is still undecided at the deadline.
        let _ = tokio::time::timeout_at(until, settling).await;
        let mut first = Ok(());
        for (name, queue) in &inner.children {
            let left = until.saturating_duration_since(Instant::now()).max(MIN_CLOSE_TIME.min(deadline));
            if let Err(error) = queue.close(left).await {
                tracing::warn!(child = name, %error, "closing a child");
                first = first.and(Err(error));
            }
        }
        inner.stop.cancel();
        inner.tasks.close();
        let left = until.saturating_duration_since(Instant::now()).max(MIN_CLOSE_TIME);
        if tokio::time::timeout(left, inner.tasks.wait()).await.is_err() {
            tracing::warn!("a task of the composite has not stopped yet");
        }
        for table in tables {
            // A child reports every outcome before it closes. Time out any that is still missing.
            table.sweep(0);
            table.sweep(0);
        }
        first
    }

    async fn remove(&self) -> Result<(), QueueError> {
        let mut first = Ok(());
        for (_, queue) in &self.inner.children {
            first = first.and(queue.remove().await);
        }
        first
    }
}
