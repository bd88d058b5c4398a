//! Records which message a reader found at each position (partition and offset) of a log, as a short hash, its
//! *fingerprint*. A position has *diverged* if two reads found different messages there.

use std::collections::BTreeMap;

use queuebench_queue::Position;
use serde::{Deserialize, Serialize};

use crate::plan::mix;

/// A reader remembers at most this many positions, at four bytes each. Later ones are not compared.
const POSITIONS_MAX: usize = 1 << 21;

/// Takes the place of a fingerprint at a position that nobody has read.
const UNREAD: u32 = 0;
/// Takes the place of a fingerprint at a position that has diverged. Real fingerprints are above this value.
const DIVERGED: u32 = 1;

/// One reader's view of a topic, or the views of several readers joined.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LogView {
    partitions: BTreeMap<u32, Partition>,
    positions: usize,
    jumps_back: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Partition {
    /// The fingerprint of the message at each offset. A trial's topic is new, so offsets begin near 0.
    found: Vec<u32>,
    last_offset: Option<u64>,
}

impl LogView {
    /// Records the message at `position`, and counts a jump back if the reader had already passed that offset. A
    /// redelivery does not count as a jump, because the server flags it.
    pub(super) fn read(&mut self, position: Position, producer: u16, sequence: u64, is_redelivered: bool) {
        let partition = self.partitions.entry(position.partition).or_default();
        if !is_redelivered {
            if partition.last_offset.is_some_and(|last| last >= position.offset) {
                self.jumps_back += 1;
            }
            partition.last_offset = Some(position.offset);
        }
        let room = POSITIONS_MAX - self.positions;
        let Ok(offset) = usize::try_from(position.offset) else { return };
        // Memory is bounded: a position beyond `POSITIONS_MAX` is not remembered.
        if offset >= partition.found.len() + room {
            return;
        }
        self.positions += (offset + 1).saturating_sub(partition.found.len());
        let fingerprint = (mix(mix(0, producer.into()), sequence) >> 32) as u32;
        // A real fingerprint must not look like `UNREAD` or `DIVERGED`.
        partition.note(offset, fingerprint.max(DIVERGED + 1));
    }

    /// How often the reader went back to an offset that it had passed.
    pub(super) fn jumps_back(&self) -> u64 {
        self.jumps_back
    }

    /// Counts the positions at which the `readers` of one topic found different messages.
    pub(super) fn diverged<'a>(readers: impl Iterator<Item = &'a Self>) -> u64 {
        let mut joined = Self::default();
        for reader in readers {
            joined.absorb(reader);
        }
        let found = joined.partitions.values().flat_map(|partition| &partition.found);
        found.filter(|found| **found == DIVERGED).count() as u64
    }

    /// Joins the view of another reader of the topic.
    pub(super) fn absorb(&mut self, other: &Self) {
        self.jumps_back += other.jumps_back;
        for (number, partition) in &other.partitions {
            let all = self.partitions.entry(*number).or_default();
            for (offset, &fingerprint) in partition.found.iter().enumerate() {
                if fingerprint != UNREAD {
                    all.note(offset, fingerprint);
                }
            }
        }
    }
}

impl Partition {
    /// Notes what a read found at `offset`. If an earlier read found another message there, marks the offset as
    /// diverged.
    fn note(&mut self, offset: usize, fingerprint: u32) {
        if offset >= self.found.len() {
            self.found.resize(offset + 1, UNREAD);
        }
        let found = &mut self.found[offset];
        let agrees = *found == UNREAD || *found == fingerprint;
        *found = if agrees { fingerprint } else { DIVERGED };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads pairs of offset and sequence.
    fn reader(partition: u32, reads: &[(u64, u64)]) -> LogView {
        let mut view = LogView::default();
        for &(offset, sequence) in reads {
            view.read(Position { partition, offset }, 0, sequence, false);
        }
        view
    }

    #[test]
    fn a_rewind_is_one_jump_and_a_redelivery_or_a_gap_is_none() {
        let mut view = reader(0, &[(0, 0), (1, 1), (2, 2), (1, 1), (2, 2), (9, 3)]);
        view.read(Position { partition: 0, offset: 0 }, 0, 0, true);
        assert_eq!((view.jumps_back(), LogView::diverged([&view].into_iter())), (1, 0));
    }

    #[test]
    fn readers_diverge_only_where_both_read_the_same_position() {
        let first = reader(0, &[(0, 0), (1, 1), (2, 2)]);
        let diverged = |second: LogView| LogView::diverged([&first, &second].into_iter());
        assert_eq!(diverged(reader(0, &[(0, 0), (1, 2), (2, 1)])), 2);
        assert_eq!(diverged(reader(0, &[(2, 2), (3, 2)])), 0, "a duplicate has a position of its own");
        assert_eq!(diverged(reader(1, &[(0, 5)])), 0);
        assert_eq!(diverged(reader(1, &[(0, 5), (0, 6), (0, 5)])), 1, "one reader saw the log rewritten");
    }

    #[test]
    fn a_huge_offset_takes_no_memory() {
        let view = reader(0, &[(u64::MAX, 0), (POSITIONS_MAX as u64, 1)]);
        assert_eq!((view.positions, view.jumps_back()), (0, 1));
    }
}
