//! The one object that all handles of a queue share: the locks and their order, the counters, and the end of the queue.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;
use std::time::Duration;

use crossbeam_utils::CachePadded;
use spin::mutex::SpinMutexGuard;
use tokio::sync::Notify;

use super::counters::Counters;
use super::envelope::Envelope;
use super::group::Group;
use super::lock::Lock;
use super::publisher_buffer::PublisherBuffer;
use super::state::{Found, Phase, Place, Refusal, State, Wakes};
use super::{BACKEND, FullPolicy, MemoryConfig};
use crate::{Acknowledge, Depth, QueueError, Statistics, SubscribeOptions};

#[cfg(test)]
mod tests;

#[derive(Debug)]
pub(super) struct Shared<T> {
    state: CachePadded<Lock<State<T>>>,
    /// Where both locks are needed, this one is taken second.
    intake: CachePadded<Lock<PublisherBuffer<T>>>,
    /// Written under the lock of the state; a reader that does not hold that may see it late.
    intake_open: AtomicBool,
    counters: Counters,
    /// Told when a draining queue has nothing left to wait for, and when it is closed.
    drained: Notify,
    config: MemoryConfig,
}

/// The lock in hand.
#[must_use = "its wakers are woken by `end`"]
struct Turn<'a, T> {
    state: SpinMutexGuard<'a, State<T>>,
    counters: &'a Counters,
    wakes: Wakes,
}

impl<T> Shared<T> {
    pub(super) fn config(&self) -> &MemoryConfig {
        &self.config
    }

    /// Whether a full queue makes publishers wait.
    pub(super) fn waits_when_full(&self) -> bool {
        self.config.full == FullPolicy::Wait
    }

    pub(super) fn statistics(&self) -> Statistics {
        self.counters.snapshot(self.config.capacity)
    }
}

impl<T: Clone> Shared<T> {
    pub(super) fn new(config: MemoryConfig) -> Self {
        Self {
            state: CachePadded::new(Lock::new(State::new(config.capacity))),
            intake: CachePadded::new(Lock::new(PublisherBuffer::new())),
            intake_open: AtomicBool::new(false),
            counters: Counters::default(),
            drained: Notify::new(),
            config,
        }
    }

    /// Runs one step on all that there is, then wakes whom it named, outside the locks.
    #[inline]
    pub(super) fn step<R>(&self, step: impl FnOnce(&mut State<T>, &Counters, &mut Wakes) -> R) -> R {
        self.step_in(self.begin(), false, step)
    }

    /// `open`: whether to open the intake, if the state allows it.
    #[inline]
    fn step_in<R>(
        &self,
        mut turn: Turn<'_, T>,
        open: bool,
        step: impl FnOnce(&mut State<T>, &Counters, &mut Wakes) -> R,
    ) -> R {
        let intake = (open || self.intake_open.load(Ordering::Relaxed)).then(|| self.collect(&mut turn));
        let result = step(&mut turn.state, turn.counters, &mut turn.wakes);
        if let Some(intake) = intake {
            self.supply(&mut turn, intake);
        }
        self.end(turn);
        result
    }

    #[inline]
    fn collect(&self, turn: &mut Turn<'_, T>) -> SpinMutexGuard<'_, PublisherBuffer<T>> {
        let mut intake = self.intake.lock();
        turn.state.collect(&mut intake);
        intake
    }

    #[inline]
    fn supply(&self, turn: &mut Turn<'_, T>, mut intake: SpinMutexGuard<'_, PublisherBuffer<T>>) {
        let open = turn.state.supply(&mut intake);
        if open != self.intake_open.load(Ordering::Relaxed) {
            self.intake_open.store(open, Ordering::Relaxed);
        }
    }

    /// Takes the item out of `slot` if there is room. This, [`take`](Self::take) and what they call for each message is
    /// always inlined: an item that the caller has just made is then moved once on its way into the queue instead of
    /// twice.
    #[inline(always)]
    pub(super) fn offer(&self, slot: &mut Option<T>) -> Result<(), Refusal> {
        if self.intake_open.load(Ordering::Relaxed) {
            if self.intake.lock().offer(slot, &self.counters) {
                return Ok(());
            }
        } else if let Some(state) = self.state.try_lock()
            && !self.intake_open.load(Ordering::Relaxed)
        {
            let mut turn = self.turn(state);
            let offered = turn.state.offer(slot, turn.counters, &mut turn.wakes);
            self.end(turn);
            return offered;
        }
        let (left, offered) = self.offer_among_others(slot.take());
        *slot = left;
        offered
    }

    /// For a publisher that met somebody at the lock, or an intake without room. Not by reference: a call that knew the
    /// item's address would have it moved twice.
    #[inline(never)]
    fn offer_among_others(&self, mut slot: Option<T>) -> (Option<T>, Result<(), Refusal>) {
        let offered = self
            .step_in(self.begin(), true, |state, counters, wakes| state.offer(&mut slot, counters, wakes));
        (slot, offered)
    }

    /// Counts one more message that was not taken.
    pub(super) fn refuse(&self) {
        self.counters.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// The next message for `place`. With a context, registers it when there is none.
    #[inline(always)]
    pub(super) fn take(&self, place: Place, context: Option<&Context<'_>>) -> Found<T> {
        let mut turn = self.begin();
        match turn.state.take(place, turn.counters, &mut turn.wakes) {
            Some(envelope) => {
                self.end(turn);
                Found::Message(envelope)
            }
            None => self.look_further(turn, place, context),
        }
    }

    #[inline(never)]
    fn look_further(&self, turn: Turn<'_, T>, place: Place, context: Option<&Context<'_>>) -> Found<T> {
        self.step_in(turn, false, |state, counters, wakes| match state.take(place, counters, wakes) {
            Some(envelope) => Found::Message(envelope),
            None => state.found_nothing(place, context, wakes),
        })
    }

    /// Takes the envelope of a processed message back.
    #[inline(always)]
    pub(super) fn finish(&self, place: Place, envelope: Box<Envelope<T>>) {
        let mut turn = self.begin();
        if place.on_receive {
            turn.state.keep(envelope);
        } else {
            turn.state.ack(place, envelope, turn.counters, &mut turn.wakes);
        }
        self.end(turn);
    }

    #[inline(always)]
    fn begin(&self) -> Turn<'_, T> {
        self.turn(self.state.lock())
    }

    #[inline(always)]
    fn turn<'a>(&'a self, state: SpinMutexGuard<'a, State<T>>) -> Turn<'a, T> {
        Turn { state, counters: &self.counters, wakes: Wakes::default() }
    }

    #[inline(always)]
    fn end(&self, Turn { state, wakes, .. }: Turn<'_, T>) {
        let drained = state.phase != Phase::Open && state.is_drained();
        drop(state);
        wakes.wake();
        if drained {
            self.drained.notify_waiters();
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open
    }

    /// A place in a group, which is made if it is new. None: the queue is closed.
    pub(super) fn sit_down(&self, options: &SubscribeOptions) -> Option<Place> {
        self.step(|state, _, _| {
            if state.phase != Phase::Open {
                return None;
            }
            let known = state
                .groups
                .iter()
                .position(|group| group.active && group.name.as_ref() == Some(&options.group));
            let group = known.unwrap_or_else(|| {
                let name = Some(options.group.clone());
                if let Some(first) =
                    state.groups.iter().position(|group| group.active && group.name.is_none())
                {
                    state.groups[first].name = name;
                    first
                } else if let Some(free) = state.groups.iter().position(|group| !group.active) {
                    state.groups[free] = Group::new(name, self.config.capacity);
                    free
                } else {
                    state.groups.push(Group::new(name, self.config.capacity));
                    state.groups.len() - 1
                }
            });
            let seat = state.groups[group].sit_down(options.prefetch);
            Some(Place { group, seat, on_receive: options.acknowledge == Acknowledge::OnReceive })
        })
    }

    /// The subscriber at `place` is gone; what it holds it may still answer.
    pub(super) fn stand_up(&self, place: Place) {
        self.step(|state, _, wakes| {
            state.stop_waiting(place, wakes);
            let group = &mut state.groups[place.group];
            group.seats[place.seat].occupied = false;
            group.occupied -= 1;
        });
    }

    pub(super) fn forget_group(&self, name: &str) -> bool {
        let left = self.step(|state, _, wakes| {
            let others = state.groups.iter().filter(|group| group.active).count() > 1;
            let group = state.groups.iter_mut().find(|group| {
                group.active
                    && group.name.as_deref() == Some(name)
                    && group.occupied == 0
                    && group.in_hand == 0
            });
            let group = group.filter(|_| others)?;
            group.active = false;
            let left = group.clear();
            // With one group less there may be a single one again, for which everything is simpler.
            while state.groups.pop_if(|group| !group.active).is_some() {}
            state.wake_all_publishers(wakes);
            Some(left)
        });
        left.is_some()
    }

    /// The depth of the group that is furthest behind, which is the one that the capacity bounds.
    pub(super) fn depth(&self) -> Depth {
        let (backlog, in_hand) = self.step(|state, _, _| {
            let furthest = state.groups.iter().max_by_key(|group| group.backlog);
            furthest.map_or((0, 0), |group| (group.backlog, group.in_hand))
        });
        Depth { ready: Some((backlog - in_hand) as u64), unacknowledged: Some(in_hand as u64) }
    }

    pub(super) async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let drained = async {
            loop {
                let mut notified = std::pin::pin!(self.drained.notified());
                notified.as_mut().enable();
                if self.step(|state, _, _| state.is_drained() || state.phase == Phase::Closed) {
                    return;
                }
                notified.await;
            }
        };
        if self.step(|state, _, wakes| {
            state.drain(wakes);
            !state.is_drained() && state.phase != Phase::Closed
        }) {
            // At the deadline what is left is counted below.
            let _ = tokio::time::timeout(deadline, drained).await;
        }
        let (left, unprocessed) = self.step(|state, _, wakes| match state.phase {
            Phase::Closed => (Vec::new(), 0),
            Phase::Open | Phase::Draining => state.shut(wakes),
        });
        self.drained.notify_waiters();
        drop(left);
        if unprocessed == 0 {
            return Ok(());
        }
        Err(QueueError::CloseDeadline { backend: BACKEND, outstanding: unprocessed as u64 })
    }
}
