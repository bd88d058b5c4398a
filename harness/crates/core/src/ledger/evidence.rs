//! Finds the single messages behind a ledger's counts, and all that is known of each.

use std::collections::HashMap;

use queuebench_model::{DeliveryEvidence, Doubt, Evidence, Fate, MessageEvidence, Stretch, Trial};

use super::trail::{ConsumerTrail, ProducerTrail, Receipt};
use super::{ConsumerLedger, Ledger, Receipts, SeqSet, Unusual};
use crate::clock::{self, Nanos};
use crate::envelope::message_id;
use crate::plan::Plan;

/// The messages of one fate that are listed. Of more, evenly spaced ones are.
const LISTED_MAX: u64 = 1_000;
const DELIVERIES_MAX: usize = 16;
const KEY_BYTES_MAX: usize = 256;
/// The stretches of one fate. Those that are closest are joined to keep this bound.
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
    /// Makes the times of this ledger's messages later by `seconds`.
    pub fn shift(&mut self, seconds: f64) {
        self.producers.values_mut().for_each(|producer| producer.trail.offset_s += seconds);
        self.consumers.iter_mut().for_each(|consumer| consumer.trail.offset_s += seconds);
    }

    /// Takes the evidence of a judged trial, of all its shards together. `plan` gives the plan of the whole trial for the
    /// keys, and is called only if there is evidence.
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
        self.producers.values_mut().for_each(|producer| producer.trail = ProducerTrail::default());
        self.consumers.iter_mut().for_each(|consumer| consumer.trail = ConsumerTrail::default());
        evidence
    }
}

struct Inquiry<'a> {
    ledger: &'a Ledger,
    groups: u16,
    plan: Option<&'a Plan>,
    /// By producer and sequence. Each has the index of its consumer.
    receipts: HashMap<(u16, u64), Vec<(usize, &'a Receipt)>>,
}

impl<'a> Inquiry<'a> {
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

    fn evidence(&self, trial: &Trial) -> Evidence {
        let (mut missing, mut repeated) = (Vec::new(), Vec::new());
        let receipts = Receipts::of(self.ledger);
        for group in 0..self.groups {
            for (&producer, sent) in &self.ledger.producers {
                let (mut seen, mut again) = (SeqSet::default(), SeqSet::default());
                for from in receipts.each(group, producer) {
                    again.absorb(&from.repeated);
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

    /// The messages that break a promise of order.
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

    /// `None` if they were only on their way when the trial was interrupted.
    fn fate_of_missing(&self, trial: &Trial, missing: u64) -> Option<Fate> {
        match trial.not_received {
            0 => Some(Fate::Lost),
            _ if self.ledger.stopped => None,
            open => {
                let held = trial.program.map_or(open, |program| program.held(open));
                let are_held = held == missing && matches!(trial.doubt.clone(), Some(Doubt::Unsettled(_)));
                Some(if are_held { Fate::Held } else { Fate::Missing })
            }
        }
    }

    fn add(&self, fate: Fate, found: &[Found], evidence: &mut Evidence) {
        let step = usize::try_from(total(found).div_ceil(LISTED_MAX).max(1)).unwrap_or(usize::MAX);
        let all = found.iter().flat_map(|it| it.sequences.iter().map(move |sequence| (it, sequence)));
        evidence.messages.extend(
            all.step_by(step)
                .map(|(it, sequence)| self.message(fate, it.group, Some((it.producer, sequence)))),
        );
        let mut stretches = Vec::new();
        for Found { producer, sequences, .. } in found {
            let trail = &self.ledger.producers[producer].trail;
            let times = if fate.is_acknowledged() { &trail.acknowledgements } else { &trail.sends.times };
            let mut sequences = sequences.iter().peekable();
            while let Some(first) = sequences.next() {
                let change = times.next_change(first);
                let alike = std::iter::from_fn(|| sequences.next_if(|next| *next < change)).count();
                let time_s = times.window(first).map(|window| window.map(|at| seconds(at, trail.offset_s)));
                stretches.push(Stretch { fate, count: 1 + alike as u64, time_s });
            }
        }
        evidence.stretches.extend(joined(stretches));
    }

    /// An altered message is known only by what its damaged envelope says.
    fn add_altered(&self, evidence: &mut Evidence) {
        let fate = Fate::Altered;
        let receipts = self.ledger.consumers.iter().flat_map(|consumer| {
            consumer
                .trail
                .receipts
                .iter()
                .filter(|it| it.what == Unusual::Altered)
                .map(move |it| (consumer, it))
        });
        let was_sent = |(producer, sequence): &(u16, u64)| {
            self.ledger.producers.get(producer).is_some_and(|it| *sequence < it.attempted())
        };
        let mut stretches = Vec::new();
        for (_, (consumer, receipt)) in (0..LISTED_MAX).zip(receipts) {
            let mut message = self.message(fate, consumer.group(), receipt.message.filter(was_sent));
            message.deliveries.extend(message.sequence.is_none().then(|| delivery(consumer, receipt)));
            stretches.push(Stretch { fate, count: 1, time_s: message.sent_s });
            evidence.messages.push(message);
        }
        let all: u64 = self.ledger.consumers.iter().map(ConsumerLedger::corrupted).sum();
        if let count @ 1.. = all.saturating_sub(stretches.len() as u64) {
            stretches.push(Stretch { fate, count, time_s: None });
        }
        evidence.stretches.extend(joined(stretches));
    }

    fn message(&self, fate: Fate, group: u16, identity: Option<(u16, u64)>) -> MessageEvidence {
        let unknown = MessageEvidence {
            fate,
            id: None,
            producer: None,
            sequence: None,
            key: None,
            group: (self.groups > 1).then_some(group + 1),
            witness: false,
            sent_s: None,
            acknowledged_s: None,
            deliveries: Vec::new(),
        };
        let Some((producer, sequence)) = identity else { return unknown };
        let sent = &self.ledger.producers[&producer];
        let ProducerTrail { trial_id, sends, acknowledgements, offset_s } = &sent.trail;
        let in_seconds = |window: [Nanos; 2]| window.map(|at| seconds(at, *offset_s));
        let text =
            |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(KEY_BYTES_MAX)]).into_owned();
        MessageEvidence {
            id: trial_id.map(|trial| text(&message_id(trial, producer, sequence))),
            producer: Some(producer),
            sequence: Some(sequence),
            key: self.plan.and_then(|plan| sends.key(sequence, plan)).map(text),
            sent_s: sends.times.window(sequence).map(in_seconds),
            acknowledged_s: acknowledgements
                .window(sequence)
                .filter(|_| sent.acknowledged().contains(sequence))
                .map(in_seconds),
            deliveries: self.deliveries(producer, sequence),
            ..unknown
        }
    }

    /// The deliveries to all groups: first those without a time, then the others in order.
    fn deliveries(&self, producer: u16, sequence: u64) -> Vec<DeliveryEvidence> {
        let (consumers, noted) = (&self.ledger.consumers, self.receipts.get(&(producer, sequence)));
        let noted = || noted.into_iter().flatten();
        let mut all: Vec<_> = noted().map(|(index, receipt)| delivery(&consumers[*index], receipt)).collect();
        for (index, consumer) in consumers.iter().enumerate() {
            let is_noted =
                noted().any(|(other, receipt)| *other == index && receipt.what == Unusual::Redelivered);
            if consumer.has_received(producer, sequence) && !is_noted {
                let to = match consumer.trail.stands_for_group {
                    true => format!("group {}", consumer.group() + 1),
                    false => consumer.trail.name.clone(),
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

fn total(found: &[Found]) -> u64 {
    found.iter().map(|it| it.sequences.len()).sum()
}

/// A time of the evidence, to the microsecond.
fn seconds(at: Nanos, offset_s: f64) -> f64 {
    ((clock::seconds(at) + offset_s) * 1e6).round() / 1e6
}

fn joined(mut stretches: Vec<Stretch>) -> Vec<Stretch> {
    let start = |stretch: &Stretch| stretch.time_s.map_or(f64::MAX, |[from, _]| from);
    stretches.sort_by(|a, b| start(a).total_cmp(&start(b)));
    let mut gap_s = GAP_S;
    loop {
        stretches.dedup_by(|next, stretch| {
            match (&mut stretch.time_s, next.time_s) {
                (Some([_, end]), Some([from, to])) if from - *end <= gap_s => *end = end.max(to),
                (None, None) => {}
                _ => return false,
            }
            stretch.count += next.count;
            true
        });
        if stretches.len() <= STRETCHES_MAX {
            return stretches;
        }
        gap_s *= 2.0;
    }
}
