//! Publishes a message to its owner and, at the same time, standby copies to the other children.
//!
//! The owner is the first child that is up. If it does not acknowledge, `best-effort` makes the next child the owner
//! before it answers. Each message has a task, which ends within the children's patience; the processor bounds their
//! number.
//!
//! `fail-fast` sends nothing unless each child's copy is within that child's known limits.
//!
//! All copies of a message have one [`Mark`], and a second message with the same id has another.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::processor::standby;
use crate::processor::supervised::Supervised;
use queuebench_queue::composite::{Mark, Marks, Strategy};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Completions, Outcome, Oversize, Producer, PublishError, Publisher, QueueError, RejectReason, Statistics,
    Submitted, Token, UnknownReason,
};
use queuebench_service::telemetry::throttle;

/// Most messages in flight to one child.
const IN_FLIGHT: usize = 4_096;
/// How long `best-effort` skips a child that has missed a message. By then the probes tell whether it is down.
const SKIP_TIME: Duration = Duration::from_secs(3);

const TOO_LARGE: Outcome = Outcome::Rejected(RejectReason::TooLarge);

/// What became of a message.
enum Conclusion {
    Outcome(Outcome),
    /// A broker has refused it by a limit that its client did not know, and the other children have it.
    TooLargeForSome,
}

/// The children as publishers see them.
pub(super) struct Children {
    all: Vec<Child>,
    pub(super) strategy: Strategy,
    marks: Arc<Marks>,
    tasks: TaskTracker,
    acknowledged: AtomicU64,
    partial: AtomicU64,
}

struct Child {
    queue: Supervised,
    producer: Producer<Supervised>,
    /// When the child left a message unanswered, unless it has answered one since.
    missed_at: Mutex<Option<Instant>>,
    /// The limit with which the child last refused a message as too large.
    size_limit: Mutex<Option<usize>>,
}

impl Child {
    fn is_preferable(&self) -> bool {
        self.queue.health().is_ok() && self.missed_at.lock().is_none_or(|at| at.elapsed() > SKIP_TIME)
    }

    /// Failed probes alone do not count, because a busy broker may answer them late and still take messages.
    fn is_down(&self) -> bool {
        !self.queue.is_open() || (self.missed_at.lock().is_some() && self.queue.health().is_err())
    }

    /// `copy` as this child gets it.
    fn adapt(&self, mut copy: Message, mark: &Mark) -> Message {
        if self.queue.plan().drops_repeated_ids {
            standby::make_id_unique(&mut copy, mark);
        }
        copy
    }

    fn fits(&self, copy: &Message) -> bool {
        let Err(oversize) = self.producer.check_size(copy) else { return true };
        *self.size_limit.lock() = match oversize {
            Oversize::Message { limit, .. } => Some(limit),
            Oversize::Headers { .. } => None,
        };
        false
    }

    async fn publish(&self, copy: Message, limit: Duration) -> Outcome {
        let publishing = async {
            match self.producer.publish(copy).await {
                Ok(acknowledgement) => acknowledgement.await,
                Err(PublishError::Full) => Outcome::Rejected(RejectReason::Full),
                Err(PublishError::TooLarge { limit, .. }) => {
                    *self.size_limit.lock() = Some(limit);
                    TOO_LARGE
                }
                Err(PublishError::Invalid { .. }) => Outcome::Rejected(RejectReason::Refused),
                Err(PublishError::Closed | PublishError::Client { .. }) => {
                    Outcome::Rejected(RejectReason::NotSent)
                }
            }
        };
        let outcome = tokio::time::timeout(limit, publishing).await;
        let outcome = outcome.unwrap_or(Outcome::Unknown(UnknownReason::TimedOut));
        match outcome {
            // The client may say so without its broker.
            TOO_LARGE => {}
            Outcome::Unknown(_) | Outcome::Rejected(RejectReason::NotSent) => {
                *self.missed_at.lock() = Some(Instant::now());
            }
            _ => *self.missed_at.lock() = None,
        }
        outcome
    }
}

impl Children {
    pub(super) async fn open(queues: Vec<Supervised>, strategy: Strategy) -> Result<Self, QueueError> {
        let mut all = Vec::new();
        for queue in queues {
            let producer = Producer::open(&queue, IN_FLIGHT).await?;
            all.push(Child { queue, producer, missed_at: Mutex::default(), size_limit: Mutex::default() });
        }
        let tasks = TaskTracker::new();
        Ok(Self {
            all,
            strategy,
            marks: Arc::default(),
            tasks,
            acknowledged: AtomicU64::new(0),
            partial: AtomicU64::new(0),
        })
    }

    /// `received`, with the figures of publishing.
    pub(super) fn count(&self, received: Statistics) -> Statistics {
        Statistics {
            acknowledged: self.acknowledged.load(Relaxed),
            partial: self.partial.load(Relaxed),
            ..received
        }
    }

    pub(super) fn size_limit(&self) -> Option<usize> {
        self.all.iter().filter_map(|child| *child.size_limit.lock()).min()
    }

    /// Refuses further messages, and waits for the outcomes of the others.
    pub(super) async fn finish(&self, until: Instant) {
        self.tasks.close();
        // Closing the children ends what is left.
        let _ = tokio::time::timeout_at(until, self.tasks.wait()).await;
    }

    /// The numbers of the children that get the next message, the owner first.
    fn choose(&self) -> Result<Vec<usize>, PublishError> {
        let those = |wanted: fn(&Child) -> bool| -> Vec<usize> {
            (0..self.all.len()).filter(|number| wanted(&self.all[*number])).collect()
        };
        if self.strategy != Strategy::FailFast {
            let preferable = those(Child::is_preferable);
            if !preferable.is_empty() {
                return Ok(preferable);
            }
        }
        let up = those(|child| !child.is_down());
        if up.len() < self.strategy.needed(self.all.len()) {
            return Err(PublishError::Client { backend: "composite", reason: "a child is down".to_owned() });
        }
        Ok(up)
    }

    async fn publish(&self, mut message: Message, chosen: &[usize]) -> Conclusion {
        let Some((&owner, others)) = chosen.split_first() else {
            return Conclusion::Outcome(Outcome::Rejected(RejectReason::NotSent));
        };
        if message.id.is_empty() {
            // Without an id, another client's equal message could pass for a retry.
            message.id = uuid::Uuid::new_v4().simple().to_string().into();
        }
        let mark = self.marks.mark(&mut message);
        standby::stamp(&mut message);
        // The processor waits twice the patience, which leaves time for a second owner.
        let plan = self.all[owner].queue.plan();
        let has_fallback = self.strategy != Strategy::FailFast && !others.is_empty();
        let limit = if has_fallback { plan.patience } else { plan.patience * 2 };

        let copy_for = |number: &usize| {
            let copy = if *number == owner {
                message.clone()
            } else {
                standby::copy_for_standby(&message, &plan.name)
            };
            let child = &self.all[*number];
            (child, child.adapt(copy, &mark))
        };
        let copies: Vec<_> = chosen.iter().map(copy_for).collect();
        // Every child is asked, so that the response can name the lowest limit.
        if self.strategy == Strategy::FailFast
            && copies.iter().filter(|(child, copy)| !child.fits(copy)).count() > 0
        {
            return Conclusion::Outcome(TOO_LARGE);
        }
        let outcomes = join_all(copies.into_iter().map(|(child, copy)| child.publish(copy, limit))).await;
        let mut is_owned = outcomes[0] == Outcome::Acknowledged;
        if has_fallback && !is_owned {
            let standby =
                chosen.iter().zip(&outcomes).find(|(_, outcome)| **outcome == Outcome::Acknowledged);
            if let Some((&next, _)) = standby {
                let next = &self.all[next];
                is_owned =
                    next.publish(next.adapt(message.clone(), &mark), limit).await == Outcome::Acknowledged;
            }
        }
        let conclusion = self.conclude(&message, chosen, &outcomes, is_owned);
        if matches!(conclusion, Conclusion::Outcome(Outcome::Acknowledged)) {
            mark.acknowledged();
        }
        conclusion
    }

    fn conclude(
        &self,
        message: &Message,
        chosen: &[usize],
        outcomes: &[Outcome],
        is_owned: bool,
    ) -> Conclusion {
        let stored = outcomes.iter().filter(|outcome| **outcome == Outcome::Acknowledged).count();
        if stored > 0 && stored < self.all.len() {
            self.partial.fetch_add(1, Relaxed);
            if throttle::allows("partial publish") {
                let children = chosen.iter().map(|child| &self.all[*child].queue.plan().name);
                let outcomes: Vec<_> = children.zip(outcomes).collect();
                tracing::warn!(id = message.id.as_str(), ?outcomes, "only some of the queues have a message");
            }
        }
        if is_owned && stored >= self.strategy.needed(self.all.len()) {
            self.acknowledged.fetch_add(1, Relaxed);
            return Conclusion::Outcome(Outcome::Acknowledged);
        }
        let is_rejected = |outcome: &Outcome| matches!(outcome, Outcome::Rejected(_));
        let is_no_failure = |outcome: &Outcome| matches!(*outcome, Outcome::Acknowledged | TOO_LARGE);
        match outcomes {
            [first, ..] if outcomes.iter().all(is_rejected) => Conclusion::Outcome(*first),
            _ if outcomes.contains(&TOO_LARGE) && outcomes.iter().all(is_no_failure) => {
                Conclusion::TooLargeForSome
            }
            _ => Conclusion::Outcome(Outcome::Unknown(UnknownReason::Partial)),
        }
    }
}

/// The publisher of a [`Redundant`](super::Redundant).
#[derive(Clone)]
pub(in crate::processor) struct RedundantPublisher {
    children: Arc<Children>,
    completions: Arc<dyn Completions>,
}

impl RedundantPublisher {
    pub(super) fn new(children: Arc<Children>, completions: Arc<dyn Completions>) -> Self {
        Self { children, completions }
    }

    fn check(&self) -> Result<Vec<usize>, PublishError> {
        if self.children.tasks.is_closed() { Err(PublishError::Closed) } else { self.children.choose() }
    }

    fn spawn(&self, message: Message, token: Token, chosen: Vec<usize>) {
        let Self { children, completions } = self.clone();
        self.children.tasks.spawn(async move {
            match children.publish(message, &chosen).await {
                Conclusion::Outcome(outcome) => completions.complete(token, outcome),
                Conclusion::TooLargeForSome => completions.complete_too_large_for_some(token),
            }
        });
    }
}

impl Publisher for RedundantPublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        self.spawn(message, token, self.check()?);
        Ok(Submitted::Pending)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let chosen = self.check()?;
        let count = batch.len();
        for (message, token) in batch.drain(..) {
            self.spawn(message, token, chosen.clone());
        }
        Ok(count)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let flushed = self.children.all.iter().map(|child| child.producer.flush(deadline));
        join_all(flushed).await.into_iter().max().unwrap_or(0)
    }
}
