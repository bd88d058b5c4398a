//! Sends one slot of the plan, in open and closed phases alike: builds the message, tracks it as in flight and
//! publishes it. Also records the outcome when it arrives.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::{
    Completions, Outcome, PublishError, Publisher, RejectReason, Submitted, Token, UnknownReason,
};

use super::blocks::Blocks;
use super::in_flight::{InFlight, Sent};
use crate::clock::{self, Nanos};
use crate::envelope::{self, Envelope, Stamp, message_id};
use crate::ledger::{ProducerLedger, Sends};
use crate::messages::Messages;
use crate::plan::Plan;
use crate::profile::MessageIds;
use crate::recorder::{AckRecorder, Progress, RouteRecorder, SendRecorder};

/// The acknowledging side of one producer.
#[derive(Debug)]
pub(super) struct Settlement {
    pub(super) in_flight: InFlight,
    pub(super) progress: Progress,
    /// The 95th percentile of the response time in the last finished window; 0 before there is one.
    pub(super) recent_p95_ns: Arc<AtomicU64>,
    /// Locked by the thread that learns of an outcome. Only one does at a time, so there is no contention. To read
    /// progress, use the counters above: the producer may be waiting for this lock.
    pub(super) records: Mutex<Records>,
    /// Present in a trial with faults.
    route: Option<RouteRecorder>,
}

/// The recorded outcomes of one producer's messages.
#[derive(Debug)]
pub(super) struct Records {
    pub(super) recorder: AckRecorder,
    pub(super) ledger: ProducerLedger,
    /// By phase. In a closed phase a message is due when it is sent, so only its response time is recorded, and copied
    /// at the end.
    is_closed: Vec<bool>,
}

impl Records {
    #[inline]
    fn acknowledge(&mut self, message: Sent, now: Nanos) {
        let phase = usize::from(message.phase);
        self.ledger.acknowledge(message.sequence);
        self.ledger.trail.acknowledgements.note(message.sequence, now);
        if self.is_closed[phase] {
            self.recorder.respond(phase, message.due, now);
        } else {
            self.recorder.acknowledge(phase, message.due, message.sent, now);
        }
    }

    /// Takes all that was recorded. Late outcomes may still arrive, and go to `empty`.
    pub(super) fn finish(&mut self, empty: AckRecorder) -> (AckRecorder, ProducerLedger) {
        let mut recorder = std::mem::replace(&mut self.recorder, empty);
        for (phase, _) in self.is_closed.iter().enumerate().filter(|(_, is_closed)| **is_closed) {
            recorder.service[phase].clone_from(&recorder.response[phase]);
        }
        (recorder, std::mem::take(&mut self.ledger))
    }
}

impl Settlement {
    pub(super) fn new(
        capacity: u32,
        plan: &Plan,
        recorder: AckRecorder,
        route: Option<RouteRecorder>,
    ) -> Self {
        let is_closed = plan.phases.iter().map(|phase| phase.schedule.is_none()).collect();
        Self {
            in_flight: InFlight::new(capacity),
            progress: Progress::default(),
            recent_p95_ns: recorder.windows.recent_p95_ns(),
            records: Mutex::new(Records { recorder, ledger: ProducerLedger::default(), is_closed }),
            route,
        }
    }

    /// Records the outcome, at `now`, of the message in slot `place`, and frees the slot.
    pub(super) fn complete_at(&self, place: u32, outcome: Outcome, now: Nanos) {
        self.settle(self.in_flight.read(place), outcome, now);
        self.in_flight.free(place);
    }

    fn settle(&self, message: Sent, outcome: Outcome, now: Nanos) {
        self.record(&mut self.records.lock(), message, outcome, None, now);
    }

    #[inline]
    fn record(
        &self,
        records: &mut Records,
        message: Sent,
        outcome: Outcome,
        partition: Option<u32>,
        now: Nanos,
    ) {
        match (&self.route, outcome) {
            (None, _) => {}
            (Some(route), Outcome::Acknowledged) => route.serve(partition, message.due, now),
            (Some(route), _) => route.fail(partition, message.due, now),
        }
        let phase = usize::from(message.phase);
        match outcome {
            Outcome::Acknowledged => {
                records.acknowledge(message, now);
                Progress::add(&self.progress.done, 1);
            }
            Outcome::Rejected(reason) => {
                records.ledger.reject_for(message.sequence, reason);
                records.recorder.reject_due(phase, message.due, now);
                Progress::add(&self.progress.failed, 1);
            }
            Outcome::Unknown(reason) => {
                if reason == UnknownReason::TimedOut {
                    records.recorder.time_out(phase, message.due, now);
                }
                records.recorder.unknown[phase] += 1;
                Progress::add(&self.progress.unknown, 1);
            }
        }
    }

    /// Records a batch of messages that were acknowledged immediately, each with its time of acknowledgement.
    fn settle_known(&self, known: &mut Vec<(Sent, Nanos)>) {
        let mut records = self.records.lock();
        let count = known.len() as u64;
        for (message, now) in known.drain(..) {
            records.acknowledge(message, now);
        }
        Progress::add(&self.progress.done, count);
    }
}

impl Completions for Settlement {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.complete_at(slot_of(token), outcome, clock::now());
    }

    fn complete_in(&self, token: Token, outcome: Outcome, partition: Option<u32>) {
        let now = clock::now();
        let message = self.in_flight.read(slot_of(token));
        self.record(&mut self.records.lock(), message, outcome, partition, now);
        self.in_flight.free(slot_of(token));
    }

    /// The outcomes arrived together, so they share one reading of the clock and one lock.
    fn complete_all(&self, outcomes: &mut dyn Iterator<Item = (Token, Outcome)>) {
        let now = clock::now();
        let mut records = self.records.lock();
        self.in_flight.free_all(outcomes.map(|(token, outcome)| {
            self.record(&mut records, self.in_flight.read(slot_of(token)), outcome, None, now);
            slot_of(token)
        }));
    }
}

fn slot_of(token: Token) -> u32 {
    u32::try_from(token.0).expect("tokens are slots of our table")
}

/// The sending side of one producer.
pub(super) struct Sender<P> {
    pub(super) id: u16,
    pub(super) publisher: P,
    pub(super) settlement: Arc<Settlement>,
    pub(super) recorder: SendRecorder,
    pub(super) sent: Arc<Progress>,
    pub(super) sends: Sends,
    plan: Arc<Plan>,
    trial_id: u64,
    message_ids: MessageIds,
    messages: Option<Messages>,
    stamp: Stamp,
    sequence: u64,
    ids: Blocks,
    keys: Blocks,
    payloads: Blocks,
    headers: Blocks,
    /// Sends of a closed phase that are not recorded yet. They have no lag, so they are recorded as one value.
    on_time: OnTime,
    /// Messages of a closed phase that were acknowledged immediately and are not recorded yet. They are recorded in a
    /// batch, under one lock.
    known: Vec<(Sent, Nanos)>,
    /// When the last of these was acknowledged, which is when the next message is due.
    free_since: Option<Nanos>,
}

/// Sends that are further apart are recorded separately, so that a stall moves none into a later window.
const ON_TIME_GAP_NS: Nanos = 100_000;

#[derive(Default)]
struct OnTime {
    count: u32,
    phase: u16,
    last: Nanos,
}

/// The most messages that a closed phase sends before it yields, and so the largest batch of unrecorded
/// acknowledgements.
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
        sent: Arc<Progress>,
        plan: Arc<Plan>,
        recorder: SendRecorder,
        spec: &super::TrialConfig,
    ) -> Self {
        Self {
            id,
            publisher,
            settlement,
            recorder,
            sent,
            sends: Sends::default(),
            plan,
            trial_id: spec.trial_id,
            message_ids: spec.message_ids,
            messages: spec.user_code.messages.clone(),
            stamp: spec.profile.stamp(),
            sequence: 0,
            ids: Blocks::default(),
            keys: Blocks::default(),
            payloads: Blocks::default(),
            headers: Blocks::default(),
            on_time: OnTime::default(),
            known: Vec::with_capacity(BATCH_MAX as usize),
            free_since: None,
        }
    }

    /// Records the buffered sends and acknowledgements. Call it before doing anything but sending a closed phase's next message.
    pub(super) fn pause(&mut self) {
        self.free_since = None;
        self.record_on_time();
        if !self.known.is_empty() {
            self.settlement.settle_known(&mut self.known);
        }
    }

    fn record_on_time(&mut self) {
        if let OnTime { count: count @ 1.., phase, last } = std::mem::take(&mut self.on_time) {
            self.recorder.send_on_time(usize::from(phase), last, count.into());
        }
    }

    /// How many sequences were taken.
    pub(super) fn attempted(&self) -> u64 {
        self.sequence
    }

    /// Sends one message. A refusal is recorded; only a permanent client failure is an error. If the outcome is known
    /// at once, returns the in-flight slot, for the next message or for [`free`](InFlight::free).
    pub(super) async fn send(&mut self, due: ScheduledSend) -> Result<Option<u32>, PublishError> {
        let (message, sent) = self.prepare(&due, None);
        match self.publisher.publish(message, Token(u64::from(due.place))).await {
            Ok(Submitted::Pending) => Ok(None),
            Ok(Submitted::Acknowledged) => {
                let now = clock::now();
                if let Some(route) = &self.settlement.route {
                    route.serve(None, sent.due, now);
                }
                self.known.push((sent, now));
                if due.at.is_some() || self.known.len() >= BATCH_MAX as usize {
                    self.pause();
                } else {
                    self.free_since = Some(now);
                }
                Ok(Some(due.place))
            }
            Err(error) => {
                self.pause();
                let reason = match error {
                    PublishError::Full => RejectReason::Full,
                    PublishError::TooLarge { .. } => RejectReason::TooLarge,
                    PublishError::Closed | PublishError::Invalid { .. } | PublishError::Client { .. } => {
                        RejectReason::NotSent
                    }
                };
                self.settlement.settle(sent, Outcome::Rejected(reason), clock::now());
                // A full queue or a child that is down is a result; every other error is permanent.
                if error.is_temporary() { Ok(Some(due.place)) } else { Err(error) }
            }
        }
    }

    /// Builds one message, with the plan's body unless another is given, and records it as sent.
    #[inline]
    pub(super) fn prepare(&mut self, due: &ScheduledSend, body: Option<&Bytes>) -> (Message, Sent) {
        let sequence = self.sequence;
        self.sequence += 1;
        let now = self.free_since.take().unwrap_or_else(clock::now);
        self.sends.times.note(sequence, now);
        // In a closed phase a message is due when it is sent.
        let at = due.at.unwrap_or(now);
        let message = self.build(due, at, sequence, body);
        let sent = Sent { due: at, sent: now, sequence, phase: due.phase };
        self.settlement.in_flight.fill(due.place, sent);
        if let Some(route) = &self.settlement.route {
            route.ask(at);
        }
        // A simulated user's send is recorded at once, because no loop calls `pause` for it. What a fault cost
        // is measured from each message's own time.
        if due.at.is_some() || body.is_some() || self.recorder.windows.by_due_time.is_some() {
            self.recorder.send(usize::from(due.phase), at, now);
        } else {
            if now > self.on_time.last + ON_TIME_GAP_NS {
                self.record_on_time();
            }
            self.on_time = OnTime { count: self.on_time.count + 1, phase: due.phase, last: now };
        }
        Progress::add(&self.sent.done, 1);
        (message, sent)
    }

    #[inline]
    fn build(&mut self, due: &ScheduledSend, at: Nanos, sequence: u64, body: Option<&Bytes>) -> Message {
        let phase = &self.plan.phases[usize::from(due.phase)];
        let made = self.messages.as_ref().and_then(|messages| messages.next(self.id));
        let planned;
        let body: &[u8] = if let Some(body) = body {
            body
        } else if let Some(body) = &made {
            body
        } else {
            planned = phase.bodies.body(due.slot);
            &planned
        };
        let key = phase.keys.of_slot(due.slot);
        let key_name = self.plan.keys.get(key as usize).map_or(&[][..], |name| name);
        let envelope =
            Envelope { trial_id: self.trial_id, sequence, due: at, key, producer: self.id, phase: due.phase };
        let (payload, headers) = if self.stamp.is_in_body() {
            let mut payload = self.payloads.take(envelope::LEN + body.len());
            envelope.seal(body, &mut payload);
            (payload.freeze(), Vec::new())
        } else {
            (self.payloads.copy(body), envelope.seal_in_header(body, self.headers.take(Stamp::HEADER_LEN)))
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
