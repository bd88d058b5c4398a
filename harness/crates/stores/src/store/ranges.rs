//! Turns the response to a range read into reads of single keys.
//!
//! Every pair in the response is a read of that key at the time of the range. Every key of the trial that the range
//! skipped is a read that found no key. Each key is checked as a separate register; the check does not cover that all
//! were read at one revision.

use super::response::ReadValue;

/// The most absent keys recorded for one range. If few of many keys are written, a range skips thousands.
const ABSENT_MAX: usize = 10;

/// The keys of a trial in the order in which a store has them.
#[derive(Debug, Default)]
pub(super) struct Ranges(Vec<u32>);

impl Ranges {
    pub(super) fn new(names: &[String]) -> Self {
        let mut order: Vec<u32> = (0_u32..).zip(names).map(|(index, _)| index).collect();
        order.sort_by_key(|&index| names[index as usize].as_bytes());
        Self(order)
    }

    fn position(&self, names: &[String], name: &str) -> Option<usize> {
        self.0.binary_search_by_key(&name.as_bytes(), |&index| names[index as usize].as_bytes()).ok()
    }

    /// The reads in the response to a range that began at or right after the key `from`. Keys after the last pair are
    /// left out, because the limit may have cut them off.
    pub(super) fn reads(
        &self,
        names: &[String],
        from: u32,
        found: &[(String, ReadValue)],
    ) -> Vec<(u32, Option<ReadValue>)> {
        let mut reads = Vec::with_capacity(found.len());
        let mut absent = Vec::new();
        let mut next = self.position(names, &names[from as usize]).map_or(0, |position| position + 1);
        for (name, seen) in found {
            let Some(position) = self.position(names, name) else { continue };
            let passed = self.0.get(next..position).unwrap_or_default();
            absent.extend(passed.iter().take(ABSENT_MAX - absent.len()).map(|&key| (key, None)));
            reads.push((self.0[position], Some(*seen)));
            next = position + 1;
        }
        reads.append(&mut absent);
        reads
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consistency::history::{Completion, Entry, Kind};
    use crate::consistency::{Verdict, judge};
    use crate::store::recorder::{Record, Recorder};
    use crate::store::subject::blank;

    fn names() -> Vec<String> {
        // Not in order: a store has 10 before 9.
        (0..12).map(|n| format!("t/{n}")).collect()
    }

    fn seen(value: u64) -> ReadValue {
        ReadValue { value, revision: i64::try_from(value).expect("a small number") }
    }

    /// Keys 2 and 3 are written twice each, all in time, then a range answers `found`.
    fn judged(found: &[(&str, u64)]) -> Verdict {
        let names = names();
        let writes = [(2, 11), (3, 12), (2, 13), (3, 14)];
        let mut time = 0;
        let mut entries: Vec<Entry> = Vec::new();
        for (key, value) in writes {
            time += 10;
            let record = Record {
                argument: Some(value),
                revision: Some(seen(value).revision),
                outcome: Completion::Ok,
                start: time,
                end: time + 5,
                ..blank(Kind::Put, 0, key)
            };
            entries.push(record.entry(1, &names[key as usize]));
        }
        let found: Vec<_> = found.iter().map(|(name, value)| ((*name).to_owned(), seen(*value))).collect();
        let mut recorder = Recorder::default();
        recorder.keep_range(|| Ranges::new(&names).reads(&names, 1, &found), 1, (100, 110));
        let records = recorder.records.iter();
        entries.extend(records.map(|record| record.entry(2, &names[record.key as usize])));
        judge(&entries, 1000).verdict
    }

    #[test]
    fn a_stale_range_is_caught() {
        assert_eq!(judged(&[("t/2", 13), ("t/3", 14)]), Verdict::Linearizable);
        assert_eq!(judged(&[("t/2", 13), ("t/3", 12)]), Verdict::Violated);
        // A key that was passed over although it was there.
        assert_eq!(judged(&[("t/3", 14)]), Verdict::Violated);
        // The limit may have cut the other off.
        assert_eq!(judged(&[("t/2", 13)]), Verdict::Linearizable);
    }

    #[test]
    fn keys_between_pairs_are_absent() {
        let names = names();
        let found = [("t/11".to_owned(), seen(1)), ("t/4".to_owned(), seen(2))];
        let reads = Ranges::new(&names).reads(&names, 1, &found);
        assert_eq!(reads, [(11, Some(seen(1))), (4, Some(seen(2))), (10, None), (2, None), (3, None)]);
    }
}
