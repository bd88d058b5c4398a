//! Finds the operations on one key that no later operation can depend on. The part with them has been checked.
//!
//! A value's *span* runs from the first end to the last start among its write and its reads. One value is *before* another
//! in every legal order if its span begins before that of the other ends. The *pivot* is a value that was in place before
//! any running or future operation began. The values before it can never be read again, so they go with their reads.
//!
//! Of the reads of any other value, only the two that make its span stay. A write without a response stays until it is
//! read, since it may take effect at any time.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::history::{Completion, Entry, Kind};
use super::{KeyVerdict, Revisions, judge_key};

/// So many of the latest values are tried as the pivot of a key with swaps.
const PIVOTS_MAX: usize = 32;

/// What becomes of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Stays,
    /// A swap that took effect, and whose expected value goes.
    StaysAsPut,
    Goes,
}

#[derive(Clone, Copy)]
struct Span {
    first_end: u64,
    last_start: u64,
}

impl Span {
    fn is_before(self, other: Self) -> bool {
        self.first_end < other.last_start
    }
}

/// The operations on one key in a part.
pub(super) struct KeyPart<'a> {
    entries: &'a [&'a Entry],
    /// All operations that began before this time are known.
    horizon: u64,
    /// Of each value that was certainly written.
    spans: HashMap<&'a str, Span>,
}

/// Whether the operation got its response only at the horizon or later.
pub(super) fn is_running(entry: &Entry, horizon: u64) -> bool {
    entry.outcome != Completion::Unknown && entry.end.is_none_or(|end| end >= horizon)
}

/// Whether the operation can be judged already. A running one may have seen a write that began after the horizon, unless
/// it is a write that succeeded.
pub(super) fn can_be_judged(entry: &Entry, horizon: u64) -> bool {
    !is_running(entry, horizon) || entry.argument.is_some() && entry.outcome == Completion::Ok
}

fn is_read(entry: &Entry) -> bool {
    entry.operation == Kind::Get && entry.outcome == Completion::Ok
}

impl<'a> KeyPart<'a> {
    pub(super) fn new(entries: &'a [&'a Entry], horizon: u64) -> Self {
        let mut spans: HashMap<&str, Span> = HashMap::new();
        for entry in entries.iter().filter(|entry| can_be_judged(entry, horizon)) {
            let value = if is_read(entry) { &entry.value } else { &entry.argument };
            if let (Some(value), Some(end), Completion::Ok) = (value, entry.end, entry.outcome) {
                let span = spans.entry(value).or_insert(Span { first_end: end, last_start: entry.start });
                span.first_end = span.first_end.min(end);
                span.last_start = span.last_start.max(entry.start);
            }
        }
        for write in entries.iter().filter(|entry| entry.outcome == Completion::Unknown) {
            if let Some(span) = write.argument.as_deref().and_then(|value| spans.get_mut(value)) {
                span.last_start = span.last_start.max(write.start);
            }
        }
        Self { entries, horizon, spans }
    }

    /// Returns the fate of each operation. The pivot is in place before `pivot_before`.
    ///
    /// A key with more than `crowd_max` operations takes its latest pivot, even if it has swaps. What stays then still has a
    /// legal order if the history has one, but it may allow an order that the operations before the pivot rule out.
    pub(super) fn fates(&self, pivot_before: u64, crowd_max: usize, steps_max: u64) -> Vec<Fate> {
        let running = self.entries.iter().filter(|entry| is_running(entry, self.horizon));
        let pivot_before = running.map(|entry| entry.start).fold(pivot_before.min(self.horizon), u64::min);
        let mut candidates = Vec::from_iter(self.spans.iter().map(|(value, span)| (*value, *span)));
        candidates.retain(|(_, span)| span.first_end < pivot_before);
        candidates.sort_unstable_by_key(|(value, span)| (Reverse(span.last_start), *value));
        let has_swaps = self.entries.iter().any(|entry| entry.operation == Kind::Cas);
        let pivot = if has_swaps && self.entries.len() <= crowd_max {
            let dividing = candidates.into_iter().take(PIVOTS_MAX).find(|pivot| self.divides_all(*pivot));
            dividing.filter(|(_, span)| !self.needs_open_writes(*span, steps_max))
        } else {
            candidates.first().copied()
        };
        self.fates_around(pivot)
    }

    /// Whether each other value is certainly before the pivot or after it. A swap ties values together, so one that could
    /// be on either side would carry a condition across.
    fn divides_all(&self, (pivot, span): (&str, Span)) -> bool {
        self.spans
            .iter()
            .all(|(value, other)| *value == pivot || other.is_before(span) || span.is_before(*other))
    }

    /// Whether a swap up to the pivot failed in a way that only an open write explains. That write could then not take
    /// effect later, which only this swap shows.
    fn needs_open_writes(&self, pivot: Span, steps_max: u64) -> bool {
        let has_failed = |entry: &Entry| entry.outcome == Completion::Conflict;
        let is_early = |entry: &Entry| entry.start <= pivot.first_end;
        if !self.entries.iter().any(|entry| self.is_open(entry))
            || !self.entries.iter().any(|entry| has_failed(entry) && is_early(entry))
        {
            return false;
        }
        let mut without = self.entries.to_vec();
        without.retain(|entry| {
            can_be_judged(entry, self.horizon)
                && !self.is_open(entry)
                && (!has_failed(entry) || is_early(entry))
        });
        !matches!(judge_key(&without, Revisions::Sound, steps_max, &mut 0), KeyVerdict::Linearizable)
    }

    /// Whether it is a write without a response that nobody has read.
    fn is_open(&self, entry: &Entry) -> bool {
        entry.outcome == Completion::Unknown
            && entry.argument.as_deref().is_some_and(|value| !self.spans.contains_key(value))
    }

    fn fates_around(&self, pivot: Option<(&str, Span)>) -> Vec<Fate> {
        // `None` is the absence of the key, which comes before every value.
        let is_gone = |value: Option<&str>| match (value, pivot) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(value), Some((pivot, span))) => {
                value != pivot && self.spans.get(value).is_none_or(|own| own.is_before(span))
            }
        };
        let mut fates = vec![Fate::Goes; self.entries.len()];
        // By value and revision, the places of the read that ended first and of the one that began last.
        let mut outer_reads: HashMap<(Option<&str>, Option<i64>), [usize; 2]> = HashMap::new();
        for (place, entry) in self.entries.iter().enumerate() {
            let replaces_gone = entry.operation == Kind::Cas && is_gone(entry.expected.as_deref());
            fates[place] = match entry.outcome {
                _ if is_running(entry, self.horizon) => Fate::Stays,
                Completion::Ok if is_read(entry) && !is_gone(entry.value.as_deref()) => {
                    let key = (entry.value.as_deref(), entry.revision);
                    let [first, last] = outer_reads.entry(key).or_insert([place; 2]);
                    if entry.end < self.entries[*first].end {
                        *first = place;
                    }
                    if entry.start > self.entries[*last].start {
                        *last = place;
                    }
                    Fate::Goes
                }
                // It may have failed on a value that goes.
                Completion::Conflict if pivot.is_some_and(|(_, span)| entry.start <= span.first_end) => {
                    Fate::Goes
                }
                Completion::Conflict => Fate::Stays,
                Completion::Refused => Fate::Goes,
                _ if entry.argument.is_none() => Fate::Goes,
                _ if self.is_open(entry) && replaces_gone => Fate::Goes,
                _ if self.is_open(entry) => Fate::Stays,
                _ if is_gone(entry.argument.as_deref()) => Fate::Goes,
                _ if replaces_gone => Fate::StaysAsPut,
                _ => Fate::Stays,
            };
        }
        for place in outer_reads.into_values().flatten() {
            fates[place] = Fate::Stays;
        }
        fates
    }
}
