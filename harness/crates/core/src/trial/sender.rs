//! Sends the slots of the plan, in open and closed phases alike: builds a message, tracks it as in flight and publishes
//! it.
//!
//! A *slot* is a message's number in the plan of its phase. An open phase gives each slot a due time, and a closed
//! phase does not. A *route*, present only in a trial that looks for gaps in service, records when requests were made
//! (`ask`) and when they succeeded (`serve`).

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::{Outcome, PublishError, Publisher, RejectReason, Submitted, Token};

use super::blocks::Blocks;
use super::in_flight::Sent;
use super::pacer::DueSlot;
use super::settlement::Settlement;
use crate::clock::{self, Nanos};
use crate::envelope::{self, Envelope, Stamp, message_id};
use crate::ledger::Sends;
use crate::messages::Messages;
use crate::plan::Plan;
use crate::profile::MessageIds;
use crate::recorder::{Progress, SendRecorder};

/// What the producers of one thread record together as they send.
pub(super) struct Sending {
    /// Only that thread locks it.
    pub(super) recorder: Mutex<SendRecorder>,
    pub(super) progress: Progress,
}

/// The sending side of one producer.
pub(super) struct Sender<P> {
    pub(super) id: u16,
    pub(super) publisher: P,
    pub(super) settlement: Arc<Settlement>,
    sending: Arc<Sending>,
    pub(super) sends: Sends,
    plan: Arc<Plan>,
    trial_id: u64,
    message_ids: MessageIds,
    messages: Option<Messages>,
    stamp: Stamp,
    /// That of the next message.
    sequence: u64,
    ids: Blocks,
    keys: Blocks,
    payloads: Blocks,
    headers: Blocks,
    /// Sends of a closed phase that are not recorded yet. They have no lag, so they are recorded as one value.
    on_time: OnTime,
    /// Whether the trial looks at outages, for which every send needs its own time.
    records_due_times: bool,
    /// Messages that were acknowledged immediately and are not recorded yet. They are recorded in a batch, under one
    /// lock.
    known: Vec<(Sent, Nanos)>,
    /// A reading of the clock after which nothing has been done. The next message is sent at that time.
    fresh_now: Option<Nanos>,
    /// When the first message was sent for which no consumer has been woken yet.
    quiet_since: Option<Nanos>,
    /// The messages of a group, while they are built.
    group: Vec<Message>,
}

/// A group ends with the message that reaches this size, so that its first message does not wait long for the others.
const GROUP_BYTES: usize = 64 << 10;

/// The consumers of a queue in this process are woken once for all messages that are sent within this time. The wait
/// counts in their latency.
const QUIET_MAX_NS: Nanos = 100_000;

/// Sends that are further apart are recorded separately, so that a stall moves none into a later window.
const ON_TIME_GAP_NS: Nanos = 100_000;

/// Sends of a closed phase that follow each other closely.
#[derive(Default)]
struct OnTime {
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
    /// Place in the phase's plan.
    pub(super) slot: u64,
    /// When it is due; absent in a closed phase.
    pub(super) at: Option<Nanos>,
    /// Its slot in the in-flight table.
    pub(super) place: u32,
}

impl<P: Publisher> Sender<P> {
    pub(super) fn new(
        id: u16,
        publisher: P,
        settlement: Arc<Settlement>,
        sending: Arc<Sending>,
        plan: Arc<Plan>,
        spec: &super::TrialConfig,
    ) -> Self {
        let producers = spec.profile.workload.all_producers();
        let records_due_times = sending.recorder.lock().windows.by_due_time.is_some();
        Self {
            id,
            publisher,
            settlement,
            sending,
            records_due_times,
            sends: Sends::one_of(producers),
            plan,
            trial_id: spec.trial_id,
            message_ids: spec.message_ids,
            messages: spec.user_code.messages.clone(),
            stamp: spec.profile.workload.stamp,
            sequence: 0,
            ids: Blocks::for_one_of(producers),
            keys: Blocks::for_one_of(producers),
            payloads: Blocks::for_one_of(producers),
            headers: Blocks::for_one_of(producers),
            on_time: OnTime::default(),
            known: Vec::new(),
            fresh_now: None,
            quiet_since: None,
            group: Vec::new(),
        }
    }

    /// Returns the current time, and keeps it as the send time of the next message, which saves reading the clock
    /// again.
    #[inline]
    pub(super) fn now(&mut self) -> Nanos {
        *self.fresh_now.get_or_insert_with(clock::now)
    }

    /// Wakes the consumers of a queue in this process, and records the buffered sends and acknowledgements. It does not
    /// wait itself: call it before you wait for anything.
    pub(super) fn pause(&mut self) {
        self.wake_consumers();
        self.record_buffered();
    }

    /// Wakes the consumers of a queue in this process, if a message has been stored since they were last woken.
    pub(super) fn wake_consumers(&mut self) {
        if self.quiet_since.take().is_some() {
            // Waking takes time, so the kept reading of the clock becomes stale.
            self.fresh_now = None;
            self.publisher.wake_consumers();
        }
    }

    /// Records the buffered sends and acknowledgements.
    pub(super) fn record_buffered(&mut self) {
        self.fresh_now = None;
        self.record_on_time();
        if !self.known.is_empty() {
            self.settlement.settle_known(&mut self.known);
        }
    }

    /// Records the buffered sends of a closed phase.
    fn record_on_time(&mut self) {
        let OnTime { count, phase, last } = std::mem::take(&mut self.on_time);
        if count > 0 {
            self.sending.recorder.lock().send_on_time(usize::from(phase), last, count.into());
        }
    }

    /// Counts a message of `phase` that had to wait, at the bound on messages in flight or in its client.
    pub(super) fn note_blocked(&self, phase: u16) {
        self.sending.recorder.lock().blocked[usize::from(phase)] += 1;
    }

    /// Returns how many messages this producer has tried to send, which is also its next sequence number.
    pub(super) fn attempted(&self) -> u64 {
        self.sequence
    }

    /// Sends one message. A refusal is recorded, and only a permanent failure of the client is an error.
    ///
    /// Returns the message's place in the in-flight table if its outcome is known at once, so that the next message can
    /// use it. Returns `None` if the outcome is still to come.
    pub(super) async fn send(&mut self, due: ScheduledSend) -> Result<Option<u32>, PublishError> {
        let (message, sent) = self.prepare(&due, None);
        // "Quietly" means without waking consumers in this process. They are woken later, once for many messages.
        match self.publisher.publish_quietly(message, Token(u64::from(due.place))).await {
            Ok(Submitted::Pending) => Ok(None),
            Ok(Submitted::Acknowledged) => {
                self.note_acknowledged(sent);
                Ok(Some(due.place))
            }
            Err(error) => {
                self.pause();
                self.settlement.settle(sent, Outcome::Rejected(reject_reason(&error)), clock::now());
                // A temporary error, such as a full queue, is a result of the trial. Any other ends the producer.
                if error.is_temporary() { Ok(Some(due.place)) } else { Err(error) }
            }
        }
    }

    /// Buffers a message that the queue acknowledged within the call to publish. Wakes the consumers if a message has
    /// waited `QUIET_MAX_NS` for that, and records the buffer if it is full.
    #[inline(always)]
    fn note_acknowledged(&mut self, message: Sent) {
        let now = clock::now();
        if let Some(route) = &self.settlement.route {
            route.serve(None, message.due, now);
        }
        self.known.push((message, now));
        self.fresh_now = Some(now);
        let quiet_since = *self.quiet_since.get_or_insert(message.sent);
        if now - quiet_since > QUIET_MAX_NS {
            self.wake_consumers();
        }
        if self.known.len() >= BATCH_MAX as usize {
            self.record_buffered();
        }
    }

    /// Whether `send_group` may be used. The queue must support it, and the bodies must not come from a user's
    /// function: messages that the queue does not take are built again, which that function would notice.
    pub(super) fn can_send_groups(&self) -> bool {
        self.publisher.stores_groups() && self.messages.is_none()
    }

    /// Stores the messages of several slots of an open phase in one call, so that they share their times of sending and
    /// of acknowledgement.
    ///
    /// Returns how many of the first `slots` the queue took. The other slots are neither sent nor recorded, and the
    /// caller must send them.
    pub(super) fn send_group(&mut self, phase: u16, slots: &[DueSlot]) -> usize {
        let mut bytes = 0;
        for (sequence, slot) in (self.sequence..).zip(slots) {
            let message = self.build(phase, slot.number, slot.due, sequence, None);
            bytes += message.payload.len();
            self.group.push(message);
            if bytes >= GROUP_BYTES {
                break;
            }
        }
        let sent = clock::now();
        let stored = self.publisher.store_group(self.group.drain(..));
        let acknowledged = clock::now();
        self.quiet_since = None;
        self.publisher.wake_consumers();

        let mut recorder = self.sending.recorder.lock();
        for (sequence, &DueSlot { number, due }) in (self.sequence..).zip(&slots[..stored]) {
            self.sends.take_slot(number);
            self.sends.times.note(sequence, sent);
            recorder.send(usize::from(phase), due, sent);
            if let Some(route) = &self.settlement.route {
                route.ask(due);
                route.serve(None, due, acknowledged);
            }
            self.known.push((Sent { due, sent, sequence, phase }, acknowledged));
        }
        drop(recorder);
        self.sequence += stored as u64;
        Progress::add(&self.sending.progress.done, stored as u64);
        self.record_buffered();
        stored
    }

    /// Builds the next message, enters it into the in-flight table, and records it as sent. The caller publishes it.
    /// Only a simulated user passes a `body`.
    #[inline]
    pub(super) fn prepare(&mut self, due: &ScheduledSend, body: Option<&Bytes>) -> (Message, Sent) {
        let sequence = self.sequence;
        self.sequence += 1;
        let now = self.fresh_now.take().unwrap_or_else(clock::now);
        self.sends.times.note(sequence, now);
        // In a closed phase a message is due when it is sent.
        let at = due.at.unwrap_or(now);
        let message = self.build(due.phase, due.slot, at, sequence, body);
        let sent = Sent { due: at, sent: now, sequence, phase: due.phase };
        self.settlement.in_flight.fill(due.place, sent);
        if let Some(route) = &self.settlement.route {
            route.ask(at);
        }
        // Sends of a closed phase have no lag, so they are buffered and recorded together. There are two exceptions: no
        // loop calls `pause` for a simulated user, and the cost of a fault is measured from each message's own time.
        let is_open_phase = due.at.is_some();
        let is_from_user = body.is_some();
        if is_open_phase || is_from_user || self.records_due_times {
            self.sending.recorder.lock().send(usize::from(due.phase), at, now);
        } else {
            // After a gap, record the buffered sends first, or they would move to this later time.
            if now > self.on_time.last + ON_TIME_GAP_NS {
                self.record_on_time();
            }
            self.on_time = OnTime { count: self.on_time.count + 1, phase: due.phase, last: now };
        }
        Progress::add(&self.sending.progress.done, 1);
        (message, sent)
    }

    /// Builds the message of a slot, with its id, its key and its stamp, by which a consumer identifies and checks it.
    /// The body is `body` if given, or else comes from the user's function, or else from the plan.
    #[inline(always)]
    fn build(&mut self, phase: u16, slot: u64, due: Nanos, sequence: u64, body: Option<&Bytes>) -> Message {
        let phase_plan = &self.plan.phases[usize::from(phase)];
        let made_by_user = self.messages.as_ref().and_then(|messages| messages.next(self.id));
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
        let envelope = Envelope { trial_id: self.trial_id, sequence, due, key, producer: self.id, phase };
        // Sealing writes the stamp with a checksum of the body, either in front of the body or into a header.
        let (payload, headers) = if self.stamp.is_in_body() {
            let mut payload = self.payloads.take(envelope::LEN + body.len());
            envelope.seal(body, &mut payload);
            (payload.freeze(), Vec::new())
        } else {
            let payload = self.payloads.copy(body);
            let headers = envelope.seal_in_header(body, self.headers.take(Stamp::HEADER_LEN));
            (payload, headers)
        };
        let id = match self.message_ids {
            MessageIds::None => MessageId::default(),
            MessageIds::Unique => {
                MessageId::from_utf8(self.ids.copy(&message_id(self.trial_id, self.id, sequence)))
                    .expect("hexadecimal digits are UTF-8")
            }
        };
        Message { id, key: self.keys.copy(key_name), payload, headers }
    }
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

    use super::super::settlement::Outcomes;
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
        let settlement = Arc::new(Settlement::new(1, Arc::new(outcomes), 0, None));
        let queue = Memory::<Message>::open(MemoryConfig::default()).unwrap();
        let options =
            SubscribeOptions { group: "g".into(), prefetch: 10, acknowledge: Acknowledge::Explicit };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let publisher = queue.publisher(Arc::new(())).await.unwrap();
        let sending =
            Sending { recorder: Mutex::new(SendRecorder::new(1, windows())), progress: Progress::default() };
        let mut sender = Sender::new(0, publisher, settlement, Arc::new(sending), plan, &spec);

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
    async fn a_single_message_has_woken_its_consumers_after_a_pause() {
        let send = async |sender: &mut Sender<_>| {
            sender.send(ScheduledSend { phase: 0, slot: 0, at: None, place: 0 }).await.unwrap();
            sender.pause();
        };
        assert!(wakes_a_consumer(send).await);
    }
}
