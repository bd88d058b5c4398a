//! A bounded table, one per publisher, of the messages that still wait for a child's response.
//!
//! The token given to a child holds a slot index and the slot's generation, so a response to an abandoned message
//! changes nothing. The lock is held for a few loads and stores; outcomes are reported outside it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::CopyWatcher;
use super::health::{Health, Plan};
use super::marks::Mark;
use super::strategy::{ChildOutcomes, Strategy};
use crate::counters::Counters;
use crate::message::MessageId;
use crate::slot_pool::{SlotPool, split, token_of};
use crate::{Completions, Outcome, PublishError, RejectReason, Submitted, Token, UnknownReason};

#[derive(Debug)]
struct Entry {
    generation: u32,
    /// None: free.
    message: Option<InFlight>,
}

#[derive(Debug)]
struct InFlight {
    token: Token,
    id: MessageId,
    /// Held until the outcome is decided.
    mark: Option<Mark>,
    answers: ChildOutcomes,
    /// The value of [`Health::recoveries`] when the message was sent.
    recoveries: u64,
    /// True while the message is being submitted to the children. No outcome is reported until then.
    submitting: bool,
    decided: bool,
    /// The sweeper's tick at which submission ended. Time spent waiting for room at a child does not count towards the
    /// timeout.
    tick: u64,
}

#[derive(Debug)]
struct Slots {
    entries: Vec<Entry>,
    undecided: usize,
    tick: u64,
}

/// What to report after the lock is released.
#[derive(Default)]
struct Notifications {
    outcome: Option<(Token, Outcome)>,
    is_too_large_for_some: bool,
    /// The message, once every child has answered.
    answered: Option<(MessageId, ChildOutcomes)>,
    freed: Option<u32>,
    settled: bool,
}

pub(super) struct InFlightTable {
    slots: Mutex<Slots>,
    pool: SlotPool,
    /// Notified when no message is undecided.
    settled: Notify,
    context: TableContext,
    completions: Arc<dyn Completions>,
}

/// What every table of a composite shares.
#[derive(Clone)]
pub(super) struct TableContext {
    pub(super) children: usize,
    pub(super) strategy: Strategy,
    /// Counts logical messages. `deduplicated` counts the copies that are dropped or held beside the delivered one.
    pub(super) counters: Arc<Counters>,
    pub(super) health: Arc<Health>,
    pub(super) watcher: Arc<OnceLock<Arc<dyn CopyWatcher>>>,
}

impl InFlightTable {
    pub(super) fn new(slots: u32, context: TableContext, completions: Arc<dyn Completions>) -> Self {
        Self {
            slots: Mutex::new(Slots {
                entries: (0..slots).map(|_| Entry { generation: 0, message: None }).collect(),
                undecided: 0,
                tick: 0,
            }),
            pool: SlotPool::new(slots),
            settled: Notify::new(),
            context,
            completions,
        }
    }

    pub(super) fn completions(&self) -> &Arc<dyn Completions> {
        &self.completions
    }

    /// Waits for a slot, and reserves it for a message that is about to be submitted to the children.
    pub(super) async fn reserve(&self, token: Token, id: MessageId, mark: Option<Mark>, plan: Plan) -> Token {
        let index = self.pool.reserve().await.expect("this pool is never closed");
        let mut slots = self.slots.lock();
        let slots = &mut *slots;
        let entry = &mut slots.entries[index as usize];
        entry.generation = entry.generation.wrapping_add(1);
        entry.message = Some(InFlight {
            token,
            id,
            mark,
            answers: ChildOutcomes::new(self.context.children, plan.tried, plan.probes),
            recoveries: self.context.health.recoveries(),
            submitting: true,
            decided: false,
            tick: slots.tick,
        });
        slots.undecided += 1;
        token_of(index, entry.generation)
    }

    /// Records one child's outcome for the message at `slot`.
    pub(super) fn answer(&self, slot: Token, child: usize, outcome: Outcome) {
        // A full child is up: the next message may find room.
        if matches!(outcome, Outcome::Acknowledged | Outcome::Rejected(RejectReason::Full)) {
            self.context.health.up(child);
        }
        let notifications = self
            .change(slot, |message, _| message.answers.take(child, outcome).then_some(message.recoveries));
        let Some((waited_since, notifications)) = notifications else { return };
        // Do this before reporting the outcome, so that the next message skips a child that is down.
        if let Outcome::Unknown(UnknownReason::TimedOut | UnknownReason::Disconnected) = outcome
            && let Some(recoveries) = waited_since
        {
            self.context.health.timed_out(child, recoveries);
        }
        self.notify(&notifications);
    }

    /// Ends the submission to the children. `refusal` is the first error if all of them refused the message.
    pub(super) fn submitted(
        &self,
        slot: Token,
        refusal: Option<PublishError>,
    ) -> Result<Submitted, PublishError> {
        if let Some(error) = refusal {
            self.give_up(slot);
            self.context.counters.refused.fetch_add(1, Relaxed);
            return Err(error);
        }
        self.context.counters.accepted.fetch_add(1, Relaxed);
        let submitted = self.change(slot, |message, tick| {
            message.submitting = false;
            message.tick = tick;
        });
        let Some(((), mut notifications)) = submitted else { return Ok(Submitted::Pending) };
        let at_once = matches!(notifications.outcome, Some((_, Outcome::Acknowledged)));
        if at_once {
            notifications.outcome = None;
            self.context.counters.acknowledged.fetch_add(1, Relaxed);
        }
        self.notify(&notifications);
        Ok(if at_once { Submitted::Acknowledged } else { Submitted::Pending })
    }

    /// Forgets the message at `slot` without an outcome.
    pub(super) fn give_up(&self, slot: Token) {
        let (index, generation) = split(slot);
        let mut slots = self.slots.lock();
        let entry = &mut slots.entries[index as usize];
        if entry.generation != generation || entry.message.is_none() {
            return;
        }
        let message = entry.message.take();
        let undecided = message.as_ref().is_some_and(|message| !message.decided);
        slots.undecided -= usize::from(undecided);
        let settled = undecided && slots.undecided == 0;
        drop(slots);
        self.pool.release(index);
        if settled {
            self.settled.notify_waiters();
        }
    }

    /// Applies `change` to the message at `slot`, if it is still there, and tries to decide its outcome. `change` also
    /// gets the current tick.
    fn change<R>(
        &self,
        slot: Token,
        change: impl FnOnce(&mut InFlight, u64) -> R,
    ) -> Option<(R, Notifications)> {
        let (index, generation) = split(slot);
        let mut slots = self.slots.lock();
        let slots = &mut *slots;
        let entry = slots.entries.get_mut(index as usize).filter(|entry| entry.generation == generation)?;
        let message = entry.message.as_mut()?;
        let result = change(message, slots.tick);
        let mut notifications = Notifications::default();
        if message.submitting {
            return Some((result, notifications));
        }
        if !message.decided
            && let Some(outcome) = message.answers.decide(self.context.strategy)
        {
            message.decided = true;
            match message.mark.take() {
                Some(mark) if outcome == Outcome::Acknowledged => mark.acknowledged(),
                for_a_retry => drop(for_a_retry),
            }
            slots.undecided -= 1;
            notifications.settled = slots.undecided == 0;
            notifications.outcome = Some((message.token, outcome));
            notifications.is_too_large_for_some = outcome == Outcome::Unknown(UnknownReason::Partial)
                && message.answers.is_too_large_for_some();
        }
        if message.answers.pending.is_empty() {
            notifications.answered = entry.message.take().map(|message| (message.id, message.answers));
            notifications.freed = Some(index);
        }
        Some((result, notifications))
    }

    fn notify(&self, notifications: &Notifications) {
        if let Some(index) = notifications.freed {
            self.pool.release(index);
        }
        if let Some((token, outcome)) = notifications.outcome {
            self.context.counters.settle(outcome);
            if notifications.is_too_large_for_some {
                self.completions.complete_too_large_for_some(token);
            } else {
                self.completions.complete(token, outcome);
            }
        }
        if let Some((id, answers)) = &notifications.answered {
            if let Some(watcher) = self.context.watcher.get() {
                watcher.stored(id, answers.acknowledged);
            }
            if answers.is_partial() {
                self.context.counters.partial.fetch_add(1, Relaxed);
            }
        }
        if notifications.settled {
            self.settled.notify_waiters();
        }
    }

    /// Advances one tick, and times out responses that have been pending for more than `limit` ticks.
    pub(super) fn sweep(&self, limit: u64) {
        let mut overdue = Vec::new();
        let mut slots = self.slots.lock();
        slots.tick += 1;
        for (index, entry) in (0..).zip(&slots.entries) {
            if let Some(message) = &entry.message
                && !message.submitting
                && slots.tick - message.tick > limit
            {
                overdue.push((token_of(index, entry.generation), message.answers));
            }
        }
        drop(slots);
        for (slot, answers) in overdue {
            for child in answers.pending.iter() {
                self.answer(slot, child, Outcome::Unknown(UnknownReason::TimedOut));
            }
        }
    }

    /// Waits until nothing is undecided.
    pub(super) async fn settle(&self) {
        loop {
            let mut settled = std::pin::pin!(self.settled.notified());
            settled.as_mut().enable();
            if self.undecided() == 0 {
                return;
            }
            settled.await;
        }
    }

    pub(super) fn undecided(&self) -> usize {
        self.slots.lock().undecided
    }
}
