//! The distinct keys of a trace. Each record may have its own, so a key costs only four bytes beside its text.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// Keys by number, in order of first appearance. `T` is `Vec<u8>` while they are collected.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "keys are the data of a user, which no log may show")]
pub struct KeyNames<T = Bytes> {
    /// All keys one after the other.
    text: T,
    ends: Vec<u32>,
}

impl<T: AsRef<[u8]>> KeyNames<T> {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn get(&self, number: usize) -> &[u8] {
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text.as_ref()[start as usize..self.ends[number] as usize]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|number| self.get(number))
    }
}

impl KeyNames {
    /// The keys, which share their text with this list.
    pub fn to_vec(&self) -> Vec<Bytes> {
        self.iter().map(|key| self.text.slice_ref(key)).collect()
    }
}

impl KeyNames<Vec<u8>> {
    pub(super) fn push(&mut self, key: &[u8]) {
        self.text.extend_from_slice(key);
        self.ends.push(u32::try_from(self.text.len()).expect("a file is far below 4 GiB"));
    }

    pub(super) fn freeze(self) -> KeyNames {
        KeyNames { text: self.text.into(), ends: self.ends }
    }
}

/// Numbers keys as they appear.
#[derive(Default)]
pub(super) struct KeyIndex {
    names: KeyNames<Vec<u8>>,
    /// A hash table of key numbers with linear probing, at most three quarters full. A map would store each key again.
    slots: Vec<u32>,
}

const FREE: u32 = u32::MAX;

impl KeyIndex {
    /// Returns the number of `key`. A key that is new gets the next free number.
    pub(super) fn number_of(&mut self, key: &[u8]) -> u32 {
        // When the table is three quarters full, it grows, and all known keys are entered again.
        if self.names.len() * 4 >= self.slots.len() * 3 {
            self.slots.clear();
            self.slots.resize(self.names.len() * 2 + 16, FREE);
            for (number, known) in (0..).zip(self.names.iter()) {
                let slot = self.slot_of(known);
                self.slots[slot] = number;
            }
        }
        let slot = self.slot_of(key);
        if self.slots[slot] == FREE {
            self.slots[slot] = u32::try_from(self.names.len()).expect("a file is far below 4 GiB");
            self.names.push(key);
        }
        self.slots[slot]
    }

    /// The slot that has the key, or the free one where it belongs.
    fn slot_of(&self, key: &[u8]) -> usize {
        let home = (xxh3_64(key) >> 32) as usize % self.slots.len();
        (home..self.slots.len())
            .chain(0..home)
            .find(|&slot| self.slots[slot] == FREE || self.names.get(self.slots[slot] as usize) == key)
            .expect("the table is never full")
    }

    pub(super) fn finish(self) -> KeyNames {
        self.names.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_number_while_the_index_grows() {
        let keys: Vec<String> = (1..5_000).map(|n| n.to_string()).chain([String::new()]).collect();
        let mut index = KeyIndex::default();
        for _ in 0..2 {
            assert!(keys.iter().map(|key| index.number_of(key.as_bytes())).eq(0..5_000));
        }
        assert_eq!(index.finish().to_vec(), keys);
    }
}
