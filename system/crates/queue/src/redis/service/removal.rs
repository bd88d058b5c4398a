//! Finds out from successive looks whether a stream has lost an entry that its group was not done with.
//!
//! Redis moves a group beyond a removed entry as if it had read it, and `XAUTOCLAIM` drops a removed entry from the pending
//! ones as if it were acknowledged. A service may well remove what it is done with, so a removal alone proves nothing.
//!
//! Some removals go unnoticed. One is an `XDEL` of an unread entry, if the group moves beyond it before the next look.
//! Redis 6.2 counts no removals at all, so there we notice only that the oldest entries of the stream are gone.

use std::time::{Duration, Instant};

use super::extent::Extent;
use crate::service::Gap;

/// A service may send `XDEL` before its `XACK`. An entry that stays pending for longer has been deleted by another.
const DELETE_TO_ACK: Duration = Duration::from_millis(500);

/// One look. The stream is asked first, so that an entry which was read and then removed counts as read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Look {
    pub(super) stream: Extent,
    /// The offset of the last entry that the group was handed.
    pub(super) delivered: u128,
    /// How many entries lie up to there; `None` if the server cannot tell.
    pub(super) read: Option<u64>,
    pub(super) at: Instant,
}

impl Look {
    fn has_unread(&self) -> bool {
        self.stream.last.offset() > self.delivered
    }
}

pub(super) struct Removals {
    first: Look,
    before: Look,
    /// A deleted entry that is pending, and when we first saw that.
    orphan: Option<(u128, Instant)>,
}

impl Removals {
    pub(super) fn new(first: Look) -> Self {
        Self { first, before: first, orphan: None }
    }

    /// `pending` was asked after the look, and is in rising order.
    pub(super) fn check(&mut self, now: Look, pending: &[u128]) -> Option<Gap> {
        let gap = if self.has_lost_unread(&now) {
            Some(Gap::removed())
        } else if self.has_lost_pending(&now, pending) {
            Some(gap(
                "the broker removed messages that the service had not acknowledged, so they cannot be delivered again",
            ))
        } else {
            self.doubt(&now)
        };
        self.before = now;
        gap
    }

    /// The entries that the group has read or that it had missed before the run. Redis 7 leaves the latter out for good.
    fn passed(&self, look: &Look) -> Option<u64> {
        let Look { stream, read, .. } = self.first;
        let missed = match (stream.counts, read) {
            (Some(counts), Some(read)) if !self.first.has_unread() => counts.added.saturating_sub(read),
            _ => 0,
        };
        Some(look.read? + missed)
    }

    fn has_lost_unread(&self, now: &Look) -> bool {
        let before = &self.before.stream;
        let stream = &now.stream;
        let is_unread_and_new = |offset: u128| offset > now.delivered.max(self.first.stream.last.offset());
        let known = [before.last.offset(), stream.last.offset()];
        let is_known_entry_gone =
            known.into_iter().any(|offset| is_unread_and_new(offset) && offset < stream.floor);
        let is_deleted = stream.counts.is_some_and(|counts| is_unread_and_new(counts.last_deleted));
        let lacks_more_than_read = stream.removed() > self.first.stream.removed()
            && self.passed(now).is_some_and(|passed| stream.removed() > Some(passed));
        let is_replaced =
            stream.counts.zip(before.counts).is_some_and(|(now, before)| now.added < before.added);
        is_known_entry_gone || is_deleted || lacks_more_than_read || is_replaced
    }

    fn has_lost_pending(&mut self, now: &Look, pending: &[u128]) -> bool {
        let last_deleted = now.stream.counts.map(|counts| counts.last_deleted);
        // Entries from before the run are none of ours.
        let new = &pending[pending.partition_point(|offset| *offset <= self.first.stream.last.offset())..];
        let trimmed_from =
            new.partition_point(|offset| last_deleted.is_none_or(|deleted| *offset <= deleted));
        let is_gone = |offset: &u128| *offset < now.stream.floor || Some(*offset) == last_deleted;
        if new.get(trimmed_from).is_some_and(is_gone) {
            return true;
        }
        if self.orphan.is_none_or(|(offset, _)| new.binary_search(&offset).is_err()) {
            self.orphan = new.iter().copied().find(is_gone).map(|offset| (offset, now.at));
        }
        self.orphan.is_some_and(|(_, since)| now.at.duration_since(since) >= DELETE_TO_ACK)
    }

    /// Entries that the group had not read at the last look are gone. It may have read them in between, or not.
    fn doubt(&self, now: &Look) -> Option<Gap> {
        let before = &self.before;
        let stream = &now.stream;
        let may_have_had_unread = stream.last.offset() > before.delivered;
        if !may_have_had_unread
            || stream.floor <= before.delivered
            || !stream.has_lost_oldest_since(&before.stream)
        {
            return None;
        }
        let Some((counts, counts_before)) = stream.counts.zip(before.stream.counts) else {
            return Some(gap(
                "its stream lost entries that it may not have read, and only Redis 7.0 and later count those: give --results",
            ));
        };
        // Many services delete each entry that they are done with. A trim of entries that waited is another matter.
        let is_trimmed = counts.last_deleted == counts_before.last_deleted;
        let is_unread_gone = self.passed(before).is_none_or(|passed| stream.removed() > Some(passed));
        (is_trimmed && before.has_unread() && is_unread_gone).then(|| {
            gap("entries were trimmed from its stream that the service had not read at the last check: give --results")
        })
    }
}

fn gap(cause: &str) -> Gap {
    Gap { cause: cause.to_owned(), explains_missing: true }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::super::entry::EntryId;
    use super::super::extent::Counts;
    use super::*;

    /// Plays a script, and says whether a look had a gap. `add`, `read`, `ack`, `del` and `trim` reach up to the entry with
    /// their number, and `|` is a look. The entries have the ids 10, 20 and so on, and the looks are a second apart.
    fn has_gap(has_counts: bool, script: &str) -> bool {
        let mut entries = BTreeSet::new();
        let mut pending = BTreeSet::new();
        let [mut added, mut read, mut deleted] = [0_u64; 3];
        let offset = |number: u64| EntryId(number * 10, 0).offset();
        let mut removals: Option<Removals> = None;
        let mut at = Instant::now();
        for step in format!("| {script} |").split(' ') {
            let (verb, number) = step.split_at(step.find(char::is_numeric).unwrap_or(step.len()));
            let number: u64 = number.parse().unwrap_or(0);
            match verb {
                "add" => entries.extend(std::mem::replace(&mut added, number) + 1..=number),
                "read" => {
                    pending.extend(entries.range(std::mem::replace(&mut read, number) + 1..=number).copied())
                }
                "ack" => pending.retain(|entry| *entry > number),
                "trim" => entries.retain(|entry| *entry > number),
                "del" => {
                    entries.remove(&number);
                    deleted = deleted.max(number);
                }
                _ => {
                    at += Duration::from_secs(1);
                    let stream = Extent {
                        length: entries.len() as u64,
                        floor: entries.first().map_or(offset(added) + 1, |first| offset(*first)),
                        last: EntryId(added * 10, 0),
                        counts: has_counts.then_some(Counts { added, last_deleted: offset(deleted) }),
                    };
                    let look = Look { stream, delivered: offset(read), read: has_counts.then_some(read), at };
                    let pending: Vec<u128> = pending.iter().copied().map(offset).collect();
                    if removals.get_or_insert_with(|| Removals::new(look)).check(look, &pending).is_some() {
                        return true;
                    }
                }
            }
        }
        false
    }

    #[test]
    fn a_removal_is_a_gap_unless_the_group_was_done_with_the_entry() {
        // The script, and whether it has a gap on Redis 6.2 and on later ones.
        let cases = [
            ("add5 | read5 ack5", [false, false]),
            ("add5 read5 ack5 | add9 trim4 read9 ack9", [false, false]),
            ("add5 | trim2", [true, true]),
            ("add5 | trim4 read5 ack5", [true, true]),
            ("add5 trim5", [true, true]),
            ("add5 read5 | trim2 | ack2 |", [false, true]),
            ("add5 read5 | trim2 | |", [true, true]),
            ("add5 | del3", [false, true]),
            ("add5 read5 | del3 | |", [false, true]),
            ("add5 read1 | del1 | ack1", [true, false]),
            ("add2 | read2 ack2 del1 del2", [true, false]),
            ("add2 read2 ack2 trim2", [true, false]),
        ];
        for (script, wanted) in cases {
            assert_eq!([false, true].map(|has_counts| has_gap(has_counts, script)), wanted, "{script}");
        }
    }
}
