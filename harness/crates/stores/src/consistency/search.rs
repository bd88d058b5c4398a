//! Searches for a legal order of the operations on one register.
//!
//! The algorithm of Wing and Gong (1993) with the memoization of Lowe (2017): linearize any pending legal operation,
//! backtrack when there is none, and never visit the same set of linearized operations with the same state twice. A set
//! is stored as a 128-bit XOR of random numbers, so that a step costs 32 bytes.
//!
//! Three rules prune equivalent orders. An operation that changes nothing is taken as soon as it is legal. Operations
//! with revisions are taken in revision order. A write without a response is taken only where another operation can
//! observe it, and unobserved writes are taken in the order of their start.

use std::collections::HashSet;

use super::register::{Effect, Op, Value};

/// Stands for every value that no operation reads or compares with.
const UNSEEN: Value = Value::MAX;

/// Whether the operations have a legal order; `None` if `steps_max` steps do not decide it.
pub(super) fn linearizable(ops: &[Op], steps_max: u64) -> Option<bool> {
    search(ops, steps_max).map(|found| found == Found::Order)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Order,
    /// Some order explains everything that had ended before the operation with this index did. None explains it too.
    DeadEnd(usize),
}

/// `None` if `steps_max` steps do not decide it.
pub(super) fn search(ops: &[Op], steps_max: u64) -> Option<Found> {
    let tasks = Task::for_operations(ops);
    let mut order = Order::new(&tasks);
    let mut seen: HashSet<(u128, Value)> = HashSet::new();
    let mut left = steps_max;
    let mut furthest = 0;
    let mut at = order.take_forced(&mut left)?;
    while order.remaining > 0 {
        left = left.checked_sub(1)?;
        let Event { op, is_call } = order.list.events[at];
        if is_call {
            let next = order.after(op).filter(|next| seen.insert((order.set ^ number(op), *next)));
            at = match next {
                Some(next) => {
                    order.take(op, next, false);
                    order.take_forced(&mut left)?
                }
                None => order.list.next[at],
            };
        } else {
            // Whatever returned must have been linearized by now.
            furthest = furthest.max(at);
            match order.backtrack() {
                Some(next) => at = next,
                None => return Some(Found::DeadEnd(tasks[order.list.events[furthest].op].index)),
            }
        }
    }
    Some(Found::Order)
}

/// An operation as the search sees it.
#[derive(Clone, Copy)]
struct Task {
    /// Its place among the operations.
    index: usize,
    start: u64,
    end: u64,
    effect: Effect,
    /// The rank of its revision among all revisions.
    rank: Option<usize>,
    /// Whether it may never have taken effect.
    is_optional: bool,
    /// Its index among the optional unobserved writes, which are interchangeable.
    alike: Option<usize>,
}

impl Task {
    /// The tasks for those operations that can affect the result.
    fn for_operations(ops: &[Op]) -> Vec<Self> {
        let mentioned: HashSet<Value> = ops.iter().filter_map(|op| op.effect.mentions()).collect();
        let value = |value| if mentioned.contains(&value) { value } else { UNSEEN };
        let mut revisions: Vec<i64> = ops.iter().filter_map(|op| op.revision).collect();
        revisions.sort_unstable();
        revisions.dedup();
        let mut tasks: Vec<Self> = ops
            .iter()
            .enumerate()
            .map(|(index, op)| Self {
                index,
                start: op.start,
                end: op.end,
                effect: match op.effect {
                    Effect::Write(new) => Effect::Write(value(new)),
                    Effect::Swapped { expected, new } => Effect::Swapped { expected, new: value(new) },
                    Effect::MaySwap { expected, new } => Effect::MaySwap { expected, new: value(new) },
                    effect @ (Effect::Read(_) | Effect::Kept { .. }) => effect,
                },
                rank: op.revision.map(|revision| revisions.partition_point(|&known| known < revision)),
                is_optional: op.end == u64::MAX
                    && matches!(op.effect, Effect::Write(_) | Effect::MaySwap { .. }),
                alike: None,
            })
            .collect();
        // Only a failed compare-and-set can reveal a value that no operation read.
        let tells = |task: &Self| {
            matches!(task.effect, Effect::Kept { .. })
                || matches!(task.effect, Effect::MaySwap { .. }) && !task.is_optional
        };
        if !tasks.iter().any(tells) {
            tasks.retain(|task| !(task.is_optional && task.effect.written() == Some(UNSEEN)));
        }
        tasks.sort_by_key(|task| task.start);
        let alike = |task: &&mut Self| {
            task.is_optional && task.rank.is_none() && task.effect == Effect::Write(UNSEEN)
        };
        tasks.iter_mut().filter(alike).enumerate().for_each(|(place, task)| task.alike = Some(place));
        tasks
    }
}

/// The order so far, and the operations that remain.
struct Order<'a> {
    tasks: &'a [Task],
    list: List,
    taken: Vec<Taken>,
    set: u128,
    state: Value,
    /// The number of mandatory operations not yet linearized.
    remaining: usize,
    /// The same count for each revision rank.
    remaining_by_rank: Vec<usize>,
    /// The lowest rank that has a mandatory operation left.
    rank: usize,
    /// How many of the interchangeable writes were taken.
    alike: usize,
}

struct Taken {
    op: usize,
    state_before: Value,
    /// Whether the step had no alternative, so that backtracking skips it.
    is_forced: bool,
}

impl<'a> Order<'a> {
    fn new(tasks: &'a [Task]) -> Self {
        let ranks = tasks.iter().filter_map(|task| task.rank).max().map_or(0, |most| most + 1);
        let mut remaining_by_rank = vec![0; ranks];
        let remaining = tasks.iter().filter(|task| !task.is_optional);
        remaining.clone().filter_map(|task| task.rank).for_each(|rank| remaining_by_rank[rank] += 1);
        let remaining = remaining.count();
        let list = List::new(tasks);
        let mut order = Self {
            tasks,
            list,
            taken: Vec::new(),
            set: 0,
            state: 0,
            remaining,
            remaining_by_rank,
            rank: 0,
            alike: 0,
        };
        order.skip_ranks();
        order
    }

    fn skip_ranks(&mut self) {
        while self.remaining_by_rank.get(self.rank) == Some(&0) {
            self.rank += 1;
        }
    }

    /// The state after an operation, if it can come next and makes a difference.
    fn after(&self, op: usize) -> Option<Value> {
        let task = &self.tasks[op];
        let in_turn = task.rank.is_none_or(|rank| rank <= self.rank);
        let first_alike = task.alike.is_none_or(|place| place == self.alike);
        let next = task.effect.apply(self.state).filter(|_| in_turn && first_alike)?;
        (!task.is_optional || next != self.state).then_some(next)
    }

    /// Takes every operation that is legal now and changes nothing: deferring it cannot help. Returns the event at
    /// which to continue.
    fn take_forced(&mut self, left: &mut u64) -> Option<usize> {
        let mut at = self.list.first();
        while self.list.events[at].is_call {
            *left = left.checked_sub(1)?;
            let op = self.list.events[at].op;
            let before = self.list.previous[at];
            if matches!(self.tasks[op].effect, Effect::Read(_) | Effect::Kept { .. })
                && self.after(op).is_some()
            {
                self.take(op, self.state, true);
            } else {
                at = self.list.next[at];
                continue;
            }
            at = self.list.next[before];
        }
        Some(self.list.first())
    }

    fn take(&mut self, op: usize, next: Value, is_forced: bool) {
        self.taken.push(Taken { op, state_before: self.state, is_forced });
        self.state = next;
        self.set ^= number(op);
        self.list.lift(op);
        let task = &self.tasks[op];
        self.alike += usize::from(task.alike.is_some());
        if !task.is_optional {
            self.remaining -= 1;
            if let Some(rank) = task.rank {
                self.remaining_by_rank[rank] -= 1;
                self.skip_ranks();
            }
        }
    }

    /// Undoes the last choice, and returns where to look for another.
    fn backtrack(&mut self) -> Option<usize> {
        loop {
            let Taken { op, state_before, is_forced } = self.taken.pop()?;
            self.state = state_before;
            self.set ^= number(op);
            self.list.put_back(op);
            let task = &self.tasks[op];
            self.alike -= usize::from(task.alike.is_some());
            if !task.is_optional {
                self.remaining += 1;
                if let Some(rank) = task.rank {
                    self.remaining_by_rank[rank] += 1;
                    self.rank = self.rank.min(rank);
                }
            }
            if !is_forced {
                return Some(self.list.next[self.list.call_of[op]]);
            }
        }
    }
}

/// A fixed random number for each operation.
fn number(op: usize) -> u128 {
    xxhash_rust::xxh3::xxh3_128(&op.to_le_bytes())
}

/// An event in the list of calls and returns in order of time.
#[derive(Clone, Copy)]
struct Event {
    op: usize,
    is_call: bool,
}

/// Calls and returns in order of time, doubly linked; index 0 is the sentinel.
struct List {
    events: Vec<Event>,
    next: Vec<usize>,
    previous: Vec<usize>,
    call_of: Vec<usize>,
    return_of: Vec<usize>,
}

impl List {
    const HEAD: usize = 0;

    fn new(tasks: &[Task]) -> Self {
        let mut times: Vec<(u64, bool, usize)> = Vec::with_capacity(tasks.len() * 2);
        for (index, task) in tasks.iter().enumerate() {
            // At equal times calls come first, so that the operations count as concurrent.
            times.push((task.start, false, index));
            times.push((task.end, true, index));
        }
        times.sort_unstable();
        let mut events = vec![Event { op: 0, is_call: false }];
        let (mut call_of, mut return_of) = (vec![0; tasks.len()], vec![0; tasks.len()]);
        for (_, is_return, op) in times {
            let place = events.len();
            if is_return {
                return_of[op] = place;
            } else {
                call_of[op] = place;
            }
            events.push(Event { op, is_call: !is_return });
        }
        let count = events.len();
        let next = (0..count).map(|place| (place + 1) % count).collect();
        let previous = (0..count).map(|place| (place + count - 1) % count).collect();
        Self { events, next, previous, call_of, return_of }
    }

    fn first(&self) -> usize {
        self.next[Self::HEAD]
    }

    /// Takes an operation out.
    fn lift(&mut self, op: usize) {
        for place in [self.call_of[op], self.return_of[op]] {
            let (before, after) = (self.previous[place], self.next[place]);
            self.next[before] = after;
            self.previous[after] = before;
        }
    }

    /// Undoes the last [`lift`](Self::lift) that was not undone.
    fn put_back(&mut self, op: usize) {
        for place in [self.return_of[op], self.call_of[op]] {
            let (before, after) = (self.previous[place], self.next[place]);
            self.next[before] = place;
            self.previous[after] = place;
        }
    }
}
