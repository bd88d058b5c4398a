//! Handles one message from delivery to acknowledgement: attempts, back-off, and finally a result or a dead letter.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::Instant;

use super::Shared;
use crate::processor::dead_letters::DeadLetter;
use crate::processor::processing::{Processing, ProcessingError, ProcessingResult};
use crate::processor::{standby, unique_ids};
use crate::span::TraceSpan;
use crate::wire::{DataMessage, unix_seconds};
use queuebench_queue::message::Message;
use queuebench_queue::{Delivery, Queue};

/// Timeout of one attempt. Shorter than a broker's redelivery timeout.
const MAX_ATTEMPT: Duration = Duration::from_secs(20);
/// A message with this many unacknowledged deliveries per allowed attempt becomes a dead letter without another
/// attempt.
const DELIVERIES_PER_ATTEMPT: u32 = 10;
/// Pauses double up to this many times the first one.
const MAX_BACK_OFF: u32 = 64;

/// A message being processed, and the delivery to acknowledge afterwards.
struct Job<D> {
    delivery: D,
    message: Message,
    span: TraceSpan,
}

/// Makes the first attempt at a delivered message. Retries run in a separate task, so the worker can continue.
pub(super) async fn handle<Q: Queue, P: Processing, D: Delivery>(
    shared: &Arc<Shared<Q, P>>,
    mut delivery: D,
) {
    let mut message = delivery.take_message();
    standby::restore(&mut message);
    unique_ids::restore(&mut message);
    // A message that crashes the process must not be redelivered forever. But brokers count deliveries, not attempts: a
    // message that waited too long for a worker, or during a shutdown, was delivered and never tried.
    let before = delivery.attempt().unwrap_or(1).saturating_sub(1);
    let job = Job { delivery, span: TraceSpan::of_message(&shared.source, &message), message };
    let data = match DataMessage::parse(&job.message.payload) {
        Ok(data) => data,
        Err(error) => return dead_letter(shared, job, String::new(), 0, error.to_string()).await,
    };
    if before >= shared.max_attempts.saturating_mul(DELIVERIES_PER_ATTEMPT) {
        let reason = format!("delivered {} times without an answer", before + 1);
        return dead_letter(shared, job, data.id, before, reason).await;
    }
    match run(shared, &data).await {
        Ok(result) => finish(shared, job, data.id, result).await,
        Err(error) => after_failure(shared, job, data, 1, error).await,
    }
}

/// Schedules a retry, or makes the message a dead letter.
fn after_failure<'s, Q: Queue, P: Processing, D: Delivery>(
    shared: &'s Arc<Shared<Q, P>>,
    job: Job<D>,
    data: DataMessage,
    attempts: u32,
    error: ProcessingError,
) -> Pin<Box<dyn Future<Output = ()> + Send + 's>> {
    // Boxed because the future is recursive.
    Box::pin(async move {
        if matches!(error, ProcessingError::Fatal(_)) || attempts >= shared.max_attempts {
            return dead_letter(shared, job, data.id, attempts, error.to_string()).await;
        }
        let pause = shared.retry_delay * (1 << (attempts - 1).min(31)).min(MAX_BACK_OFF);
        let of_task = Arc::clone(shared);
        shared.counters.retries.increment();
        shared.lifecycle.tasks.spawn(async move {
            let retry = async {
                tokio::time::sleep(pause).await;
                match run(&of_task, &data).await {
                    Ok(result) => finish(&of_task, job, data.id, result).await,
                    Err(error) => after_failure(&of_task, job, data, attempts + 1, error).await,
                }
            };
            tokio::select! {
                () = retry => {}
                // The unacknowledged delivery is dropped and goes back to the queue.
                () = of_task.lifecycle.abort.cancelled() => {}
            }
        });
    })
}

/// Runs one attempt with a timeout, and catches panics.
async fn run<Q: Queue, P: Processing>(
    shared: &Shared<Q, P>,
    data: &DataMessage,
) -> Result<Vec<u8>, ProcessingError> {
    let Ok(_permit) = shared.permits.acquire().await else {
        return Err(ProcessingError::Retry("the pool is closed".to_owned()));
    };
    let begun = Instant::now();
    let attempt = AssertUnwindSafe(shared.processing.process(data)).catch_unwind();
    let outcome = match tokio::time::timeout(MAX_ATTEMPT, attempt).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) => Err(ProcessingError::Retry("processing panicked".to_owned())),
        Err(_) => Err(ProcessingError::Retry(format!("processing took longer than {MAX_ATTEMPT:?}"))),
    };
    let took = begun.elapsed();
    let counters = &shared.counters;
    counters.duration_ns.add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    let histogram = if outcome.is_ok() { &counters.succeeded } else { &counters.failed };
    histogram.observe(took);
    outcome
}

async fn finish<Q: Queue, P: Processing, D: Delivery>(
    shared: &Shared<Q, P>,
    job: Job<D>,
    message_id: String,
    result: Vec<u8>,
) {
    if let Some(sink) = &shared.results {
        let (processed_at, error) = (unix_seconds(), String::new());
        sink.result(&ProcessingResult { message_id, processed_at, success: true, error, result });
    }
    if let Err(error) = job.delivery.ack().await {
        // It will be delivered again; processing is at least once.
        tracing::debug!(%error, "acknowledgement did not arrive");
    }
    shared.counters.processed.increment();
    shared.counters.logical.increment();
}

/// Stores a message as a dead letter and acknowledges it. If storing fails, it returns the message to the queue.
async fn dead_letter<Q: Queue, P: Processing, D: Delivery>(
    shared: &Shared<Q, P>,
    job: Job<D>,
    message_id: String,
    attempts: u32,
    reason: String,
) {
    let Job { delivery, message, span } = job;
    span.failed("dead_letter");
    let letter = DeadLetter { message, reason: reason.clone(), attempts, at: unix_seconds() };
    if let Err(error) = shared.dead_letters.put(letter, delivery.origin()).await {
        tracing::warn!(%error, "cannot store the dead letter; the message stays in the queue");
        let pause = shared.retry_delay * MAX_BACK_OFF;
        if let Err(error) = delivery.nack(pause).await {
            tracing::debug!(%error, "nack failed; the message will be redelivered later");
        }
        return;
    }
    tracing::debug!(message_id, attempts, reason, "message became a dead letter");
    if let Some(sink) = &shared.results {
        let (processed_at, result) = (unix_seconds(), Vec::new());
        sink.result(&ProcessingResult { message_id, processed_at, success: false, error: reason, result });
    }
    if let Err(error) = delivery.ack().await {
        tracing::debug!(%error, "acknowledgement did not arrive");
    }
    shared.counters.errors.increment();
    shared.counters.dead_letters.increment();
}
