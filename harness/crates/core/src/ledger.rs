//! Records which messages were acknowledged and which arrived, and finds the lost, duplicated and reordered ones.
//!
//! A message is identified by its producer and its sequence, which is its number among that producer's messages.
//!
//! Each producer records the outcome of its sequences ([`ProducerLedger`]), and each consumer what it received
//! ([`ConsumerLedger`]). Nothing is shared while the load runs; [`Ledger::judge`] joins them afterwards. A sequence
//! costs one bit per set (`SeqSet`), so 100 million messages stay below 40 MB.
//!
//! A *receipt* is one delivery to a consumer. A *promise* is a backend's delivery guarantee. A message is *resurrected*
//! if it arrives although the queue refused it, and *stray* if this trial did not send it.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};

use queuebench_model::{Delivery, DeliveryVerdict, NEVER_RECEIVED, Promise, Violation, ViolationKind};
use queuebench_queue::{self as queue, ErrorDetails as _};
use serde::{Deserialize, Serialize};

mod consumer;
mod evidence;
mod facts;
mod key_order;
mod latencies;
mod log_view;
mod parts;
mod producer;
mod receipts;
mod seq_set;
mod sizes;
mod times;
mod trail;

pub use consumer::ConsumerLedger;
pub(crate) use latencies::Slicer;
use log_view::LogView;
pub use producer::ProducerLedger;
use receipts::Receipts;
pub(crate) use seq_set::SeqSet;
pub(crate) use sizes::PlannedSizes;
pub(crate) use trail::{Sends, Unusual};

/// The producers' and consumers' ledgers of a trial, or of one shard of it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// By producer number, unique in the trial.
    pub producers: BTreeMap<u16, ProducerLedger>,
    /// In any order; each names its group.
    pub consumers: Vec<ConsumerLedger>,
    /// The drain deadline passed with messages outstanding.
    pub drain_deadline_passed: bool,
    /// The trial was stopped early, so consumers had little time for the messages in transit.
    #[serde(default)]
    pub stopped: bool,
}

impl Ledger {
    /// Moves the producers and consumers of `other` into this ledger, without joining any receipts. Fails if both
    /// ledgers have a producer with the same number.
    fn merge(&mut self, other: Self) -> Result<(), String> {
        for (id, producer) in other.producers {
            if self.producers.insert(id, producer).is_some() {
                return Err(format!("producer {id} is in two shards"));
            }
        }
        self.consumers.extend(other.consumers);
        self.drain_deadline_passed |= other.drain_deadline_passed;
        self.stopped |= other.stopped;
        Ok(())
    }

    /// Adds the ledger of another shard of the same trial. The first consumer of each topic and group takes over the
    /// receipts of the group's other consumers, so memory does not grow with the number of consumers.
    ///
    /// # Errors
    /// Fails if both ledgers have a producer with the same number.
    pub fn absorb(&mut self, mut other: Self) -> Result<(), String> {
        // By topic and group: where its first consumer stands in `self.consumers`.
        let mut firsts = HashMap::new();
        for (index, consumer) in self.consumers.iter().enumerate() {
            firsts.entry((consumer.topic(), consumer.group())).or_insert(index);
        }
        for mut consumer in std::mem::take(&mut other.consumers) {
            match firsts.entry((consumer.topic(), consumer.group())) {
                Entry::Occupied(first) => self.consumers[*first.get()].take_receipts(&mut consumer),
                Entry::Vacant(place) => {
                    place.insert(self.consumers.len());
                }
            }
            self.consumers.push(consumer);
        }
        self.merge(other)
    }

    /// Counts the received messages that another process sent by the same plan. Any such message shows that a shard was
    /// started twice.
    pub fn strays_of_same_plan(&self) -> u64 {
        self.consumers.iter().map(|consumer| consumer.of_same_plan).sum()
    }

    /// Returns the backend's promise as it applies to a load with or without keys. A backend may distribute messages
    /// without a key as it likes, so it promises no order for them.
    pub fn promise_to(has_keys: bool, promise: queue::Promise) -> queue::Promise {
        queue::Promise { ordered_per_key: promise.ordered_per_key && has_keys, ..promise }
    }

    /// Counts the messages by outcome and checks the counts against `promise`. Each of the `groups` consumer groups
    /// must receive all acknowledged messages. Order is checked only if it is promised for this number of consumers.
    /// Messages that were missing at the drain deadline are in `lost`, but are no violation: they may only be late.
    pub fn judge(&self, promise: queue::Promise, groups: u16) -> Delivery {
        let mut delivery = self.count(promise, groups);
        let saw_end = !self.drain_deadline_passed;
        for violation in self.violations(&delivery, promise, groups, saw_end) {
            delivery.violations.push(violation.sentence);
            delivery.verdict = DeliveryVerdict::Violated;
        }
        delivery
    }

    /// Counts the messages by outcome, summing the receipts of all `groups`. The verdict is left at `Kept`: the caller
    /// checks the counts for violations.
    fn count(&self, promise: queue::Promise, groups: u16) -> Delivery {
        // Some backends keep the order of a key only while a group has a single consumer.
        let ordered_per_key = promise.ordered_per_key
            && (self.has_one_consumer_in_each_group() || promise.ordered_among_consumers);
        let mut lost = 0;
        let mut received = 0;
        let mut duplicated = 0;
        let mut resurrected = 0;
        let receipts = Receipts::in_ledger(self);
        for group in 0..groups {
            for (&id, producer) in &self.producers {
                let of_group = receipts.joined([group], id);
                duplicated += of_group.duplicates;
                received += of_group.seen.len();
                lost += producer.acknowledged().len_without(&of_group.seen);
                resurrected += producer.rejected().len_in(&of_group.seen);
            }
        }
        Delivery {
            attempted: self.producers.values().map(ProducerLedger::attempted).sum(),
            acknowledged: self.producers.values().map(|producer| producer.acknowledged().len()).sum(),
            rejected: self.producers.values().map(|producer| producer.rejected().len()).sum(),
            unknown: self.producers.values().map(ProducerLedger::unknown).sum(),
            received,
            lost,
            duplicated,
            reordered: self.consumers.iter().map(ConsumerLedger::reordered).sum(),
            reordered_redelivered: self.consumers.iter().map(ConsumerLedger::reordered_redelivered).sum(),
            corrupted: self.consumers.iter().map(ConsumerLedger::corrupted).sum(),
            stray: self.consumers.iter().map(ConsumerLedger::stray).sum(),
            resurrected,
            drain_deadline_passed: self.drain_deadline_passed,
            promise: Promise { delivery: recorded_name(promise.delivery).to_owned(), ordered_per_key },
            verdict: DeliveryVerdict::Kept,
            violations: Vec::new(),
        }
    }

    /// Whether no two consumers share the messages of a topic.
    fn has_one_consumer_in_each_group(&self) -> bool {
        let mut groups = HashSet::new();
        for consumer in &self.consumers {
            if !groups.insert((consumer.topic(), consumer.group())) {
                return false;
            }
        }
        true
    }

    /// Lists the ways in which the counts in `delivery` break `promise`. `saw_end` says whether the consumers read the
    /// queue to its end. If they did not, missing messages may only be late, and are no violation.
    fn violations(
        &self,
        delivery: &Delivery,
        promise: queue::Promise,
        groups: u16,
        saw_end: bool,
    ) -> Vec<Violation> {
        let mut broken = Vec::new();
        let owes_every_message = saw_end && promise.delivery != queue::DeliveryPromise::AtMostOnce;
        if owes_every_message {
            add_violation(&mut broken, ViolationKind::Lost, delivery.lost, NEVER_RECEIVED);
        }
        if promise.delivery != queue::DeliveryPromise::AtLeastOnce {
            add_violation(&mut broken, ViolationKind::Duplicated, delivery.duplicated, DUPLICATED);
        }
        if delivery.promise.ordered_per_key {
            // No queue promises order for a message that it redelivered or never acknowledged.
            let excused = delivery.reordered_redelivered + self.reordered_without_acknowledgement();
            add_violation(
                &mut broken,
                ViolationKind::Reordered,
                delivery.reordered.saturating_sub(excused),
                REORDERED,
            );
        }
        add_violation(&mut broken, ViolationKind::Altered, delivery.corrupted, ALTERED);
        add_violation(&mut broken, ViolationKind::Resurrected, delivery.resurrected, RESURRECTED);
        if owes_every_message && delivery.lost > 0 {
            // `lost` counts a message once for each group that misses it. Without the messages that all groups miss,
            // this leaves those that one group missed and another received.
            let skipped = delivery.lost - self.never_received(groups) * u64::from(groups);
            add_violation(&mut broken, ViolationKind::Lost, skipped, SKIPPED);
        }
        add_violation(&mut broken, ViolationKind::Diverged, self.diverged(), DIVERGED);
        broken
    }

    /// Counts the reordered messages whose publish was never acknowledged. They break no promise: the client had given
    /// them up, for example with a connection that it replaced, and a server keeps order only within one connection.
    fn reordered_without_acknowledgement(&self) -> u64 {
        let mut in_doubt = 0;
        for (id, overtaken) in self.consumers.iter().flat_map(|consumer| &consumer.overtaken) {
            if let Some(producer) = self.producers.get(id) {
                in_doubt += overtaken.len_without(producer.acknowledged());
            }
        }
        in_doubt
    }

    /// Counts the rejected messages by reason. A reason is in the server's own words if `errors` has them.
    pub(crate) fn rejections(&self, errors: &queue::ClientErrors) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for &(reason, count) in self.producers.values().flat_map(ProducerLedger::reasons) {
            let text = match (errors.rejection(reason), reason) {
                (Some(words), _) => words.to_owned(),
                // A client also gives up on a message while its server is away.
                (None, queue::RejectReason::NotSent) => "the client could not send the message".to_owned(),
                (None, _) => reason.to_string(),
            };
            *all.entry(text).or_default() += count;
        }
        all
    }

    /// Counts the acknowledged messages that no group received.
    fn never_received(&self, groups: u16) -> u64 {
        let receipts = Receipts::in_ledger(self);
        let mut missing = 0;
        for (&id, producer) in &self.producers {
            let received = receipts.joined(0..groups, id).seen;
            missing += producer.acknowledged().len_without(&received);
        }
        missing
    }

    /// Counts the positions (partition and offset) at which two reads of the same topic found different messages.
    fn diverged(&self) -> u64 {
        let mut readers = Vec::from_iter(&self.consumers);
        readers.sort_by_key(|reader| reader.topic());
        let topics = readers.chunk_by(|a, b| a.topic() == b.topic());
        topics.map(|readers| LogView::diverged(readers.iter().map(|reader| &reader.log))).sum()
    }

    /// Counts how often a consumer went back to an earlier offset without a redelivery flag. At-least-once delivery
    /// allows such a jump.
    pub(crate) fn jumps_back(&self) -> u64 {
        self.consumers.iter().map(|consumer| consumer.log.jumps_back()).sum()
    }
}

/// Adds a violation with a sentence like "3 messages arrived altered", unless `count` is 0.
fn add_violation(violations: &mut Vec<Violation>, kind: ViolationKind, count: u64, what: &str) {
    if count > 0 {
        violations.push(Violation { kind, sentence: format!("{count} {what}") });
    }
}

/// Returns the name under which a delivery promise is stored in the record.
fn recorded_name(promise: queue::DeliveryPromise) -> &'static str {
    match promise {
        queue::DeliveryPromise::AtMostOnce => "at-most-once",
        queue::DeliveryPromise::AtLeastOnce => "at-least-once",
        queue::DeliveryPromise::ExactlyOnce => "exactly-once",
    }
}

const DUPLICATED: &str = "messages arrived more than once";
const ALTERED: &str = "messages arrived altered";
const SKIPPED: &str = "of them were missed by one group, although another group received them";
const REORDERED: &str = "messages arrived after a later one of their key";
const RESURRECTED: &str = "messages arrived although they had been refused";
const DIVERGED: &str = "positions of the log held different messages for different reads";

#[cfg(test)]
mod tests {
    use queuebench_model::{Fact, Trial};

    use super::*;

    const PROMISE: queue::Promise = queue::Promise {
        delivery: queue::DeliveryPromise::AtLeastOnce,
        ordered_per_key: true,
        ordered_among_consumers: true,
        durability: queue::Durability::Volatile,
    };

    fn ledger(acknowledged: &[u64], received: &[&[u64]]) -> Ledger {
        let mut producer = ProducerLedger::default();
        for _ in 0..10 {
            producer.attempt();
        }
        for &sequence in acknowledged {
            producer.acknowledge(sequence);
        }
        let consumers = received
            .iter()
            .map(|sequences| {
                let mut consumer = ConsumerLedger::new(0, 1, 1);
                for &sequence in *sequences {
                    consumer.receive(0, 0, sequence, || false);
                }
                consumer
            })
            .collect();
        Ledger { producers: BTreeMap::from([(0, producer)]), consumers, ..Ledger::default() }
    }

    #[test]
    fn a_server_that_may_lose_data_may_repeat_a_message_late_but_not_reorder_one() {
        let verdict = |received: &[&[u64]]| {
            let mut trial = Trial::new(Ledger::default().judge(PROMISE, 1));
            ledger(&[0, 1], received).add_to(&mut trial, PROMISE, 1);
            assert_eq!(trial.delivery.verdict, DeliveryVerdict::Violated);
            trial.add_fact(Fact::FaultBeyondPromise);
            trial.delivery.verdict
        };
        assert_eq!(verdict(&[&[0], &[1, 0]]), DeliveryVerdict::Kept);
        assert_eq!(verdict(&[&[1, 0]]), DeliveryVerdict::Violated);
    }

    #[test]
    fn all_received_keeps_the_promise() {
        let delivery = ledger(&[0, 1, 2], &[&[0, 2], &[1]]).judge(PROMISE, 1);
        assert_eq!((delivery.lost, delivery.duplicated, delivery.reordered), (0, 0, 0));
        assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
    }

    #[test]
    fn an_acknowledged_message_that_never_came_is_lost() {
        let delivery = ledger(&[0, 1, 2], &[&[0, 2]]).judge(PROMISE, 1);
        assert_eq!(delivery.lost, 1);
        assert_eq!(delivery.violations, ["1 acknowledged messages were never received"]);
    }

    #[test]
    fn messages_in_flight_at_a_stop_are_no_violation() {
        let mut stopped = ledger(&[0, 1, 2], &[&[0, 2]]);
        stopped.stopped = true;
        assert_eq!(stopped.judge(PROMISE, 1).verdict, DeliveryVerdict::Violated, "the queue was empty");
        stopped.drain_deadline_passed = true;
        let delivery = stopped.judge(PROMISE, 1);
        assert_eq!((delivery.lost, delivery.verdict), (1, DeliveryVerdict::Kept));
        stopped.stopped = false;
        assert_eq!(stopped.judge(PROMISE, 1).verdict, DeliveryVerdict::Kept, "they may only be late");
    }

    #[test]
    fn a_message_without_an_answer_does_not_stand_in_for_a_lost_one() {
        assert_eq!(ledger(&[0, 1], &[&[0, 2]]).judge(PROMISE, 1).lost, 1);
    }

    #[test]
    fn a_message_without_an_answer_is_not_lost() {
        let delivery = ledger(&[0], &[&[0]]).judge(PROMISE, 1);
        assert_eq!((delivery.attempted, delivery.acknowledged, delivery.lost), (10, 1, 0));
    }

    #[test]
    fn duplicates_count_within_and_across_consumers() {
        let delivery = ledger(&[0, 1], &[&[0, 1, 1], &[0]]).judge(PROMISE, 1);
        assert_eq!((delivery.received, delivery.duplicated), (2, 2));
        // At least once allows it; exactly once does not.
        assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
        let strict = queue::Promise { delivery: queue::DeliveryPromise::ExactlyOnce, ..PROMISE };
        assert_eq!(ledger(&[0], &[&[0, 0]]).judge(strict, 1).verdict, DeliveryVerdict::Violated);
    }

    #[test]
    fn at_most_once_may_lose() {
        let loose = queue::Promise { delivery: queue::DeliveryPromise::AtMostOnce, ..PROMISE };
        let delivery = ledger(&[0, 1], &[&[0]]).judge(loose, 1);
        assert_eq!((delivery.lost, delivery.verdict), (1, DeliveryVerdict::Kept));
    }

    #[test]
    fn order_counts_only_where_it_is_promised() {
        let delivery = ledger(&[0, 1], &[&[1, 0]]).judge(PROMISE, 1);
        assert_eq!((delivery.reordered, delivery.verdict), (1, DeliveryVerdict::Violated));
        let unordered = queue::Promise { ordered_per_key: false, ..PROMISE };
        assert_eq!(ledger(&[0, 1], &[&[1, 0]]).judge(unordered, 1).verdict, DeliveryVerdict::Kept);
    }

    #[test]
    fn redeliveries_may_be_out_of_order_and_are_counted() {
        let mut ledger = ledger(&[0, 1, 2], &[&[2]]);
        assert!(ledger.consumers[0].receive(0, 0, 0, || true));
        let delivery = ledger.judge(PROMISE, 1);
        assert_eq!((delivery.reordered, delivery.reordered_redelivered), (1, 1));
        assert_eq!(delivery.violations, ["1 acknowledged messages were never received"]);
        assert!(ledger.consumers[0].receive(0, 0, 1, || false));
        let violations = ledger.judge(PROMISE, 1).violations;
        assert_eq!(violations, ["1 messages arrived after a later one of their key"]);
    }

    #[test]
    fn no_order_is_promised_to_messages_without_keys() {
        assert_eq!(Ledger::promise_to(true, PROMISE), PROMISE);
        let judged = ledger(&[0, 1], &[&[1, 0]]).judge(Ledger::promise_to(false, PROMISE), 1);
        assert_eq!((judged.reordered, judged.verdict), (1, DeliveryVerdict::Kept));
    }

    #[test]
    fn the_records_of_a_trace_that_lack_a_key_have_no_order() {
        let mut consumer = ConsumerLedger::new(0, 1, 2).with_keyless(Some(1));
        for (key, sequence) in [(1, 1), (1, 0), (0, 3), (0, 2)] {
            consumer.receive(0, key, sequence, || false);
        }
        assert_eq!(consumer.reordered(), 1);
    }

    #[test]
    fn an_order_promised_to_one_consumer_only_binds_with_one() {
        let promise = queue::Promise { ordered_among_consumers: false, ..PROMISE };
        assert_eq!(ledger(&[0, 1], &[&[1, 0]]).judge(promise, 1).verdict, DeliveryVerdict::Violated);
        assert_eq!(ledger(&[0, 1, 2], &[&[1, 0], &[2]]).judge(promise, 1).verdict, DeliveryVerdict::Kept);
    }

    #[test]
    fn every_group_must_receive_every_message() {
        let mut ledger = ledger(&[0, 1], &[&[0, 1]]);
        let mut second = ConsumerLedger::new(1, 1, 1);
        second.receive(0, 0, 0, || false);
        ledger.consumers.push(second);
        let delivery = ledger.judge(PROMISE, 2);
        assert_eq!((delivery.received, delivery.lost), (3, 1));
        assert_eq!(
            delivery.violations[1],
            "1 of them were missed by one group, although another group received them"
        );
    }

    #[test]
    fn one_consumer_per_topic_counts_as_single_and_a_misrouted_message_is_stray() {
        let mut ledger = ledger(&[0, 1], &[]);
        let mut first = ConsumerLedger::of_topic(0, 0, 2, 1, |producer| producer == 0);
        let mut second = ConsumerLedger::of_topic(1, 0, 2, 1, |producer| producer == 1);
        assert!(first.receive(0, 0, 1, || false) && first.receive(0, 0, 0, || false));
        assert!(!second.receive(0, 0, 1, || false), "producer 0 does not send to topic 1");
        ledger.consumers.extend([first, second]);
        let promise = queue::Promise { ordered_among_consumers: false, ..PROMISE };
        let delivery = ledger.judge(promise, 1);
        assert_eq!((delivery.lost, delivery.reordered, delivery.stray), (0, 1, 1));
        assert_eq!(delivery.verdict, DeliveryVerdict::Violated, "the promise to a lone consumer binds");
    }

    #[test]
    fn a_refused_message_that_arrives_is_a_violation() {
        let mut ledger = ledger(&[0], &[&[0, 1]]);
        ledger.producers.get_mut(&0).unwrap().reject(1);
        assert_eq!(
            ledger.judge(PROMISE, 1).violations,
            ["1 messages arrived although they had been refused"]
        );
    }

    #[test]
    fn shards_merge_to_the_same_verdict_and_refuse_a_common_producer() {
        let mut left = ledger(&[0, 1], &[]);
        let right = Ledger { producers: BTreeMap::new(), ..ledger(&[], &[&[0]]) };
        left.merge(right).unwrap();
        assert_eq!(left.judge(PROMISE, 1).lost, 1);
        assert!(left.merge(ledger(&[], &[])).unwrap_err().contains("producer 0"));
    }

    #[test]
    fn absorbing_keeps_the_verdict_and_one_set_of_receipts() {
        let apart = ledger(&[0, 1, 2, 3, 4], &[&[1, 0, 0], &[1, 2], &[4, 2, 2]]);
        let promise = queue::Promise { ordered_among_consumers: false, ..PROMISE };
        let (verdict, mut whole) = (apart.judge(promise, 1), Ledger::default());
        whole.absorb(apart).unwrap();
        assert_eq!(whole.judge(promise, 1), verdict);
        assert_eq!(whole.consumers.iter().filter_map(|it| it.seen_of(0)).count(), 1);
        assert_eq!(
            Vec::from_iter(whole.consumers[0].by_producer().flat_map(|(_, from)| from.repeated.iter())),
            [0, 1, 2]
        );
    }

    #[test]
    fn a_ledger_round_trips_through_its_file() {
        let before = ledger(&[0, 5, 9], &[&[0, 9, 9], &[5]]);
        let text = serde_json::to_string(&before).unwrap();
        let after: Ledger = serde_json::from_str(&text).unwrap();
        assert_eq!(before.judge(PROMISE, 1), after.judge(PROMISE, 1));
    }

    #[test]
    fn only_an_acknowledged_message_breaks_the_promise_of_order_and_is_in_the_evidence() {
        let cases: [(&[u64], &[Option<u64>]); 2] = [(&[2, 3], &[]), (&[1, 2, 3], &[Some(1)])];
        for (acknowledged, accused) in cases {
            let mut producer = ProducerLedger::default();
            producer.set_attempted(4);
            acknowledged.iter().for_each(|sequence| producer.acknowledge(*sequence));
            let mut consumer = ConsumerLedger::new(0, 1, 1);
            for sequence in [2, 0, 1, 3] {
                consumer.receive(0, 0, sequence, || false);
            }
            let mut ledger =
                Ledger { producers: [(0, producer)].into(), consumers: vec![consumer], ..Ledger::default() };
            let delivery = ledger.judge(PROMISE, 1);
            assert_eq!((delivery.reordered, delivery.violations.len()), (2, accused.len()));
            let trial = Trial::new(delivery);
            let evidence = ledger.take_evidence(&trial, 1, || None::<crate::plan::Plan>);
            assert_eq!(Vec::from_iter(evidence.messages.iter().map(|message| message.sequence)), accused);
        }
    }
}
