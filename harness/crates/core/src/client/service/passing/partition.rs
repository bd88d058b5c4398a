//! Our messages in one partition, and what the group's positions have shown of them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use queuebench_queue::service::{PartitionState, Sight};

use super::{Passed, Sent};
use crate::clock::Nanos;

#[derive(Default)]
pub(super) struct Partition {
    waiting: BTreeMap<u128, Waiting>,
    /// Where the group was known to be.
    positions: Marks,
    /// How far the broker had handed out.
    deliveries: Marks,
    /// The position at the last poll, and when that was asked.
    before: Option<(u128, Nanos)>,
    /// When the group last moved here, or had nothing of ours to do.
    pub(super) moved_at: Nanos,
    /// When the poll before that was asked. The move came in between.
    before_move_at: Nanos,
    /// Whether it did not move at the last poll.
    stands_still: bool,
    /// Whether its last move was a step.
    moves_in_steps: bool,
    has_passed_any: bool,
    pub(super) longest_step_ns: Option<Nanos>,
}

struct Waiting {
    message: Sent,
    /// The last poll that listed it as pending.
    pending_at: Nanos,
}

/// At one time, the group had finished no offset from one on.
#[derive(Clone, Copy, Default)]
struct Mark {
    offset: u128,
    at: Nanos,
    /// How long the first of our messages from there on had waited by then.
    wait_ns: Nanos,
}

/// In rising order of offset and time.
#[derive(Default)]
struct Marks(VecDeque<Mark>);

impl Marks {
    /// The latest one that covers an offset.
    fn covering(&self, offset: u128) -> Mark {
        let later = self.0.partition_point(|mark| mark.offset <= offset);
        later.checked_sub(1).map(|last| self.0[last]).unwrap_or_default()
    }

    /// Nobody will ask for an offset below `oldest`.
    fn add(&mut self, mark: Mark, oldest: u128) {
        while self.0.pop_back_if(|known| known.offset >= mark.offset).is_some() {}
        self.0.push_back(mark);
        while self.0.get(1).is_some_and(|second| second.offset <= oldest) {
            self.0.pop_front();
        }
    }
}

impl Partition {
    /// False if another message has that offset.
    pub(super) fn add(&mut self, offset: u128, message: Sent) -> bool {
        if self.waiting.is_empty() {
            self.moved_at = self.moved_at.max(message.due);
        }
        let Entry::Vacant(free) = self.waiting.entry(offset) else { return false };
        free.insert(Waiting { message, pending_at: 0 });
        true
    }

    pub(super) fn len(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// Appends the messages that the group has passed since the last poll. It was `asked` for, and came at `now`.
    pub(super) fn poll(
        &mut self,
        sight: Sight,
        state: &PartitionState,
        [asked, now]: [Nanos; 2],
        into: &mut Vec<Passed>,
    ) {
        let is_done = |offset: &u128, waiting: &mut Waiting| {
            let is_pending = state.pending.binary_search(offset).is_ok();
            if is_pending {
                waiting.pending_at = asked;
            }
            !is_pending
        };
        let done: Vec<(u128, Waiting)> = self.waiting.extract_if(..state.passed, is_done).collect();
        let step = self.step(sight, &done, now);
        // Before the first step no wait is known. To take it for 0 would make any work look like a growing backlog.
        let is_first_step = !self.has_passed_any && (step.is_some() || sight == Sight::Commits);
        let least_wait_ns = if is_first_step { self.mark(0, asked).wait_ns } else { 0 };
        self.has_passed_any |= !done.is_empty();
        for (offset, waiting) in &done {
            let passed = self.passed(*offset, waiting, step, now);
            // A group that acknowledges as it goes has just finished the message.
            let is_prompt = sight == Sight::Acknowledgements && step.is_none();
            let likely =
                if is_prompt { now } else { passed.likely.max(passed.message.due + least_wait_ns).min(now) };
            into.push(Passed { likely, ..passed });
        }

        let before = self.before.replace((state.untouched, asked));
        let known_at = match sight {
            Sight::Acknowledgements | Sight::Deliveries => Some(asked),
            // Only a new commit says where the group is. It came after the last poll.
            Sight::Commits => before.filter(|(offset, _)| *offset != state.untouched).map(|(_, asked)| asked),
        };
        let oldest = self.waiting.keys().next().map_or(state.passed, |first| state.passed.min(*first));
        if let Some(at) = known_at {
            self.positions.add(self.mark(state.untouched, at), oldest);
        }
        if let Some(offset) = state.undelivered {
            self.deliveries.add(self.mark(offset, asked), oldest);
        }

        let has_committed = sight == Sight::Commits && known_at.is_some();
        if !done.is_empty() {
            self.moves_in_steps = step.is_some();
            let step_ns =
                step.map(|step| now - step.at).or(has_committed.then(|| now - self.moved_at.min(now)));
            self.longest_step_ns = self.longest_step_ns.max(step_ns);
        }
        self.stands_still = done.is_empty() && !has_committed && !self.waiting.is_empty();
        if !self.stands_still {
            self.moved_at = now;
            self.before_move_at = before.map_or(0, |(_, asked)| asked);
        }
    }

    /// A group that stood still and then acknowledges several messages at once may have finished them long before, as at a
    /// checkpoint. This is then the last time at which it is known not to have finished them.
    ///
    /// Its members may take their steps in turn. So a step reaches back as far as its messages are apart.
    fn step(&self, sight: Sight, done: &[(u128, Waiting)], now: Nanos) -> Option<Mark> {
        let is_step = self.stands_still && (done.len() > 1 || self.moves_in_steps);
        if sight != Sight::Acknowledgements || !is_step {
            return None;
        }
        let first_due = done.iter().map(|(_, waiting)| waiting.message.due).min()?;
        let last_due = done.iter().map(|(_, waiting)| waiting.message.due).max()?;
        let at = self.before_move_at.min(now.saturating_sub(last_due - first_due));
        Some(Mark { offset: 0, at, wait_ns: at.saturating_sub(first_due) })
    }

    fn passed(&self, offset: u128, waiting: &Waiting, step: Option<Mark>, now: Nanos) -> Passed {
        let Waiting { message, pending_at } = *waiting;
        let mut known = self.positions.covering(offset);
        let mut unfinished_at = known.at.max(pending_at);
        if let Some(step) = step {
            let delivery = self.deliveries.covering(offset);
            unfinished_at = unfinished_at.min(step.at).max(delivery.at);
            known = step;
        }
        let earliest = message.due.max(unfinished_at).min(now);
        Passed { message, earliest, latest: now, likely: (message.due + known.wait_ns).clamp(earliest, now) }
    }

    fn mark(&self, offset: u128, at: Nanos) -> Mark {
        let first = self.waiting.range(offset..).next();
        Mark { offset, at, wait_ns: first.map_or(0, |(_, waiting)| at.saturating_sub(waiting.message.due)) }
    }

    /// The last time at which the group is known not to have finished all that waits; `None` if nothing does.
    pub(super) fn unfinished_at(&self) -> Option<Nanos> {
        let newest = self.waiting.keys().next_back()?;
        Some(self.moved_at.max(self.deliveries.covering(*newest).at))
    }
}
