//! Finds out when a group passed each message, from looks at its position.
//!
//! A look shows only that it has happened. So a message gets the time of the first look beyond it, and the last time at
//! which the group was known to be short of it. For a group that commits every 5 s, those are 5 s apart.

use std::collections::{BTreeMap, VecDeque};

use queuebench_queue::service::{GroupState, PartitionState, Place, Sight};

use super::Sent;
use crate::clock::Nanos;

/// A message that the group has passed, by the time of the look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) message: Sent,
    pub(crate) earliest: Nanos,
    /// When it was passed, if it waited as long as the oldest message did when that was last known. Unlike both bounds,
    /// this does not jump with each commit, so it shows whether a backlog grows.
    pub(crate) likely: Nanos,
}

/// What held just before the broker was asked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Look {
    asked: Nanos,
    unplaced: u64,
}

pub(super) struct Passing {
    sight: Sight,
    partitions: BTreeMap<u32, Partition>,
    /// The messages without a place, by the order of their acknowledgements.
    unplaced: Partition,
    unplaced_count: u64,
}

#[derive(Default)]
struct Partition {
    waiting: BTreeMap<u128, Waiting>,
    /// In rising order of offset and time.
    marks: VecDeque<Mark>,
    /// The position at the last look, and when that was asked.
    before: Option<(u128, Nanos)>,
}

struct Waiting {
    message: Sent,
    /// The last look that listed it as pending.
    pending_at: Nanos,
}

/// At one time, the group had passed no offset from one on.
#[derive(Clone, Copy, Default)]
struct Mark {
    untouched: u128,
    at: Nanos,
    /// How long the first of our messages from there on had waited by then.
    wait_ns: Nanos,
}

impl Passing {
    pub(super) fn new(sight: Sight) -> Self {
        Self { sight, partitions: BTreeMap::new(), unplaced: Partition::default(), unplaced_count: 0 }
    }

    pub(super) fn add(&mut self, message: Sent, place: Option<Place>) {
        let waiting = Waiting { message, pending_at: 0 };
        // A broker that drops a repeated message names the place of the first.
        if let Some(Place { partition, offset }) = place
            && let std::collections::btree_map::Entry::Vacant(free) =
                self.partitions.entry(partition).or_default().waiting.entry(offset)
        {
            free.insert(waiting);
        } else {
            self.unplaced.waiting.insert(self.unplaced_count.into(), waiting);
            self.unplaced_count += 1;
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.partitions.values().chain([&self.unplaced]).map(|partition| partition.waiting.len() as u64).sum()
    }

    pub(super) fn begin_look(&self, now: Nanos) -> Look {
        Look { asked: now, unplaced: self.unplaced_count }
    }

    pub(super) fn end_look(&mut self, look: Look, state: &GroupState, now: Nanos) -> Vec<Passed> {
        let mut passed = Vec::new();
        for (number, found) in (0..).zip(&state.partitions) {
            let partition = self.partitions.entry(number).or_default();
            partition.take_passed(found, look.asked, now, &mut passed);
            let before = partition.before.replace((found.untouched, look.asked));
            let known_at = match self.sight {
                Sight::Acknowledgements | Sight::Deliveries => Some(look.asked),
                // Only a new commit says where the group is. It came after the last look.
                Sight::Commits => {
                    before.filter(|(offset, _)| *offset != found.untouched).map(|(_, asked)| asked)
                }
            };
            if let Some(at) = known_at {
                partition.mark(found, at);
            }
        }
        // A queue hands out its oldest messages first, so only the newest can be among those that wait.
        let gone = look.unplaced.saturating_sub(state.lag.unwrap_or(u64::MAX)).into();
        let by_depth = PartitionState { passed: gone, pending: Vec::new(), untouched: gone };
        self.unplaced.take_passed(&by_depth, look.asked, now, &mut passed);
        if state.partitions.is_empty() && state.lag > Some(0) {
            self.unplaced.mark(&by_depth, look.asked);
        }
        passed
    }
}

impl Partition {
    fn take_passed(&mut self, state: &PartitionState, asked: Nanos, now: Nanos, into: &mut Vec<Passed>) {
        let is_done = |offset: &u128, waiting: &mut Waiting| {
            let is_pending = state.pending.binary_search(offset).is_ok();
            if is_pending {
                waiting.pending_at = asked;
            }
            !is_pending
        };
        for (offset, Waiting { message, pending_at }) in self.waiting.extract_if(..state.passed, is_done) {
            let later = self.marks.partition_point(|mark| mark.untouched <= offset);
            let mark = later.checked_sub(1).map(|last| self.marks[last]).unwrap_or_default();
            let earliest = message.due.max(mark.at).max(pending_at).min(now);
            into.push(Passed {
                message,
                earliest,
                likely: (message.due + mark.wait_ns).clamp(earliest, now),
            });
        }
    }

    fn mark(&mut self, state: &PartitionState, at: Nanos) {
        let untouched = state.untouched;
        let oldest = self.waiting.range(untouched..).next();
        let wait_ns = oldest.map_or(0, |(_, waiting)| at.saturating_sub(waiting.message.due));
        while self.marks.pop_back_if(|mark| mark.untouched >= untouched).is_some() {}
        self.marks.push_back(Mark { untouched, at, wait_ns });
        while self.marks.get(1).is_some_and(|second| second.untouched <= state.passed) {
            self.marks.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    /// Message `n` is due at second `n`.
    fn with_messages(sight: Sight, count: u64, has_places: bool) -> Passing {
        let mut passing = Passing::new(sight);
        for sequence in 0..count {
            let place = has_places.then_some(Place { partition: 0, offset: sequence.into() });
            passing.add(Sent { producer: 0, sequence, phase: 0, due: sequence * SECOND }, place);
        }
        passing
    }

    fn at(passed: u128, pending: &[u128], untouched: u128) -> GroupState {
        let partitions = vec![PartitionState { passed, pending: pending.to_vec(), untouched }];
        GroupState { partitions, ..GroupState::default() }
    }

    /// The sequence and the earliest second of each message that the look finds passed.
    fn look(passing: &mut Passing, second: u64, state: &GroupState) -> Vec<(u64, u64)> {
        let look = passing.begin_look(second * SECOND);
        let passed = passing.end_look(look, state, second * SECOND);
        passed.iter().map(|one| (one.message.sequence, one.earliest / SECOND)).collect()
    }

    #[test]
    fn a_commit_bounds_a_message_only_by_the_commit_before() {
        let mut passing = with_messages(Sight::Commits, 3, true);
        assert_eq!(look(&mut passing, 9, &at(0, &[], 0)), []);
        assert_eq!(look(&mut passing, 10, &at(1, &[], 1)), [(0, 0)]);
        assert_eq!(look(&mut passing, 14, &at(1, &[], 1)), []);
        assert_eq!(look(&mut passing, 15, &at(3, &[], 3)), [(1, 9), (2, 9)]);
        assert_eq!(passing.len(), 0);
    }

    #[test]
    fn a_pending_message_holds_up_no_later_one() {
        let mut passing = with_messages(Sight::Acknowledgements, 3, true);
        assert_eq!(look(&mut passing, 4, &at(1, &[0], 1)), []);
        assert_eq!(look(&mut passing, 5, &at(3, &[0], 3)), [(1, 4), (2, 4)]);
        assert_eq!(look(&mut passing, 30, &at(3, &[0], 3)), []);
        assert_eq!(look(&mut passing, 31, &at(3, &[], 3)), [(0, 30)]);
    }

    #[test]
    fn a_message_behind_a_stuck_floor_may_have_been_done_since_its_delivery() {
        let mut passing = with_messages(Sight::Acknowledgements, 3, true);
        look(&mut passing, 4, &at(0, &[], 1));
        look(&mut passing, 5, &at(0, &[], 3));
        look(&mut passing, 30, &at(0, &[], 3));
        assert_eq!(look(&mut passing, 31, &at(3, &[], 3)), [(0, 0), (1, 4), (2, 4)]);
    }

    #[test]
    fn by_depth_alone_the_newest_messages_are_those_that_wait() {
        let mut passing = with_messages(Sight::Deliveries, 3, false);
        let depth = |lag| GroupState { lag: Some(lag), ..GroupState::default() };
        // Two older messages of others are in front.
        assert_eq!(look(&mut passing, 4, &depth(5)), []);
        assert_eq!(look(&mut passing, 5, &depth(1)), [(0, 4), (1, 4)]);
        assert_eq!(look(&mut passing, 6, &depth(0)), [(2, 5)]);
    }
}
