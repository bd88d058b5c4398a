//! Sends the slots of the plan, in open and closed phases alike: builds a message, tracks it as in flight and publishes
//! it.
//!
//! A *slot* is a message's number in the plan of its phase. An open phase gives each slot a due time, and a closed
//! phase does not. A *place* is its entry in the table of messages in flight. A *route*, present only in a trial that
//! looks for gaps in service, records when requests were made and when they succeeded.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::{Outcome, PublishError, Publisher, RejectReason, Submitted, Token};

use super::blocks::Blocks;
use super::in_flight::Sent;
use super::outcomes::OutcomeTracker;
use super::pacer::DueSlot;
use crate::allowance::Allowance;
use crate::clock::{self, Nanos};
use crate::envelope::{self, Envelope, Stamp, message_id};
use crate::ledger::Sends;
use crate::messages::Messages;
use crate::plan::Plan;
use crate::profile::MessageIds;
use crate::recorder::{Progress, SendRecorder};

/// What the producers of one thread record together as they send.
pub(super) struct SendRecords {
    /// Only that thread locks it.
    pub(super) recorder: Mutex<SendRecorder>,
    pub(super) progress: Progress,
}

/// The sending side of one producer.
pub(super) struct Sender<P> {
    pub(super) id: u16,
    pub(super) publisher: P,
    pub(super) tracker: Arc<OutcomeTracker>,
    send_records: Arc<SendRecords>,
    /// When each message was sent and which slot it was, for the evidence on single messages.
    pub(super) sends: Sends,
    plan: Arc<Plan>,
    trial_id: u64,
    message_ids: MessageIds,
    users_messages: Option<Messages>,
    stamp: Stamp,
    /// Present if the server belongs to somebody else, and shows a limit in bytes.
    pub(super) allowance: Option<Arc<Allowance>>,
    /// The sequence number of the next message.
    sequence: u64,
    id_buffers: Blocks,
    key_buffers: Blocks,
    payload_buffers: Blocks,
    header_buffers: Blocks,
    /// Sends of a closed phase that are not recorded yet. They have no lag, so they are recorded as one value.
    buffered_sends: BufferedSends,
    /// Whether the trial looks at outages, for which every send needs its own time.
    records_due_times: bool,
    /// Messages that were acknowledged immediately and are not recorded yet. They are recorded in a batch, under one
    /// lock.
    buffered_acks: Vec<(Sent, Nanos)>,
    /// A reading of the clock after which nothing has been done. The next message is sent at that time.
    cached_now: Option<Nanos>,
    /// When the first message was sent for which no consumer has been woken yet.
    wake_up_owed_since: Option<Nanos>,
    /// The messages of a group, while they are built.
    group: Vec<Message>,
    /// The size of each of them.
    group_sizes: Vec<u32>,
}

/// A group ends with the message that reaches this size, so that its first message does not wait long for the others.
const GROUP_BYTES: usize = 64 << 10;

/// The consumers of a queue in this process are woken once for all messages that are sent within this time. The wait
/// counts in their latency.
const WAKE_UP_DELAY_MAX_NS: Nanos = 100_000;

/// Sends that are further apart are recorded separately, so that a stall moves none into a later window.
const BUFFERED_SENDS_GAP_NS: Nanos = 100_000;

/// Sends of a closed phase that follow each other closely.
#[derive(Default)]
struct BufferedSends {
    count: u32,
    phase: u16,
    /// When the last of them went out.
    last: Nanos,
}

/// The most messages that a closed phase sends before it yields, and the largest batch of unrecorded acknowledgements.
pub(super) const BATCH_MAX: u32 = 64;

/// One message to send.
pub(super) struct ScheduledSend {
    pub(super) phase: u16,
    /// Its number in the phase's plan.
    pub(super) slot: u64,
    /// When it is due; absent in a closed phase.
    pub(super) due: Option<Nanos>,
    /// Its entry in the table of messages in flight.
    pub(super) place: u32,
}

impl<P: Publisher> Sender<P> {
    pub(super) fn new(
        id: u16,
        publisher: P,
        tracker: Arc<OutcomeTracker>,
        send_records: Arc<SendRecords>,
        plan: Arc<Plan>,
        config: &super::TrialConfig,
    ) -> Self {
        let producers = config.profile.workload.all_producers();
        let records_due_times = send_records.recorder.lock().windows.by_due_time.is_some();
        Self {
            id,
            publisher,
            tracker,
            send_records,
            records_due_times,
            sends: Sends::for_one_of(producers),
            plan,
            trial_id: config.trial_id,
            message_ids: config.message_ids,
            users_messages: config.user_code.messages.clone(),
            stamp: config.profile.workload.stamp,
            allowance: if config.allowance.is_limited() { Some(Arc::clone(&config.allowance)) } else { None },
            sequence: 0,
            id_buffers: Blocks::for_one_of(producers),
            key_buffers: Blocks::for_one_of(producers),
            payload_buffers: Blocks::for_one_of(producers),
            header_buffers: Blocks::for_one_of(producers),
            buffered_sends: BufferedSends::default(),
            buffered_acks: Vec::new(),
            cached_now: None,
            wake_up_owed_since: None,
            group: Vec::new(),
            group_sizes: Vec::new(),
        }
    }

    /// Returns the current time, and keeps it as the send time of the next message, which saves reading the clock
    /// again.
    #[inline]
    pub(super) fn now(&mut self) -> Nanos {
        *self.cached_now.get_or_insert_with(clock::now)
    }

    /// Wakes the consumers of a queue in this process, and records the buffered sends and acknowledgements. It does not
    /// wait itself: call it before you wait for anything.
    pub(super) fn get_ready_to_wait(&mut self) {
        self.wake_consumers();
        self.record_buffered();
    }

    /// Wakes the consumers of a queue in this process, if a message has been stored since they were last woken.
    pub(super) fn wake_consumers(&mut self) {
        if self.wake_up_owed_since.take().is_some() {
            // Waking takes time, so the kept reading of the clock becomes stale.
            self.cached_now = None;
            self.publisher.wake_consumers();
        }
    }

    /// Records the buffered sends and acknowledgements.
    pub(super) fn record_buffered(&mut self) {
        self.cached_now = None;
        self.record_buffered_sends();
        if !self.buffered_acks.is_empty() {
            self.tracker.record_acknowledged(&mut self.buffered_acks);
        }
    }

    /// Records the buffered sends of a closed phase.
    fn record_buffered_sends(&mut self) {
        let BufferedSends { count, phase, last } = std::mem::take(&mut self.buffered_sends);
        if count > 0 {
            self.send_records.recorder.lock().send_on_time(usize::from(phase), last, count.into());
        }
    }

    /// Counts a message of `phase` that had to wait, at the bound on messages in flight or in its client.
    pub(super) fn note_blocked(&self, phase: u16) {
        self.send_records.recorder.lock().blocked[usize::from(phase)] += 1;
    }

    /// Returns how many messages this producer has tried to send, which is also its next sequence number.
    pub(super) fn attempted(&self) -> u64 {
        self.sequence
    }

    /// Sends one message. A refusal is recorded, and only a permanent failure of the client is an error.
    ///
    /// Returns the message's place in the in-flight table if its outcome is known at once, so that the next message can
    /// use it. Returns `None` if the outcome is still to come.
    pub(super) async fn send(&mut self, next: ScheduledSend) -> Result<Option<u32>, PublishError> {
        let (message, sent) = self.prepare(&next, None);
        if let Some(allowance) = &self.allowance
            && !allowance.admits(message.key.len() + message.payload.len())
        {
            // The allowance has ended the load, and the halt follows in a moment.
            self.get_ready_to_wait();
            self.tracker.record_keeping_place(sent, Outcome::Rejected(RejectReason::NotSent), clock::now());
            return Ok(Some(next.place));
        }
        // "Quietly" means without waking consumers in this process. They are woken later, once for many messages.
        match self.publisher.publish_quietly(message, Token(u64::from(next.place))).await {
            Ok(Submitted::Pending) => Ok(None),
            Ok(Submitted::Acknowledged) => {
                self.buffer_acknowledgement(sent);
                Ok(Some(next.place))
            }
            Err(error) => {
                self.get_ready_to_wait();
                self.tracker.record_keeping_place(
                    sent,
                    Outcome::Rejected(reject_reason(&error)),
                    clock::now(),
                );
                // A temporary error, such as a full queue, is a result of the trial. Any other ends the producer.
                if error.is_temporary() { Ok(Some(next.place)) } else { Err(error) }
            }
        }
    }

    /// Buffers a message that the queue acknowledged within the call to publish. Wakes the consumers if a message has
    /// waited `WAKE_UP_DELAY_MAX_NS` for that, and records the buffer if it is full.
    #[inline(always)]
    fn buffer_acknowledgement(&mut self, message: Sent) {
        let now = clock::now();
        if let Some(route) = &self.tracker.route {
            route.note_success(None, message.due, now);
        }
        self.buffered_acks.push((message, now));
        self.cached_now = Some(now);
        let wake_up_owed_since = *self.wake_up_owed_since.get_or_insert(message.sent);
        if now - wake_up_owed_since > WAKE_UP_DELAY_MAX_NS {
            self.wake_consumers();
        }
        if self.buffered_acks.len() >= BATCH_MAX as usize {
            self.record_buffered();
        }
    }

    /// Whether `send_group` may be used. The queue must support it, and the bodies must not come from a user's
    /// function: messages that the queue does not take are built again, which that function would notice.
    pub(super) fn can_send_groups(&self) -> bool {
        self.publisher.stores_groups() && self.users_messages.is_none()
    }

    /// Stores the messages of several slots of an open phase in one call, so that they share their times of sending and
    /// of acknowledgement.
    ///
    /// Returns how many of the first `slots` the queue took. The other slots are neither sent nor recorded, and the
    /// caller must send them.
    pub(super) fn send_group(&mut self, phase: u16, slots: &[DueSlot]) -> usize {
        let mut bytes = 0;
        self.group_sizes.clear();
        for (sequence, slot) in (self.sequence..).zip(slots) {
            let message = self.build_message(phase, slot.number, slot.due, sequence, None);
            bytes += message.payload.len();
            self.group_sizes.push(size_of_payload(&message));
            self.group.push(message);
            if bytes >= GROUP_BYTES {
                break;
            }
        }
        let sent = clock::now();
        let stored = self.publisher.store_group(self.group.drain(..));
        let acknowledged = clock::now();
        self.wake_up_owed_since = None;
        self.publisher.wake_consumers();

        let mut recorder = self.send_records.recorder.lock();
        let stored_slots = slots[..stored].iter().zip(&self.group_sizes);
        for (sequence, (&DueSlot { number, due }, &payload_bytes)) in (self.sequence..).zip(stored_slots) {
            self.sends.note_slot(number);
            self.sends.times.note(sequence, sent);
            recorder.send(usize::from(phase), due, sent);
            if let Some(route) = &self.tracker.route {
                route.note_request(due);
                route.note_success(None, due, acknowledged);
            }
            self.buffered_acks.push((Sent { due, sent, sequence, phase, payload_bytes }, acknowledged));
        }
        drop(recorder);
        self.sequence += stored as u64;
        Progress::add(&self.send_records.progress.done, stored as u64);
        self.record_buffered();
        stored
    }

    /// Builds the next message, enters it into the in-flight table, and records it as sent. The caller publishes it.
    /// Only a simulated user passes a `body`.
    #[inline]
    pub(super) fn prepare(&mut self, next: &ScheduledSend, body: Option<&Bytes>) -> (Message, Sent) {
        let sequence = self.sequence;
        self.sequence += 1;
        let now = self.cached_now.take().unwrap_or_else(clock::now);
        self.sends.times.note(sequence, now);
        // In a closed phase a message is due when it is sent.
        let due = next.due.unwrap_or(now);
        let message = self.build_message(next.phase, next.slot, due, sequence, body);
        let sent =
            Sent { due, sent: now, sequence, phase: next.phase, payload_bytes: size_of_payload(&message) };
        self.tracker.in_flight.fill(next.place, sent);
        if let Some(route) = &self.tracker.route {
            route.note_request(due);
        }
        // Sends of a closed phase have no lag, so they are buffered and recorded together. There are two exceptions: no
        // loop calls `get_ready_to_wait` for a simulated user, and the cost of a fault is measured from each message's own time.
        let is_open_phase = next.due.is_some();
        let is_from_user = body.is_some();
        if is_open_phase || is_from_user || self.records_due_times {
            self.send_records.recorder.lock().send(usize::from(next.phase), due, now);
        } else {
            // After a gap, record the buffered sends first, or they would move to this later time.
            if now > self.buffered_sends.last + BUFFERED_SENDS_GAP_NS {
                self.record_buffered_sends();
            }
            self.buffered_sends =
                BufferedSends { count: self.buffered_sends.count + 1, phase: next.phase, last: now };
        }
        Progress::add(&self.send_records.progress.done, 1);
        (message, sent)
    }

    /// Builds the message of a slot, with its id, its key and its stamp, by which a consumer identifies and checks it.
    /// The body is `body` if given, or else comes from the user's function, or else from the plan.
    #[inline(always)]
    fn build_message(
        &mut self,
        phase: u16,
        slot: u64,
        due: Nanos,
        sequence: u64,
        body: Option<&Bytes>,
    ) -> Message {
        let phase_plan = &self.plan.phases[usize::from(phase)];
        let made_by_user = self.users_messages.as_ref().and_then(|messages| messages.next(self.id));
        let planned;
        let body: &[u8] = if let Some(body) = body {
            body
        } else if let Some(body) = &made_by_user {
            body
        } else {
            planned = phase_plan.bodies.body(slot);
            &planned
        };
        let key = phase_plan.keys.of_slot(slot);
        let key_name: &[u8] = match self.plan.keys.get(key as usize) {
            Some(name) => name,
            // A load without keys has no name for this key.
            None => &[],
        };
        let payload_bytes = self.stamp.payload_bytes(body.len());
        let envelope =
            Envelope { trial_id: self.trial_id, sequence, due, key, producer: self.id, phase, payload_bytes };
        // Sealing writes the stamp with a checksum of the body, either in front of the body or into a header.
        let (payload, headers) = if self.stamp.is_in_body() {
            let mut payload = self.payload_buffers.take(envelope::LEN + body.len());
            envelope.seal(body, &mut payload);
            (payload.freeze(), Vec::new())
        } else {
            let payload = self.payload_buffers.copy(body);
            let headers = envelope.seal_in_header(body, self.header_buffers.take(Stamp::HEADER_LEN));
            (payload, headers)
        };
        let id = match self.message_ids {
            MessageIds::None => MessageId::default(),
            MessageIds::Unique => {
                MessageId::from_utf8(self.id_buffers.copy(&message_id(self.trial_id, self.id, sequence)))
                    .expect("hexadecimal digits are UTF-8")
            }
        };
        Message { id, key: self.key_buffers.copy(key_name), payload, headers }
    }
}

#[inline]
fn size_of_payload(message: &Message) -> u32 {
    u32::try_from(message.payload.len()).unwrap_or(u32::MAX)
}

/// Returns the reason under which a message is counted as refused, when its client returned `error`.
fn reject_reason(error: &PublishError) -> RejectReason {
    match error {
        PublishError::Full => RejectReason::Full,
        PublishError::TooLarge { .. } => RejectReason::TooLarge,
        PublishError::Closed | PublishError::Invalid { .. } | PublishError::Client { .. } => {
            RejectReason::NotSent
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
    use std::task::{Context, Wake, Waker};

    use queuebench_queue::memory::{Memory, MemoryConfig};
    use queuebench_queue::{Acknowledge, Queue, SubscribeOptions, Subscriber as _};

    use super::super::outcomes::Outcomes;
    use super::super::tests::{plan, spec};
    use super::*;
    use crate::recorder::{AckRecorder, WindowClock, Windows};

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Relaxed);
        }
    }

    /// Whether `send` wakes a consumer that waits at an empty queue.
    async fn wakes_a_consumer(
        send: impl AsyncFnOnce(&mut Sender<<Memory<Message> as Queue>::Publisher>),
    ) -> bool {
        let phase = "[[phase]]\nname = 'x'\nmodel = 'open'\nrate = '1k/s'\nduration = '1s'";
        let spec = spec(&format!("name = 'x'\n[workload]\npayload = '128B'\n{phase}"));
        let plan = plan(&spec);
        let windows = || Windows::new(WindowClock::new(500_000_000));
        let outcomes = Outcomes::new(&plan, AckRecorder::new(1, windows()), vec![Default::default()]);
        let tracker = Arc::new(OutcomeTracker::new(1, Arc::new(outcomes), 0, None));
        let queue = Memory::<Message>::open(MemoryConfig::default()).unwrap();
        let options =
            SubscribeOptions { group: "g".into(), prefetch: 10, acknowledge: Acknowledge::Explicit };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let publisher = queue.publisher(Arc::new(())).await.unwrap();
        let send_records = SendRecords {
            recorder: Mutex::new(SendRecorder::new(1, windows())),
            progress: Progress::default(),
        };
        let mut sender = Sender::new(0, publisher, tracker, Arc::new(send_records), plan, &spec);

        let woken = Arc::new(Woken::default());
        let mut receiving = pin!(subscriber.recv());
        let waker = Waker::from(Arc::clone(&woken));
        assert!(receiving.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        send(&mut sender).await;
        woken.0.load(Relaxed)
    }

    #[tokio::test]
    async fn a_group_wakes_its_consumers() {
        let slots = [0, 1].map(|number| DueSlot { number, due: clock::now() });
        assert!(wakes_a_consumer(async |sender| assert_eq!(sender.send_group(0, &slots), 2)).await);
    }

    #[tokio::test]
    async fn a_single_message_has_woken_its_consumers_before_a_wait() {
        let send = async |sender: &mut Sender<_>| {
            sender.send(ScheduledSend { phase: 0, slot: 0, due: None, place: 0 }).await.unwrap();
            sender.get_ready_to_wait();
        };
        assert!(wakes_a_consumer(send).await);
    }
}
