//! What all handles of a queue share: the two locks, the counters, and shutdown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use spin::mutex::SpinMutexGuard;
use tokio::sync::Notify;

use super::counters::Counters;
use super::envelope::Envelope;
use super::lock::Lock;
use super::publisher_buffer::PublisherBuffer;
use super::state::{Phase, ReceiveResult, Receiver, Refusal, State, SubscriberKey, Wake, Wakes};
use super::{BACKEND, FullPolicy, MemoryConfig};
use crate::error::close_result;
use crate::{Acknowledge, Depth, QueueError, Statistics, SubscribeOptions};

#[cfg(test)]
mod tests;

#[derive(Debug)]
pub(super) struct Shared<T> {
    state: CachePadded<Lock<State<T>>>,
    /// Lock order: `state` first, then this.
    buffer: CachePadded<Lock<PublisherBuffer<T>>>,
    /// Written under the state's lock. A reader without that lock may see a stale value.
    buffer_open: AtomicBool,
    counters: Counters,
    /// Notified when the queue has drained, and when it is closed.
    drained: Notify,
    config: MemoryConfig,
}

/// The held state lock, and the wakers collected under it.
#[must_use = "its wakers are woken by `end`"]
struct Locked<'a, T> {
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
            buffer: CachePadded::new(Lock::new(PublisherBuffer::new())),
            buffer_open: AtomicBool::new(false),
            counters: Counters::default(),
            drained: Notify::new(),
            config,
        }
    }

    /// Runs `step` on the state, including any buffered messages. Then wakes the collected wakers outside the locks.
    #[inline]
    pub(super) fn step<R>(&self, step: impl FnOnce(&mut State<T>, &Counters, &mut Wakes) -> R) -> R {
        self.step_in(self.begin(), false, step)
    }

    /// `open`: whether to open the publisher buffer, if the state allows it.
    #[inline]
    fn step_in<R>(
        &self,
        mut locked: Locked<'_, T>,
        open: bool,
        step: impl FnOnce(&mut State<T>, &Counters, &mut Wakes) -> R,
    ) -> R {
        let uses_buffer = open || self.buffer_open.load(Ordering::Relaxed);
        let buffer = if uses_buffer { Some(self.collect(&mut locked)) } else { None };
        let result = step(&mut locked.state, locked.counters, &mut locked.wakes);
        if let Some(buffer) = buffer {
            self.supply(&mut locked, buffer);
        }
        self.end(locked);
        result
    }

    #[inline]
    fn collect(&self, locked: &mut Locked<'_, T>) -> SpinMutexGuard<'_, PublisherBuffer<T>> {
        let mut buffer = self.buffer.lock();
        locked.state.collect(&mut buffer);
        buffer
    }

    #[inline]
    fn supply(&self, locked: &mut Locked<'_, T>, mut buffer: SpinMutexGuard<'_, PublisherBuffer<T>>) {
        let open = locked.state.supply(&mut buffer);
        if open != self.buffer_open.load(Ordering::Relaxed) {
            self.buffer_open.store(open, Ordering::Relaxed);
        }
    }

    /// Takes the item out of `slot` if there is room. This function, [`take`](Self::take) and their per-message callees
    /// are always inlined, so that a newly built item moves into the queue once instead of twice.
    #[inline(always)]
    pub(super) fn offer(&self, slot: &mut Option<T>, wake: Wake) -> Result<(), Refusal> {
        if self.buffer_open.load(Ordering::Relaxed) {
            if self.buffer.lock().offer(slot, &self.counters) {
                return Ok(());
            }
        } else if let Some(state) = self.state.try_lock()
            && !self.buffer_open.load(Ordering::Relaxed)
        {
            let mut locked = self.locked(state);
            let offered = locked.state.offer(slot, wake, locked.counters, &mut locked.wakes);
            self.end(locked);
            return offered;
        }
        let (left, offered) = self.offer_contended(slot.take(), wake);
        *slot = left;
        offered
    }

    /// The slow path, for a contended lock or a buffer without room. Takes the item by value: passing its address would
    /// make the fast path move it twice.
    #[inline(never)]
    fn offer_contended(&self, mut slot: Option<T>, wake: Wake) -> (Option<T>, Result<(), Refusal>) {
        let offered = self.step_in(self.begin(), true, |state, counters, wakes| {
            state.offer(&mut slot, wake, counters, wakes)
        });
        (slot, offered)
    }

    /// Counts a refused message.
    pub(super) fn refuse(&self) {
        self.counters.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// The next message for `place`. If there is none, registers `receiver`, if given.
    #[inline(always)]
    pub(super) fn take(&self, place: SubscriberKey, receiver: Option<Receiver<'_>>) -> ReceiveResult<T> {
        let mut locked = self.begin();
        match locked.state.take(place, locked.counters, &mut locked.wakes) {
            Some(envelope) => {
                self.end(locked);
                ReceiveResult::Message(envelope)
            }
            None => self.take_slow(locked, place, receiver),
        }
    }

    #[inline(never)]
    fn take_slow(
        &self,
        locked: Locked<'_, T>,
        place: SubscriberKey,
        receiver: Option<Receiver<'_>>,
    ) -> ReceiveResult<T> {
        self.step_in(locked, false, |state, counters, wakes| match state.take(place, counters, wakes) {
            Some(envelope) => ReceiveResult::Message(envelope),
            None => state.on_empty(place, receiver, wakes),
        })
    }

    /// Takes the envelopes of processed messages back, under one lock.
    #[inline(always)]
    pub(super) fn finish(&self, place: SubscriberKey, envelopes: impl IntoIterator<Item = Box<Envelope<T>>>) {
        let mut locked = self.begin();
        for envelope in envelopes {
            if place.on_receive {
                locked.state.keep(envelope);
            } else {
                locked.state.ack(place, envelope, locked.counters, &mut locked.wakes);
            }
        }
        self.end(locked);
    }

    #[inline(always)]
    fn begin(&self) -> Locked<'_, T> {
        self.locked(self.state.lock())
    }

    #[inline(always)]
    fn locked<'a>(&'a self, state: SpinMutexGuard<'a, State<T>>) -> Locked<'a, T> {
        Locked { state, counters: &self.counters, wakes: Wakes::default() }
    }

    #[inline(always)]
    fn end(&self, Locked { state, wakes, .. }: Locked<'_, T>) {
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

    /// Adds a subscriber to its group, and creates the group if it is new. `None`: the queue is closed.
    pub(super) fn subscribe(&self, options: &SubscribeOptions) -> Option<SubscriberKey> {
        self.step(|state, _, _| {
            if state.phase != Phase::Open {
                return None;
            }
            let group = state.find_or_add_group(&options.group);
            let subscriber = state.groups[group].subscribe(options.prefetch);
            Some(SubscriberKey {
                group,
                subscriber,
                on_receive: options.acknowledge == Acknowledge::OnReceive,
            })
        })
    }

    /// Removes the subscriber at `place`. Its outstanding deliveries can still be acknowledged or returned.
    pub(super) fn unsubscribe(&self, place: SubscriberKey) {
        self.step(|state, _, wakes| {
            state.stop_waiting(place, wakes);
            let group = &mut state.groups[place.group];
            group.subscribers[place.subscriber].occupied = false;
            group.occupied -= 1;
        });
    }

    /// The depth of the group that is furthest behind, which is the one that the capacity bounds.
    pub(super) fn depth(&self) -> Depth {
        let (backlog, unacked) = self.step(|state, _, _| {
            let furthest = state.groups.iter().max_by_key(|group| group.backlog);
            furthest.map_or((0, 0), |group| (group.backlog, group.unacked))
        });
        Depth { ready: Some((backlog - unacked) as u64), unacknowledged: Some(unacked as u64) }
    }

    async fn until_drained(&self) {
        loop {
            let mut notified = std::pin::pin!(self.drained.notified());
            notified.as_mut().enable();
            if self.step(|state, _, _| state.is_drained() || state.phase == Phase::Closed) {
                return;
            }
            notified.await;
        }
    }

    pub(super) async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let must_wait = self.step(|state, _, wakes| {
            state.drain(wakes);
            !state.is_drained() && state.phase != Phase::Closed
        });
        if must_wait {
            // After a timeout, the remaining messages are counted below.
            let _ = tokio::time::timeout(deadline, self.until_drained()).await;
        }
        let (left, unprocessed) = self.step(|state, _, wakes| match state.phase {
            Phase::Closed => (Vec::new(), 0),
            Phase::Open | Phase::Draining => state.shut(wakes),
        });
        self.drained.notify_waiters();
        drop(left);
        close_result(BACKEND, unprocessed as u64)
    }
}
