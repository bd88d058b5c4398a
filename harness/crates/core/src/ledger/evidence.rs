//! Builds a trial's evidence: which messages were missing, altered, reordered or repeated, and all that is known of
//! each.
//!
//! What happened to a message is its *fate*. A *stretch* is a number of messages with the same fate, and the span of
//! time in which they were sent or acknowledged. A *trail* has the times and unusual receipts that a client noted for
//! this purpose.

use std::collections::HashMap;

use queuebench_model::{DeliveryEvidence, Doubt, Evidence, Fate, MessageEvidence, Stretch, Trial};

use super::times::Times;
use super::trail::{ConsumerTrail, ProducerTrail, Receipt};
use super::{ConsumerLedger, Ledger, Receipts, SeqSet, Unusual};
use crate::clock::{self, Nanos};
use crate::envelope::message_id;
use crate::plan::Plan;

/// At most this many messages of one fate are listed. If there are more, an evenly spaced sample is listed.
const LISTED_MAX: u64 = 1_000;
const DELIVERIES_MAX: usize = 16;
/// One fate has at most this many stretches. The closest ones are joined to keep this bound.
const STRETCHES_MAX: usize = 32;
/// Messages that are at most this far apart are always one stretch.
const GAP_S: f64 = 0.05;

/// Sequences of one producer, as one group saw them.
struct Found {
    group: u16,
    producer: u16,
    sequences: SeqSet,
}

impl Ledger {
    /// Adds `seconds`, which may be negative, to all times that the evidence will show. This puts them on the clock of
    /// the load, or on the common clock of several shards.
    pub fn shift(&mut self, seconds: f64) {
        for producer in self.producers.values_mut() {
            producer.trail.offset_s += seconds;
        }
        for consumer in &mut self.consumers {
            consumer.trail.offset_s += seconds;
        }
    }

    /// Builds the evidence of a judged trial from the ledger of all its shards, and then frees the trails. The evidence
    /// is empty if nothing went wrong with any message.
    ///
    /// `plan` returns the plan of the whole trial, and is called only if there is evidence. If it returns `None`, the
    /// messages are listed without their keys.
    pub fn take_evidence<P: std::borrow::Borrow<Plan>>(
        &mut self,
        trial: &Trial,
        groups: u16,
        plan: impl FnOnce() -> Option<P>,
    ) -> Evidence {
        let counts = &trial.delivery;
        let reordered = if counts.promise.ordered_per_key { counts.reordered } else { 0 };
        let is_clean =
            counts.lost + counts.duplicated + counts.corrupted + reordered + trial.not_received == 0;
        let evidence = if is_clean {
            Evidence::default()
        } else {
            Inquiry::new(self, groups, plan().as_ref().map(P::borrow)).evidence(trial)
        };
        for producer in self.producers.values_mut() {
            producer.trail = ProducerTrail::default();
        }
        for consumer in &mut self.consumers {
            consumer.trail = ConsumerTrail::default();
        }
        evidence
    }
}

/// A ledger with its unusual receipts indexed by message, for the search for evidence.
struct Inquiry<'a> {
    ledger: &'a Ledger,
    groups: u16,
    plan: Option<&'a Plan>,
    /// By producer and sequence. Each has the index of its consumer.
    receipts: HashMap<(u16, u64), Vec<(usize, &'a Receipt)>>,
}

impl<'a> Inquiry<'a> {
    /// Indexes the unusual receipts of all consumers by the message that they belong to.
    fn new(ledger: &'a Ledger, groups: u16, plan: Option<&'a Plan>) -> Self {
        let mut receipts = HashMap::<_, Vec<_>>::new();
        for (index, consumer) in ledger.consumers.iter().enumerate() {
            for receipt in &consumer.trail.receipts {
                if let Some(message) = receipt.message {
                    receipts.entry(message).or_default().push((index, receipt));
                }
            }
        }
        Self { ledger, groups, plan, receipts }
    }

    /// Collects the messages that are missing, altered, reordered or repeated.
    fn evidence(&self, trial: &Trial) -> Evidence {
        let mut missing = Vec::new();
        let mut repeated = Vec::new();
        let receipts = Receipts::in_ledger(self.ledger);
        for group in 0..self.groups {
            for (&producer, sent) in &self.ledger.producers {
                let mut seen = SeqSet::default();
                let mut again = SeqSet::default();
                for from in receipts.each(group, producer) {
                    again.absorb(&from.repeated);
                    // A message that two consumers of the group have received is repeated too.
                    again.absorb(&seen.iter_in(&from.seen).collect());
                    seen.absorb(&from.seen);
                }
                missing.push(Found {
                    group,
                    producer,
                    sequences: sent.acknowledged().iter_without(&seen).collect(),
                });
                repeated.push(Found { group, producer, sequences: again });
            }
        }
        let mut evidence = Evidence::default();
        if let Some(fate) = self.fate_of_missing(trial, total(&missing)) {
            self.add(fate, &missing, &mut evidence);
        }
        self.add_altered(&mut evidence);
        if trial.delivery.promise.ordered_per_key {
            self.add(Fate::Reordered, &self.reordered(), &mut evidence);
        }
        self.add(Fate::Repeated, &repeated, &mut evidence);
        evidence
    }

    /// Finds the messages that break a promise of order: those that were acknowledged, were not redeliveries, and
    /// arrived after a later one of their key.
    fn reordered(&self) -> Vec<Found> {
        let mut found = Vec::new();
        for consumer in &self.ledger.consumers {
            for (&producer, overtaken) in &consumer.overtaken {
                let Some(sent) = self.ledger.producers.get(&producer) else { continue };
                let sequences = overtaken.iter_in(sent.acknowledged()).collect();
                found.push(Found { group: consumer.group(), producer, sequences });
            }
        }
        found
    }

    /// Decides what to call the missing messages, of which there are `missing`: `Lost` if the verdict proves the loss,
    /// `Held` if the server still had all of them at the deadline, and otherwise `Missing`. Returns `None` if the trial
    /// was interrupted, since they may only have been on their way.
    fn fate_of_missing(&self, trial: &Trial, missing: u64) -> Option<Fate> {
        // `not_received` counts the missing messages that the verdict does not call lost.
        if trial.not_received == 0 {
            return Some(Fate::Lost);
        }
        if self.ledger.stopped {
            return None;
        }
        // For a user's program, the last depth of the queue tells how many of the open jobs it holds.
        let held = match trial.program {
            Some(program) => program.held(trial.not_received),
            None => trial.not_received,
        };
        let does_queue_hold_them = held == missing && matches!(trial.doubt, Some(Doubt::Unsettled(_)));
        Some(if does_queue_hold_them { Fate::Held } else { Fate::Missing })
    }

    /// Adds the `found` messages of one fate to `evidence`: at most `LISTED_MAX` of them one by one, and all as
    /// stretches.
    fn add(&self, fate: Fate, found: &[Found], evidence: &mut Evidence) {
        let step = usize::try_from(total(found).div_ceil(LISTED_MAX).max(1)).unwrap_or(usize::MAX);
        let all = found.iter().flat_map(|part| part.sequences.iter().map(move |sequence| (part, sequence)));
        for (part, sequence) in all.step_by(step) {
            evidence.messages.push(self.message(fate, part.group, Some((part.producer, sequence))));
        }
        let stretches = found.iter().flat_map(|part| self.stretches(fate, part)).collect();
        evidence.stretches.extend(joined(stretches));
    }

    /// Cuts the `found` messages of one producer into stretches. The producer knows the time of a message only to
    /// within a span, and the messages that share a span form one stretch.
    fn stretches(&self, fate: Fate, found: &Found) -> Vec<Stretch> {
        let trail = &self.ledger.producers[&found.producer].trail;
        let times = if fate.is_acknowledged() { &trail.acknowledgements } else { &trail.sends.times };
        let mut stretches = Vec::new();
        let mut sequences = found.sequences.iter().peekable();
        while let Some(first) = sequences.next() {
            let next_change = times.next_change(first);
            let mut count = 1;
            while sequences.next_if(|next| *next < next_change).is_some() {
                count += 1;
            }
            let time_s = window_s(times, first, trail.offset_s);
            stretches.push(Stretch { fate, count, time_s });
        }
        stretches
    }

    /// Adds the messages with a wrong checksum to `evidence`. Such a message can be identified only by its damaged
    /// envelope, which is believed if it names a message that was really sent.
    fn add_altered(&self, evidence: &mut Evidence) {
        let fate = Fate::Altered;
        let mut stretches = Vec::new();
        for consumer in &self.ledger.consumers {
            for receipt in &consumer.trail.receipts {
                if receipt.what != Unusual::Altered || stretches.len() as u64 >= LISTED_MAX {
                    continue;
                }
                let identity =
                    receipt.message.filter(|&(producer, sequence)| self.was_sent(producer, sequence));
                let mut message = self.message(fate, consumer.group(), identity);
                // `message` finds the deliveries only of an identified message.
                if identity.is_none() {
                    message.deliveries.push(delivery(consumer, receipt));
                }
                stretches.push(Stretch { fate, count: 1, time_s: message.sent_s });
                evidence.messages.push(message);
            }
        }
        // The messages beyond the bounds of the trails and of the list are only counted.
        let all: u64 = self.ledger.consumers.iter().map(ConsumerLedger::corrupted).sum();
        let unlisted = all.saturating_sub(stretches.len() as u64);
        if unlisted > 0 {
            stretches.push(Stretch { fate, count: unlisted, time_s: None });
        }
        evidence.stretches.extend(joined(stretches));
    }

    fn was_sent(&self, producer: u16, sequence: u64) -> bool {
        self.ledger.producers.get(&producer).is_some_and(|ledger| sequence < ledger.attempted())
    }

    /// Gathers all that is known of one message. `identity` is its producer and sequence; `None` if its envelope was
    /// too damaged to tell, which leaves only the fate and the group.
    fn message(&self, fate: Fate, group: u16, identity: Option<(u16, u64)>) -> MessageEvidence {
        let unknown = MessageEvidence {
            fate,
            id: None,
            producer: None,
            sequence: None,
            key: None,
            group: if self.groups > 1 { Some(group + 1) } else { None },
            witness: false,
            sent_s: None,
            acknowledged_s: None,
            deliveries: Vec::new(),
        };
        let Some((producer, sequence)) = identity else { return unknown };
        let sent = &self.ledger.producers[&producer];
        let ProducerTrail { trial_id, sends, acknowledgements, offset_s } = &sent.trail;
        let was_acknowledged = sent.acknowledged().contains(sequence);
        MessageEvidence {
            id: trial_id
                .map(|trial| String::from_utf8_lossy(&message_id(trial, producer, sequence)).into_owned()),
            producer: Some(producer),
            sequence: Some(sequence),
            key: self.plan.and_then(|plan| sends.key(sequence, plan)),
            sent_s: window_s(&sends.times, sequence, *offset_s),
            acknowledged_s: if was_acknowledged {
                window_s(acknowledgements, sequence, *offset_s)
            } else {
                None
            },
            deliveries: self.deliveries(producer, sequence),
            ..unknown
        }
    }

    /// Lists the deliveries of one message to all groups, at most `DELIVERIES_MAX`. Those whose time is not known come
    /// first, and the others follow in order of time.
    fn deliveries(&self, producer: u16, sequence: u64) -> Vec<DeliveryEvidence> {
        let consumers = &self.ledger.consumers;
        let unusual = self.receipts.get(&(producer, sequence)).map(Vec::as_slice).unwrap_or_default();
        let mut all: Vec<_> =
            unusual.iter().map(|(index, receipt)| delivery(&consumers[*index], receipt)).collect();
        // A consumer's first receipt is in `unusual` only if it was a redelivery. Otherwise it is added here, without a
        // time.
        for (index, consumer) in consumers.iter().enumerate() {
            let is_listed = unusual
                .iter()
                .any(|(other, receipt)| *other == index && receipt.what == Unusual::Redelivered);
            if consumer.has_received(producer, sequence) && !is_listed {
                let to = if consumer.trail.stands_for_group {
                    format!("group {}", consumer.group() + 1)
                } else {
                    consumer.trail.name.clone()
                };
                all.push(DeliveryEvidence {
                    to,
                    outcome: "received".to_owned(),
                    ..DeliveryEvidence::default()
                });
            }
        }
        all.sort_by(|a, b| a.at_s.unwrap_or(f64::MIN).total_cmp(&b.at_s.unwrap_or(f64::MIN)));
        all.truncate(DELIVERIES_MAX);
        all
    }
}

/// Converts an unusual receipt of `consumer` into the form that the record stores.
fn delivery(consumer: &ConsumerLedger, receipt: &Receipt) -> DeliveryEvidence {
    let (partition, offset) = receipt.position.unzip();
    DeliveryEvidence {
        to: consumer.trail.name.clone(),
        outcome: receipt.what.words().to_owned(),
        at_s: Some(seconds(receipt.at, consumer.trail.offset_s)),
        ended_s: None,
        partition,
        offset,
    }
}

/// Counts the messages in all of `found`.
fn total(found: &[Found]) -> u64 {
    found.iter().map(|part| part.sequences.len()).sum()
}

/// Returns the earliest and the latest time at which the message may have been noted in `times`, in seconds since the
/// load began; `None` if `times` does not cover it.
fn window_s(times: &Times, sequence: u64, offset_s: f64) -> Option<[f64; 2]> {
    let [from, to] = times.window(sequence)?;
    Some([seconds(from, offset_s), seconds(to, offset_s)])
}

/// Converts a time of this process to seconds since the load began, rounded to the microsecond.
fn seconds(at: Nanos, offset_s: f64) -> f64 {
    ((clock::seconds(at) + offset_s) * 1e6).round() / 1e6
}

/// Sorts the stretches of one fate by time, and joins neighbours until at most [`STRETCHES_MAX`] are left.
fn joined(mut stretches: Vec<Stretch>) -> Vec<Stretch> {
    stretches.sort_by(|one, other| start_s(one).total_cmp(&start_s(other)));
    let mut gap_s = GAP_S;
    loop {
        stretches.dedup_by(|next, stretch| join_if_close(stretch, next, gap_s));
        if stretches.len() <= STRETCHES_MAX {
            return stretches;
        }
        gap_s *= 2.0;
    }
}

/// Returns the start of a stretch, for sorting. A stretch without a time sorts last.
fn start_s(stretch: &Stretch) -> f64 {
    stretch.time_s.map_or(f64::MAX, |[from, _]| from)
}

/// Adds `next` to `stretch` if it begins at most `gap_s` after `stretch` ends, or if neither has a time. Returns
/// whether they were joined.
fn join_if_close(stretch: &mut Stretch, next: &Stretch, gap_s: f64) -> bool {
    match (&mut stretch.time_s, next.time_s) {
        (Some([_, end]), Some([from, to])) if from - *end <= gap_s => *end = end.max(to),
        (None, None) => {}
        _ => return false,
    }
    stretch.count += next.count;
    true
}
