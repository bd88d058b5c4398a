//! Steps that the cases share. Every wait has a timeout, and every failure names its step.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use super::{CaseResult, Factory, Failure, Requirements, Verdict};
use crate::message::Message;
use crate::{
    Acknowledge, Acknowledgement, Delivery, Outcome, Producer, Publisher, Queue, QueueError,
    SubscribeOptions, Subscriber,
};

/// Messages in flight of the suite's producers.
const IN_FLIGHT: usize = 256;

/// Fails a case with a formatted message.
macro_rules! fail {
    ($($words:tt)*) => { return Err($crate::conformance::Failure::new(format!($($words)*))) };
}

/// Fails a case unless something holds.
macro_rules! ensure {
    ($holds:expr, $($words:tt)*) => { if !$holds { $crate::conformance::support::fail!($($words)*) } };
}

pub(super) use {ensure, fail};

/// Runs `body` on a fresh queue, then closes and removes the queue whatever the result.
pub(super) async fn on_queue<F: Factory>(
    factory: &F,
    wanted: Requirements,
    body: impl AsyncFnOnce(&F::Queue, Duration) -> Result<(), Failure>,
) -> CaseResult {
    let patience = factory.capabilities().patience;
    let queue = step(patience, "opening the queue", factory.open(wanted)).await?;
    let result = body(&queue, patience).await;
    let closed = within(patience * 2, "closing the queue", queue.close(patience)).await;
    let removed = step(patience, "removing the queue", queue.remove()).await;
    result?;
    match closed? {
        // A case may leave messages outstanding on purpose. The lifecycle cases test closing.
        Ok(()) | Err(QueueError::CloseDeadline { .. }) => {}
        Err(error) => fail!("closing the queue: {error}"),
    }
    removed?;
    Ok(Verdict::Passed)
}

pub(super) fn plain(case: &'static str) -> Requirements {
    Requirements { case, capacity: None }
}

/// Awaits `future` with a timeout of `patience`.
pub(super) async fn within<T>(
    patience: Duration,
    what: &str,
    future: impl Future<Output = T>,
) -> Result<T, Failure> {
    let waited = tokio::time::timeout(patience, future).await;
    waited.map_err(|_| Failure::new(format!("{what}: nothing after {patience:?}")))
}

/// Prefixes an error with the step that failed.
pub(super) fn in_step<T, E: Display>(what: &str, result: Result<T, E>) -> Result<T, Failure> {
    result.map_err(|error| Failure::new(format!("{what}: {error}")))
}

/// Awaits a step that can fail. A timeout or an error fails the case and names the step.
pub(super) async fn step<T, E: Display>(
    patience: Duration,
    what: &str,
    future: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    in_step(what, within(patience, what, future).await?)
}

pub(super) async fn producer<Q: Queue>(
    queue: &Q,
    patience: Duration,
) -> Result<Producer<Q::Publisher>, Failure> {
    step(patience, "opening a producer", Producer::open(queue, IN_FLIGHT)).await
}

pub(super) async fn subscriber<Q: Queue>(
    queue: &Q,
    group: &str,
    patience: Duration,
) -> Result<Q::Subscriber, Failure> {
    let options =
        SubscribeOptions { group: group.to_owned(), prefetch: 64, acknowledge: Acknowledge::Explicit };
    step(patience, "subscribing", queue.subscriber(options)).await
}

/// Publishes without waiting for the outcome.
pub(super) async fn submit<P: Publisher>(
    producer: &Producer<P>,
    message: Message,
    patience: Duration,
) -> Result<Acknowledgement, Failure> {
    let what = format!("publishing {:?}", message.id);
    step(patience, &what, producer.publish(message)).await
}

/// Waits for the outcome and fails unless it is `Acknowledged`.
pub(super) async fn acknowledged(
    acknowledgement: Acknowledgement,
    what: &str,
    patience: Duration,
) -> Result<(), Failure> {
    match within(patience, &format!("the outcome of {what}"), acknowledgement).await? {
        Outcome::Acknowledged => Ok(()),
        other => fail!("{what} should be acknowledged, but is {other:?}"),
    }
}

/// Publishes all of `messages`, in order, and waits until each is acknowledged.
pub(super) async fn publish_all<P: Publisher>(
    producer: &Producer<P>,
    messages: impl IntoIterator<Item = Message>,
    patience: Duration,
) -> Result<(), Failure> {
    let mut pending = std::collections::VecDeque::new();
    for message in messages {
        let id = message.id.clone();
        // The producer waits for free slots; outcomes must be read to free them.
        if pending.len() == IN_FLIGHT {
            let (id, oldest): (crate::message::MessageId, Acknowledgement) =
                pending.pop_front().expect("as many as there are slots");
            acknowledged(oldest, id.as_str(), patience).await?;
        }
        pending.push_back((id, submit(producer, message, patience).await?));
    }
    for (id, acknowledgement) in pending {
        acknowledged(acknowledgement, id.as_str(), patience).await?;
    }
    Ok(())
}

pub(super) async fn receive<S: Subscriber>(
    subscriber: &mut S,
    what: &str,
    patience: Duration,
) -> Result<S::Delivery, Failure> {
    step(patience, what, subscriber.recv()).await
}

pub(super) async fn ack<D: Delivery>(delivery: D, patience: Duration) -> Result<(), Failure> {
    step(patience, "acknowledging", delivery.ack()).await
}

/// Receives and acknowledges until each of `ids` has arrived at least once. Returns how often each id arrived,
/// unexpected ids included.
pub(super) async fn receive_until_all<S: Subscriber>(
    subscriber: &mut S,
    ids: impl IntoIterator<Item = String>,
    patience: Duration,
) -> Result<BTreeMap<String, u32>, Failure> {
    let mut missing: std::collections::BTreeSet<String> = ids.into_iter().collect();
    let mut seen = BTreeMap::new();
    while let Some(next) = missing.first() {
        let what = format!("receiving ({} of the expected are missing, first {next:?})", missing.len());
        let delivery = receive(subscriber, &what, patience).await?;
        let id = delivery.message().id.to_string();
        missing.remove(&id);
        *seen.entry(id).or_insert(0) += 1;
        ack(delivery, patience).await?;
    }
    Ok(seen)
}

/// Calls `ask` every 20 ms until its result satisfies `holds`.
pub(super) async fn eventually<T: std::fmt::Debug>(
    what: &str,
    patience: Duration,
    mut ask: impl AsyncFnMut() -> Result<T, Failure>,
    holds: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    let end = tokio::time::Instant::now() + patience;
    loop {
        let answer = within(patience, what, ask()).await??;
        if holds(&answer) {
            return Ok(answer);
        }
        ensure!(tokio::time::Instant::now() < end, "{what}: still {answer:?} after {patience:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A message whose id, key and payload are all `prefix-number`.
pub(super) fn numbered(prefix: &str, number: usize) -> Message {
    let id = id(prefix, number);
    Message::new(id.clone()).with_key(id.clone()).with_id(id)
}

pub(super) fn id(prefix: &str, number: usize) -> String {
    format!("{prefix}-{number:04}")
}

pub(super) fn ids(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| id(prefix, number))
}
