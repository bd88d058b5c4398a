//! Follows a message from the moment its group has passed it, until it is through all further stages.

use std::collections::{BTreeSet, VecDeque};

use queuebench_queue::service::{OtherPartition, Place, Relation, Sight};

use super::stages::Stages;
use super::visits::Visits;
use super::{Partition, Passed};
use crate::client::service::Sender;
use crate::clock::Nanos;

/// A service writes a retry or a dead letter just before it passes the message. A poll counts only after this time, so that
/// our readers have seen all that was written before it.
const READING_NS: Nanos = 500_000_000;

#[derive(Default)]
pub(crate) struct Way {
    /// The way then adds to no latency, and shows only whether a message is still in a stage.
    pub(super) has_results: bool,
    delay_ns: Nanos,
    /// Those that do not count yet.
    polls: VecDeque<Delayed>,
    pub(super) stages: Stages,
    visits: Visits,
    /// The indexes of the named stages that show only how many messages they hold.
    counted_stages: Vec<usize>,
    /// So many of our newest messages stand for those. Which ones wait there is not known.
    counted: VecDeque<Passed>,
    /// Whether a stage has a lag through which a message may go several times, unseen.
    may_hold_retries: bool,
    also_read: BTreeSet<String>,
}

struct Delayed {
    state: Vec<OtherPartition>,
    passed: Vec<Passed>,
    times: [Nanos; 2],
}

impl Way {
    /// `sights` has the group of each named stage. `is_read` says whether we read a stage or the dead letters.
    pub(crate) fn new(has_results: bool, sights: &[Sight], is_read: bool) -> Self {
        // Results settle what the dead letters would. A stage may still hold a message that has its result.
        let waits_for_readers = is_read && (!has_results || !sights.is_empty());
        let delay_ns = if waits_for_readers { READING_NS } else { 0 };
        let counted_stages = (0..sights.len()).filter(|stage| sights[*stage] == Sight::Deliveries).collect();
        Self { has_results, delay_ns, counted_stages, visits: Visits::new(sights), ..Self::default() }
    }

    pub(super) fn len(&self) -> u64 {
        self.traced_len() + self.counted.len() as u64 + self.stages.len()
    }

    /// The messages that wait behind a record of their own in a stage, or whose record our readers may yet see.
    pub(super) fn traced_len(&self) -> u64 {
        let delayed: usize = self.polls.iter().map(|poll| poll.passed.len()).sum();
        delayed as u64 + self.visits.len()
    }

    /// Whether one of our messages may be in a stage.
    pub(crate) fn may_hold_ours(&self) -> bool {
        self.len() > 0 || self.visits.has_open() || self.may_hold_retries
    }

    /// The topics that grew, and that the group also reads and commits.
    pub(crate) fn also_read(&self) -> impl Iterator<Item = &String> {
        self.also_read.iter()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.visits.partitions()
    }

    /// We have read a record in the named stage with this index.
    pub(crate) fn note_record(&mut self, stage: usize, sender: Sender, place: Option<Place>, now: Nanos) {
        self.visits.note(stage, sender, place, now);
    }

    /// We may have missed records there.
    pub(crate) fn lose_trace(&mut self, stage: usize) {
        self.visits.lose_trace(stage);
    }

    /// Takes the messages that the group has just passed, and returns those that are through.
    pub(super) fn poll(
        &mut self,
        state: &[OtherPartition],
        passed: Vec<Passed>,
        times: [Nanos; 2],
    ) -> Vec<Passed> {
        if self.delay_ns == 0 {
            return self.follow(state, passed, times);
        }
        self.polls.push_back(Delayed { state: state.to_vec(), passed, times });
        let mut through = Vec::new();
        while let Some(poll) = self.polls.pop_front_if(|poll| poll.times[1] + self.delay_ns <= times[1]) {
            through.extend(self.follow(&poll.state, poll.passed, poll.times));
        }
        through
    }

    fn follow(&mut self, state: &[OtherPartition], passed: Vec<Passed>, times: [Nanos; 2]) -> Vec<Passed> {
        let mut ready = self.visits.poll(state, times);
        ready.extend(passed.into_iter().filter_map(|one| self.visits.park_or_release(one)));

        self.may_hold_retries = false;
        for other in state.iter().filter(|other| other.has_grown()) {
            match other.relation {
                Relation::AlsoRead if other.is_committed && !self.also_read.contains(&other.topic) => {
                    self.also_read.insert(other.topic.clone());
                }
                Relation::Named(stage) if self.visits.traces(stage) => {}
                Relation::Named(_) | Relation::Retries => self.may_hold_retries |= other.passed < other.end,
                Relation::AlsoRead | Relation::Repartition => {}
            }
        }
        let is_followed = |other: &OtherPartition| match other.relation {
            Relation::Repartition => true,
            Relation::Named(stage) => !self.visits.traces(stage),
            // It may delay a missing result, and must add to no latency.
            Relation::AlsoRead => self.has_results,
            Relation::Retries => false,
        };
        let is_counted = |other: &&OtherPartition| matches!(other.relation, Relation::Named(stage) if self.counted_stages.contains(&stage));
        let with_offsets = state.iter().filter(|other| !is_counted(other));
        let through = self.stages.poll(with_offsets, is_followed, ready, times);
        let through = through.into_iter().filter_map(|one| self.visits.park_or_release(one));
        if self.counted_stages.is_empty() {
            return through.collect();
        }
        self.counted.extend(through);
        let held: u128 = state.iter().filter(is_counted).map(|other| other.end - other.passed).sum();
        let gone = self.counted.len().saturating_sub(usize::try_from(held).unwrap_or(usize::MAX));
        let now = times[1];
        self.counted.drain(..gone).map(|one| Passed { latest: now, likely: now, ..one }).collect()
    }
}

#[cfg(test)]
mod tests {
    use queuebench_queue::service::PartitionState;

    use super::super::Sent;
    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    /// Polls at a second, with a partition that was empty before the load. The group has just passed the messages `passed`.
    /// Returns the sequence, the earliest and the latest second of those that are through.
    fn poll(
        way: &mut Way,
        second: u64,
        relation: Relation,
        [at, end]: [u128; 2],
        passed: &[u64],
    ) -> Vec<[u64; 3]> {
        let now = second * SECOND;
        let position = PartitionState { passed: at, untouched: at, ..PartitionState::default() };
        let other = OtherPartition {
            relation,
            passed: at,
            end,
            position,
            is_committed: true,
            ..OtherPartition::default()
        };
        let just_passed = |&sequence: &u64| Passed {
            message: Sent { producer: 0, sequence, phase: 0, due: 0 },
            earliest: 0,
            latest: now,
            likely: now,
        };
        let through = way.poll(&[other], passed.iter().map(just_passed).collect(), [now, now]);
        through.iter().map(|one| [one.message.sequence, one.earliest / SECOND, one.latest / SECOND]).collect()
    }

    const STAGE: Relation = Relation::Named(0);
    const NOTHING: [[u64; 3]; 0] = [];

    fn with_stage() -> Way {
        Way::new(false, &[Sight::Acknowledgements], false)
    }

    #[expect(clippy::unnecessary_wraps, reason = "a record may have no place")]
    fn at(offset: u128) -> Option<Place> {
        Some(Place { partition: 0, offset })
    }

    fn ours(sequence: u64) -> Sender {
        Sender::Us(vec![(0, sequence)])
    }

    #[test]
    fn a_message_waits_for_each_of_its_retries_and_for_no_other() {
        let mut way = with_stage();
        way.note_record(0, ours(1), at(0), SECOND);
        assert_eq!(poll(&mut way, 1, STAGE, [0, 1], &[0, 1]), [[0, 0, 1]]);
        way.note_record(0, ours(1), at(1), 3 * SECOND);
        assert_eq!(poll(&mut way, 3, STAGE, [1, 2], &[2]), [[2, 0, 3]]);
        assert_eq!(poll(&mut way, 4, STAGE, [1, 2], &[]), NOTHING);
        assert_eq!(poll(&mut way, 5, STAGE, [2, 2], &[]), [[1, 4, 5]]);
        assert!(!way.may_hold_ours());
    }

    #[test]
    fn a_record_without_a_place_waits_for_the_end_of_its_stage() {
        let mut way = with_stage();
        way.note_record(0, ours(0), None, SECOND);
        way.note_record(0, ours(1), None, SECOND);
        assert_eq!(poll(&mut way, 1, STAGE, [0, 5], &[0, 1]), NOTHING);
        assert_eq!(poll(&mut way, 2, STAGE, [0, 5], &[]), NOTHING);
        assert_eq!(poll(&mut way, 3, STAGE, [4, 9], &[]), NOTHING);
        // They may have been done at once.
        assert_eq!(poll(&mut way, 4, STAGE, [5, 9], &[]), [[0, 0, 4], [1, 0, 4]]);
    }

    #[test]
    fn a_queue_that_keeps_its_depth_holds_only_so_many_messages() {
        let mut way = Way::new(false, &[Sight::Deliveries], false);
        assert_eq!(poll(&mut way, 1, STAGE, [0, 2], &[0, 1]), NOTHING);
        assert_eq!(poll(&mut way, 2, STAGE, [0, 2], &[2]), [[0, 0, 2]]);
        assert_eq!(way.len(), 2);
        assert_eq!(poll(&mut way, 3, STAGE, [0, 0], &[]), [[1, 0, 3], [2, 0, 3]]);
    }

    #[test]
    fn only_records_that_may_be_ours_hold_a_message_back() {
        for (sender, waits) in [(Some(Sender::Other), false), (Some(Sender::Unknown), true), (None, true)] {
            let mut way = with_stage();
            sender.into_iter().for_each(|sender| way.note_record(0, sender, at(0), 0));
            assert_eq!(poll(&mut way, 1, STAGE, [0, 1], &[0]).is_empty(), waits);
            assert_eq!(poll(&mut way, 2, STAGE, [1, 1], &[]).is_empty(), !waits);
        }
    }

    #[test]
    fn a_record_that_is_read_just_after_the_poll_still_counts() {
        let mut way = Way::new(false, &[Sight::Acknowledgements], true);
        way.note_record(0, Sender::Other, at(0), 0);
        assert_eq!(poll(&mut way, 1, STAGE, [1, 2], &[0, 1]), NOTHING);
        way.note_record(0, ours(1), at(1), SECOND + 1);
        assert_eq!(poll(&mut way, 2, STAGE, [2, 2], &[]), [[0, 0, 1]]);
        assert_eq!(poll(&mut way, 3, STAGE, [2, 2], &[]), [[1, 0, 2]]);
    }

    #[test]
    fn a_second_listener_is_named_and_delays_only_the_wait_for_a_result() {
        let mut way = Way::default();
        assert_eq!(poll(&mut way, 1, Relation::AlsoRead, [0, 900], &[0]), [[0, 0, 1]]);
        assert_eq!(way.also_read().count(), 1);

        let mut way = Way::new(true, &[], false);
        poll(&mut way, 1, Relation::AlsoRead, [0, 900], &[0]);
        assert!(way.may_hold_ours());
        poll(&mut way, 2, Relation::AlsoRead, [900, 2_000], &[]);
        assert!(!way.may_hold_ours());
    }
}
