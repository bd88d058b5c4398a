//! The receiving side: a durable pull consumer, shared by the subscribers of a group.
//!
//! Requests for messages are made by hand over one inbox, so that never more than `prefetch` messages are
//! requested, waiting here or in the consumer's hands. A request stands at the server until it is used up,
//! which serves a live tail without a round trip per batch; a lost one is noticed by missing heartbeats or
//! by a new connection, and made again.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::{Context, consumer};
use async_nats::{Message, StatusCode, Subject};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connect::chain;
use super::delivery::{DeliveryContext, NatsDelivery, give_back};
use super::inbox::Inbox;
use super::{BACKEND, NatsConfig, headers, stream};
use crate::{SubscribeError, Subscriber};

/// A request stands this long at the server.
const EXPIRES: Duration = Duration::from_secs(30);
/// While it stands without messages, the server says so this often.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// Silence of the server that means the request is lost.
const SILENCE: Duration = Duration::from_millis(4_500);
/// How often the subscriber looks after its request.
const CHECK: Duration = Duration::from_millis(250);

/// So many refusals in a row, a quarter of a second apart and more, mean that the server will take none.
const MOST_REFUSALS: u32 = 10;

/// What the server lets a request for messages ask for. It refuses one that asks for more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Allowed {
    batch: usize,
    expires: Duration,
}

impl Allowed {
    /// As the consumer says; the server's own limits are in there too.
    pub(super) fn by(consumer: &consumer::Config) -> Self {
        Self {
            batch: usize::try_from(consumer.max_batch).ok().filter(|&most| most > 0).unwrap_or(usize::MAX),
            expires: match consumer.max_expires {
                Duration::ZERO => EXPIRES,
                most => most.min(EXPIRES),
            },
        }
    }

    /// Asks for `room` messages, or for as many as may be asked for; returns how many that are.
    fn request(self, room: usize) -> (usize, String) {
        let batch = room.min(self.batch);
        // The server refuses a heartbeat that is longer than half the request's life.
        let heartbeat = HEARTBEAT.min(self.expires / 3);
        let request = format!(
            "{{\"batch\":{batch},\"expires\":{},\"idle_heartbeat\":{}}}",
            self.expires.as_nanos(),
            heartbeat.as_nanos()
        );
        (batch, request)
    }
}

/// Receives from a durable pull consumer. Owned by one task; needs a tokio runtime only to be made.
#[derive(Debug)]
pub struct NatsSubscriber {
    pub(super) config: Arc<NatsConfig>,
    pub(super) js: Context,
    pub(super) group: String,
    pub(super) context: Arc<DeliveryContext>,
    pub(super) inbox: Arc<Mutex<Inbox>>,
    /// What the inbox takes from, while it is being ended.
    pub(super) ending: Option<async_nats::Subscriber>,
    pub(super) inbox_subject: Subject,
    pub(super) next_subject: Subject,
    /// How many messages the server still owes us.
    pub(super) requested: usize,
    pub(super) prefetch: usize,
    pub(super) allowed: Allowed,
    /// Requests that the server refused since the last message.
    pub(super) refusals: u32,
    /// What it said of the last one.
    pub(super) refusal: String,
    /// Whether handing out counts as processed.
    pub(super) on_receipt: bool,
    /// What is being acknowledged on receipt. Kept here, so that it is not lost when the caller gives up
    /// meanwhile.
    pub(super) received: Option<NatsDelivery>,
    /// Whether the consumer may be gone, going by what the server said.
    pub(super) doubtful: bool,
    pub(super) heard: Instant,
    /// Whether a message came since the last check; saves reading the clock for each.
    pub(super) flowing: bool,
    pub(super) check: Interval,
    /// Counts connections made; a change means that the request is gone.
    pub(super) connects: watch::Receiver<u64>,
    pub(super) closed: CancellationToken,
    /// Where the giving back of prefetched messages is waited for.
    pub(super) tasks: TaskTracker,
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) finished: bool,
}

pub(super) fn checks() -> Interval {
    let mut check = interval(CHECK);
    check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    check
}

enum Wake {
    Message(Option<Message>),
    Check,
    Answered,
    Reconnected,
    Closed,
}

impl NatsSubscriber {
    /// Asks for as many messages as there is room for, when all that was asked for has come.
    ///
    /// One request stands at a time, so what the server still owes is one number. A live tail pays a round trip
    /// for each `prefetch` messages.
    async fn request_more(&mut self) -> Result<(), SubscribeError> {
        if self.requested > 0 {
            return Ok(());
        }
        let room = self.prefetch.saturating_sub(self.context.held.load(Ordering::Acquire));
        if room == 0 {
            return Ok(());
        }
        let (batch, request) = self.allowed.request(room);
        // Counted first: should the caller give up while we wait, rather too few are requested than too many.
        self.requested = batch;
        self.heard = Instant::now();
        self.context
            .client
            .publish_with_reply(self.next_subject.clone(), self.inbox_subject.clone(), Bytes::from(request))
            .await
            .map_err(|error| broken(&chain(&error)))
    }

    /// Sorts a message from the server: one for the consumer is handed out, a status is noted.
    fn accept(&mut self, message: Message) -> Option<NatsDelivery> {
        let Some(status) = message.status else {
            self.requested = self.requested.saturating_sub(1);
            self.refusals = 0;
            self.flowing = true;
            let body = headers::read(message.headers.as_ref(), message.payload);
            return Some(NatsDelivery::new(body, message.reply, &self.context));
        };
        self.heard = Instant::now();
        match status {
            StatusCode::IDLE_HEARTBEAT => {}
            StatusCode::NO_RESPONDERS => {
                self.requested = 0;
                self.doubtful = true;
            }
            _ => {
                let unused = message
                    .headers
                    .as_ref()
                    .and_then(|headers| headers.get("Nats-Pending-Messages"))
                    .and_then(|value| value.as_str().parse::<usize>().ok());
                self.requested = unused.map_or(0, |unused| self.requested.saturating_sub(unused));
                if !matches!(status, StatusCode::TIMEOUT | StatusCode::NOT_FOUND) {
                    let reason = message.description.unwrap_or_default();
                    tracing::debug!(group = %self.group, %status, reason, "request for messages ended");
                    self.doubtful = true;
                    if status.as_u16() == 400 || reason.starts_with("Exceeded") {
                        self.refusals += 1;
                        self.refusal = reason;
                    }
                }
            }
        }
        None
    }

    /// The same, and acknowledged if that is to be done on receipt.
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

    /// A consumer that is gone will not come back; a server that is not ready will. A server that is just
    /// starting may not know its consumers yet, so it is asked twice.
    async fn check_consumer(&mut self) -> Result<(), SubscribeError> {
        if self.refusals >= MOST_REFUSALS {
            let refusal = &self.refusal;
            return Err(broken(&format!("the server refuses every request for messages: {refusal}")));
        }
        for pause in [CHECK, CHECK * 2] {
            tokio::time::sleep(pause).await;
            match stream::consumer_info(&self.js, &self.config, &self.group).await {
                Ok(None) => {}
                // Somebody may have set other limits since.
                Ok(Some(there)) => {
                    self.allowed = Allowed::by(&there.config);
                    return Ok(());
                }
                Err(error) => {
                    tracing::debug!(group = %self.group, %error, "consumer cannot be asked for");
                    return Ok(());
                }
            }
        }
        Err(broken(&format!("consumer `{}` was deleted", self.group)))
    }

    /// Waits for whatever comes next, having asked for all there is room for.
    async fn wait(&mut self) -> Result<Wake, SubscribeError> {
        let context = Arc::clone(&self.context);
        // Listens before the room is measured, so that no answer slips through between the two.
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
            if self.finished || self.closed.is_cancelled() {
                self.finish().await;
                return Err(SubscribeError::Closed);
            }
            if self.doubtful {
                let checked = self.check_consumer().await;
                self.doubtful = false;
                checked?;
            }
            let there = self.inbox.lock().next_now();
            let wake = match there {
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
                Wake::Check if std::mem::take(&mut self.flowing) => self.heard = Instant::now(),
                Wake::Check => {
                    if self.requested > 0 && self.heard.elapsed() > SILENCE {
                        tracing::debug!(group = %self.group, "request for messages lost");
                        self.requested = 0;
                    }
                }
                Wake::Answered | Wake::Closed => {}
            }
        }
    }

    /// Stops listening and gives back what waits here, so that another subscriber of the group gets it
    /// before the ack wait is over.
    async fn finish(&mut self) {
        if std::mem::replace(&mut self.finished, true) {
            return;
        }
        // Kept here meanwhile, so that nothing is lost when the caller gives up.
        self.ending = self.inbox.lock().take_source();
        if let Some(source) = &mut self.ending
            && let Err(error) = source.unsubscribe().await
        {
            tracing::debug!(group = %self.group, %error, "unsubscribing");
        }
        let waiting = self.waiting();
        give_back(&self.context.client, waiting).await;
    }

    /// Where to answer the messages that have arrived and were not handed out.
    fn waiting(&mut self) -> Vec<Subject> {
        let mut inbox = self.inbox.lock();
        if let Some(source) = self.ending.take() {
            inbox.put_back(source);
        }
        let replies = inbox.clear();
        if self.context.server_wants_acks { replies } else { Vec::new() }
    }
}

impl Drop for NatsSubscriber {
    fn drop(&mut self) {
        let waiting = self.waiting();
        if !waiting.is_empty() {
            let context = Arc::clone(&self.context);
            let task = async move { give_back(&context.client, waiting).await };
            self.tasks.spawn_on(task, &self.runtime);
        }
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
            let there = self.inbox.lock().next_now();
            let Some(Some(message)) = there else { break };
            if let Some(delivery) = self.receive(message).await {
                into.push(delivery);
                taken += 1;
            }
        }
        // What needs no answer yet is taken in one go.
        let inbox = Arc::clone(&self.inbox);
        let mut inbox = inbox.lock();
        while !self.on_receipt && taken < max {
            let Some(message) = inbox.next_of_many() else { break };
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
            Allowed::by(&consumer::Config { max_batch, max_expires, ..consumer::Config::default() })
        };
        let (batch, request) = limits(0, Duration::ZERO).request(4_096);
        assert_eq!(batch, 4_096);
        assert!(request.contains("\"expires\":30000000000,\"idle_heartbeat\":2000000000"), "{request}");
        let (batch, request) = limits(1_000, Duration::from_secs(3)).request(4_096);
        assert_eq!(batch, 1_000);
        assert!(request.contains("\"expires\":3000000000,\"idle_heartbeat\":1000000000"), "{request}");
        assert_eq!(limits(1_000, Duration::ZERO).request(7).0, 7);
    }
}
