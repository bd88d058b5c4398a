//! The processor: enqueues messages and runs the workers that process them.
//!
//! `/enqueue` answers 202 once the queue has acknowledged the message, with the durability that the queue promises.
//! Workers acknowledge a message only after processing it, so a crash loses nothing that a durable queue accepted. A
//! failed message is retried with exponential back-off and then becomes a dead letter; it delays no other message.
//! Shutdown stops intake, drains a volatile queue, and closes the queue.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::config::{ConfigError, ProcessorConfig};
use queuebench_queue::{Durability, Queue, QueueError};

mod backend;
mod configured;
mod dead_letters;
mod depth;
mod enqueuer;
mod feed;
mod message;
mod pool;
mod processing;
mod redundant;
mod service;
mod standby;
mod stats;
mod supervised;
#[cfg(test)]
mod tests;
mod unique_ids;

pub use dead_letters::{DeadLetter, DeadLetterQueue};
pub use processing::{Prefix, Processing, ProcessingError, ProcessingResult, ResultSink};

use service::Inner;

/// How long closing a durable queue may take when no publish waits for its outcome.
const CLOSE_IDLE: Duration = Duration::from_secs(2);

/// The processor could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The queue could not be opened.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// The address could not be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// The I/O error.
        source: io::Error,
    },
}

/// The processor stopped before everything was done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShutdownError {
    /// Requests were still in flight.
    #[error("requests were cut off at the deadline")]
    Requests,
    /// The queue did not close cleanly.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// An ephemeral queue was not removed in time.
    #[error("the queue was not removed before the deadline")]
    Removal,
}

/// What a processor is made of besides its settings.
pub struct Parts<Q, P> {
    /// Where messages wait.
    pub queue: Q,
    /// What is done with each.
    pub processing: P,
    /// Where messages go that cannot be processed; the most recent ones are kept in memory in any case.
    pub dead_letters: Option<Arc<dyn DeadLetterQueue>>,
    /// Receives every result.
    pub results: Option<Arc<dyn ResultSink>>,
}

impl<Q, P> std::fmt::Debug for Parts<Q, P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Parts").finish_non_exhaustive()
    }
}

impl<Q> Parts<Q, Prefix> {
    /// The standard processing over `queue`.
    pub fn over(queue: Q) -> Self {
        Self { queue, processing: Prefix, dead_letters: None, results: None }
    }
}

/// A running processor.
pub struct Processor {
    address: SocketAddr,
    control: Arc<dyn Control>,
}

impl std::fmt::Debug for Processor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Processor").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The operations that the handle needs, with the queue type erased.
trait Control: Send + Sync {
    fn shutdown(self: Arc<Self>, until: Instant) -> BoxFuture<'static, Result<(), ShutdownError>>;
    fn dead_letters(&self) -> Vec<DeadLetter>;
}

/// Starts a processor over the queue that `config` names.
///
/// # Errors
/// When a setting is invalid, the queue cannot be opened or the address cannot be bound.
pub async fn start(config: ProcessorConfig) -> Result<Processor, StartError> {
    start_processing(config, Prefix).await
}

/// Starts a processor with your own processing, over the queue that `config` names. It creates a stream again if NATS
/// loses it.
///
/// # Errors
/// As [`start`].
pub async fn start_processing<P: Processing>(
    config: ProcessorConfig,
    processing: P,
) -> Result<Processor, StartError> {
    Box::pin(configured::start(config, processing)).await
}

/// Starts a processor from its parts, such as a custom queue or processing.
///
/// # Errors
/// When a setting is invalid, a publisher or subscriber cannot be opened, or the address cannot be bound.
pub async fn start_with<Q: Queue, P: Processing>(
    config: ProcessorConfig,
    parts: Parts<Q, P>,
) -> Result<Processor, StartError> {
    config.validate()?;
    let (address, inner) = Inner::start(config, parts).await?;
    Ok(Processor { address, control: inner })
}

impl Processor {
    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The most recent messages that could not be processed.
    pub fn dead_letters(&self) -> Vec<DeadLetter> {
        self.control.dead_letters()
    }

    /// Stops intake, finishes requests in flight, drains a volatile queue and closes the queue, all within `deadline`.
    ///
    /// # Errors
    /// When work was unfinished at the deadline. The processor has stopped anyway.
    pub async fn shutdown(&self, deadline: Duration) -> Result<(), ShutdownError> {
        Arc::clone(&self.control).shutdown(Instant::now() + deadline).await
    }
}

impl<Q: Queue> Control for Inner<Q> {
    fn shutdown(self: Arc<Self>, until: Instant) -> BoxFuture<'static, Result<(), ShutdownError>> {
        Box::pin(async move {
            let answered = self.lifecycle.finish(until).await;
            self.background.cancel();
            if self.queue.promise().durability > Durability::Volatile {
                // A durable queue keeps its backlog, so the workers only finish the messages that they hold.
                self.pool.stop(until).await;
            }
            // Closing a volatile queue waits until the workers have emptied it. With no publish pending, do not wait
            // long for a broker that is down.
            let mut left = until.saturating_duration_since(Instant::now());
            if self.queue.promise().durability > Durability::Volatile && self.enqueuer.is_idle() {
                left = left.min(CLOSE_IDLE);
            }
            let closed = self.queue.close(left).await;
            self.pool.stop(until).await;
            if self.config.ephemeral {
                let left = until.saturating_duration_since(Instant::now());
                tokio::time::timeout(left, self.queue.remove())
                    .await
                    .map_err(|_| ShutdownError::Removal)??;
            }
            closed?;
            if answered { Ok(()) } else { Err(ShutdownError::Requests) }
        })
    }

    fn dead_letters(&self) -> Vec<DeadLetter> {
        self.pool.dead_letters.recent()
    }
}
