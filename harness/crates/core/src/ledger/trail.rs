//! What producers and consumers note beside their counts, so that the evidence can describe single messages.
//!
//! A *slot* is a message's index in the plan of its phase, and determines its key.

use queuebench_queue::Position;
use serde::{Deserialize, Serialize};

use super::SeqSet;
use super::times::Times;
use crate::clock::Nanos;
use crate::envelope::Envelope;
use crate::plan::{Plan, Shard};

/// The bits for slots that all producers of a process may keep: 32 MiB. Later messages have no known key.
const SLOT_BITS_MAX: u64 = 1 << 28;
/// A consumer notes no more receipts than this.
const RECEIPTS_MAX: usize = 8_192;

/// When a producer sent its messages, and which slots of the plan they were. The slot gives the key.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sends {
    pub(crate) times: Times,
    /// By phase.
    phases: Vec<PhaseSlots>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PhaseSlots {
    first_sequence: u64,
    shard: Shard,
    slots: Slots,
}

#[derive(Debug, Serialize, Deserialize)]
enum Slots {
    /// The producers take turns.
    Even { first: u64, step: u64 },
    /// The producers race for each slot. This one won these, of the slots below `limit`.
    Won { won: SeqSet, limit: u64 },
}

impl Sends {
    /// Creates an empty record for one producer. The more `producers` there are, the more coarsely each keeps its
    /// times.
    pub(crate) fn for_one_of(producers: u16) -> Self {
        Self { times: Times::for_one_of(producers), phases: Vec::new() }
    }

    /// Begins the next phase for the producer at `index` among `producers`, whose next message has `first_sequence`.
    /// This only serves to find a message's key later, so a load without keys need not call it.
    pub(crate) fn begin_phase(
        &mut self,
        plan: &Plan,
        shard: Shard,
        index: u16,
        producers: u16,
        first_sequence: u64,
    ) {
        let is_open = plan.phases[self.phases.len()].schedule.is_some();
        // In an open phase, producers race for the slots, so each must note which it won. Otherwise they take turns.
        let slots = if producers > 1 && is_open {
            Slots::Won {
                won: SeqSet::default(),
                limit: SLOT_BITS_MAX / u64::from(producers) / plan.phases.len() as u64,
            }
        } else {
            Slots::Even { first: index.into(), step: producers.into() }
        };
        self.phases.push(PhaseSlots { first_sequence, shard, slots });
    }

    /// Notes the slot of the next message, if the producers race for slots in this phase. A slot beyond the memory
    /// limit is not kept, so its message has no known key.
    #[inline]
    pub(crate) fn note_slot(&mut self, slot: u64) {
        if let Some(PhaseSlots { slots: Slots::Won { won, limit }, .. }) = self.phases.last_mut()
            && slot < *limit
        {
            won.insert(slot);
        }
    }

    /// Looks up the key of the message with this `sequence` in the plan of the whole trial, as a run's files call it.
    /// Returns `None` if the message has no key, or its slot was not kept.
    pub(super) fn key(&self, sequence: u64, plan: &Plan) -> Option<String> {
        let index = self.phases.iter().rposition(|phase| phase.first_sequence <= sequence)?;
        let PhaseSlots { first_sequence, shard, slots } = &self.phases[index];
        let slot = match slots {
            Slots::Even { first, step } => first + (sequence - first_sequence) * step,
            Slots::Won { won, .. } => won.nth(sequence - first_sequence)?,
        };
        // The shards take the slots of the whole plan in turn.
        let slot_in_whole = slot * u64::from(shard.of) + u64::from(shard.index);
        let key = plan.phases.get(index)?.keys.of_slot(slot_in_whole);
        plan.key_for_files(key as usize)
    }
}

/// What a producer knows of its single messages.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProducerTrail {
    /// Part of each message's id. Shards without a coordinator have one each. `None` in a `trial.json` of 0.1.2.
    pub(crate) trial_id: Option<u64>,
    pub(crate) sends: Sends,
    pub(crate) acknowledgements: Times,
    /// Added to a time of this process, it gives the time since the load began.
    pub(super) offset_s: f64,
}

/// What was unusual about a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Unusual {
    /// This consumer's first receipt, which the server marked as a redelivery.
    Redelivered,
    Repeated,
    Altered,
    Failed,
    DeadLetter,
}

impl Unusual {
    /// Returns the words with which the evidence describes such a receipt.
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Redelivered => "received as a redelivery",
            Self::Repeated => "received again",
            Self::Altered => "received with a wrong checksum",
            Self::Failed => "failed, and given back for a retry",
            Self::DeadLetter => "failed, and made a dead letter",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The producer and the sequence; `None` if the envelope was damaged too.
    pub(super) message: Option<(u16, u64)>,
    pub(super) what: Unusual,
    pub(super) at: Nanos,
    /// The partition and the offset.
    pub(super) position: Option<(u32, u64)>,
}

/// The unusual receipts of one consumer. A usual one costs nothing here, so its time is not known.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ConsumerTrail {
    /// Like `consumer 2 of group 1`.
    pub(super) name: String,
    /// Whether its ledger also has the receipts of the other consumers of its group.
    pub(super) stands_for_group: bool,
    pub(super) receipts: Vec<Receipt>,
    /// As in [`ProducerTrail`].
    pub(super) offset_s: f64,
}

impl ConsumerTrail {
    /// Notes an unusual receipt of an intact message.
    #[cold]
    pub(crate) fn note(&mut self, message: &Envelope, what: Unusual, at: Nanos, position: Option<Position>) {
        self.push(Some((message.producer, message.sequence)), what, at, position);
    }

    /// Notes the receipt of a damaged message. It is attributed to the producer and sequence in its `payload`, if the
    /// payload still has this trial's id.
    #[cold]
    pub(crate) fn note_altered(
        &mut self,
        payload: &[u8],
        trial_id: u64,
        at: Nanos,
        position: Option<Position>,
    ) {
        self.push(Envelope::claimed_identity(payload, trial_id), Unusual::Altered, at, position);
    }

    /// Keeps a receipt, if there is room.
    fn push(&mut self, message: Option<(u16, u64)>, what: Unusual, at: Nanos, position: Option<Position>) {
        // Some loads fail many jobs on purpose. Failures get only half of the room, to leave some for other receipts.
        let room = if what == Unusual::Failed { RECEIPTS_MAX / 2 } else { RECEIPTS_MAX };
        if self.receipts.len() < room {
            let position = position.map(|position| (position.partition, position.offset));
            self.receipts.push(Receipt { message, what, at, position });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::Profile;

    #[test]
    fn the_whole_plan_gives_the_key_that_a_shard_sent() {
        let text = "name = 'keys'\nworkload.payload = '128B'\n\
                    phase = [{ name = 'steady', model = 'open', rate = '1000k/s', duration = '1s' }]";
        let (profile, shard) = (Profile::parse(text, "test").unwrap(), Shard { index: 1, of: 3 });
        let [own, whole] = [shard, Shard::WHOLE].map(|shard| Plan::new(&profile, 7, shard).unwrap());
        let (mut sends, slots) = (Sends::default(), [2, 3, 70_000, 200_000]);
        sends.begin_phase(&own, shard, 0, 2, 0);
        slots.into_iter().for_each(|slot| sends.note_slot(slot));
        let sends: Sends = serde_json::from_str(&serde_json::to_string(&sends).unwrap()).unwrap();
        for (sequence, slot) in (0..).zip(slots) {
            assert_eq!(
                sends.key(sequence, &whole).unwrap(),
                own.keys[own.phases[0].keys.of_slot(slot) as usize]
            );
        }
        assert_eq!(sends.key(4, &whole), None);
    }
}
