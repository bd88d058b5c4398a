//! The receiving side: a durable pull consumer, shared by the subscribers of a group.
//!
//! The subscriber sends its own pull requests over one inbox, so that at most `prefetch` messages are requested,
//! buffered or unacknowledged. A request stays open on the server until it is filled, so a live tail needs no round
//! trip per batch. A request also has a limit in bytes, because the server drops a connection for which more than its
//! `max_pending` waits. A new leader, a reconnect or missing heartbeats show that a request is lost, and the subscriber
//! repeats it.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::{Context, consumer};
use async_nats::{Message, StatusCode, Subject};
use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_nats_admin as admin;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Interval};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::delivery::{DeliveryContext, NatsDelivery};
use super::inbox::Inbox;
use super::leaving::Leaving;
use super::{BACKEND, NatsConfig, elections, headers};
use crate::connections::boxed_task;
use crate::{SubscribeError, Subscriber, with_causes};

/// How long a pull request stays open on the server.
const EXPIRES: Duration = Duration::from_secs(30);
/// How often the server sends a heartbeat while a request is idle.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The request counts as lost after this much silence from the server.
const SILENCE: Duration = Duration::from_millis(4_500);
/// How often the subscriber checks its request.
pub(super) const CHECK: Duration = Duration::from_millis(250);

/// The bytes that one request may bring: an eighth of the server's default `max_pending`.
pub(super) const REQUEST_BYTES: usize = 8 * 1024 * 1024;
/// The allowance for the subjects of a message, which count towards a request's bytes.
const SUBJECT_BYTES: usize = 8 * 1024;
/// The descriptions of the statuses that end a request with a limit in bytes. They share their code with failures.
const REQUEST_IS_FILLED: [&str; 2] = ["Batch Completed", "Message Size Exceeds MaxBytes"];

/// The description of the status with which a new leader ends the requests that it knows of.
const NEW_LEADER: &str = "Leadership Change";

/// The subscription fails after this many consecutive refusals, which are at least a quarter of a second apart.
const MAX_REFUSALS: u32 = 10;

/// The server's limits on a pull request. The server refuses a request that exceeds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PullLimits {
    batch: usize,
    /// `None` if the consumer allows too few bytes for the longest message, which would then never be delivered.
    bytes: Option<usize>,
    expires: Duration,
}

impl PullLimits {
    /// Reads the limits from the consumer's configuration, which includes the server's own limits.
    pub(super) fn from_consumer(consumer: &consumer::Config, max_payload: usize) -> Self {
        let longest = max_payload.saturating_add(SUBJECT_BYTES);
        let allowed = usize::try_from(consumer.max_bytes).ok().filter(|&most| most > 0).unwrap_or(usize::MAX);
        Self {
            bytes: (allowed >= longest).then_some(REQUEST_BYTES.max(longest).min(allowed)),
            batch: usize::try_from(consumer.max_batch).ok().filter(|&most| most > 0).unwrap_or(usize::MAX),
            expires: match consumer.max_expires {
                Duration::ZERO => EXPIRES,
                most => most.min(EXPIRES),
            },
        }
    }

    /// Builds a request for `room` messages, capped at the batch limit. Returns the batch size and the request.
    fn request(self, room: usize) -> (usize, String) {
        let batch = room.min(self.batch);
        // The server refuses a heartbeat interval longer than half the request's expiry.
        let heartbeat = HEARTBEAT.min(self.expires / 3);
        let request = format!(
            "{{\"batch\":{batch},\"max_bytes\":{},\"expires\":{},\"idle_heartbeat\":{}}}",
            self.bytes.unwrap_or(0),
            self.expires.as_nanos(),
            heartbeat.as_nanos()
        );
        (batch, request)
    }
}

/// Receives from a durable pull consumer. One task owns it, and only creating it needs a tokio runtime.
#[derive(Debug)]
pub struct NatsSubscriber {
    pub(super) config: Arc<NatsConfig>,
    pub(super) js: Context,
    pub(super) group: String,
    pub(super) context: Arc<DeliveryContext>,
    pub(super) inbox: Arc<Mutex<Inbox>>,
    pub(super) inbox_subject: Subject,
    pub(super) next_subject: Subject,
    /// How many messages the server still owes us.
    pub(super) requested: usize,
    /// How many bytes the open request may still bring.
    pub(super) requested_bytes: usize,
    pub(super) requested_at: Instant,
    /// From when the consumer's newest leader takes requests.
    pub(super) elected: watch::Receiver<Option<Instant>>,
    pub(super) prefetch: usize,
    pub(super) limits: PullLimits,
    /// Requests that the server refused since the last message.
    pub(super) refusals: u32,
    /// The server's reason for the last refusal.
    pub(super) refusal: String,
    /// Whether a message counts as processed when it is delivered.
    pub(super) on_receipt: bool,
    /// The delivery that is being acknowledged on receipt. It is stored here so that it survives a cancelled call.
    pub(super) received: Option<NatsDelivery>,
    /// Whether a status from the server suggests that the consumer is gone.
    pub(super) consumer_may_be_gone: bool,
    pub(super) last_heard: Instant,
    /// Whether a message came since the last check; saves reading the clock for each.
    pub(super) flowing: bool,
    pub(super) check: Interval,
    /// Counts connects. A change means that the pull request is lost.
    pub(super) connects: watch::Receiver<u64>,
    pub(super) closed: CancellationToken,
    /// Tracks the tasks that nack prefetched messages, so that closing can wait for them.
    pub(super) tasks: TaskTracker,
    pub(super) runtime: tokio::runtime::Handle,
}

enum Wake {
    Message(Option<Message>),
    Check,
    Answered,
    Reconnected,
    Closed,
}

impl NatsSubscriber {
    /// Requests as many messages as `prefetch` allows, once the previous request is filled.
    ///
    /// Only one request is open at a time, so one number tracks what the server still owes. A live tail pays a round
    /// trip for each `prefetch` messages.
    async fn request_more(&mut self) -> Result<(), SubscribeError> {
        if self.requested > 0 {
            return Ok(());
        }
        let room = self.prefetch.saturating_sub(self.context.held.load(Ordering::Acquire));
        if room == 0 {
            return Ok(());
        }
        let (batch, request) = self.limits.request(room);
        // Count first: if the caller cancels during the send, too few messages are requested and never too many.
        self.requested = batch;
        self.requested_bytes = self.limits.bytes.unwrap_or(usize::MAX);
        self.requested_at = Instant::now();
        self.last_heard = self.requested_at;
        self.context
            .client
            .publish_with_reply(self.next_subject.clone(), self.inbox_subject.clone(), Bytes::from(request))
            .await
            .map_err(|error| broken(&with_causes(&error)))
    }

    /// Turns a data message into a delivery, or handles a status message.
    fn accept(&mut self, message: Message) -> Option<NatsDelivery> {
        if let Some(status) = message.status {
            self.handle_status(status, message);
            return None;
        }
        self.requested_bytes = self.requested_bytes.saturating_sub(message.length);
        // The server sends no status after a message that uses up the bytes exactly.
        self.requested = if self.requested_bytes == 0 { 0 } else { self.requested.saturating_sub(1) };
        self.refusals = 0;
        if !self.flowing {
            self.flowing = true;
            self.check.reset();
        }
        let body = headers::read(message.headers.as_ref(), message.payload);
        Some(NatsDelivery::new(body, message.reply, &self.context))
    }

    /// Every status but a heartbeat ends the open request.
    fn handle_status(&mut self, status: StatusCode, message: Message) {
        self.last_heard = Instant::now();
        if status == StatusCode::IDLE_HEARTBEAT {
            return;
        }
        if status == StatusCode::NO_RESPONDERS {
            self.requested = 0;
            self.consumer_may_be_gone = true;
            return;
        }
        let unused = message
            .headers
            .as_ref()
            .and_then(|headers| headers.get("Nats-Pending-Messages"))
            .and_then(|value| value.as_str().parse::<usize>().ok());
        self.requested = unused.map_or(0, |unused| self.requested.saturating_sub(unused));
        let reason = message.description.unwrap_or_default();
        let is_filled = REQUEST_IS_FILLED.contains(&reason.as_str());
        if is_filled || matches!(status, StatusCode::TIMEOUT | StatusCode::NOT_FOUND) {
            return;
        }
        self.context.counters.errors.note("receiving", &format_args!("{status} {reason}"));
        if reason != NEW_LEADER {
            self.consumer_may_be_gone = true;
        }
        if status.as_u16() == 400 || reason.starts_with("Exceeded") {
            self.refusals += 1;
            self.refusal = reason;
        }
    }

    /// Like `accept`, and also acknowledges the delivery if `on_receipt` is set.
    async fn receive(&mut self, message: Message) -> Option<NatsDelivery> {
        let delivery = self.accept(message)?;
        if !self.on_receipt {
            return Some(delivery);
        }
        self.received = Some(delivery);
        self.acknowledge_receipt().await
    }

    async fn acknowledge_receipt(&mut self) -> Option<NatsDelivery> {
        self.received.as_mut()?.acknowledge_receipt().await;
        self.received.take()
    }

    /// Fails if the consumer was deleted, but not if the server is only unavailable. A starting server may not know its
    /// consumers yet, so this asks twice.
    async fn check_consumer(&mut self) -> Result<(), SubscribeError> {
        if self.refusals >= MAX_REFUSALS {
            let refusal = &self.refusal;
            return Err(broken(&format!("the server refuses every request for messages: {refusal}")));
        }
        for pause in [CHECK, CHECK * 2] {
            tokio::time::sleep(pause).await;
            match admin::consumer::info(&self.js, &self.config.stream, &self.group).await {
                Ok(None) => {}
                // The consumer's limits may have changed.
                Ok(Some(info)) => {
                    self.limits = PullLimits::from_consumer(&info.config, self.context.client.max_payload());
                    return Ok(());
                }
                Err(error) => {
                    self.context.counters.errors.note("querying the consumer", &error);
                    return Ok(());
                }
            }
        }
        Err(broken(&format!("consumer `{}` was deleted", self.group)))
    }

    /// Requests more messages if there is room, then waits for the next event.
    async fn wait(&mut self) -> Result<Wake, SubscribeError> {
        let context = Arc::clone(&self.context);
        // Register before computing the room, so that no ack in between is missed.
        let answered = context.answered.notified();
        self.request_more().await?;
        Ok(tokio::select! {
            biased;
            () = self.closed.cancelled() => Wake::Closed,
            message = poll_fn(|cx| self.inbox.lock().poll_next(cx)) => Wake::Message(message),
            changed = self.connects.changed() => {
                if changed.is_err() { Wake::Closed } else { Wake::Reconnected }
            }
            () = answered => Wake::Answered,
            _ = self.check.tick() => Wake::Check,
        })
    }

    async fn next(&mut self) -> Result<NatsDelivery, SubscribeError> {
        if let Some(delivery) = self.acknowledge_receipt().await {
            return Ok(delivery);
        }
        loop {
            if self.closed.is_cancelled() {
                if let Some(leaving) = self.leave() {
                    drop(leaving.await);
                }
                return Err(SubscribeError::Closed);
            }
            if self.consumer_may_be_gone {
                // Without a leader, the question gets no answer until its timeout. An election answers it too.
                let elected = elections::after(self.elected.clone(), self.requested_at);
                let checked = tokio::select! {
                    biased;
                    checked = self.check_consumer() => checked,
                    () = Box::pin(elected) => Ok(()),
                };
                self.consumer_may_be_gone = false;
                checked?;
            }
            let buffered = self.inbox.lock().next_now();
            let wake = match buffered {
                Some(message) => Wake::Message(message),
                None => self.wait().await?,
            };
            match wake {
                Wake::Message(Some(message)) => {
                    if let Some(delivery) = self.receive(message).await {
                        return Ok(delivery);
                    }
                }
                Wake::Message(None) => return Err(broken("the connection was closed")),
                Wake::Reconnected => {
                    self.requested = 0;
                    self.context.history.reconnected();
                }
                Wake::Check => self.check_request(),
                Wake::Answered | Wake::Closed => {}
            }
        }
    }

    /// Gives the open request up if it went to an earlier leader, or if the server has fallen silent.
    fn check_request(&mut self) {
        if self.flowing {
            self.flowing = false;
            self.last_heard = Instant::now();
        } else if self.has_lost_its_leader() {
            self.requested = 0;
        } else if self.requested > 0 && self.last_heard.elapsed() > SILENCE {
            self.context.counters.errors.note("receiving", &"the server sent no heartbeat");
            self.requested = 0;
        } else if self.requested > 0 && self.config.replicas == 1 {
            // Without elections only silence matters, and thousands of idle subscribers need not wake for less.
            self.check.reset_at(self.last_heard + SILENCE + CHECK / 2);
        }
    }

    /// Whether the open request went to an earlier leader.
    fn has_lost_its_leader(&self) -> bool {
        self.elected
            .borrow()
            .is_some_and(|leads_from| (self.requested_at..Instant::now()).contains(&leads_from))
    }

    /// Starts to unsubscribe and to nack what was not delivered, so that the group gets it before the ack wait ends.
    fn leave(&self) -> Option<JoinHandle<()>> {
        let (source, replies) = self.inbox.lock().close()?;
        if !self.context.server_wants_acks {
            return None;
        }
        let leaving = Leaving {
            client: self.context.client.clone(),
            inbox: self.inbox_subject.clone(),
            owed: self.requested.saturating_sub(replies.len()),
            replies,
        };
        Some(self.tasks.spawn_on(boxed_task(leaving.run(source)), &self.runtime))
    }
}

impl Drop for NatsSubscriber {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Subscriber for NatsSubscriber {
    type Delivery = NatsDelivery;

    async fn recv(&mut self) -> Result<NatsDelivery, SubscribeError> {
        self.next().await
    }

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<NatsDelivery>,
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        into.push(self.next().await?);
        let mut taken = 1;
        while self.on_receipt && taken < max {
            let buffered = self.inbox.lock().next_now();
            let Some(Some(message)) = buffered else { break };
            if let Some(delivery) = self.receive(message).await {
                into.push(delivery);
                taken += 1;
            }
        }
        // Without ack on receipt nothing is awaited, so take the rest of the batch under one lock.
        let inbox = Arc::clone(&self.inbox);
        let mut inbox = inbox.lock();
        while !self.on_receipt && taken < max {
            let Some(message) = inbox.next_unconstrained() else { break };
            if let Some(delivery) = self.accept(message) {
                into.push(delivery);
                taken += 1;
            }
        }
        Ok(taken)
    }
}

fn broken(reason: &str) -> SubscribeError {
    SubscribeError::Client { backend: BACKEND, reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_asked_for_than_the_server_allows() {
        let limits = |max_batch, max_expires| {
            PullLimits::from_consumer(
                &consumer::Config { max_batch, max_expires, ..consumer::Config::default() },
                1 << 20,
            )
        };
        let (batch, request) = limits(0, Duration::ZERO).request(4_096);
        assert_eq!(batch, 4_096);
        assert!(request.contains("\"expires\":30000000000,\"idle_heartbeat\":2000000000"), "{request}");
        let (batch, request) = limits(1_000, Duration::from_secs(3)).request(4_096);
        assert_eq!(batch, 1_000);
        assert!(request.contains("\"expires\":3000000000,\"idle_heartbeat\":1000000000"), "{request}");
        assert_eq!(limits(1_000, Duration::ZERO).request(7).0, 7);
    }

    #[test]
    fn a_request_is_limited_in_bytes_and_has_room_for_the_longest_message() {
        let bytes = |max_bytes, max_payload| {
            PullLimits::from_consumer(
                &consumer::Config { max_bytes, ..consumer::Config::default() },
                max_payload,
            )
            .bytes
        };
        assert_eq!(bytes(0, 1 << 20), Some(REQUEST_BYTES));
        assert_eq!(bytes(0, 32 << 20), Some((32 << 20) + SUBJECT_BYTES));
        assert_eq!(bytes(2 << 20, 1 << 20), Some(2 << 20));
        assert_eq!(bytes(1_000, 1 << 20), None);
    }
}
