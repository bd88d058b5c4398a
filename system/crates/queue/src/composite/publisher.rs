//! Publishing to all children at once.

use std::collections::VecDeque;
use std::fmt;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{join, join_all, join3, select};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::in_flight::InFlightTable;
use super::strategy::{ChildSet, Strategy};
use super::{BACKEND, Inner};
use crate::connections::{boxed_task, every};
use crate::message::{Message, MessageId};
use crate::{
    Completions, Outcome, Oversize, PublishError, Publisher, Queue, QueueError, RejectReason, Submitted,
    Token, UnknownReason,
};

/// How often the sweeper checks pending messages for timeouts.
const TICK: Duration = Duration::from_millis(100);

/// Publishes to every child of a [`Composite`](super::Composite).
///
/// It allocates for the id or the mark that it gives a message, and once more if it has more than three children.
pub struct CompositePublisher<Q: Queue>(Arc<Core<Q>>);

struct Core<Q: Queue> {
    inner: Arc<Inner<Q>>,
    children: Vec<Q::Publisher>,
    table: Arc<InFlightTable>,
    /// Provides the timers, because a thread without a runtime may publish.
    runtime: Handle,
}

impl<Q: Queue> Clone for CompositePublisher<Q> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<Q: Queue> fmt::Debug for CompositePublisher<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompositePublisher").field("children", &self.0.children.len()).finish_non_exhaustive()
    }
}

/// Passes one child's outcomes to the table.
struct ChildSink {
    table: Arc<InFlightTable>,
    child: usize,
}

impl Completions for ChildSink {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.table.answer(token, self.child, outcome);
    }
}

/// Frees a message's slot if its publish is cancelled.
struct SlotGuard<'a> {
    table: &'a InFlightTable,
    slot: Option<Token>,
}

impl Drop for SlotGuard<'_> {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.table.give_up(slot);
        }
    }
}

impl<Q: Queue> CompositePublisher<Q> {
    pub(super) async fn open(
        inner: &Arc<Inner<Q>>,
        completions: Arc<dyn Completions>,
    ) -> Result<Self, QueueError> {
        let table =
            Arc::new(InFlightTable::new(inner.settings.max_in_flight, inner.common.clone(), completions));
        let opening = inner.children.iter().enumerate().map(|(child, (_, queue))| {
            queue.publisher(Arc::new(ChildSink { table: Arc::clone(&table), child }))
        });
        let children = join_all(opening).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        inner.register(&table);
        let limit = inner.settings.answer_timeout.as_millis().div_ceil(TICK.as_millis());
        let limit = u64::try_from(limit).unwrap_or(u64::MAX);
        inner.tasks.spawn(boxed_task(sweep(Arc::downgrade(&table), limit, inner.stop.child_token())));
        Ok(Self(Arc::new(Core { inner: Arc::clone(inner), children, table, runtime: Handle::current() })))
    }

    /// Submits `message` to one child. Returns the error if the child refused it.
    async fn submit(
        &self,
        child: usize,
        tried: ChildSet,
        message: Message,
        slot: Token,
    ) -> Option<PublishError> {
        if !tried.contains(child) {
            return None;
        }
        let core = &*self.0;
        let publishing = core.children[child].publish(message, slot);
        // If all children must acknowledge, a full child blocks the publisher, as it would on its own. Otherwise it
        // must not block the others.
        let submitted = match core.inner.common.strategy {
            Strategy::FailFast => publishing.await,
            Strategy::BestEffort | Strategy::Quorum => {
                let bounded = {
                    let _entered = core.runtime.enter();
                    tokio::time::timeout(core.inner.settings.answer_timeout, publishing)
                };
                match bounded.await {
                    Ok(submitted) => submitted,
                    Err(_) => {
                        core.table.answer(slot, child, Outcome::Unknown(UnknownReason::TimedOut));
                        return None;
                    }
                }
            }
        };
        let (outcome, error) = match submitted {
            Ok(Submitted::Pending) => return None,
            Ok(Submitted::Acknowledged) => (Outcome::Acknowledged, None),
            Err(error) => {
                let reason = match error {
                    PublishError::Full => RejectReason::Full,
                    PublishError::TooLarge { .. } => RejectReason::TooLarge,
                    PublishError::Invalid { .. } => RejectReason::Refused,
                    PublishError::Closed | PublishError::Client { .. } => {
                        core.inner.common.health.down(child);
                        RejectReason::NotSent
                    }
                };
                (Outcome::Rejected(reason), Some(error))
            }
        };
        core.table.answer(slot, child, outcome);
        error
    }

    /// Submits `message` to the children in `tried`. Returns the first error if all of them refused it.
    async fn submit_to_all(&self, tried: ChildSet, message: Message, slot: Token) -> Option<PublishError> {
        let count = self.0.children.len();
        match count {
            2 => {
                let (one, two) =
                    join(self.submit(0, tried, message.clone(), slot), self.submit(1, tried, message, slot))
                        .await;
                first_if_all_refused(tried, [one, two])
            }
            3 => {
                let (one, two, three) = join3(
                    self.submit(0, tried, message.clone(), slot),
                    self.submit(1, tried, message.clone(), slot),
                    self.submit(2, tried, message, slot),
                )
                .await;
                first_if_all_refused(tried, [one, two, three])
            }
            _ => {
                let all = (0..count).map(|child| self.submit(child, tried, message.clone(), slot));
                first_if_all_refused(tried, join_all(all).await)
            }
        }
    }
}

impl<Q: Queue> Publisher for CompositePublisher<Q> {
    async fn publish(&self, mut message: Message, token: Token) -> Result<Submitted, PublishError> {
        let Core { inner, table, .. } = &*self.0;
        if inner.is_closed() {
            inner.common.counters.refused.fetch_add(1, Relaxed);
            return Err(PublishError::Closed);
        }
        let all_needed = inner.common.strategy == Strategy::FailFast;
        let plan = inner.common.health.plan(all_needed);
        let left_out = ChildSet::all(inner.children.len()).without(plan.tried);
        if plan.tried.is_empty() || (all_needed && !left_out.is_empty()) {
            inner.common.counters.refused.fetch_add(1, Relaxed);
            let words = format_args!("the composite's child {} was down", inner.names(left_out));
            inner.common.counters.errors.explain(Outcome::Rejected(RejectReason::NotSent), &words);
            return Err(PublishError::Client { backend: BACKEND, reason: inner.down_reason(left_out) });
        }
        let mark =
            if message.id.is_empty() { None } else { inner.marks().map(|marks| marks.mark(&mut message)) };
        ensure_id(&mut message);
        if let Err(oversize) = self.check_size(&message) {
            inner.common.counters.refused.fetch_add(1, Relaxed);
            return Err(oversize.into());
        }
        let slot = table.reserve(token, message.id.clone(), mark, plan).await;
        let mut guard = SlotGuard { table, slot: Some(slot) };
        let refusal = self.submit_to_all(plan.tried, message, slot).await;
        guard.slot = None;
        table.submitted(slot, refusal)
    }

    /// Only `fail-fast` needs every child to take the message.
    fn check_size(&self, message: &Message) -> Result<(), Oversize> {
        if self.0.inner.common.strategy != Strategy::FailFast {
            return Ok(());
        }
        self.0.children.iter().try_for_each(|child| child.check_size(message))
    }

    /// Publishes one message at a time, each to all children concurrently.
    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut count = 0;
        while let Some((message, token)) = batch.front_mut() {
            // Assign the id inside the batch, so that a retry has the same id.
            ensure_id(message);
            let token = *token;
            match self.publish(message.clone(), token).await {
                Ok(submitted) => {
                    batch.pop_front();
                    count += 1;
                    if submitted == Submitted::Acknowledged {
                        self.0.table.completions().complete(token, Outcome::Acknowledged);
                    }
                }
                Err(error) if count == 0 => return Err(error),
                Err(_) => break,
            }
        }
        Ok(count)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let Core { children, table, .. } = &*self.0;
        let flushing = async {
            join_all(children.iter().map(|child| child.flush(deadline))).await;
            std::future::pending::<()>().await;
        };
        // A child that is down keeps retrying messages whose outcome is decided. Nothing waits for those.
        let flushing = pin!(flushing);
        let settled = pin!(table.settle());
        // After a timeout, the count below reports what is left.
        let _ = tokio::time::timeout(deadline, select(settled, flushing)).await;
        table.undecided()
    }
}

/// Gives a message without an id a random one, so that its copies can be recognised.
fn ensure_id(message: &mut Message) {
    if message.id.is_empty() {
        message.id = MessageId::from(uuid::Uuid::new_v4().simple().to_string());
    }
}

/// Sweeps the table for timeouts until it is dropped or the queue is closed.
async fn sweep(table: Weak<InFlightTable>, limit: u64, stop: CancellationToken) {
    let mut ticks = every(TICK);
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let Some(table) = table.upgrade() else { return };
        table.sweep(limit);
    }
}

/// The first error of the children in `tried`, if each of them has one. `errors` has an entry for every child.
fn first_if_all_refused(
    tried: ChildSet,
    errors: impl IntoIterator<Item = Option<PublishError>>,
) -> Option<PublishError> {
    let mut first = None;
    for (child, error) in errors.into_iter().enumerate() {
        if tried.contains(child) {
            let error = error?;
            first.get_or_insert(error);
        }
    }
    first
}
