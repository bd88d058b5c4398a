//! A bounded FIFO buffer between publishers and a connection's task. Every accepted message gets one outcome.
//!
//! Publishers need no runtime, and publishing does not allocate once the buffer has grown to its bound.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::counters::Counters;
use crate::message::Message;
use crate::places::SinkOfPlaces;
use crate::{Completions, Outcome, PublishError, Publisher, RejectReason, Submitted, Token};

#[cfg(feature = "stock-clients")]
pub(crate) mod pipelined;

/// The longest pause between two attempts to reconnect.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// The messages queued for one connection.
pub(crate) struct Outbox {
    completions: Arc<dyn Completions>,
    counters: Arc<Counters>,
    /// One permit for each free in-flight slot.
    room: Semaphore,
    waiting: Mutex<Waiting>,
    /// Notified when enough messages are queued, or the outbox is closed.
    arrived: Notify,
    /// Notified when every message has an outcome.
    idle: Notify,
    /// Drives the timeout of a flush.
    runtime: Handle,
    longest_payload: usize,
}

#[derive(Default)]
struct Waiting {
    messages: VecDeque<(Message, Token)>,
    /// Accepted messages without an outcome, whether queued or taken.
    outstanding: usize,
    is_closed: bool,
    /// How many messages the connection's task waits for.
    wanted: usize,
}

impl Outbox {
    /// Allows at most `most` messages without an outcome. Must be called on the connection's runtime.
    pub(crate) fn new(
        most: usize,
        longest_payload: usize,
        completions: Arc<dyn Completions>,
        counters: Arc<Counters>,
    ) -> Self {
        Self {
            completions,
            counters,
            room: Semaphore::new(most.clamp(1, Semaphore::MAX_PERMITS)),
            waiting: Mutex::default(),
            arrived: Notify::new(),
            idle: Notify::new(),
            runtime: Handle::current(),
            longest_payload,
        }
    }

    /// Waits for a free slot, then takes as many messages from the front of `batch` as fit.
    pub(crate) async fn put(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let Some((first, _)) = batch.front() else { return Ok(0) };
        self.check(first).map_err(|error| self.refuse(error))?;
        let Ok(permit) = self.room.acquire().await else { return Err(self.closed()) };
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return Err(self.closed());
        }
        let mut permit = Some(permit);
        let before = waiting.messages.len();
        let mut count = 0;
        while let Some(taken) = permit {
            taken.forget();
            waiting.messages.extend(batch.pop_front());
            count += 1;
            permit = match batch.front() {
                Some((next, _)) if self.check(next).is_ok() => self.room.try_acquire().ok(),
                _ => None,
            };
        }
        self.counters.accepted.fetch_add(count as u64, Ordering::Relaxed);
        waiting.outstanding += count;
        let is_enough = (before + 1..=before + count).contains(&waiting.wanted);
        drop(waiting);
        if is_enough {
            self.arrived.notify_one();
        }
        Ok(count)
    }

    /// Queues one message in the slot of `permit`.
    #[inline]
    fn put_one(
        &self,
        message: Message,
        token: Token,
        permit: SemaphorePermit<'_>,
    ) -> Result<(), PublishError> {
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return Err(self.closed());
        }
        permit.forget();
        self.counters.accepted.fetch_add(1, Ordering::Relaxed);
        waiting.outstanding += 1;
        waiting.messages.push_back((message, token));
        let is_enough = waiting.messages.len() == waiting.wanted;
        drop(waiting);
        if is_enough {
            self.arrived.notify_one();
        }
        Ok(())
    }

    #[inline]
    fn check(&self, message: &Message) -> Result<(), PublishError> {
        let size = message.payload.len();
        let limit = self.longest_payload;
        if size > limit { Err(PublishError::TooLarge { size, limit }) } else { Ok(()) }
    }

    fn refuse(&self, error: PublishError) -> PublishError {
        self.counters.refused.fetch_add(1, Ordering::Relaxed);
        error
    }

    fn closed(&self) -> PublishError {
        self.refuse(PublishError::Closed)
    }

    /// Moves up to `most` queued messages to `into`.
    pub(crate) fn take(&self, most: usize, into: &mut Vec<(Message, Token)>) {
        let mut waiting = self.waiting.lock();
        let count = most.min(waiting.messages.len());
        if into.is_empty() && count == waiting.messages.len() {
            // The buffers change places, and no message is copied.
            *into = std::mem::replace(&mut waiting.messages, std::mem::take(into).into()).into();
        } else {
            into.extend(waiting.messages.drain(..count));
        }
    }

    /// Whether `count` messages are queued or the outbox is closed.
    #[cfg(feature = "redis")]
    pub(crate) fn has(&self, count: usize) -> bool {
        let waiting = self.waiting.lock();
        waiting.is_closed || waiting.messages.len() >= count
    }

    /// Waits until a message is queued or the outbox is closed. Only one task may wait.
    pub(crate) async fn arrived(&self) {
        self.has_at_least(1).await;
    }

    /// Waits until `count` messages are queued or the outbox is closed. Only one task may wait.
    pub(crate) async fn has_at_least(&self, count: usize) {
        loop {
            {
                let mut waiting = self.waiting.lock();
                waiting.wanted = count;
                if waiting.is_closed || waiting.messages.len() >= count {
                    return;
                }
            }
            self.arrived.notified().await;
        }
    }

    /// Whether the outbox is closed and empty.
    pub(crate) fn is_drained(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.is_closed && waiting.messages.is_empty()
    }

    /// The sink, if it wants to know where the server has stored each message.
    #[allow(dead_code, reason = "a build may have no backend with places")]
    pub(crate) fn sink_of_places(&self) -> Option<&SinkOfPlaces> {
        SinkOfPlaces::recognise(&*self.completions)
    }

    /// Reports the outcomes of messages that were taken, and frees their slots.
    pub(crate) fn settle(&self, outcomes: impl IntoIterator<Item = (Token, Outcome)>) {
        let mut count = 0;
        let mut acknowledged = 0;
        let mut outcomes = outcomes.into_iter().inspect(|(_, outcome)| {
            match outcome {
                Outcome::Acknowledged => acknowledged += 1,
                failed => self.counters.settle(*failed),
            }
            count += 1;
        });
        self.completions.complete_all(&mut outcomes);
        if count == 0 {
            return;
        }
        self.counters.acknowledged.fetch_add(acknowledged, Ordering::Relaxed);
        self.room.add_permits(count);
        let mut waiting = self.waiting.lock();
        waiting.outstanding -= count;
        if waiting.outstanding == 0 {
            self.idle.notify_waiters();
        }
    }

    /// Refuses further messages. Queued messages are still sent.
    pub(crate) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.room.close();
        self.arrived.notify_one();
    }

    /// Rejects all queued messages as not sent.
    pub(crate) fn give_up(&self) {
        let waiting = std::mem::take(&mut self.waiting.lock().messages);
        self.settle(waiting.into_iter().map(|(_, token)| (token, Outcome::Rejected(RejectReason::NotSent))));
    }

    /// Calls `connect` until it succeeds; `None` when nothing is left to send. After `limit`, waiting messages are
    /// rejected as not sent.
    pub(crate) async fn reconnect<C, E: fmt::Display, F: Future<Output = Result<C, E>>>(
        &self,
        stop: &CancellationToken,
        limit: Duration,
        connect: impl Fn() -> F,
    ) -> Option<C> {
        let begin = Instant::now();
        let mut pause = Duration::from_millis(10);
        while !stop.is_cancelled() && !self.is_drained() {
            match stop.run_until_cancelled(timeout(limit, connect())).await {
                Some(Ok(Ok(connection))) => {
                    self.counters.reconnects.fetch_add(1, Ordering::Relaxed);
                    return Some(connection);
                }
                Some(Ok(Err(error))) => self.note_error(&error),
                Some(Err(_)) => self.note_error(&"no connection in time"),
                None => {}
            }
            if begin.elapsed() > limit {
                self.give_up();
            }
            stop.run_until_cancelled(sleep(pause)).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        None
    }

    /// The outcome of a message that the server rejected with these words.
    #[allow(dead_code, reason = "a build may have no backend with a server")]
    pub(crate) fn rejected(&self, reason: RejectReason, words: &dyn fmt::Display) -> Outcome {
        self.counters.errors.explain(Outcome::Rejected(reason), words)
    }

    /// The outcome of a message that the server rejected with these words, because it is full.
    #[allow(dead_code, reason = "a build may have no backend with a server")]
    pub(crate) fn rejected_by_full_server(&self, words: &dyn fmt::Display) -> Outcome {
        self.note_server_full(words);
        self.rejected(RejectReason::Full, words)
    }

    /// Keeps the words in which the server said that it is full.
    pub(crate) fn note_server_full(&self, words: &dyn fmt::Display) {
        self.counters.errors.note_server_full(words);
    }

    /// Counts an error that the publisher goes on after.
    pub(crate) fn note_error(&self, error: &dyn fmt::Display) {
        self.counters.errors.note("publishing", error);
    }

    /// Waits up to `deadline` for all outcomes. Returns the number of messages that still have none.
    pub(crate) async fn flush(&self, deadline: Duration) -> usize {
        let sleep = {
            let _entered = self.runtime.enter();
            sleep(deadline)
        };
        tokio::pin!(sleep);
        loop {
            let idle = self.idle.notified();
            let outstanding = self.waiting.lock().outstanding;
            if outstanding == 0 {
                return 0;
            }
            tokio::select! {
                () = idle => {}
                () = &mut sleep => return outstanding,
            }
        }
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").finish_non_exhaustive()
    }
}

/// Publishes through the task of one connection. Clones share the connection, the in-flight limit and the sink.
#[derive(Clone, Debug)]
pub struct OutboxPublisher(Arc<CloseOnDrop>);

impl OutboxPublisher {
    pub(crate) fn new(outbox: Arc<Outbox>) -> Self {
        Self(Arc::new(CloseOnDrop(outbox)))
    }
}

impl Publisher for OutboxPublisher {
    fn check_size(&self, message: &Message) -> Result<(), crate::Oversize> {
        crate::Oversize::check(message.payload.len(), self.0.0.longest_payload)
    }

    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        // All waiting happens here, because each further `async fn` would copy the message.
        let outbox = &*self.0.0;
        outbox.check(&message).map_err(|error| outbox.refuse(error))?;
        let permit = match outbox.room.try_acquire() {
            Ok(permit) => permit,
            Err(_) => outbox.room.acquire().await.map_err(|_| outbox.closed())?,
        };
        outbox.put_one(message, token, permit)?;
        Ok(Submitted::Pending)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        self.0.0.put(batch).await
    }

    async fn flush(&self, deadline: Duration) -> usize {
        self.0.0.flush(deadline).await
    }
}

/// Closes the outbox when the publisher's last clone is dropped.
#[derive(Debug)]
struct CloseOnDrop(Arc<Outbox>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}
