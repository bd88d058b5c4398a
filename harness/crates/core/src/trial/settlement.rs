//! Records the outcome of each message of a producer, on whichever thread learns of it.
//!
//! An outcome is an acknowledgement, a refusal, or unknown. A *slot* is a message's entry in the table of messages in
//! flight, and the client reports it back as a token. A *ledger* lists one producer's outcomes, for the verdict on
//! delivery.

use std::sync::Arc;

use parking_lot::Mutex;
use queuebench_queue::{Completions, Outcome, Token, UnknownReason};

use super::in_flight::{InFlight, Sent};
use crate::clock::{self, Nanos};
use crate::ledger::ProducerLedger;
use crate::plan::Plan;
use crate::recorder::{AckRecorder, Progress, RouteRecorder, Windows};

/// The acknowledging side of one producer.
#[derive(Debug)]
pub(super) struct Settlement {
    pub(super) in_flight: InFlight,
    pub(super) outcomes: Arc<Outcomes>,
    /// Its place among the producers of its thread.
    seat: usize,
    /// Present in a trial that records gaps.
    pub(super) route: Option<RouteRecorder>,
}

/// The outcomes of one thread's producers.
#[derive(Debug)]
pub(super) struct Outcomes {
    /// It changes only under the lock of `records`. To read it, take no lock: a producer may be waiting for that.
    pub(super) progress: Progress,
    /// Locked by the thread that learns of an outcome. Most clients do that on their producer's thread.
    pub(super) records: Mutex<Records>,
}

/// What one thread's producers have recorded of their outcomes.
#[derive(Debug)]
pub(super) struct Records {
    pub(super) recorder: AckRecorder,
    /// One for each producer of the thread.
    pub(super) ledgers: Vec<ProducerLedger>,
    /// By phase. In a closed phase a message is due when it is sent, so only its response time is recorded, and copied
    /// at the end.
    is_closed: Vec<bool>,
}

impl Records {
    /// Enters an acknowledged message into the ledger of the producer at `seat`, and records its latencies.
    #[inline]
    fn acknowledge(&mut self, seat: usize, message: Sent, now: Nanos) {
        let phase = usize::from(message.phase);
        let ledger = &mut self.ledgers[seat];
        ledger.acknowledge(message.sequence);
        ledger.trail.acknowledgements.note(message.sequence, now);
        ledger.latencies.note(message.phase, message.due, now);
        // In a closed phase the service time equals the response time, so only the latter is recorded. `finish` copies
        // it.
        if self.is_closed[phase] {
            self.recorder.respond(phase, message.due, now);
        } else {
            self.recorder.acknowledge(phase, message.due, message.sent, now);
        }
    }
}

impl Outcomes {
    pub(super) fn new(plan: &Plan, recorder: AckRecorder, ledgers: Vec<ProducerLedger>) -> Self {
        let is_closed = plan.phases.iter().map(|phase| phase.schedule.is_none()).collect();
        Self { progress: Progress::default(), records: Mutex::new(Records { recorder, ledgers, is_closed }) }
    }

    /// Takes all that was recorded. Late outcomes may still arrive, and go to empty records.
    pub(super) fn finish(&self) -> (AckRecorder, Vec<ProducerLedger>) {
        let Records { recorder, ledgers, is_closed } = &mut *self.records.lock();
        let empty = AckRecorder::new(is_closed.len(), Windows::new(recorder.windows.clock().clone()));
        let mut recorder = std::mem::replace(recorder, empty);
        for (phase, &is_closed) in is_closed.iter().enumerate() {
            // A closed phase has recorded only response times, which are also its service times.
            if is_closed {
                recorder.service[phase].clone_from(&recorder.response[phase]);
            }
        }
        let ledgers = ledgers.iter_mut().map(std::mem::take).collect();
        (recorder, ledgers)
    }
}

impl Settlement {
    pub(super) fn new(
        capacity: u32,
        outcomes: Arc<Outcomes>,
        seat: usize,
        route: Option<RouteRecorder>,
    ) -> Self {
        Self { in_flight: InFlight::new(capacity), outcomes, seat, route }
    }

    /// Records the outcome, at `now`, of the message in slot `place`, and frees the slot.
    pub(super) fn complete_at(&self, place: u32, outcome: Outcome, now: Nanos) {
        self.settle(self.in_flight.read(place), outcome, now);
        self.in_flight.free(place);
    }

    /// Records the outcome of a message at `now`. Its slot stays taken.
    pub(super) fn settle(&self, message: Sent, outcome: Outcome, now: Nanos) {
        self.record(&mut self.outcomes.records.lock(), message, outcome, None, now);
    }

    /// Records one outcome in `records`, which the caller has locked, and counts it for the progress.
    #[inline]
    fn record(
        &self,
        records: &mut Records,
        message: Sent,
        outcome: Outcome,
        partition: Option<u32>,
        now: Nanos,
    ) {
        // A trial that looks for gaps in service notes when each partition succeeded or failed.
        if let Some(route) = &self.route {
            match outcome {
                Outcome::Acknowledged => route.serve(partition, message.due, now),
                Outcome::Rejected(_) | Outcome::Unknown(_) => route.fail(partition, message.due, now),
            }
        }
        let phase = usize::from(message.phase);
        match outcome {
            Outcome::Acknowledged => {
                records.acknowledge(self.seat, message, now);
                Progress::add(&self.outcomes.progress.done, 1);
            }
            Outcome::Rejected(reason) => {
                records.ledgers[self.seat].reject_for(message.sequence, reason);
                records.recorder.reject_due(phase, message.due, now);
                Progress::add(&self.outcomes.progress.failed, 1);
            }
            // The ledger needs no entry: a message that was neither acknowledged nor refused counts as unknown.
            Outcome::Unknown(reason) => {
                if reason == UnknownReason::TimedOut {
                    records.recorder.time_out(phase, message.due, now);
                }
                records.recorder.leave_unknown(phase, 1);
                Progress::add(&self.outcomes.progress.unknown, 1);
            }
        }
    }

    /// Records a batch of messages that the queue acknowledged within the call to publish, and empties `known`. Each
    /// message comes with the time of its acknowledgement.
    pub(super) fn settle_known(&self, known: &mut Vec<(Sent, Nanos)>) {
        let mut records = self.outcomes.records.lock();
        let count = known.len() as u64;
        for (message, now) in known.drain(..) {
            records.acknowledge(self.seat, message, now);
        }
        Progress::add(&self.outcomes.progress.done, count);
    }
}

impl Completions for Settlement {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.complete_at(slot_of(token), outcome, clock::now());
    }

    /// Records the outcome of one message together with its partition, and frees its slot.
    fn complete_in(&self, token: Token, outcome: Outcome, partition: Option<u32>) {
        let now = clock::now();
        let slot = slot_of(token);
        let message = self.in_flight.read(slot);
        self.record(&mut self.outcomes.records.lock(), message, outcome, partition, now);
        self.in_flight.free(slot);
    }

    /// Records outcomes that arrived together, and frees their slots. They share one reading of the clock and one lock.
    fn complete_all(&self, outcomes: &mut dyn Iterator<Item = (Token, Outcome)>) {
        let now = clock::now();
        let mut records = self.outcomes.records.lock();
        // Each outcome is recorded as the table takes its slot back, so the batch needs no buffer.
        let slots = outcomes.map(|(token, outcome)| {
            let slot = slot_of(token);
            self.record(&mut records, self.in_flight.read(slot), outcome, None, now);
            slot
        });
        self.in_flight.free_all(slots);
    }
}

fn slot_of(token: Token) -> u32 {
    u32::try_from(token.0).expect("tokens are slots of our table")
}
