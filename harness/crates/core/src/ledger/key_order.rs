//! Detects reordering: keeps the highest sequence of each key that one consumer has received from one producer.

/// Up to this many keys are kept in a list, which is searched. More keys get a table with a place for every key.
const LISTED_MAX: usize = 64;
/// A load with at most this many keys uses a table from the start.
const SMALL_TABLE: u32 = 16;

/// The highest sequence of each key. It begins as a short list to save memory: with thousands of clients, most
/// consumers get only a few keys from each producer.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// Each key with its highest sequence plus one. Empty once there is a table.
    list: Vec<(u32, u64)>,
    table: Box<[u64]>,
}

impl KeyOrder {
    /// Notes a message's sequence for its key, and returns whether a later message of that key came before. `keys` is
    /// the number of keys in the load.
    #[inline]
    pub(super) fn is_overtaken(&mut self, key: u32, keys: u32, sequence: u64) -> bool {
        let next = if self.table.is_empty() {
            self.entry_without_table(key, keys)
        } else {
            &mut self.table[key as usize]
        };
        let is_overtaken = sequence < *next;
        *next = (sequence + 1).max(*next);
        is_overtaken
    }

    /// Returns the entry of `key` while there is no table: its highest sequence plus one, or 0 for a new key. Switches
    /// to the table if the load has few keys, or the list is too long to search.
    #[inline(never)]
    fn entry_without_table(&mut self, key: u32, keys: u32) -> &mut u64 {
        if keys <= SMALL_TABLE || self.list.len() >= LISTED_MAX {
            self.table = vec![0; keys as usize].into();
            for (key, next) in std::mem::take(&mut self.list) {
                self.table[key as usize] = next;
            }
            return &mut self.table[key as usize];
        }
        let place = match self.list.iter().position(|(known, _)| *known == key) {
            Some(place) => place,
            None => {
                self.list.push((key, 0));
                self.list.len() - 1
            }
        };
        &mut self.list[place].1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_knows_what_the_list_knew() {
        let mut order = KeyOrder::default();
        for key in 0..200 {
            assert!(!order.is_overtaken(key, 1_000, 1_000 + u64::from(key)));
            assert!(order.is_overtaken(key / 2, 1_000, 7), "key {}", key / 2);
        }
        assert!(order.list.is_empty() && !order.is_overtaken(999, 1_000, 7));
    }
}
