//! Records which messages one consumer received, and counts the duplicated, reordered, corrupted and stray ones.
//!
//! A message is identified by its producer and its sequence number. A stray message is one that this trial did not send
//! to this consumer's topic.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use queuebench_queue::Position;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::SeqSet;
use super::key_order::KeyOrder;
use super::latencies::{Latencies, Slicer};
use super::log_view::LogView;
use super::sizes::{PlannedSizes, SizeLatencies};
use super::trail::ConsumerTrail;
use crate::clock::Nanos;
use crate::envelope::Envelope;

/// Receipts of one consumer.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConsumerLedger {
    group: u16,
    #[serde(default)]
    topic: u16,
    /// Only those that it has heard from: thousands of consumers could not each have an entry for thousands of producers.
    #[serde(serialize_with = "as_list", deserialize_with = "from_list")]
    producers: BTreeMap<u16, FromProducer>,
    /// How many producers the trial has.
    #[serde(default)]
    planned: u16,
    /// Those that send to its topic, in rising order.
    #[serde(skip)]
    senders: Arc<[u16]>,
    #[serde(skip)]
    keys: u32,
    corrupted: u64,
    stray: u64,
    /// The stray messages that another process sent by the same plan.
    #[serde(default)]
    pub(super) of_same_plan: u64,
    reordered: u64,
    /// The reordered messages that were redeliveries.
    #[serde(default)]
    reordered_redelivered: u64,
    /// The sequences of the other reordered messages, by producer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) overtaken: BTreeMap<u16, SeqSet>,
    #[serde(default)]
    pub(super) log: LogView,
    #[serde(default)]
    pub(crate) trail: ConsumerTrail,
    /// The number that stands for "no key" in a trace. Such messages have no order.
    #[serde(skip)]
    keyless: Option<usize>,
    /// Its end-to-end latencies.
    #[serde(default, skip_serializing_if = "Latencies::is_empty")]
    pub(super) latencies: Latencies,
    /// The same by size.
    #[serde(default, skip_serializing_if = "SizeLatencies::is_empty")]
    pub(super) sizes: SizeLatencies,
}

static NOTHING: SeqSet = SeqSet::new();

/// Serializes the map of producers as a list. Each entry contains its producer's number, so the keys are not needed.
fn as_list<S: Serializer>(producers: &BTreeMap<u16, FromProducer>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(producers.values())
}

/// Reads the list that `as_list` wrote. In a `trial.json` of 0.1.8 or earlier, the entries have no producer number, and
/// an entry's index in the list is its number.
fn from_list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<u16, FromProducer>, D::Error> {
    let list = Vec::<FromProducer>::deserialize(deserializer)?;
    let mut producers = BTreeMap::new();
    for (place, mut from) in (0..=u16::MAX).zip(list) {
        let number = *from.producer.get_or_insert(place);
        producers.insert(number, from);
    }
    Ok(producers)
}

/// What one consumer received from one producer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct FromProducer {
    #[serde(default)]
    producer: Option<u16>,
    pub(super) seen: SeqSet,
    pub(super) duplicates: u64,
    /// The sequences of the duplicates.
    #[serde(default, skip_serializing_if = "SeqSet::is_empty")]
    pub(super) repeated: SeqSet,
    /// Only needed while receiving.
    #[serde(skip)]
    order: KeyOrder,
}

impl FromProducer {
    fn new(producer: u16) -> Self {
        Self { producer: Some(producer), ..Self::default() }
    }

    /// Counts a duplicate.
    #[cold]
    fn count_duplicate(&mut self, sequence: u64) {
        self.duplicates += 1;
        self.repeated.insert(sequence);
    }
}

impl ConsumerLedger {
    /// Creates the ledger of a consumer of `group` in a trial with one topic, `producers` producers and `keys` keys.
    pub fn new(group: u16, producers: u16, keys: u32) -> Self {
        Self::of_topic(0, group, producers, keys, |_| true)
    }

    /// Creates the ledger of a consumer of `group` in one of several topics. `sends` says whether a producer sends to
    /// this topic; a message from any other producer is stray.
    pub(crate) fn of_topic(
        topic: u16,
        group: u16,
        producers: u16,
        keys: u32,
        sends: impl Fn(u16) -> bool,
    ) -> Self {
        Self::of_senders(topic, group, producers, keys, (0..producers).filter(|id| sends(*id)).collect())
    }

    /// Creates the ledger of a consumer of `group` in `topic`. `senders` lists the producers that send to this topic,
    /// in rising order. `producers` and `keys` are the numbers of producers and keys in the whole trial.
    pub(crate) fn of_senders(topic: u16, group: u16, producers: u16, keys: u32, senders: Arc<[u16]>) -> Self {
        Self {
            group,
            topic,
            producers: BTreeMap::new(),
            planned: producers,
            senders,
            keys: keys.max(1),
            latencies: Latencies::default(),
            sizes: SizeLatencies::default(),
            corrupted: 0,
            stray: 0,
            of_same_plan: 0,
            reordered: 0,
            reordered_redelivered: 0,
            overtaken: BTreeMap::new(),
            log: LogView::default(),
            trail: ConsumerTrail::default(),
            keyless: None,
        }
    }

    /// Sets the key number that stands for "no key" in a trace. The order of messages with that number is not checked.
    pub(crate) fn with_keyless(self, keyless: Option<usize>) -> Self {
        Self { keyless, ..self }
    }

    /// Makes the ledger keep this consumer's own latencies, for the comparison of topics and groups. With `None`, it
    /// keeps none.
    pub(crate) fn with_slicer(self, slicer: Option<Slicer>) -> Self {
        Self { latencies: Latencies::new(slicer), ..self }
    }

    /// Makes the ledger keep the latencies of each of these sizes.
    pub(crate) fn with_sizes(self, sizes: Option<PlannedSizes>) -> Self {
        Self { sizes: SizeLatencies::new(sizes), ..self }
    }

    /// Records the end-to-end latency of a message, from `due` on this machine's clock to `now`, for the figures of its
    /// topic, its group and its size.
    #[inline]
    pub(crate) fn note_latency(&mut self, message: &Envelope, due: Nanos, now: Nanos) {
        self.latencies.note(message.phase, due, now);
        self.sizes.note(message.phase, message.payload_bytes, due, now);
    }

    /// Sets the name by which the evidence on single messages refers to this consumer.
    pub(crate) fn with_name(mut self, name: String) -> Self {
        self.trail.name = name;
        self
    }

    /// Records an intact message of this trial; returns true on its first receipt. A repeated receipt counts as
    /// duplicated, not as reordered. A message whose producer or key is not in the plan counts as stray. `redelivered`
    /// is called only for a reordered message, and returns whether the subject marks it as a possible redelivery.
    pub fn receive(
        &mut self,
        producer: u16,
        key: u32,
        sequence: u64,
        redelivered: impl FnOnce() -> bool,
    ) -> bool {
        let from = match self.producers.entry(producer) {
            Entry::Occupied(known) if key < self.keys => known.into_mut(),
            Entry::Vacant(new) if key < self.keys && self.senders.binary_search(&producer).is_ok() => {
                new.insert(FromProducer::new(producer))
            }
            _ => {
                self.stray += 1;
                return false;
            }
        };
        if !from.seen.insert(sequence) {
            from.count_duplicate(sequence);
            return false;
        }
        if from.order.is_overtaken(key, self.keys, sequence) && self.keyless != Some(key as usize) {
            self.count_reordered(producer, sequence, redelivered());
        }
        true
    }

    /// Whether the message's producer sends to this topic and its key is in the plan.
    ///
    /// A consumer that works between receipt and acknowledgement does not call `receive`, but its separate steps:
    /// `check_order`, `enter_as_received` and `count_duplicate`. It may pass them only messages for which this returns true.
    pub(crate) fn expects(&self, message: &Envelope) -> bool {
        message.key < self.keys && self.senders.binary_search(&message.producer).is_ok()
    }

    /// Returns the receipts from `producer`, and creates an empty entry at its first message.
    fn entry_for(&mut self, producer: u16) -> &mut FromProducer {
        self.producers.entry(producer).or_insert_with(|| FromProducer::new(producer))
    }

    /// Notes the message's sequence for its key, and counts the message as reordered if a later one of that key came
    /// before. Messages without a key have no order.
    pub(crate) fn check_order(&mut self, message: &Envelope, is_redelivered: bool) {
        let Envelope { producer, key, sequence, .. } = *message;
        let keys = self.keys;
        if self.entry_for(producer).order.is_overtaken(key, keys, sequence)
            && self.keyless != Some(key as usize)
        {
            self.count_reordered(producer, sequence, is_redelivered);
        }
    }

    /// Counts a reordered message. Unless it is a redelivery, its sequence is kept for the verdict and the evidence.
    #[cold]
    fn count_reordered(&mut self, producer: u16, sequence: u64, is_redelivered: bool) {
        self.reordered += 1;
        if is_redelivered {
            self.reordered_redelivered += 1;
        } else {
            self.overtaken.entry(producer).or_default().insert(sequence);
        }
    }

    /// Enters a message as received, once its job is done.
    pub(crate) fn enter_as_received(&mut self, message: &Envelope) {
        self.entry_for(message.producer).seen.insert(message.sequence);
    }

    /// Counts a further delivery of a message whose job is done.
    pub(crate) fn count_duplicate(&mut self, message: &Envelope) {
        self.entry_for(message.producer).count_duplicate(message.sequence);
    }

    pub(crate) fn has_received(&self, producer: u16, sequence: u64) -> bool {
        self.producers.get(&producer).is_some_and(|from| from.seen.contains(sequence))
    }

    /// Removes the receipts of the `failed` messages, so that they count as not received. Each is given as its producer
    /// and sequence. A service's message can look done, and then turn up among its dead letters.
    pub(crate) fn withdraw(&mut self, failed: &BTreeSet<(u16, u64)>) {
        for (&producer, from) in &mut self.producers {
            let own = failed.range((producer, 0)..=(producer, u64::MAX));
            let sequences: SeqSet = own.map(|(_, sequence)| *sequence).collect();
            if from.seen.len_in(&sequences) > 0 {
                from.seen = from.seen.iter_without(&sequences).collect();
            }
        }
    }

    /// Resets the counts of reordered messages, for a queue that has no order.
    pub(crate) fn forget_order(&mut self) {
        self.reordered = 0;
        self.reordered_redelivered = 0;
        self.overtaken.clear();
    }

    /// Records which message was read at `position` (partition and offset) of a log. The verdict uses this to find a
    /// position that held different messages for different reads, as can happen after a failover.
    pub(crate) fn note_log_position(&mut self, position: Position, message: &Envelope, is_redelivered: bool) {
        self.log.read(position, message.producer, message.sequence, is_redelivered);
    }

    /// Counts a message whose checksum is wrong.
    pub(crate) fn count_corrupted(&mut self) {
        self.corrupted += 1;
    }

    /// Counts a message that is not of this trial.
    pub(crate) fn count_stray(&mut self) {
        self.stray += 1;
    }

    /// Counts a stray message that another process sent by the same plan, which shows that a shard was started twice.
    pub(crate) fn count_stray_of_same_plan(&mut self) {
        self.stray += 1;
        self.of_same_plan += 1;
    }

    /// Moves the receipts, latencies and log positions of `other`, a consumer of the same topic and group, into this
    /// ledger. `other` keeps its counts of reordered, corrupted and stray messages.
    pub(super) fn take_receipts(&mut self, other: &mut Self) {
        self.planned = self.planned.max(std::mem::take(&mut other.planned));
        self.latencies.absorb(&std::mem::take(&mut other.latencies));
        self.sizes.absorb(&std::mem::take(&mut other.sizes));
        for (producer, theirs) in std::mem::take(&mut other.producers) {
            let ours = self.entry_for(producer);
            ours.repeated.absorb(&theirs.repeated);
            // A message that both have received is a duplicate too.
            let seen_by_both: SeqSet = ours.seen.iter_in(&theirs.seen).collect();
            ours.repeated.absorb(&seen_by_both);
            ours.seen.absorb(&theirs.seen);
            ours.duplicates += theirs.duplicates + seen_by_both.len();
        }
        self.trail.stands_for_group = true;
        self.log.absorb(&std::mem::take(&mut other.log));
    }

    /// Which group it consumed for.
    pub(crate) fn group(&self) -> u16 {
        self.group
    }

    /// Which topic it consumed.
    pub(crate) fn topic(&self) -> u16 {
        self.topic
    }

    /// Returns the sequences received from `producer`, which may be an empty set; `None` if the trial has no such
    /// producer.
    pub(crate) fn seen_of(&self, producer: u16) -> Option<&SeqSet> {
        match self.producers.get(&producer) {
            Some(from) => Some(&from.seen),
            None if producer < self.planned => Some(&NOTHING),
            None => None,
        }
    }

    /// Yields the number of each producer that this consumer has heard from, with the sequences received from it.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (u16, &SeqSet)> {
        self.by_producer().map(|(producer, from)| (producer, &from.seen))
    }

    /// Yields the number of each producer that this consumer has heard from, with its receipts and duplicates.
    pub(super) fn by_producer(&self) -> impl Iterator<Item = (u16, &FromProducer)> {
        self.producers.iter().map(|(producer, from)| (*producer, from))
    }

    /// How many messages arrived after a later one of the same producer and key.
    pub(crate) fn reordered(&self) -> u64 {
        self.reordered
    }

    /// How many of the reordered messages were flagged as redeliveries.
    pub(crate) fn reordered_redelivered(&self) -> u64 {
        self.reordered_redelivered
    }

    /// Messages whose checksum was wrong.
    pub(crate) fn corrupted(&self) -> u64 {
        self.corrupted
    }

    /// Messages that are not of this trial.
    pub(crate) fn stray(&self) -> u64 {
        self.stray
    }
}
