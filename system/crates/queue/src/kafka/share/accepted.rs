//! The offsets that a share group's members in this process have accepted. librdkafka cannot ask the broker for them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::Position;

/// Members in other processes leave gaps. Beyond so many ranges the oldest is forgotten, and counts as waiting again.
const RANGES_MAX: usize = 65_536;

/// For each partition, the end of each range of offsets by its start.
#[derive(Debug, Default)]
pub(in crate::kafka) struct Accepted(BTreeMap<u32, BTreeMap<i64, i64>>);

impl Accepted {
    pub(super) fn insert(&mut self, position: Position) {
        let ranges = self.0.entry(position.partition).or_default();
        let offset = position.offset.cast_signed();
        let end = ranges.remove(&(offset + 1)).unwrap_or(offset + 1);
        match ranges.range_mut(..=offset).next_back() {
            Some((_, before)) if *before >= offset => *before = end.max(*before),
            _ => drop(ranges.insert(offset, end)),
        }
        if ranges.len() > RANGES_MAX {
            ranges.pop_first();
        }
    }

    /// How many offsets of a partition's `log` are not accepted.
    pub(in crate::kafka) fn missing(&self, partition: u32, log: Range<i64>) -> i64 {
        let ranges = self.0.get(&partition).into_iter().flatten();
        let within = ranges.map(|(start, end)| (log.end.min(*end) - log.start.max(*start)).max(0));
        log.end - log.start - within.sum::<i64>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        // It counts as a plain set would, in any order and with repeats.
        #[test]
        fn each_offset_counts_once(offsets in prop::collection::vec(0..40_u64, 0..80)) {
            let mut accepted = Accepted::default();
            offsets.iter().for_each(|&offset| accepted.insert(Position { partition: 1, offset }));
            let missing: i64 = (5..30).map(|offset| i64::from(!offsets.contains(&offset))).sum();
            prop_assert_eq!((accepted.missing(1, 5..30), accepted.missing(0, 5..30)), (missing, 25));
        }
    }
}
