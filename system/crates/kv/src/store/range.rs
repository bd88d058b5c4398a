//! Reads of several keys.

use std::ops::Bound;

use bytes::Bytes;

use super::{RevisionError, Store, Version};
use crate::command::{KeyValue, Order, Range, SortBy};

/// The bounds for `key` and `end`, as in etcd: an empty `end` means one key, and a zero byte means no upper bound.
/// `None` if the range is empty.
pub(super) fn bounds(key: &Bytes, end: &Bytes) -> Option<(Bound<Bytes>, Bound<Bytes>)> {
    let from = Bound::Included(key.clone());
    match &end[..] {
        [] => Some((from, Bound::Included(key.clone()))),
        [0] => Some((from, Bound::Unbounded)),
        _ if key >= end => None,
        _ => Some((from, Bound::Excluded(end.clone()))),
    }
}

/// The end of the range of all keys that begin with `prefix`.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(&[0])
}

/// What a [`Range`] found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The matching pairs, sorted and limited as requested.
    pub pairs: Vec<KeyValue>,
    /// Whether the limit cut something off.
    pub more: bool,
    /// Keys in the range, whatever limit and filters say.
    pub count: i64,
}

impl Store {
    /// Versions of the keys in a range that are there at `revision`, in key order.
    pub(super) fn alive(
        &self,
        key: &Bytes,
        end: &Bytes,
        revision: i64,
    ) -> impl Iterator<Item = (&Bytes, &Version)> {
        let found = bounds(key, end).map(|bounds| self.keys.range::<_, Bytes>(bounds));
        let versions =
            found.into_iter().flatten().filter_map(move |(key, history)| Some((key, history.at(revision)?)));
        versions.filter(|(_, version)| version.value.is_some())
    }

    /// The revision that a read at `revision` (0: now) looks at, if it can be read.
    pub(super) fn readable(&self, revision: i64) -> Result<i64, RevisionError> {
        match revision {
            // Within a transaction, changes at the next revision are there already.
            ..=0 => Ok(i64::MAX),
            _ if revision > self.revision => Err(RevisionError::Future(self.revision)),
            _ if revision < self.compacted => Err(RevisionError::Compacted(self.compacted)),
            _ => Ok(revision),
        }
    }

    /// Keys from `key` to before `end` (see [`Delete::end`](crate::command::Delete::end)) at `revision` (0: now),
    /// in key order, at most `limit` (0: all).
    ///
    /// # Errors
    /// When that revision is compacted or does not exist yet.
    pub fn range(
        &self,
        key: &Bytes,
        end: &Bytes,
        revision: i64,
        limit: usize,
    ) -> Result<Vec<KeyValue>, RevisionError> {
        let revision = self.readable(revision)?;
        let limit = if limit == 0 { usize::MAX } else { limit };
        let found = self.alive(key, end, revision);
        Ok(found.filter_map(|(key, version)| version.pair(key)).take(limit).collect())
    }

    /// Reads a range with filters and sort order. Visits every key in the range, to count them.
    ///
    /// # Errors
    /// As [`Store::range`].
    pub fn find(&self, range: &Range) -> Result<RangeResult, RevisionError> {
        let revision = self.readable(range.revision)?;
        let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let by_key = range.sort_by() == SortBy::Key && range.order() != Order::Descend;
        let mut found = RangeResult::default();
        for (key, version) in self.alive(&range.key, &range.end, revision) {
            found.count += 1;
            if range.count_only || !passes(range, version) {
                continue;
            }
            if by_key && found.pairs.len() == limit {
                found.more = true;
                continue;
            }
            found.pairs.extend(version.pair(key));
        }
        if !by_key {
            sort(&mut found.pairs, range);
            found.more = found.pairs.len() > limit;
            found.pairs.truncate(limit);
        }
        if range.keys_only {
            found.pairs.iter_mut().for_each(|pair| pair.value = Bytes::new());
        }
        Ok(found)
    }
}

fn passes(range: &Range, version: &Version) -> bool {
    let within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    within(version.mod_revision, range.min_mod_revision, range.max_mod_revision)
        && within(version.create_revision, range.min_create_revision, range.max_create_revision)
}

fn sort(pairs: &mut [KeyValue], range: &Range) {
    pairs.sort_by(|left, right| {
        let ordering = match range.sort_by() {
            SortBy::Key => left.key.cmp(&right.key),
            SortBy::Version => left.version.cmp(&right.version),
            SortBy::Create => left.create_revision.cmp(&right.create_revision),
            SortBy::Mod => left.mod_revision.cmp(&right.mod_revision),
            SortBy::Value => left.value.cmp(&right.value),
        };
        if range.order() == Order::Descend { ordering.reverse() } else { ordering }
    });
}
