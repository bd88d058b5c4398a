//! When recent entries were logged, durable here, committed and applied.
//!
//! Each stage keeps one mark per batch, for the last 4096 batches; older entries have no times. When the timeline is
//! off, a mark costs one branch.

use std::{collections::VecDeque, time::SystemTime};

use parking_lot::Mutex;

const KEPT: usize = 4096;

/// A stage in the life of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Queued for the log of this node.
    Logged = 0,
    /// Flushed here.
    Durable = 1,
    /// Known to be on a majority, and about to be applied.
    Committed = 2,
    /// Applied to the state machine.
    Applied = 3,
}

#[derive(Debug, Default)]
struct Marks {
    /// Highest index of each batch and its time, in order.
    batches: VecDeque<(u64, SystemTime)>,
    /// Marks up to this index were evicted.
    forgotten: Option<u64>,
}

/// The marks of all stages.
#[derive(Debug)]
pub struct Timeline(Option<[Mutex<Marks>; 4]>);

impl Timeline {
    /// Records nothing.
    #[must_use]
    pub fn off() -> Self {
        Self(None)
    }

    /// Records.
    #[must_use]
    pub fn on() -> Self {
        Self(Some(Default::default()))
    }

    /// Records that all entries up to `index` have passed `stage`.
    pub fn mark(&self, stage: Stage, index: u64) {
        let Some(stages) = &self.0 else { return };
        let mut marks = stages[stage as usize].lock();
        // A new leader may have replaced the end of the log.
        while marks.batches.pop_back_if(|(upto, _)| *upto >= index).is_some() {}
        if marks.batches.len() >= KEPT {
            marks.forgotten = marks.batches.pop_front().map(|(upto, _)| upto);
        }
        marks.batches.push_back((index, SystemTime::now()));
    }

    /// When an entry passed a stage; `None` if it has not yet, or if its mark was evicted.
    #[must_use]
    pub fn passed_at(&self, stage: Stage, index: u64) -> Option<SystemTime> {
        let marks = self.0.as_ref()?[stage as usize].lock();
        if marks.forgotten.is_some_and(|forgotten| index <= forgotten) {
            return None;
        }
        let batch = marks.batches.partition_point(|(upto, _)| *upto < index);
        marks.batches.get(batch).map(|(_, time)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_the_times_of_its_batches() {
        let timeline = Timeline::on();
        timeline.mark(Stage::Logged, 7);
        assert_eq!(timeline.passed_at(Stage::Logged, 5), timeline.passed_at(Stage::Logged, 7));
        assert_eq!(
            (timeline.passed_at(Stage::Logged, 8), timeline.passed_at(Stage::Applied, 5)),
            (None, None)
        );
        // Another leader's entries take the place of the last ones.
        timeline.mark(Stage::Logged, 6);
        assert!(timeline.passed_at(Stage::Logged, 6).is_some());
        assert_eq!(timeline.passed_at(Stage::Logged, 7), None);
        let off = Timeline::off();
        off.mark(Stage::Logged, 1);
        assert_eq!(off.passed_at(Stage::Logged, 1), None);
    }

    #[test]
    fn old_entries_are_forgotten() {
        let timeline = Timeline::on();
        for index in 0..5000 {
            timeline.mark(Stage::Applied, index);
        }
        assert_eq!(timeline.passed_at(Stage::Applied, 100), None);
        assert!(timeline.passed_at(Stage::Applied, 4999).is_some());
    }
}
