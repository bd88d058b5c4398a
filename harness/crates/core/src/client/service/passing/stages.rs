//! Follows messages through the stages in which we cannot tell them from others.
//!
//! A stream processor writes a message to a topic of its own, commits it, and does the slow work from there. We cannot tell
//! which records are ours. But a message is surely done once the group has passed all that those topics held when it left
//! the one before.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use queuebench_queue::service::{OtherPartition, Relation};

use super::Passed;
use crate::clock::Nanos;

#[derive(Default)]
pub(super) struct Stages {
    partitions: IndexMap<(Relation, String, u32), Position>,
    batches: Vec<Batch>,
    /// When the last poll was asked for; `None` before the first.
    asked_before: Option<Nanos>,
}

struct Position {
    /// Whether messages wait for it.
    is_followed: bool,
    passed: u128,
    end: u128,
    /// When it last moved or had no lag.
    moved_at: Nanos,
    has_just_moved: bool,
}

/// The messages that one poll found passed.
struct Batch {
    messages: Vec<Passed>,
    /// The offset that the group has yet to reach, by the index of its partition.
    ends: Vec<(usize, u128)>,
    /// How many topics it has surely been through.
    stages_done: usize,
    /// When it began to wait for `ends`, and when a commit was last short of them.
    entered_at: Nanos,
    short_at: Nanos,
    /// How long it is known to have waited in its earlier stages.
    wait_ns: Nanos,
}

impl Stages {
    pub(super) fn len(&self) -> u64 {
        self.batches.iter().map(|batch| batch.messages.len() as u64).sum()
    }

    /// Takes the messages that the group has just passed, and returns those that are through all stages.
    pub(super) fn poll<'a>(
        &mut self,
        state: impl Iterator<Item = &'a OtherPartition>,
        is_followed: impl Fn(&OtherPartition) -> bool,
        passed: Vec<Passed>,
        [asked, now]: [Nanos; 2],
    ) -> Vec<Passed> {
        let asked_before = self.asked_before.replace(asked);
        self.note(state, is_followed, now);
        let grown = || self.partitions.iter().enumerate().filter(|(_, (_, at))| at.is_followed);
        let topics =
            BTreeSet::from_iter(grown().map(|(_, ((relation, topic, _), _))| (relation, topic))).len();
        let behind = grown().filter(|(_, (_, at))| at.passed < at.end);
        let ends = Vec::from_iter(behind.map(|(index, (_, at))| (index, at.end)));

        let mut through = Vec::new();
        let has_moved = self.partitions.values().any(|at| at.has_just_moved);
        let mut advance = |batch: &mut Batch| {
            batch.ends.retain(|(index, end)| {
                self.partitions[*index].is_followed && self.partitions[*index].passed < *end
            });
            if batch.ends.iter().any(|(index, _)| self.partitions[*index].has_just_moved) {
                batch.short_at = asked_before.unwrap_or_default();
            }
            if !batch.ends.is_empty() {
                return true;
            }
            batch.wait_ns += batch.short_at.saturating_sub(batch.entered_at);
            batch.stages_done += 1;
            if batch.stages_done < topics && !ends.is_empty() {
                batch.ends.clone_from(&ends);
                batch.entered_at = now;
                return true;
            }
            let later =
                |one: &Passed| Passed { likely: (one.likely + batch.wait_ns).min(now), latest: now, ..*one };
            through.extend(batch.messages.iter().map(later));
            false
        };
        if has_moved {
            self.batches.retain_mut(&mut advance);
        }
        if ends.is_empty() {
            through.extend(passed);
        } else if !passed.is_empty() {
            let batch =
                Batch { messages: passed, ends, stages_done: 0, entered_at: now, short_at: 0, wait_ns: 0 };
            self.batches.push(batch);
        }
        through
    }

    fn note<'a>(
        &mut self,
        state: impl Iterator<Item = &'a OtherPartition>,
        is_followed: impl Fn(&OtherPartition) -> bool,
        now: Nanos,
    ) {
        for partition in self.partitions.values_mut() {
            partition.has_just_moved = false;
        }
        for other in state {
            let &OtherPartition { relation, ref topic, partition, passed, end, .. } = other;
            let is_followed = other.has_grown() && is_followed(other);
            let new = Position { is_followed, passed, end, moved_at: now, has_just_moved: false };
            let known = self.partitions.entry((relation, topic.clone(), partition)).or_insert(new);
            known.has_just_moved = passed != known.passed || known.is_followed && !is_followed;
            known.is_followed = is_followed;
            if known.has_just_moved || known.passed >= known.end {
                known.moved_at = now;
            }
            known.passed = passed;
            known.end = end;
        }
    }

    /// For each batch, the last time at which the group is known not to have been through with it.
    pub(super) fn unfinished_at(&self) -> impl Iterator<Item = Nanos> {
        self.batches.iter().map(|batch| batch.short_at)
    }

    /// The partitions of known stages that have a lag, and have not moved since a time.
    pub(super) fn still_since(&self, since: Nanos) -> impl Iterator<Item = String> {
        let still = self.partitions.iter().filter(move |(_, at)| at.passed < at.end && at.moved_at <= since);
        let known = still
            .filter(|((relation, ..), _)| matches!(relation, Relation::Repartition | Relation::Named(_)));
        known.map(|((_, topic, partition), _)| format!("{topic}-{partition}"))
    }
}
