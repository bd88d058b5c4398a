//! The task of a connection: it reads acknowledgements, enforces timeouts and replaces broken sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_nats::{Message, PublishErrorKind, Subscriber};
use futures_util::{FutureExt, StreamExt};
use tokio::task::coop::unconstrained;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::session::Session;
use super::stored::Stored;
use super::{PublishConnection, State, final_outcome};
use crate::nats::connect::LONGEST_PAUSE;
use crate::nats::headers;
use crate::nats::response::{PublishResponse, description, says_server_full};
use crate::{Outcome, QueueError, RejectReason, UnknownReason};

/// The maximum number of acknowledgements handled between checks of the timeouts and the stop signal.
const ACK_BATCH: usize = 256;

const FIRST_PAUSE: Duration = Duration::from_millis(20);

/// Why a session is over.
enum End {
    Stop,
    Broken(UnknownReason),
}

pub(super) async fn run(connection: SettleOnDrop, mut session: Arc<Session>, mut acks: Subscriber) {
    let connection = &connection.0;
    let mut ticker = interval(connection.tick_length());
    ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut turn = 0;
    loop {
        let mut quarantine = Vec::new();
        let end = serve(connection, &session, &mut acks, &mut ticker, &mut quarantine).await;
        *connection.state.write() = State::Down;
        match end {
            End::Stop => return,
            End::Broken(reason) => {
                connection.counters.errors.note("publishing", &reason);
                connection.after_break(reason);
            }
        }
        let number = session.number + 1;
        drop(session);
        // No response from the old session can arrive any more.
        for slot in quarantine {
            connection.free(slot);
        }
        let Some(next) = reopen(connection, &mut ticker, number, &mut turn).await else { return };
        (session, acks) = next;
        connection.counters.reconnects.fetch_add(1, Relaxed);
        tracing::info!(connection = %connection.name, session = number, "publishing again");
    }
}

/// Reads acknowledgements until the session is over.
async fn serve(
    connection: &PublishConnection,
    session: &Session,
    acks: &mut Subscriber,
    ticker: &mut Interval,
    quarantine: &mut Vec<usize>,
) -> End {
    let stopped = connection.stop.cancelled();
    let broken = session.broken.cancelled();
    tokio::pin!(stopped, broken);
    let mut stored = Stored::default();
    loop {
        let message = tokio::select! {
            biased;
            () = &mut stopped => return End::Stop,
            () = &mut broken => return End::Broken(UnknownReason::Disconnected),
            _ = ticker.tick() => {
                connection.read_clock();
                if connection.expire(session.number, quarantine) {
                    return End::Broken(UnknownReason::TimedOut);
                }
                continue;
            }
            message = acks.next() => message,
        };
        let Some(message) = message else { return End::Broken(UnknownReason::Disconnected) };
        let mut available = connection.on_answer(session, &message, &mut stored);
        for _ in 1..ACK_BATCH {
            let Some(Some(message)) = acks.next().now_or_never() else { break };
            available &= connection.on_answer(session, &message, &mut stored);
        }
        stored.report(connection);
        if !available {
            return End::Broken(UnknownReason::Disconnected);
        }
    }
}

/// Opens the next session and resends the messages in flight; `None` if the connection is stopped.
async fn reopen(
    connection: &PublishConnection,
    ticker: &mut Interval,
    number: u64,
    turn: &mut usize,
) -> Option<(Arc<Session>, Subscriber)> {
    let mut pause = FIRST_PAUSE;
    loop {
        let wait = pause;
        pause = (pause * 2).min(LONGEST_PAUSE);
        // A server that is cut off from its cluster still takes connections.
        *turn += 1;
        let turn = *turn;
        let attempt = async move {
            tokio::time::sleep(wait).await;
            let (session, acks) = Session::open(&connection.config, &connection.name, number, turn).await?;
            connection.max_payload.store(session.client.max_payload(), Relaxed);
            connection.replay(&session).await?;
            Ok::<_, QueueError>((session, acks))
        };
        tokio::pin!(attempt);
        let outcome = loop {
            tokio::select! {
                () = connection.stop.cancelled() => return None,
                _ = ticker.tick() => {
                    connection.read_clock();
                    connection.expire_waiting();
                }
                outcome = &mut attempt => break outcome,
            }
        };
        match outcome {
            Ok(next) => return Some(next),
            Err(error) => {
                tracing::warn!(connection = %connection.name, %error, "still not publishing");
                connection.counters.errors.note("publishing", &error);
            }
        }
    }
}

impl PublishConnection {
    /// Handles one response. Returns false if the stream is unavailable.
    fn on_answer(&self, session: &Session, message: &Message, stored: &mut Stored) -> bool {
        let Some(slot) = session.slot_of(&message.subject) else { return true };
        match PublishResponse::read(&message.payload, message.status) {
            PublishResponse::Stored => stored.add(self, slot, &message.payload),
            PublishResponse::Duplicate => {
                self.counters.deduplicated.fetch_add(1, Relaxed);
                self.slots.with(slot, |entry| {
                    // Unless we have sent it before, the stream has another message under this id.
                    if entry.tries == 1
                        && let Some(published) = &entry.owner.published
                    {
                        published.note_duplicate();
                    }
                });
                stored.add(self, slot, &message.payload);
            }
            PublishResponse::Rejected(reason) => {
                let limits_own_stream = self.config.stream.starts_with(crate::guest::RUN_PREFIX)
                    && self.config.max_bytes.or(self.config.max_messages).is_some();
                if says_server_full(&message.payload, limits_own_stream) {
                    self.counters.errors.note_server_full(&description(&message.payload));
                }
                self.counters.errors.explain(Outcome::Rejected(reason), &description(&message.payload));
                // Outcomes keep the order of the responses.
                stored.report(self);
                if let Some(entry) = self.slots.take(slot) {
                    self.settle(slot, &entry, refusal(&entry, reason));
                }
            }
            PublishResponse::Unavailable => {
                // The message is rejected for this reason if its retries run out.
                self.counters
                    .errors
                    .explain(Outcome::Rejected(RejectReason::Refused), &description(&message.payload));
                self.slots.with(slot, |entry| entry.maybe_stored = entry.tries > 1);
                return false;
            }
            PublishResponse::Malformed => {
                tracing::warn!(connection = %self.name, bytes = message.payload.len(), "answer not understood");
            }
        }
        true
    }

    /// Whether a message that was sent in `session` has waited too long for its acknowledgement.
    fn is_late(&self, entry: &super::Entry, session: u64) -> bool {
        entry.session == session && self.age(entry.sent_tick) > super::TICKS_PER_ACK_TIMEOUT
    }

    /// Handles timed-out messages, and returns true if the session should be dropped. Messages that cannot be resent
    /// are settled. Their slots stay in `quarantine`, because a late response may still arrive.
    fn expire(&self, session: u64, quarantine: &mut Vec<usize>) -> bool {
        let mut give_up = false;
        for slot in self.slots.select(|entry| self.is_late(entry, session)) {
            if self.slots.with(slot, |entry| self.is_late(entry, session) && self.may_resend(entry))
                == Some(true)
            {
                give_up = true;
            } else if let Some(entry) = self.slots.take_if(slot, |entry| self.is_late(entry, session)) {
                self.report(&entry, final_outcome(&entry, UnknownReason::TimedOut));
                quarantine.push(slot);
            }
        }
        give_up || quarantine.len() * 2 > self.slots.capacity()
    }

    /// After a session breaks, keeps the messages that can be resent for the next session and settles the rest.
    fn after_break(&self, reason: UnknownReason) {
        for slot in self.slots.select(|entry| entry.session != 0) {
            if self.slots.with(slot, |entry| self.may_resend(entry)) == Some(true) {
                self.slots.with(slot, |entry| entry.session = 0);
            } else if let Some(entry) = self.slots.take(slot) {
                self.settle(slot, &entry, final_outcome(&entry, reason));
            }
        }
    }

    /// During an outage, settles the messages whose retry period has expired.
    fn expire_waiting(&self) {
        let old =
            |entry: &super::Entry| entry.session == 0 && self.age(entry.accepted_tick) >= self.retry_ticks();
        for slot in self.slots.select(old) {
            if let Some(entry) = self.slots.take_if(slot, old) {
                self.settle(slot, &entry, final_outcome(&entry, UnknownReason::Disconnected));
            }
        }
    }

    /// Sends the waiting messages in order, and only then lets new messages go straight to `session`.
    ///
    /// Nobody reads acknowledgements meanwhile, and under load more messages keep coming. So there are only two rounds:
    /// one beside the publishers, and a short one that holds them back.
    async fn replay(&self, session: &Arc<Session>) -> Result<(), QueueError> {
        if self.send_waiting(session).await && self.switch_to(session) {
            return Ok(());
        }
        self.after_break(UnknownReason::Disconnected);
        Err(crate::nats::connect::failed("the connection broke again"))
    }

    /// The second round. It never has to wait, because a session's buffer takes a message of every slot.
    fn switch_to(&self, session: &Arc<Session>) -> bool {
        let mut state = self.state.write();
        let is_sent = unconstrained(self.send_waiting(session)).now_or_never() == Some(true);
        if is_sent {
            *state = State::Up(Arc::clone(session));
        }
        is_sent
    }

    /// Sends the messages that were accepted before this call. Returns false if the session is broken.
    async fn send_waiting(&self, session: &Session) -> bool {
        // Of those that come during the search, it might find one and miss the one before.
        let newest = self.slots.next_order();
        for slot in self.slots.select(|entry| entry.session != session.number && entry.order < newest) {
            let parts = self.slots.with(slot, |entry| {
                entry.session = session.number;
                entry.tries += 1;
                entry.maybe_stored = true;
                entry.sent_tick = self.tick.load(Relaxed);
                (entry.message.payload.clone(), headers::build(&entry.message))
            });
            let Some((payload, header_map)) = parts else { continue };
            let Err(error) = session.send(slot, payload, header_map, self.delay).await else { continue };
            if error.kind() != PublishErrorKind::MaxPayloadExceeded {
                return false;
            }
            if let Some(entry) = self.slots.take(slot) {
                self.settle(slot, &entry, refusal(&entry, RejectReason::TooLarge));
            }
        }
        true
    }
}

/// The outcome of a refused attempt. After a resend it is unknown, since the server may have stored an earlier copy.
fn refusal(entry: &super::Entry, reason: RejectReason) -> Outcome {
    if entry.tries == 1 { Outcome::Rejected(reason) } else { Outcome::Unknown(UnknownReason::Disconnected) }
}

/// Settles the remaining messages when the task ends, so that every token gets an outcome. This also works if the
/// runtime shuts down or the task is never polled.
pub(super) struct SettleOnDrop(pub(super) Arc<PublishConnection>);

impl Drop for SettleOnDrop {
    fn drop(&mut self) {
        let connection = &self.0;
        connection.slots.pool.close();
        *connection.state.write() = State::Ended;
        for slot in connection.slots.select(|_| true) {
            if let Some(entry) = connection.slots.take(slot) {
                connection.settle(slot, &entry, final_outcome(&entry, UnknownReason::TimedOut));
            }
        }
    }
}
