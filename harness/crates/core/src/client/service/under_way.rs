//! The messages that a service is not known to be done with. Nothing else of a message is kept here.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use queuebench_queue::Outcome;
use queuebench_queue::service::{GroupState, Place, Sight};

use super::passing::{Look, Passed, Passing};
use super::{Ids, Sent};
use crate::clock::Nanos;

pub(crate) struct UnderWay {
    pub(crate) ids: Ids,
    /// Present if the group is watched.
    passing: Option<Mutex<Passing>>,
    /// Present if results are read. By the message's number.
    awaited: Option<Mutex<HashMap<u64, Sent>>>,
    /// One more than the highest number that was sent.
    numbers_end: AtomicU64,
    sent: AtomicU64,
    /// When the group first passed a message; 0 before that.
    first_passed: AtomicU64,
    /// The due times of the first and the last message; 0 before there is one.
    first_due: AtomicU64,
    last_due: AtomicU64,
    /// When a message was last due, passed by the group, or given its result.
    last_change: AtomicU64,
}

impl UnderWay {
    pub(super) fn new(ids: Ids, sight: Option<Sight>, has_results: bool) -> Self {
        Self {
            ids,
            passing: sight.map(|sight| Mutex::new(Passing::new(sight))),
            awaited: has_results.then(Mutex::default),
            numbers_end: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            first_passed: AtomicU64::new(0),
            first_due: AtomicU64::new(0),
            last_due: AtomicU64::new(0),
            last_change: AtomicU64::new(0),
        }
    }

    pub(super) fn has_group(&self) -> bool {
        self.passing.is_some()
    }

    pub(super) fn send(&self, sent: Sent) {
        let number = self.ids.number(sent);
        if let Some(awaited) = &self.awaited {
            awaited.lock().insert(number, sent);
        }
        self.numbers_end.fetch_max(number + 1, Relaxed);
        if self.sent.fetch_add(1, Relaxed) == 0 {
            self.first_due.store(sent.due, Relaxed);
        }
        self.last_due.fetch_max(sent.due, Relaxed);
        self.last_change.fetch_max(sent.due, Relaxed);
    }

    /// A message with an unknown outcome may still have a result. Its place in the group's queue is not known.
    pub(super) fn settle(&self, sent: Sent, outcome: Outcome, place: Option<Place>) {
        if let Some(passing) = self.passing.as_ref().filter(|_| outcome == Outcome::Acknowledged) {
            passing.lock().add(sent, place);
        }
        if let Some(awaited) = self.awaited.as_ref().filter(|_| matches!(outcome, Outcome::Rejected(_))) {
            awaited.lock().remove(&self.ids.number(sent));
        }
    }

    /// The numbers of all messages so far are below it.
    pub(crate) fn numbers_end(&self) -> u64 {
        self.numbers_end.load(Relaxed)
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Relaxed)
    }

    pub(crate) fn first_passed(&self) -> Option<Nanos> {
        Some(self.first_passed.load(Relaxed)).filter(|at| *at > 0)
    }

    /// From the first due time to the last; `None` before the load.
    pub(crate) fn load(&self) -> Option<std::ops::RangeInclusive<Nanos>> {
        let first = self.first_due.load(Relaxed);
        (first > 0).then(|| first..=self.last_due.load(Relaxed))
    }

    /// Call it just before the broker is asked.
    pub(crate) fn begin_look(&self, now: Nanos) -> Look {
        self.passing.as_ref().map(|passing| passing.lock().begin_look(now)).unwrap_or_default()
    }

    /// The messages that the group has passed since the last look. The broker's answer came at `now`.
    pub(crate) fn end_look(&self, look: Look, state: &GroupState, now: Nanos) -> Vec<Passed> {
        let Some(passing) = &self.passing else { return Vec::new() };
        let passed = passing.lock().end_look(look, state, now);
        if !passed.is_empty() {
            self.first_passed.store(self.first_passed().unwrap_or(now), Relaxed);
            self.last_change.fetch_max(now, Relaxed);
        }
        passed
    }

    /// The acknowledged messages that the group has not passed.
    pub(crate) fn not_passed(&self) -> u64 {
        self.passing.as_ref().map_or(0, |passing| passing.lock().len())
    }

    /// The message of a result, unless it has had one before.
    pub(crate) fn take_awaited(&self, number: u64, now: Nanos) -> Option<Sent> {
        let sent = self.awaited.as_ref()?.lock().remove(&number)?;
        self.last_change.fetch_max(now, Relaxed);
        Some(sent)
    }

    /// How many of the last messages in a row have no result, if a filter does not explain that. Otherwise 0.
    pub(crate) fn missing_at_end(&self) -> u64 {
        let awaited = self.awaited.iter().flat_map(|awaited| Vec::from_iter(awaited.lock().keys().copied()));
        unexplained_tail(awaited.collect(), self.numbers_end())
    }

    /// A result is missing once the group has passed all messages, and nothing has happened for `timeout_ns`.
    pub(super) fn may_still_come(&self, now: Nanos, timeout_ns: Nanos) -> u64 {
        let Some(awaited) = &self.awaited else { return self.not_passed() };
        let awaited = awaited.lock().len() as u64;
        let is_quiet = now.saturating_sub(self.last_change.load(Relaxed)) >= timeout_ns;
        if is_quiet { awaited.min(self.not_passed()) } else { awaited }
    }
}

/// A filter leaves gaps all along. The last one is something else if it is long, and far longer than any before it.
fn unexplained_tail(mut missing: Vec<u64>, end: u64) -> u64 {
    const LENGTH_MIN: usize = 10;
    const FACTOR: usize = 4;
    missing.sort_unstable();
    let mut gaps = missing.chunk_by(|one, next| one + 1 == *next);
    let Some(last) = gaps.next_back().filter(|gap| gap.last() == end.checked_sub(1).as_ref()) else {
        return 0;
    };
    let usual = gaps.map(<[u64]>::len).max().unwrap_or(0);
    if last.len() >= LENGTH_MIN.max(FACTOR * usual) { last.len() as u64 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::unexplained_tail;

    #[test]
    fn a_service_that_stops_is_told_from_a_filter() {
        assert_eq!(unexplained_tail((60..120).collect(), 120), 60);
        assert_eq!(
            unexplained_tail((0..120).filter(|number| number % 2 == 0 || *number >= 100).collect(), 120),
            20
        );
        assert_eq!(unexplained_tail((0..120).filter(|number| number % 20 != 0).collect(), 120), 0);
        assert_eq!(unexplained_tail((60..119).collect(), 120), 0);
    }
}
