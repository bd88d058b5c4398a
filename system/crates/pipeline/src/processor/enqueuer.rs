//! Publishes messages to the queue and reports each outcome to the request that waits for it.
//!
//! Messages that arrive together are published as a batch, but each gets its own response. A message without an outcome
//! in time is reported as failed, although the queue may still accept it. While the queue acknowledges nothing, a
//! circuit breaker refuses all messages but an occasional probe. A message that is too large counts neither for nor
//! against the queue. At most [`MAX_WAITING`] messages wait for an outcome.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::backend::drops_repeated_ids;
use super::unique_ids::UniqueIds;
use crate::breaker::SharedBreaker;
use crate::stream::pending::Pending;
use queuebench_queue::message::Message;
use queuebench_queue::{
    Completions, Outcome, PublishError, Publisher, Queue, QueueError, RejectReason, Submitted, Token,
};

/// Messages without an outcome.
const MAX_WAITING: usize = 65_536;

/// Why a message is not in the queue, or not known to be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EnqueueError {
    /// The queue is full, or too many messages wait for an outcome.
    #[error("queue is full")]
    Full,
    /// `limit` is in bytes. An outcome does not state it.
    #[error("message is larger than the queue takes")]
    TooLarge { limit: Option<usize> },
    /// One child of a composite refused it as too large, and another may have it.
    #[error("message is larger than one of the queues takes")]
    TooLargeForSome,
    /// The queue rejected the message itself.
    #[error("{0}")]
    Refused(String),
    /// The message was never sent to the queue.
    #[error("{0}")]
    NotTaken(String),
    /// It may be in the queue.
    #[error("{0}")]
    Failed(String),
}

impl EnqueueError {
    /// Whether a retry may succeed and cannot create a duplicate.
    pub(super) fn can_be_sent_again(&self) -> bool {
        matches!(self, Self::Full | Self::NotTaken(_))
    }
}

impl From<PublishError> for EnqueueError {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::Full => Self::Full,
            PublishError::TooLarge { limit, .. } => Self::TooLarge { limit: Some(limit) },
            PublishError::Invalid { .. } => Self::Refused(error.to_string()),
            other => Self::NotTaken(other.to_string()),
        }
    }
}

/// Callback for the outcome of one message.
pub(super) type Callback = Box<dyn FnOnce(Result<(), EnqueueError>) + Send>;

/// Messages that wait for their outcome, by token.
struct PendingMessages {
    callbacks: Mutex<Pending<Callback>>,
    breaker: SharedBreaker,
}

impl PendingMessages {
    fn settle(&self, token: Token, result: Result<(), EnqueueError>) {
        let callback = self.callbacks.lock().take(token.0);
        if let Some(callback) = callback {
            self.report(callback, result);
        }
    }

    fn report(&self, callback: Callback, result: Result<(), EnqueueError>) {
        match &result {
            Err(error @ (EnqueueError::NotTaken(_) | EnqueueError::Failed(_))) => self.breaker.failed(error),
            // If it was the probe, the next message is.
            Err(EnqueueError::TooLarge { .. } | EnqueueError::TooLargeForSome) => {
                self.breaker.abandoned(Duration::ZERO);
            }
            Ok(()) | Err(EnqueueError::Full | EnqueueError::Refused(_)) => self.breaker.answered(),
        }
        callback(result);
    }
}

impl Completions for PendingMessages {
    fn complete(&self, token: Token, outcome: Outcome) {
        let result = match outcome {
            Outcome::Acknowledged => Ok(()),
            Outcome::Rejected(RejectReason::Full) => Err(EnqueueError::Full),
            Outcome::Rejected(RejectReason::TooLarge) => Err(EnqueueError::TooLarge { limit: None }),
            Outcome::Rejected(reason @ RejectReason::NotSent) => {
                Err(EnqueueError::NotTaken(reason.to_string()))
            }
            Outcome::Rejected(reason) => Err(EnqueueError::Refused(reason.to_string())),
            Outcome::Unknown(reason) => Err(EnqueueError::Failed(reason.to_string())),
        };
        self.settle(token, result);
    }

    fn complete_too_large_for_some(&self, token: Token) {
        self.settle(token, Err(EnqueueError::TooLargeForSome));
    }
}

/// The processor's publisher and its pending messages.
pub(super) struct Enqueuer<P> {
    publisher: P,
    waiting: Arc<PendingMessages>,
    timeout: Duration,
    /// `Some` if the broker would drop the second of two messages with one id.
    unique_ids: Option<UniqueIds>,
}

impl<P: Publisher> Enqueuer<P> {
    pub(super) async fn open<Q: Queue<Publisher = P>>(
        queue: &Q,
        timeout: Duration,
        breaker: SharedBreaker,
    ) -> Result<Self, QueueError> {
        let callbacks = Mutex::new(Pending::new(MAX_WAITING));
        let waiting = Arc::new(PendingMessages { callbacks, breaker });
        let publisher = queue.publisher(Arc::clone(&waiting) as Arc<dyn Completions>).await?;
        let unique_ids = if drops_repeated_ids(queue.backend()) { Some(UniqueIds::new()) } else { None };
        Ok(Self { publisher, waiting, timeout, unique_ids })
    }

    /// Publishes one message and waits for its outcome.
    pub(super) async fn enqueue(&self, message: Message) -> Result<(), EnqueueError> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let callback: Callback = Box::new(move |result| {
            // Fails only if the caller has gone.
            let _ = sender.send(result);
        });
        let Some(token) = self.register(callback) else {
            return receiver.await.unwrap_or(Err(EnqueueError::Full));
        };
        match tokio::time::timeout(self.timeout, self.publisher.publish(self.with_own_id(message), token))
            .await
        {
            Ok(Ok(Submitted::Acknowledged)) => self.waiting.settle(token, Ok(())),
            Ok(Ok(Submitted::Pending)) => {}
            Ok(Err(error)) => self.waiting.settle(token, Err(error.into())),
            Err(_) => self.waiting.settle(token, Err(timed_out())),
        }
        receiver.await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Publishes messages in order. Returns once the queue's client has accepted or refused all of them.
    pub(super) async fn enqueue_all(&self, messages: impl Iterator<Item = (Message, Callback)>) {
        let mut batch: VecDeque<(Message, Token)> = messages
            .filter_map(|(message, callback)| Some((self.with_own_id(message), self.register(callback)?)))
            .collect();
        let publishing = async {
            while !batch.is_empty() {
                if let Err(error) = self.publisher.publish_batch(&mut batch).await
                    && let Some((_, token)) = batch.pop_front()
                {
                    self.waiting.settle(token, Err(error.into()));
                }
            }
        };
        if tokio::time::timeout(self.timeout, publishing).await.is_err() {
            for (_, token) in batch {
                self.waiting.settle(token, Err(timed_out()));
            }
        }
    }

    /// Fails the messages whose outcome is overdue. Call it periodically.
    pub(super) fn expire(&self) {
        let expired = self.waiting.callbacks.lock().expire(Instant::now());
        for callback in expired {
            self.waiting.report(callback, Err(timed_out()));
        }
    }

    /// Whether no message waits for its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.callbacks.lock().len() == 0
    }

    fn with_own_id(&self, mut message: Message) -> Message {
        if let Some(unique_ids) = &self.unique_ids {
            unique_ids.assign(&mut message);
        }
        message
    }

    fn register(&self, callback: Callback) -> Option<Token> {
        if self.waiting.breaker.admit().is_err() {
            callback(Err(EnqueueError::NotTaken("the queue does not answer".to_owned())));
            return None;
        }
        let inserted = self.waiting.callbacks.lock().insert(Instant::now() + self.timeout, callback);
        match inserted {
            Ok(number) => Some(Token(number)),
            Err(callback) => {
                callback(Err(EnqueueError::Full));
                None
            }
        }
    }
}

fn timed_out() -> EnqueueError {
    EnqueueError::Failed("the queue did not answer in time".to_owned())
}
