//! A delivered message and its ack or nack.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, Ordering::Relaxed};
use std::time::Duration;

use async_nats::{Client, Subject};
use bytes::Bytes;
use tokio::sync::Notify;
use tokio_util::sync::DropGuard;

use super::BACKEND;
use super::progress::InProgress;
use crate::counters::Counters;
use crate::message::Message;
use crate::{AckError, Delivery, Position, with_causes};

/// The server takes an empty message for `+ACK`, and has nothing to copy.
const ACK: Bytes = Bytes::new();
const NAK: Bytes = Bytes::from_static(b"-NAK");

/// State that the deliveries of one subscriber share.
#[derive(Debug)]
pub(super) struct DeliveryContext {
    pub(super) client: Client,
    pub(super) counters: Arc<Counters>,
    /// The number of deliveries without an ack or nack.
    pub(super) held: AtomicUsize,
    /// Notified at every ack or nack, so that the subscriber can request more messages.
    pub(super) answered: Notify,
    /// Whether an acknowledgement waits for the server's confirmation.
    pub(super) confirm: bool,
    /// Whether the server waits for acknowledgements.
    pub(super) server_wants_acks: bool,
    pub(super) history: Arc<History>,
    /// The highest stream sequence that this subscriber delivered.
    pub(super) highest: AtomicU64,
    /// The unacknowledged deliveries, which the progress task reports to the server.
    pub(super) in_progress: InProgress,
    /// Stops the progress task when dropped.
    pub(super) _in_use: DropGuard,
}

/// A group's highest delivered sequence, used to check the server's delivery counts.
///
/// A killed server loses the delivery counts that it kept only in memory, and then reports redeliveries as first
/// deliveries. First deliveries come in stream order. So a message is a redelivery, whatever the server reports, unless
/// its sequence is above both its subscriber's highest and the group's highest at the last reconnect.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The highest sequence delivered in the group.
    highest: AtomicU64,
    /// What `highest` was at the last reconnect.
    highest_at_reconnect: AtomicU64,
}

impl History {
    /// Records a reconnect: the server may have lost the counts of all deliveries so far.
    pub(super) fn reconnected(&self) {
        self.highest_at_reconnect.fetch_max(self.highest.load(Relaxed), Relaxed);
    }

    /// The attempt number, if known. `own` is the highest sequence that the message's subscriber delivered.
    fn attempt(&self, own: &AtomicU64, metadata: AckMetadata) -> Option<u32> {
        if metadata.delivered > 1 {
            return Some(metadata.delivered);
        }
        let before = own.fetch_max(metadata.sequence, Relaxed).max(self.highest_at_reconnect.load(Relaxed));
        self.highest.fetch_max(metadata.sequence, Relaxed);
        (metadata.sequence > before).then_some(1)
    }
}

/// A message delivered to a consumer. If it is dropped without an ack, the server redelivers it after the ack wait.
#[derive(Debug)]
pub struct NatsDelivery {
    message: Message,
    /// The subject for the ack; `None` if the server expects none.
    reply: Option<Subject>,
    attempt: Option<u32>,
    context: Arc<DeliveryContext>,
    /// The message's index in the in-progress table.
    entry: Option<usize>,
    open: bool,
}

impl NatsDelivery {
    pub(super) fn new(message: Message, reply: Option<Subject>, context: &Arc<DeliveryContext>) -> Self {
        context.held.fetch_add(1, Ordering::AcqRel);
        context.counters.delivered.fetch_add(1, Relaxed);
        let metadata = reply.as_deref().and_then(AckMetadata::read);
        let reply = if context.server_wants_acks { reply } else { None };
        let attempt = metadata.and_then(|metadata| context.history.attempt(&context.highest, metadata));
        if metadata.is_some() && attempt != Some(1) {
            context.counters.redelivered.fetch_add(1, Relaxed);
        }
        let entry = match (&reply, metadata) {
            (Some(reply), Some(metadata)) => context.in_progress.enter(reply, metadata.sequence),
            _ => None,
        };
        Self { message, reply, attempt, context: Arc::clone(context), entry, open: true }
    }

    /// Counts the message as processed at once, and sends an ack if the server expects one.
    pub(super) async fn acknowledge_receipt(&mut self) {
        if self.reply.is_some()
            && let Err(error) = self.answer(ACK).await
        {
            tracing::debug!(%error, "acknowledgement on receipt");
        }
        self.settle(true);
    }

    /// Stops the progress reports for this message.
    fn release(&mut self) {
        if let Some(entry) = self.entry.take() {
            self.context.in_progress.remove(entry);
        }
    }

    fn settle(&mut self, acked: bool) {
        if !std::mem::replace(&mut self.open, false) {
            return;
        }
        self.release();
        let counters = &self.context.counters;
        if acked { &counters.acked } else { &counters.nacked }.fetch_add(1, Relaxed);
        self.context.held.fetch_sub(1, Ordering::AcqRel);
        self.context.answered.notify_waiters();
    }

    async fn answer(&self, payload: Bytes) -> Result<(), AckError> {
        let Some(reply) = &self.reply else { return Ok(()) };
        let sent = if self.context.confirm {
            self.context.client.request(reply.clone(), payload).await.map(|_| ()).map_err(|e| with_causes(&e))
        } else {
            self.context.client.publish(reply.clone(), payload).await.map_err(|e| with_causes(&e))
        };
        sent.map_err(|reason| AckError { backend: BACKEND, reason })
    }
}

impl Delivery for NatsDelivery {
    fn message(&self) -> &Message {
        &self.message
    }

    fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.message)
    }

    fn attempt(&self) -> Option<u32> {
        self.attempt
    }

    /// Also true if the server has lost its delivery count.
    fn redelivered(&self) -> bool {
        self.attempt != Some(1)
    }

    /// Parsed on demand: only trials with faults ask.
    fn position(&self) -> Option<Position> {
        AckMetadata::read(self.reply.as_deref()?)
            .map(|metadata| Position { partition: 0, offset: metadata.sequence })
    }

    fn origin(&self) -> Option<String> {
        self.position().map(|position| format!("nats sequence {}", position.offset))
    }

    async fn ack(mut self) -> Result<(), AckError> {
        if !self.open {
            return Ok(());
        }
        self.answer(ACK).await?;
        self.settle(true);
        Ok(())
    }

    async fn ack_all(deliveries: &mut Vec<Self>) -> usize {
        let mut failed = 0;
        // In place, because a future that owns a delivery is large and is copied.
        for delivery in deliveries.iter_mut().filter(|delivery| delivery.open) {
            let is_sent = delivery.answer(ACK).await.is_ok();
            delivery.settle(is_sent);
            failed += usize::from(!is_sent);
        }
        deliveries.clear();
        failed
    }

    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        if !self.open {
            return Err(AckError { backend: BACKEND, reason: "it was acknowledged on receipt".to_owned() });
        }
        // Stop progress reports first: one that followed the nack would delay the redelivery.
        self.release();
        let payload = if delay.is_zero() { NAK } else { nak_after(delay) };
        self.answer(payload).await?;
        self.settle(false);
        Ok(())
    }
}

impl Drop for NatsDelivery {
    fn drop(&mut self) {
        self.settle(false);
    }
}

fn nak_after(delay: Duration) -> Bytes {
    Bytes::from(format!("-NAK {{\"delay\":{}}}", delay.as_nanos()))
}

/// Nacks messages that were prefetched but never delivered.
pub(super) async fn nack_all(client: &Client, replies: Vec<Subject>) {
    for reply in replies {
        if client.publish(reply, NAK).await.is_err() {
            return;
        }
    }
}

/// The message metadata in an acknowledgement subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AckMetadata {
    /// How often the server says it has delivered the message.
    delivered: u32,
    /// The message's stream sequence.
    sequence: u64,
}

impl AckMetadata {
    /// Reads `$JS.ACK.<stream>.<consumer>.<delivered>.<sequence>.…` (9 words), or the form with domain and
    /// account hash before the stream (11 words or more).
    fn read(reply: &str) -> Option<Self> {
        let (delivered, sequence) = Self::words(reply)?;
        Some(Self { delivered: reply[delivered].parse().ok()?, sequence: reply[sequence].parse().ok()? })
    }

    /// Where the delivery count and the sequence stand. This runs for every message, so it passes over the subject once.
    fn words(reply: &str) -> Option<(Range<usize>, Range<usize>)> {
        let (mut dots, mut count) = ([0; 10], 0);
        for (dot, at) in dots.iter_mut().zip((0..reply.len()).filter(|at| reply.as_bytes()[*at] == b'.')) {
            *dot = at;
            count += 1;
        }
        let first = match count {
            8 => 3,
            10 => 5,
            _ => return None,
        };
        Some((dots[first] + 1..dots[first + 1], dots[first + 1] + 1..dots[first + 2]))
    }

    /// The subject before and after the sequence.
    pub(super) fn around_sequence(reply: &str) -> Option<(String, String)> {
        let (_, sequence) = Self::words(reply)?;
        Some((reply[..sequence.start].to_owned(), reply[sequence.end..].to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_the_subject_are_read() {
        let metadata = |delivered, sequence| Some(AckMetadata { delivered, sequence });
        assert_eq!(AckMetadata::read("$JS.ACK.S.C.3.17.18.1690000000000000000.5"), metadata(3, 17));
        assert_eq!(AckMetadata::read("$JS.ACK._.hash.S.C.2.17.18.1690000000000000000.5"), metadata(2, 17));
        assert_eq!(
            AckMetadata::read("$JS.ACK.hub.hash.S.C.4.19.18.1690000000000000000.5.token"),
            metadata(4, 19)
        );
        assert_eq!(AckMetadata::read("_INBOX.x.y"), None);
        let around = AckMetadata::around_sequence("$JS.ACK.S.C.3.17.18.169.5");
        assert_eq!(around, Some(("$JS.ACK.S.C.3.".to_owned(), ".18.169.5".to_owned())));
    }

    #[test]
    fn a_redelivery_is_recognised_after_the_server_loses_its_counts() {
        let (history, mine, other) = (History::default(), AtomicU64::new(0), AtomicU64::new(0));
        let first = |own, sequence| history.attempt(own, AckMetadata { delivered: 1, sequence });
        // Two subscribers of a group deliver in no particular order relative to each other.
        assert_eq!([first(&mine, 1), first(&other, 4), first(&mine, 3)], [Some(1); 3]);
        assert_eq!([first(&mine, 2), first(&mine, 3), first(&mine, 5)], [None, None, Some(1)]);
        history.reconnected();
        assert_eq!([first(&other, 5), first(&other, 6)], [None, Some(1)]);
        assert_eq!(history.attempt(&mine, AckMetadata { delivered: 2, sequence: 3 }), Some(2));
    }

    #[test]
    fn a_delay_is_sent_in_nanoseconds() {
        assert_eq!(nak_after(Duration::from_millis(1500)), "-NAK {\"delay\":1500000000}");
    }
}
