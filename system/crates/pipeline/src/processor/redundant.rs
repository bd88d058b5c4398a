//! The processor's composite: supervised children, of which one owns each message ([`standby`](super::standby)).
//!
//! The queue crate's composite merges what the children deliver. Publishing is done here, because the copies differ.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::supervised::{Plan, Supervised};
use queuebench_queue::composite::{CompositeSubscriber, Strategy};
use queuebench_queue::{
    Completions, Composite, CompositeConfig, Depth, DepthError, Promise, Queue, QueueError, Statistics,
    SubscribeOptions,
};

mod publisher;

use publisher::{Children, RedundantPublisher};

/// How long a `best-effort` start waits for the other children once one is open.
const START_GRACE: Duration = Duration::from_secs(5);

/// Several supervised queues used as one.
pub(super) struct Redundant {
    merged: Composite<Supervised>,
    children: Arc<Children>,
}

impl Redundant {
    /// Opens the children, which are in the order of preference. `best-effort` needs one of them, and keeps trying the
    /// others.
    pub(super) async fn open(plans: Vec<Plan>, strategy: Strategy) -> Result<Self, QueueError> {
        let queues = Supervised::spawn_children(plans);
        wait_for_start(&queues, strategy).await?;
        tracing::info!(?strategy, "the composite is open");
        let config = CompositeConfig { strategy, ..CompositeConfig::new(queues.clone()) };
        let merged = Composite::open(config, |queue| std::future::ready(Ok(queue))).await?;
        merged.expect_single_copies();
        Ok(Self { merged, children: Arc::new(Children::open(queues, strategy).await?) })
    }

    /// The lowest limit on the size of a message, in bytes, with which a child has refused one.
    pub(super) fn size_limit(&self) -> Option<usize> {
        self.children.size_limit()
    }

    /// Why publishes are refused although a child answers: `fail-fast` needs every child.
    pub(super) fn refusal(&self) -> Option<String> {
        let failure = self.merged.child_queues().find_map(|child| child.health().err())?;
        (self.children.strategy == Strategy::FailFast).then(|| failure.to_string())
    }
}

async fn wait_for_start(queues: &[Supervised], strategy: Strategy) -> Result<(), QueueError> {
    let mut attempts: FuturesUnordered<_> = queues.iter().map(Supervised::opened).collect();
    let mut grace_ends = None;
    let mut failure = None;
    loop {
        let attempt = match grace_ends {
            Some(end) => tokio::time::timeout_at(end, attempts.next()).await.unwrap_or(None),
            None => attempts.next().await,
        };
        match attempt {
            Some(Ok(())) if strategy == Strategy::FailFast => {}
            Some(Ok(())) => grace_ends = grace_ends.or(Some(Instant::now() + START_GRACE)),
            // No retry mends a wrong setting.
            Some(Err(error @ (QueueError::Setting { .. } | QueueError::Clash { .. }))) => return Err(error),
            Some(Err(error)) if strategy == Strategy::FailFast => return Err(error),
            Some(Err(error)) => failure = failure.or(Some(error)),
            None => return failure.filter(|_| grace_ends.is_none()).map_or(Ok(()), Err),
        }
    }
}

impl Queue for Redundant {
    type Publisher = RedundantPublisher;
    type Subscriber = CompositeSubscriber<Supervised>;

    fn backend(&self) -> &'static str {
        self.merged.backend()
    }

    fn promise(&self) -> Promise {
        Promise { ordered_per_key: false, ..self.merged.promise() }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<RedundantPublisher, QueueError> {
        Ok(RedundantPublisher::new(Arc::clone(&self.children), completions))
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        self.merged.subscriber(options).await
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        self.merged.depth().await
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        self.merged.depth_or_gone().await
    }

    fn statistics(&self) -> Statistics {
        self.children.count(self.merged.statistics())
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.merged.effective_settings().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let until = Instant::now() + deadline;
        self.children.finish(until).await;
        self.merged.close(until.saturating_duration_since(Instant::now())).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        self.merged.remove().await
    }
}
