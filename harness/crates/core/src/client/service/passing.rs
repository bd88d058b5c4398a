//! Finds out when a group passed each message, from polls of its position.
//!
//! A poll shows only that it has happened. So a message gets the time of the first poll beyond it, and the last time at
//! which the group was known to be short of it. For a group that commits every 5 s, those are 5 s apart.

use std::collections::BTreeMap;

use queuebench_queue::service::{GroupState, PartitionState, Place, Sight};

use super::Sent;
use crate::clock::Nanos;

mod partition;
mod stages;
mod visits;
mod way;

use partition::Partition;
pub(crate) use way::Way;

/// A message that the group has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) message: Sent,
    pub(crate) earliest: Nanos,
    /// The time of the poll that showed it.
    pub(crate) latest: Nanos,
    /// When it was passed, if it waited as long as the oldest message did when that was last known. Unlike both bounds,
    /// this does not jump with each commit, so it shows whether a backlog grows.
    pub(crate) likely: Nanos,
}

/// What held just before the broker was asked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Poll {
    asked: Nanos,
    unplaced: u64,
}

impl Poll {
    /// Leaves out the messages that cannot be in the queue yet, since it has got only so many.
    pub(crate) fn within(self, added: u64) -> Self {
        Self { unplaced: self.unplaced.min(added), ..self }
    }
}

pub(crate) struct Passing {
    sight: Sight,
    partitions: BTreeMap<u32, Partition>,
    /// The messages without a place, by the order of their acknowledgements.
    unplaced: Partition,
    unplaced_count: u64,
    pub(crate) way: Way,
}

impl Passing {
    /// `first` is the group's state before the load.
    pub(super) fn new(sight: Sight, first: &GroupState, way: Way, now: Nanos) -> Self {
        let mut this = Self {
            sight,
            partitions: BTreeMap::new(),
            unplaced: Partition::default(),
            unplaced_count: 0,
            way,
        };
        this.end_poll(this.begin_poll(now), first, now);
        this
    }

    pub(super) fn add(&mut self, message: Sent, place: Option<Place>) {
        // A broker that drops a repeated message names the place of the first.
        if !place.is_some_and(|at| self.partitions.entry(at.partition).or_default().add(at.offset, message)) {
            self.unplaced.add(self.unplaced_count.into(), message);
            self.unplaced_count += 1;
        }
    }

    fn all_partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.values().chain([&self.unplaced])
    }

    /// With results, a further stage holds only the messages that we have seen in it.
    pub(super) fn len(&self) -> u64 {
        let in_stages = if self.way.has_results { self.way.traced_len() } else { self.way.len() };
        self.all_partitions().map(Partition::len).sum::<u64>() + in_stages
    }

    pub(super) fn begin_poll(&self, now: Nanos) -> Poll {
        Poll { asked: now, unplaced: self.unplaced_count }
    }

    pub(super) fn end_poll(&mut self, poll: Poll, state: &GroupState, now: Nanos) -> Vec<Passed> {
        let times = [poll.asked, now];
        let mut passed = Vec::new();
        for (number, found) in (0..).zip(&state.partitions) {
            self.partitions.entry(number).or_default().poll(self.sight, found, times, &mut passed);
        }
        if let Some(lag) = state.lag {
            // A queue hands out its oldest messages first, so only the newest can be among those that wait.
            let gone = poll.unplaced.saturating_sub(lag).into();
            // With a lag of 0, a message that is not acknowledged to us yet may be gone too.
            let untouched = if lag > 0 && state.partitions.is_empty() { gone } else { u128::MAX };
            let undelivered = (self.sight == Sight::Deliveries).then_some(untouched);
            let by_depth = PartitionState { passed: gone, pending: Vec::new(), untouched, undelivered };
            self.unplaced.poll(self.sight, &by_depth, times, &mut passed);
        }
        if self.way.has_results {
            self.way.poll(&state.other_partitions, passed.clone(), times);
            return passed;
        }
        self.way.poll(&state.other_partitions, passed, times)
    }

    /// `None` unless the group moved in steps.
    pub(crate) fn longest_step_ns(&self) -> Option<Nanos> {
        self.all_partitions()
            .chain(self.way.partitions())
            .filter_map(|partition| partition.longest_step_ns)
            .max()
    }

    /// Whether the group may have finished some messages by a time, and has only not said so yet.
    pub(crate) fn may_have_finished(&self, by: Nanos) -> bool {
        let of_partitions =
            self.all_partitions().chain(self.way.partitions()).filter_map(Partition::unfinished_at);
        of_partitions.chain(self.way.stages.unfinished_at()).any(|at| at <= by)
    }

    /// The partitions with a lag that have not moved since a time. `topic` has our messages.
    pub(crate) fn still_partitions(&self, topic: &str, since: Nanos) -> Vec<String> {
        let mut names = Vec::from_iter(self.way.stages.still_since(since));
        if self.partitions.len() > 1 {
            let still = self.partitions.iter().filter(|(_, one)| one.len() > 0 && one.moved_at <= since);
            names.extend(still.map(|(number, _)| format!("{topic}-{number}")));
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use queuebench_queue::service::OtherPartition;

    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    /// Message `n` is due at second `n`.
    fn with_messages(sight: Sight, count: u64, has_places: bool) -> Passing {
        let mut passing = Passing::new(sight, &GroupState::default(), Way::default(), 0);
        for sequence in 0..count {
            let place = has_places.then_some(Place { partition: 0, offset: sequence.into() });
            passing.add(Sent { producer: 0, sequence, phase: 0, due: sequence * SECOND }, place);
        }
        passing
    }

    fn at(passed: u128, pending: &[u128], untouched: u128) -> GroupState {
        let undelivered = (untouched > passed || !pending.is_empty()).then_some(untouched);
        let partitions = vec![PartitionState { passed, pending: pending.to_vec(), untouched, undelivered }];
        GroupState { partitions, ..GroupState::default() }
    }

    /// The sequence and the earliest second of each message that the poll finds passed.
    fn poll(passing: &mut Passing, second: u64, state: &GroupState) -> Vec<(u64, u64)> {
        let poll = passing.begin_poll(second * SECOND);
        let passed = passing.end_poll(poll, state, second * SECOND);
        passed.iter().map(|one| (one.message.sequence, one.earliest / SECOND)).collect()
    }

    #[test]
    fn a_commit_bounds_a_message_only_by_the_commit_before() {
        let mut passing = with_messages(Sight::Commits, 3, true);
        assert_eq!(poll(&mut passing, 9, &at(0, &[], 0)), []);
        assert_eq!(poll(&mut passing, 10, &at(1, &[], 1)), [(0, 0)]);
        assert_eq!(poll(&mut passing, 14, &at(1, &[], 1)), []);
        assert_eq!(poll(&mut passing, 15, &at(3, &[], 3)), [(1, 9), (2, 9)]);
        assert_eq!(passing.len(), 0);
    }

    #[test]
    fn a_pending_message_holds_up_no_later_one() {
        let mut passing = with_messages(Sight::Acknowledgements, 3, true);
        assert_eq!(poll(&mut passing, 4, &at(1, &[0], 1)), []);
        assert_eq!(poll(&mut passing, 5, &at(2, &[0], 2)), [(1, 4)]);
        assert_eq!(poll(&mut passing, 6, &at(3, &[0], 3)), [(2, 5)]);
        assert_eq!(poll(&mut passing, 30, &at(3, &[0], 3)), []);
        assert_eq!(poll(&mut passing, 31, &at(3, &[], 3)), [(0, 30)]);
    }

    #[test]
    fn a_message_behind_a_stuck_floor_may_have_been_done_since_its_delivery() {
        let mut passing = with_messages(Sight::Acknowledgements, 3, true);
        poll(&mut passing, 4, &at(0, &[], 1));
        poll(&mut passing, 5, &at(0, &[], 3));
        poll(&mut passing, 30, &at(0, &[], 3));
        assert_eq!(poll(&mut passing, 31, &at(3, &[], 3)), [(0, 0), (1, 4), (2, 4)]);
    }

    #[test]
    fn by_depth_alone_the_newest_messages_are_those_that_wait() {
        let mut passing = with_messages(Sight::Deliveries, 3, false);
        let depth = |lag| GroupState { lag: Some(lag), ..GroupState::default() };
        // Two older messages of others are in front.
        assert_eq!(poll(&mut passing, 4, &depth(5)), []);
        assert_eq!(poll(&mut passing, 5, &depth(1)), [(0, 4), (1, 4)]);
        assert_eq!(poll(&mut passing, 6, &depth(0)), [(2, 5)]);
    }

    #[test]
    fn messages_that_are_acknowledged_at_a_checkpoint_may_have_been_done_at_once() {
        let mut passing = with_messages(Sight::Acknowledgements, 5, true);
        for second in 0..5 {
            assert_eq!(poll(&mut passing, second, &at(0, &[], 0)), []);
        }
        assert_eq!(poll(&mut passing, 5, &at(4, &[], 4)), [(0, 0), (1, 1), (2, 2), (3, 3)]);
        assert_eq!(passing.longest_step_ns(), Some(5 * SECOND));
        poll(&mut passing, 9, &at(4, &[], 4));
        assert!(passing.may_have_finished(6 * SECOND));
        assert_eq!(poll(&mut passing, 10, &at(5, &[], 5)), [(4, 4)]);
    }

    #[test]
    fn a_message_is_done_only_when_the_group_has_passed_its_other_topics() {
        let with_other = |passed, [other_passed, end]: [u128; 2]| {
            let first_end = if end == 99 { 99 } else { 0 };
            let topic = "inner".to_owned();
            let other =
                OtherPartition { topic, first_end, passed: other_passed, end, ..OtherPartition::default() };
            GroupState { other_partitions: vec![other], ..at(passed, &[], passed) }
        };
        let mut passing = with_messages(Sight::Commits, 3, true);
        assert_eq!(poll(&mut passing, 3, &with_other(2, [0, 2])), []);
        assert_eq!(poll(&mut passing, 4, &with_other(3, [1, 3])), []);
        assert_eq!(poll(&mut passing, 5, &with_other(3, [2, 3])), [(0, 0), (1, 1)]);
        assert_eq!(passing.still_partitions("orders", 20 * SECOND), ["inner-0"]);
        assert_eq!(passing.len(), 1);

        // Our messages cannot be in a topic that does not grow.
        let mut passing = Passing::new(Sight::Commits, &with_other(0, [0, 99]), Way::default(), 0);
        passing.add(
            Sent { producer: 0, sequence: 0, phase: 0, due: 0 },
            Some(Place { partition: 0, offset: 0 }),
        );
        assert_eq!(poll(&mut passing, 1, &with_other(1, [0, 99])), [(0, 0)]);
    }
}
