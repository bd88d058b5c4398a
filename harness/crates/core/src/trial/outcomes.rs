//! Records the outcome of each message of a producer, on whichever thread learns of it.
//!
//! An outcome is an acknowledgement, a refusal, or unknown. A *place* is a message's entry in the table of messages in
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

/// Matches the outcomes that one producer's client reports with its messages in flight, and records them.
#[derive(Debug)]
pub(super) struct OutcomeTracker {
    pub(super) in_flight: InFlight,
    pub(super) outcomes: Arc<Outcomes>,
    /// Which of the ledgers in `outcomes` belongs to this producer.
    ledger_index: usize,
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
    /// Enters an acknowledged message into the ledger of the producer at `ledger_index`, and records its latencies.
    #[inline]
    fn acknowledge(&mut self, ledger_index: usize, message: Sent, now: Nanos) {
        let phase = usize::from(message.phase);
        let ledger = &mut self.ledgers[ledger_index];
        ledger.acknowledge(message.sequence);
        ledger.trail.acknowledgements.note(message.sequence, now);
        ledger.note_response(message.phase, message.payload_bytes, message.due, now);
        // In a closed phase the service time equals the response time, so only the latter is recorded. `take_recorded` copies
        // it.
        if self.is_closed[phase] {
            self.recorder.record_response_time(phase, message.due, now);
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
    pub(super) fn take_recorded(&self) -> (AckRecorder, Vec<ProducerLedger>) {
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

impl OutcomeTracker {
    pub(super) fn new(
        capacity: u32,
        outcomes: Arc<Outcomes>,
        ledger_index: usize,
        route: Option<RouteRecorder>,
    ) -> Self {
        Self { in_flight: InFlight::new(capacity), outcomes, ledger_index, route }
    }

    /// Records the outcome, at `now`, of the message at `place`, and frees the place.
    pub(super) fn complete_at(&self, place: u32, outcome: Outcome, now: Nanos) {
        self.record_keeping_place(self.in_flight.read(place), outcome, now);
        self.in_flight.free(place);
    }

    /// Records the outcome of a message at `now`. Its place stays taken.
    pub(super) fn record_keeping_place(&self, message: Sent, outcome: Outcome, now: Nanos) {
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
                Outcome::Acknowledged => route.note_success(partition, message.due, now),
                Outcome::Rejected(_) | Outcome::Unknown(_) => route.note_failure(partition, message.due, now),
            }
        }
        let phase = usize::from(message.phase);
        match outcome {
            Outcome::Acknowledged => {
                records.acknowledge(self.ledger_index, message, now);
                Progress::add(&self.outcomes.progress.done, 1);
            }
            Outcome::Rejected(reason) => {
                records.ledgers[self.ledger_index].reject_for(message.sequence, reason);
                records.ledgers[self.ledger_index].note_failure(message.phase, message.payload_bytes);
                records.recorder.reject_with_due_time(phase, message.due, now);
                Progress::add(&self.outcomes.progress.failed, 1);
            }
            // The ledger needs no entry: a message that was neither acknowledged nor refused counts as unknown.
            Outcome::Unknown(reason) => {
                if reason == UnknownReason::TimedOut {
                    records.recorder.time_out(phase, message.due, now);
                }
                records.ledgers[self.ledger_index].note_failure(message.phase, message.payload_bytes);
                records.recorder.count_unknown(phase, 1);
                Progress::add(&self.outcomes.progress.unknown, 1);
            }
        }
    }

    /// Records a batch of messages that the queue acknowledged within the call to publish, and empties `acknowledged`. Each
    /// message comes with the time of its acknowledgement.
    pub(super) fn record_acknowledged(&self, acknowledged: &mut Vec<(Sent, Nanos)>) {
        let mut records = self.outcomes.records.lock();
        let count = acknowledged.len() as u64;
        for (message, now) in acknowledged.drain(..) {
            records.acknowledge(self.ledger_index, message, now);
        }
        Progress::add(&self.outcomes.progress.done, count);
    }
}

impl Completions for OutcomeTracker {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.complete_at(place_of(token), outcome, clock::now());
    }

    /// Records the outcome of one message together with its partition, and frees its place.
    fn complete_in(&self, token: Token, outcome: Outcome, partition: Option<u32>) {
        let now = clock::now();
        let place = place_of(token);
        let message = self.in_flight.read(place);
        self.record(&mut self.outcomes.records.lock(), message, outcome, partition, now);
        self.in_flight.free(place);
    }

    /// Records outcomes that arrived together, and frees their places. They share one reading of the clock and one lock.
    fn complete_all(&self, outcomes: &mut dyn Iterator<Item = (Token, Outcome)>) {
        let now = clock::now();
        let mut records = self.outcomes.records.lock();
        // Each outcome is recorded as the table takes its place back, so the batch needs no buffer.
        let places = outcomes.map(|(token, outcome)| {
            let place = place_of(token);
            self.record(&mut records, self.in_flight.read(place), outcome, None, now);
            place
        });
        self.in_flight.free_all(places);
    }
}

fn place_of(token: Token) -> u32 {
    u32::try_from(token.0).expect("tokens are places of our table")
}
