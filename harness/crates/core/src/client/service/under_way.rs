//! The messages that a service is not known to be done with. Nothing else of a message is kept here.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use queuebench_queue::Outcome;
use queuebench_queue::service::{GroupState, Place, Sight};

use super::passing::{Passed, Passing, Poll, Way};
use super::{Fit, GivenIds, Ids, Match, Sent};
use crate::clock::Nanos;

pub(crate) struct UnderWay {
    pub(crate) ids: Ids,
    /// Present if the service makes the ids that its results have.
    pub(crate) given_ids: Option<Arc<GivenIds>>,
    /// Present if the group is watched.
    passing: Option<Mutex<Passing>>,
    /// Present if results are read. By the message's number.
    awaited: Option<Mutex<HashMap<u64, Awaited>>>,
    /// One more than the highest number that was sent.
    numbers_end: AtomicU64,
    sent: AtomicU64,
    /// When the group first passed a message; 0 before that.
    first_passed: AtomicU64,
    /// The due times of the first and the last message; 0 before there is one.
    first_due: AtomicU64,
    last_due: AtomicU64,
    /// When a message was last due, taken by the broker, passed by the group, or given its result.
    last_change: AtomicU64,
    /// Until then, further results are likely for messages that have had one.
    further_results_until: AtomicU64,
}

/// A message whose results are not all there.
#[derive(Clone, Copy)]
pub(crate) struct Awaited {
    message: Sent,
    /// Those that count.
    pub(crate) results: u32,
    pub(crate) had_unexpected: bool,
    pub(crate) had_unreadable: bool,
}

/// What a result means for its message.
pub(crate) enum Effect {
    Finishes(Sent),
    StillAwaited,
    /// The message was done before, or its broker rejected it.
    NotAwaited,
}

impl UnderWay {
    /// `group` has the state before the load.
    pub(crate) fn new(
        ids: Ids,
        group: Option<(Sight, &GroupState, Way)>,
        has_results: bool,
        now: Nanos,
    ) -> Self {
        Self {
            ids,
            given_ids: None,
            passing: group.map(|(sight, first, way)| Mutex::new(Passing::new(sight, first, way, now))),
            awaited: has_results.then(Mutex::default),
            numbers_end: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            first_passed: AtomicU64::new(0),
            first_due: AtomicU64::new(0),
            last_due: AtomicU64::new(0),
            last_change: AtomicU64::new(0),
            further_results_until: AtomicU64::new(0),
        }
    }

    pub(crate) fn send(&self, sent: Sent) {
        let number = self.ids.number(sent);
        if let Some(awaited) = &self.awaited {
            awaited.lock().insert(
                number,
                Awaited { message: sent, results: 0, had_unexpected: false, had_unreadable: false },
            );
        }
        self.numbers_end.fetch_max(number + 1, Relaxed);
        if self.sent.fetch_add(1, Relaxed) == 0 {
            self.first_due.store(sent.due, Relaxed);
        }
        self.last_due.fetch_max(sent.due, Relaxed);
        self.last_change.fetch_max(sent.due, Relaxed);
    }

    /// A message with an unknown outcome may still have a result. Its place in the group's queue is not known.
    pub(crate) fn settle(&self, sent: Sent, outcome: Outcome, place: Option<Place>) {
        if let Some(passing) = &self.passing
            && outcome == Outcome::Acknowledged
        {
            passing.lock().add(sent, place);
        }
        if let Some(awaited) = &self.awaited
            && matches!(outcome, Outcome::Rejected(_))
        {
            awaited.lock().remove(&self.ids.number(sent));
        }
    }

    /// A broker may take a message long after it was due, and the service's time for it begins only then.
    pub(crate) fn note_response(&self, now: Nanos) {
        self.last_change.fetch_max(now, Relaxed);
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
    pub(crate) fn begin_poll(&self, now: Nanos) -> Poll {
        self.passing.as_ref().map(|passing| passing.lock().begin_poll(now)).unwrap_or_default()
    }

    /// The messages that the group has passed since the last poll. The broker's answer came at `now`.
    pub(crate) fn end_poll(&self, poll: Poll, state: &GroupState, now: Nanos) -> Vec<Passed> {
        let Some(passing) = &self.passing else { return Vec::new() };
        let passed = passing.lock().end_poll(poll, state, now);
        if !passed.is_empty() {
            self.first_passed.store(self.first_passed().unwrap_or(now), Relaxed);
            self.last_change.fetch_max(now, Relaxed);
        }
        if self.in_stages() > 0 {
            self.last_change.fetch_max(now, Relaxed);
        }
        passed
    }

    /// The messages without a result, while the broker shows that a further stage may have them.
    pub(crate) fn in_stages(&self) -> u64 {
        let awaited = self.awaited.as_ref().map_or(0, |awaited| awaited.lock().len() as u64);
        if awaited > 0 && self.passing().is_some_and(|passing| passing.way.may_hold_ours()) {
            awaited
        } else {
            0
        }
    }

    /// The message has failed, so no result is awaited.
    pub(crate) fn give_up(&self, producer: u16, sequence: u64) {
        if let Some(awaited) = &self.awaited {
            awaited.lock().remove(&(self.ids.id_of(producer, sequence) - self.ids.first));
        }
    }

    /// The acknowledged messages that the group has not passed.
    pub(crate) fn not_passed(&self) -> u64 {
        self.passing.as_ref().map_or(0, |passing| passing.lock().len())
    }

    /// What the polls have shown of the group; `None` unless it is watched.
    pub(crate) fn passing(&self) -> Option<MutexGuard<'_, Passing>> {
        self.passing.as_ref().map(Mutex::lock)
    }

    /// Counts a result. Its message is done at the `needed`-th one that is as expected.
    pub(crate) fn count_result(&self, found: Match, needed: u32, now: Nanos) -> Effect {
        let Some(mut all) = self.awaited.as_ref().map(Mutex::lock) else { return Effect::NotAwaited };
        let Entry::Occupied(mut entry) = all.entry(found.number) else { return Effect::NotAwaited };
        self.last_change.fetch_max(now, Relaxed);
        let awaited = entry.get_mut();
        match found.fit {
            Fit::Expected => awaited.results += 1,
            Fit::Unreadable => awaited.had_unreadable = true,
            Fit::Unexpected => awaited.had_unexpected = true,
        }
        if awaited.results >= needed {
            Effect::Finishes(entry.remove().message)
        } else {
            Effect::StillAwaited
        }
    }

    /// Whether the message `number` is awaited, and was due only after `time`.
    pub(crate) fn is_due_after(&self, number: u64, time: Nanos) -> bool {
        self.awaited
            .as_ref()
            .is_some_and(|all| all.lock().get(&number).is_some_and(|one| one.message.due > time))
    }

    /// How many of the messages that are still awaited are like this.
    pub(crate) fn count_awaited(&self, is_so: impl Fn(&Awaited) -> bool) -> u64 {
        self.awaited.as_ref().map_or(0, |all| all.lock().values().filter(|one| is_so(one)).count() as u64)
    }

    /// Keeps the trial from ending before that time, in place of any earlier such wish.
    pub(crate) fn await_further_results(&self, until: Nanos) {
        self.further_results_until.store(until, Relaxed);
    }

    /// How many of the last messages in a row have no result, if a filter does not explain that. Otherwise 0.
    pub(crate) fn missing_at_end(&self) -> u64 {
        let awaited = self.awaited.iter().flat_map(|awaited| Vec::from_iter(awaited.lock().keys().copied()));
        let last = self.numbers_end().checked_sub(1).and_then(|last| self.ids.own_place(last));
        let missing = awaited.filter_map(|number| self.ids.own_place(number));
        unexplained_tail(missing.collect(), last.map_or(0, |last| last + 1))
    }

    /// The time since a message was last due, taken by the broker, passed by the group, or given its result.
    pub(crate) fn quiet_time(&self, now: Nanos) -> Duration {
        Duration::from_nanos(now.saturating_sub(self.last_change.load(Relaxed)))
    }

    /// What the trial still waits for. A result is missing once the group has consumed all messages, no further
    /// stage has any, and nothing has happened for `timeout`.
    pub(crate) fn may_still_come(&self, now: Nanos, timeout: Duration) -> u64 {
        let is_quiet = self.quiet_time(now) >= timeout;
        let results = match &self.awaited {
            Some(awaited) if !is_quiet => awaited.lock().len() as u64,
            _ => 0,
        };
        let further_results = u64::from(now < self.further_results_until.load(Relaxed));
        results.max(further_results).max(self.not_passed())
    }
}

/// A filter leaves gaps all along. The last one is something else if it is long, and far longer than any before it.
/// The service has then probably stopped. Returns the length of that last gap, or 0 if a filter explains it.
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
