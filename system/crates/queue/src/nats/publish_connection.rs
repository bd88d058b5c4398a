//! One publishing connection: its sessions, its messages in flight, and the task that reads acknowledgements.
//!
//! A *session* is one TCP connection with its own inbox, so a response can never match a message of an earlier session.
//! The task drops the whole session when the socket breaks, a response is missing for `ack_timeout_ms`, or the stream
//! has no leader. It opens a new session once the stream responds, and resends the messages in flight in acceptance
//! order, before any newer message. It does not resend a message without an id that may have been stored; that
//! message's outcome is unknown.
//!
//! Bounds: `max_in_flight` messages, and `max_tries` attempts for each within `retry_for_ms`. After that the task
//! reports the message's outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_nats::PublishErrorKind;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::publisher::Owner;
use super::slots::{Entry, Slots};
use super::{NatsConfig, headers};
use crate::connections::boxed_task;
use crate::counters::Counters;
use crate::message::Message;
use crate::{Outcome, PublishError, QueueError, RejectReason, Submitted, Token, UnknownReason};

mod session;
mod stored;
mod supervisor;
#[cfg(test)]
mod tests;

use session::Session;
use supervisor::SettleOnDrop;

/// The number of coarse clock ticks in one acknowledgement timeout.
const TICKS_PER_ACK_TIMEOUT: u32 = 10;

#[derive(Debug)]
pub(super) struct PublishConnection {
    config: Arc<NatsConfig>,
    name: String,
    delay: Option<Duration>,
    counters: Arc<Counters>,
    slots: Slots,
    state: RwLock<State>,
    /// A coarse clock, so that a publish need not read the real one: ticks since `opened`.
    tick: AtomicU32,
    opened: Instant,
    max_payload: AtomicUsize,
    stop: CancellationToken,
    runtime: Handle,
    task: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Clone, Debug)]
enum State {
    /// Messages are handed to this session at once.
    Up(Arc<Session>),
    /// Messages wait in their slots for the next session.
    Down,
    /// The task has ended, so a new message would never get an outcome.
    Ended,
}

impl PublishConnection {
    /// Connects, and starts the task that reads acknowledgements on the current runtime.
    pub(super) async fn open(
        config: Arc<NatsConfig>,
        name: String,
        delay: Option<Duration>,
        counters: Arc<Counters>,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, QueueError> {
        let (session, acks) = Session::open(&config, &name, 1, 0).await?;
        let connection = Arc::new(Self {
            slots: Slots::new(config.max_in_flight),
            max_payload: AtomicUsize::new(session.client.max_payload()),
            state: RwLock::new(State::Up(Arc::clone(&session))),
            config,
            name,
            delay,
            counters,
            tick: AtomicU32::new(0),
            opened: Instant::now(),
            stop,
            runtime: Handle::current(),
            task: Mutex::new(None),
        });
        let task = supervisor::run(SettleOnDrop(Arc::clone(&connection)), session, acks);
        *connection.task.lock() = Some(tokio::spawn(boxed_task(task)));
        Ok(connection)
    }

    /// Whether the task that reads acknowledgements still runs; it ends with its runtime.
    pub(super) fn is_alive(&self) -> bool {
        self.task.lock().as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Whether this connection lives on the current runtime.
    pub(super) fn is_local(&self) -> bool {
        Handle::try_current().is_ok_and(|current| current.id() == self.runtime.id())
    }

    /// The server's limit on the payload and the headers together, in bytes.
    pub(super) fn max_payload(&self) -> usize {
        self.max_payload.load(Relaxed)
    }

    /// A timer that works on any thread.
    pub(super) fn sleep(&self, time: Duration) -> tokio::time::Sleep {
        let _runtime = self.runtime.enter();
        tokio::time::sleep(time)
    }

    pub(super) async fn publish(
        &self,
        message: Message,
        token: Token,
        owner: &Arc<Owner>,
    ) -> Result<Submitted, PublishError> {
        if self.slots.pool.is_closed() {
            return self.refuse(PublishError::Closed);
        }
        let size = match headers::check(&message) {
            Ok(header_bytes) => header_bytes + message.payload.len(),
            Err(error) => return self.refuse(error),
        };
        let limit = self.max_payload();
        if size > limit {
            return self.refuse(PublishError::TooLarge { size, limit });
        }
        let Some(slot) = self.slots.reserve().await else { return self.refuse(PublishError::Closed) };
        let payload = message.payload.clone();
        let header_map = headers::build(&message);
        let order = self.slots.next_order();
        let session = match self.accept(slot, order, message, token, owner) {
            State::Up(session) => session,
            State::Down => return Ok(Submitted::Pending),
            State::Ended => return self.refuse(PublishError::Closed),
        };
        let mut guard =
            WithdrawOnCancel { connection: self, slot, order, session: session.number, done: false };
        let sent = session.send(slot as usize, payload, header_map, self.delay).await;
        guard.done = true;
        if let Err(error) = sent {
            self.not_sent(
                slot as usize,
                |entry| entry.order == order && entry.session == session.number,
                error.kind(),
            );
        }
        Ok(Submitted::Pending)
    }

    /// Counts a message that is not accepted.
    fn refuse(&self, error: PublishError) -> Result<Submitted, PublishError> {
        self.counters.refused.fetch_add(1, Relaxed);
        Err(error)
    }

    /// Fills a reserved slot, and returns the state in which it did so. If the connection has ended, the message is not
    /// accepted, and the slot is freed.
    #[inline]
    fn accept(&self, slot: u32, order: u64, message: Message, token: Token, owner: &Arc<Owner>) -> State {
        // Store the entry under the lock, so that a session change sees all of it or none, and so that shutdown misses
        // no entry.
        let state = self.state.read();
        let session = match &*state {
            State::Up(session) => Some(session.number),
            State::Down => None,
            State::Ended => {
                self.slots.pool.release(slot);
                return State::Ended;
            }
        };
        self.counters.accepted.fetch_add(1, Relaxed);
        owner.accept();
        let tick = self.tick.load(Relaxed);
        let entry = Entry {
            order,
            token,
            owner: Arc::clone(owner),
            message,
            session: session.unwrap_or(0),
            tries: session.is_some().into(),
            maybe_stored: session.is_some(),
            accepted_tick: tick,
            sent_tick: tick,
        };
        self.slots.put(slot, entry);
        state.clone()
    }

    /// Handles a message that its session did not take, if `ours` says that it is still in its slot.
    fn not_sent(&self, slot: usize, ours: impl Fn(&Entry) -> bool, error: PublishErrorKind) {
        if error == PublishErrorKind::MaxPayloadExceeded {
            // The server's limit dropped across a reconnect while the message waited for its slot.
            if let Some(entry) = self.slots.take_if(slot, ours) {
                self.settle(slot, &entry, Outcome::Rejected(RejectReason::TooLarge));
            }
        } else {
            // The session broke before the message was sent. The next session sends it.
            self.slots.with(slot, |entry| {
                if ours(entry) {
                    entry.session = 0;
                    entry.maybe_stored = false;
                }
            });
        }
    }

    /// Stops accepting messages. Messages in flight continue.
    pub(super) fn stop_accepting(&self) {
        self.slots.pool.close();
    }

    /// Stops the task, which settles the remaining messages, and waits up to `limit` for it to end.
    pub(super) async fn stop(&self, limit: Duration) {
        self.stop_accepting();
        self.stop.cancel();
        let task = self.task.lock().take();
        if let Some(task) = task
            && let Err(error) = tokio::time::timeout(limit, task).await
        {
            tracing::warn!(connection = %self.name, %error, "publishing connection did not stop in time");
        }
    }

    /// Reports the outcome of the entry taken from `slot`, and frees the slot.
    fn settle(&self, slot: usize, entry: &Entry, outcome: Outcome) {
        self.report(entry, outcome);
        self.free(slot);
    }

    fn report(&self, entry: &Entry, outcome: Outcome) {
        self.counters.settle(outcome);
        entry.owner.complete(entry.token, outcome);
    }

    fn free(&self, slot: usize) {
        self.slots.pool.release(u32::try_from(slot).expect("slots are numbered within u32"));
    }

    fn age(&self, since: u32) -> u32 {
        self.tick.load(Relaxed).wrapping_sub(since)
    }

    /// Sets the coarse clock by the real one, so that a stall of the process counts in full.
    fn read_clock(&self) {
        let ticks = self.opened.elapsed().as_nanos() / self.tick_length().as_nanos();
        self.tick.store(u32::try_from(ticks).unwrap_or(u32::MAX), Relaxed);
    }

    fn tick_length(&self) -> Duration {
        (self.config.ack_timeout() / TICKS_PER_ACK_TIMEOUT).max(Duration::from_millis(1))
    }

    /// The retry period in ticks.
    fn retry_ticks(&self) -> u32 {
        let ticks = u128::from(self.config.retry_for_ms) * 1_000_000 / self.tick_length().as_nanos();
        u32::try_from(ticks).unwrap_or(u32::MAX)
    }

    fn may_resend(&self, entry: &Entry) -> bool {
        (entry.has_id() || !entry.maybe_stored)
            && entry.tries < self.config.max_tries
            && self.age(entry.accepted_tick) < self.retry_ticks()
    }
}

/// The outcome of a message that will not be resent.
fn final_outcome(entry: &Entry, reason: UnknownReason) -> Outcome {
    match (entry.maybe_stored, entry.tries) {
        (true, _) => Outcome::Unknown(reason),
        (false, 0) => Outcome::Rejected(RejectReason::NotSent),
        (false, _) => Outcome::Rejected(RejectReason::Refused),
    }
}

/// Withdraws a message if the caller drops the publish future before the session has taken it.
struct WithdrawOnCancel<'a> {
    connection: &'a PublishConnection,
    slot: u32,
    order: u64,
    session: u64,
    done: bool,
}

impl Drop for WithdrawOnCancel<'_> {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        let ours = |entry: &Entry| entry.order == self.order && entry.session == self.session;
        if let Some(entry) = self.connection.slots.take_if(self.slot as usize, ours) {
            self.connection.counters.accepted.fetch_sub(1, Relaxed);
            entry.owner.withdraw(1);
            self.connection.slots.pool.release(self.slot);
        }
    }
}
