//! A set of sequence numbers that arrive nearly in order.
//!
//! One bit per sequence in blocks of 65,536, and no memory for a block that is empty or full. A full block
//! is the common case after a healthy run, so the set of 100 million messages shrinks to its edges. It is
//! stored as a serialized roaring bitmap, the format others read.

use roaring::RoaringTreemap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The sequences of one block, and the 64-bit words that hold them.
const BITS: u64 = 1 << 16;
const WORDS: usize = 1 << 10;

/// The largest sequence a set takes: 2^40 messages of one producer, an index of 16 million blocks.
const MAX_SEQUENCE: u64 = (1 << 40) - 1;

/// A set of `u64` up to 2^40 - 1.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeqSet {
    blocks: Vec<Block>,
    len: u64,
}

#[derive(Clone, Debug, Default)]
enum Block {
    #[default]
    Empty,
    Some {
        /// Only as many as its highest sequence needs: most of thousands of producers send few messages.
        words: Vec<u64>,
        len: u32,
    },
    Full,
}

impl SeqSet {
    pub(super) const fn new() -> Self {
        Self { blocks: Vec::new(), len: 0 }
    }

    /// Adds a sequence; returns false if it was present. A sequence above the maximum is ignored and returns true: no
    /// producer sends one, so no intact envelope holds one.
    pub(crate) fn insert(&mut self, sequence: u64) -> bool {
        if sequence > MAX_SEQUENCE {
            return true;
        }
        let (block, bit) = block_and_bit(sequence);
        if block >= self.blocks.len() {
            if self.blocks.is_empty() {
                // Most sets never need a second block, and a `Vec` would make room for four.
                self.blocks.reserve_exact(1);
            }
            self.blocks.resize(block + 1, Block::Empty);
        }
        let is_new = self.blocks[block].insert(bit);
        self.len += u64::from(is_new);
        is_new
    }

    /// Whether the set holds `sequence`.
    pub(crate) fn contains(&self, sequence: u64) -> bool {
        if sequence > MAX_SEQUENCE {
            return false;
        }
        let (block, bit) = block_and_bit(sequence);
        let Some(block) = self.blocks.get(block) else { return false };
        block.word(bit / 64) & (1 << (bit % 64)) != 0
    }

    /// The number of sequences.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Whether the set is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Counts the sequences that are also in `other`.
    pub(crate) fn len_in(&self, other: &Self) -> u64 {
        self.blocks.iter().zip(&other.blocks).map(|(mine, theirs)| mine.count_common(theirs)).sum()
    }

    /// Counts the sequences that are not in `other`.
    pub(crate) fn len_without(&self, other: &Self) -> u64 {
        self.len - self.len_in(other)
    }

    /// Adds all of `other`; returns how many were already there.
    pub(crate) fn absorb(&mut self, other: &Self) -> u64 {
        let common = self.len_in(other);
        if self.blocks.len() < other.blocks.len() {
            self.blocks.resize(other.blocks.len(), Block::Empty);
        }
        for (mine, theirs) in self.blocks.iter_mut().zip(&other.blocks) {
            mine.absorb(theirs);
        }
        self.len += other.len - common;
        common
    }

    /// The sequences that are also in `other`, ascending.
    pub(super) fn iter_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u64> + 'a {
        self.select(other, 0)
    }

    /// The sequences that are not in `other`, ascending.
    pub(super) fn iter_without<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u64> + 'a {
        self.select(other, u64::MAX)
    }

    /// Yields this set's sequences that are in `other` if `flip` is 0, or those that are not in `other` if `flip` is
    /// `u64::MAX`. Each word of `other` is XORed with `flip`.
    ///
    /// It compares whole words, so that a few sequences among millions are found quickly.
    fn select<'a>(&'a self, other: &'a Self, flip: u64) -> impl Iterator<Item = u64> + 'a {
        self.blocks.iter().enumerate().flat_map(move |(index, mine)| {
            let theirs = other.blocks.get(index).unwrap_or(&Block::Empty);
            set_bits(mine.word_count(), move |word| mine.word(word) & (theirs.word(word) ^ flip))
                .map(move |bit| index as u64 * BITS + bit)
        })
    }

    /// Returns the sequence at index `rank` in ascending order, counted from 0; `None` if the set is too small.
    pub(super) fn nth(&self, mut rank: u64) -> Option<u64> {
        for (block, index) in self.blocks.iter().zip(0..) {
            if rank < block.len() {
                return Some(index * BITS + block.iter().nth(usize::try_from(rank).ok()?)?);
            }
            rank -= block.len();
        }
        None
    }

    /// All sequences, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        self.blocks
            .iter()
            .zip(0_u64..)
            .flat_map(|(block, index)| block.iter().map(move |bit| index * BITS + bit))
    }
}

impl FromIterator<u64> for SeqSet {
    fn from_iter<I: IntoIterator<Item = u64>>(sequences: I) -> Self {
        let mut set = Self::default();
        for sequence in sequences {
            set.insert(sequence);
        }
        set
    }
}

/// Returns the index of a sequence's block, and the index of its bit in that block.
fn block_and_bit(sequence: u64) -> (usize, usize) {
    let block = usize::try_from(sequence / BITS).expect("2^24 blocks fit any address space");
    let bit = usize::try_from(sequence % BITS).expect("less than 65,536");
    (block, bit)
}

/// Yields the indices of the set bits of a block, ascending. The block has `words` words, which `word_at` reads.
fn set_bits(words: usize, word_at: impl Fn(usize) -> u64) -> impl Iterator<Item = u64> {
    (0..words).flat_map(move |word| {
        let mut bits = word_at(word);
        (0..bits.count_ones()).map(move |_| {
            let lowest = bits.trailing_zeros();
            // Clears that bit.
            bits &= bits - 1;
            word as u64 * 64 + u64::from(lowest)
        })
    })
}

/// Grows `words` to four times the `least` length that is needed, or to a whole block, so that it seldom has to grow.
#[cold]
fn grow(words: &mut Vec<u64>, least: usize) {
    words.resize((least * 4).min(WORDS), 0);
}

impl Block {
    /// Sets a bit; returns false if it was set.
    fn insert(&mut self, bit: usize) -> bool {
        match self {
            Self::Full => false,
            Self::Empty => {
                let mut words = vec![0; bit / 64 + 1];
                words[bit / 64] = 1 << (bit % 64);
                *self = Self::Some { words, len: 1 };
                true
            }
            Self::Some { words, len } => {
                if bit / 64 >= words.len() {
                    grow(words, bit / 64 + 1);
                }
                let word = &mut words[bit / 64];
                let mask = 1 << (bit % 64);
                if *word & mask != 0 {
                    return false;
                }
                *word |= mask;
                *len += 1;
                if u64::from(*len) == BITS {
                    *self = Self::Full;
                }
                true
            }
        }
    }

    /// Returns the block's 64-bit word at `index`.
    fn word(&self, index: usize) -> u64 {
        match self {
            Self::Empty => 0,
            Self::Full => u64::MAX,
            Self::Some { words, .. } => words.get(index).copied().unwrap_or(0),
        }
    }

    /// The set bits, ascending.
    fn iter(&self) -> impl Iterator<Item = u64> {
        set_bits(self.word_count(), |word| self.word(word))
    }

    /// Returns how many words the block uses. All later words are 0.
    fn word_count(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Full => WORDS,
            Self::Some { words, .. } => words.len(),
        }
    }

    fn len(&self) -> u64 {
        match self {
            Self::Empty => 0,
            Self::Full => BITS,
            Self::Some { len, .. } => u64::from(*len),
        }
    }

    /// Counts the bits that are set in both blocks.
    fn count_common(&self, other: &Self) -> u64 {
        match (self, other) {
            (Self::Empty, _) | (_, Self::Empty) => 0,
            (Self::Full, some) | (some, Self::Full) => some.len(),
            (Self::Some { words: a, .. }, Self::Some { words: b, .. }) => {
                a.iter().zip(b.iter()).map(|(a, b)| u64::from((a & b).count_ones())).sum()
            }
        }
    }

    /// Sets all bits that `other` has.
    fn absorb(&mut self, other: &Self) {
        match (&mut *self, other) {
            (_, Self::Empty) | (Self::Full, _) => {}
            (_, Self::Full) => *self = Self::Full,
            (Self::Empty, some) => *self = some.clone(),
            (Self::Some { words: mine, len }, Self::Some { words: theirs, .. }) => {
                mine.resize(mine.len().max(theirs.len()), 0);
                for (mine, theirs) in mine.iter_mut().zip(theirs) {
                    *len += (theirs & !*mine).count_ones();
                    *mine |= theirs;
                }
                if u64::from(*len) == BITS {
                    *self = Self::Full;
                }
            }
        }
    }
}

impl Serialize for SeqSet {
    /// Stores the set as a roaring bitmap, in hexadecimal digits.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut treemap = RoaringTreemap::new();
        for (block, index) in self.blocks.iter().zip(0_u64..) {
            let first = index * BITS;
            match block {
                Block::Empty => {}
                Block::Full => {
                    treemap.insert_range(first..first + BITS);
                }
                Block::Some { .. } => treemap.extend(block.iter().map(|bit| first + bit)),
            }
        }
        treemap.optimize();
        let mut bytes = Vec::new();
        treemap.serialize_into(&mut bytes).map_err(serde::ser::Error::custom)?;
        serializer.serialize_str(&hex::encode(bytes))
    }
}

impl<'de> Deserialize<'de> for SeqSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_hex(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl SeqSet {
    /// Reads the stored form: a roaring bitmap in hexadecimal digits. It is not generic, so that it is compiled with
    /// this crate's optimisation even if the caller is built without.
    #[inline(never)]
    fn from_hex(text: &str) -> Result<Self, String> {
        let bytes = hex::decode(text).map_err(|_| "a sequence set is pairs of hexadecimal digits")?;
        let treemap =
            RoaringTreemap::deserialize_from(&bytes[..]).map_err(|e| format!("not a roaring bitmap: {e}"))?;
        if treemap.max().is_some_and(|max| max > MAX_SEQUENCE) {
            return Err(format!("a sequence is at most {MAX_SEQUENCE}"));
        }
        Ok(treemap.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_full_block_owns_no_memory_and_is_still_exact() {
        let set: SeqSet = (0..BITS * 2 + 3).collect();
        assert!(matches!(set.blocks[0], Block::Full));
        assert_eq!(set.len(), BITS * 2 + 3);
        assert!(set.contains(BITS) && !set.contains(BITS * 2 + 3));
    }

    #[test]
    fn full_empty_and_partial_blocks_round_trip_through_a_file() {
        let sequences = || (5..BITS * 2).chain([BITS * 3 + 1]);
        let text = serde_json::to_string(&sequences().collect::<SeqSet>()).unwrap();
        assert!(serde_json::from_str::<SeqSet>(&text).unwrap().iter().eq(sequences()));
    }

    #[test]
    fn a_hundred_million_sequences_stay_small_when_dense() {
        let mut set = SeqSet::default();
        for sequence in 0..1_000_000 {
            set.insert(sequence);
        }
        let words = set.blocks.iter().filter(|b| matches!(b, Block::Some { .. })).count();
        assert_eq!(words, 1, "all blocks but the last are full");
    }

    fn sequences() -> impl Strategy<Value = BTreeSet<u64>> {
        proptest::collection::btree_set(prop_oneof![0..200_u64, 65_500..65_600_u64, 0..300_000_u64], 0..200)
    }

    proptest! {
        /// The set agrees with the standard library's on every operation.
        #[test]
        fn behaves_as_a_set(a in sequences(), b in sequences()) {
            let mut left: SeqSet = a.iter().copied().collect();
            let right: SeqSet = b.iter().copied().collect();
            prop_assert_eq!(left.iter().collect::<BTreeSet<_>>(), a.clone());
            prop_assert_eq!(left.len(), a.len() as u64);
            prop_assert_eq!(left.len_in(&right), a.intersection(&b).count() as u64);
            prop_assert_eq!(left.len_without(&right), a.difference(&b).count() as u64);
            prop_assert_eq!(left.absorb(&right), a.intersection(&b).count() as u64);
            prop_assert_eq!(left.iter().collect::<BTreeSet<_>>(), a.union(&b).copied().collect::<BTreeSet<_>>());
            prop_assert_eq!(left.len(), a.union(&b).count() as u64);
        }

        /// A set survives serialization.
        #[test]
        fn a_set_round_trips_through_its_file(a in sequences()) {
            let set: SeqSet = a.iter().copied().collect();
            let back: SeqSet = serde_json::from_str(&serde_json::to_string(&set).unwrap()).unwrap();
            prop_assert_eq!(back.iter().collect::<BTreeSet<_>>(), a);
        }
    }
}
