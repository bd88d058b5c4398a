//! The state behind the main lock, and its transitions. Each transition collects the wakers that the caller must wake
//! after it releases the lock.

use std::collections::VecDeque;
use std::task::Waker;

use tokio::time::Instant;

use super::PREALLOCATED;
use super::counters::Counters;
use super::envelope::Envelope;
use super::group::Group;
use super::publisher_buffer::PublisherBuffer;
use crate::PublishError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    /// Refuses new messages, but still delivers.
    Draining,
    Closed,
}

/// Wakers collected under the lock, to be woken or dropped after it is released. Waking or dropping one may run code
/// that takes the lock again.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct Wakes {
    first: Option<Waker>,
    /// Boxed, so that the usual step, which wakes no task, pays only for a null pointer.
    rest: Option<Box<MoreWakes>>,
}

#[derive(Debug, Default)]
struct MoreWakes {
    more: Vec<Waker>,
    /// Not to be woken, just to be dropped outside the lock.
    discarded: Option<Waker>,
}

impl Wakes {
    #[inline]
    pub(super) fn add(&mut self, waker: Option<Waker>) {
        let Some(waker) = waker else { return };
        if self.first.is_none() {
            self.first = Some(waker);
        } else {
            self.rest.get_or_insert_default().more.push(waker);
        }
    }

    pub(super) fn discard(&mut self, waker: Option<Waker>) {
        if waker.is_some() {
            self.rest.get_or_insert_default().discarded = waker;
        }
    }

    #[inline]
    pub(super) fn wake(self) {
        if self.first.is_some() || self.rest.is_some() {
            self.wake_some();
        }
    }

    #[inline(never)]
    fn wake_some(self) {
        if let Some(waker) = self.first {
            waker.wake();
        }
        if let Some(rest) = self.rest {
            for waker in rest.more {
                waker.wake();
            }
        }
    }
}

/// When a waiting consumer is woken for a new message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wake {
    Now,
    /// The publisher sees to it, with [`State::wake_consumers`].
    Later,
}

/// A receive that waits if there is no message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver<'a> {
    pub(super) waker: &'a Waker,
    /// How many messages it takes once it is woken.
    pub(super) wanted: usize,
}

/// Why an offered item was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Full,
    Closed,
}

impl From<Refusal> for PublishError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Full => Self::Full,
            Refusal::Closed => Self::Closed,
        }
    }
}

/// What a receive found.
#[derive(Debug)]
pub(super) enum ReceiveResult<T> {
    Message(Box<Envelope<T>>),
    /// No message now. Try again when woken, or at this time.
    Wait(Option<Instant>),
    Closed,
}

/// Identifies a subscriber by its group and its slot in that group.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubscriberKey {
    pub(super) group: usize,
    pub(super) subscriber: usize,
    /// Whether a message is acknowledged on receipt.
    pub(super) on_receive: bool,
}

#[derive(Debug)]
pub(super) struct State<T> {
    capacity: usize,
    pub(super) phase: Phase,
    /// Never empty.
    pub(super) groups: Vec<Group<T>>,
    /// The waiter id and waker of each publish call that waits for room, oldest first.
    waiting: VecDeque<(u64, Waker)>,
    next_waiter_id: u64,
    /// Empty envelopes, reused in FIFO order. That keeps them in address order, which the processor's prefetcher
    /// follows when several cores fill and drain a long queue.
    spare: VecDeque<Box<Envelope<T>>>,
    /// How many empty envelopes the publisher buffer was given.
    lent: usize,
    /// The most empty envelopes to keep, here and in the buffer together.
    max_spare: usize,
}

impl<T: Clone> State<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            phase: Phase::Open,
            groups: vec![Group::new(None, capacity)],
            waiting: VecDeque::new(),
            next_waiter_id: 0,
            spare: VecDeque::with_capacity(capacity.min(PREALLOCATED)),
            lent: 0,
            max_spare: capacity.min(PREALLOCATED),
        }
    }

    /// The index of the group of this name. The first name goes to the group that the queue began with.
    pub(super) fn find_or_add_group(&mut self, name: &str) -> usize {
        for (index, group) in self.groups.iter_mut().enumerate() {
            if group.name.get_or_insert_with(|| name.to_owned()) == name {
                return index;
            }
        }
        self.groups.push(Group::new(Some(name.to_owned()), self.capacity));
        self.groups.len() - 1
    }

    #[inline]
    fn has_room(&self) -> bool {
        self.groups.iter().all(|group| group.backlog < self.capacity)
    }

    /// Moves the buffer's messages into the group, and takes back its empty envelopes.
    #[inline]
    pub(super) fn collect(&mut self, buffer: &mut PublisherBuffer<T>) {
        if let [only] = &mut self.groups[..] {
            only.append(&mut buffer.fresh);
        }
        // The shorter list is copied; their order matters to the prefetcher only.
        if self.spare.len() < buffer.spare.len() {
            std::mem::swap(&mut self.spare, &mut buffer.spare);
        }
        self.spare.append(&mut buffer.spare);
        self.lent = 0;
    }

    /// Gives the empty buffer its room and the spare envelopes. Returns false and closes the buffer if a publisher or
    /// consumer waits, there is a second group, or the queue is closing.
    #[inline]
    pub(super) fn supply(&mut self, buffer: &mut PublisherBuffer<T>) -> bool {
        let [only] = &self.groups[..] else {
            buffer.room = 0;
            return false;
        };
        let open = self.phase == Phase::Open && self.waiting.is_empty() && !only.has_idle();
        if open {
            buffer.room = self.capacity - only.backlog;
            std::mem::swap(&mut self.spare, &mut buffer.spare);
            self.lent = buffer.spare.len();
        } else {
            buffer.room = 0;
        }
        open
    }

    /// Takes the item out of `slot` if there is room in every group.
    #[inline(always)]
    pub(super) fn offer(
        &mut self,
        slot: &mut Option<T>,
        wake: Wake,
        counters: &Counters,
        wakes: &mut Wakes,
    ) -> Result<(), Refusal> {
        if self.phase != Phase::Open {
            return Err(Refusal::Closed);
        }
        if !self.has_room() {
            return Err(Refusal::Full);
        }
        if slot.is_none() {
            return Ok(());
        }
        let mut envelope = self.spare.pop_front().unwrap_or_default();
        let sequence = counters.accepted.add(1);
        envelope.fill(slot.take(), sequence);
        if let [only] = &mut self.groups[..] {
            only.push(envelope, wake, wakes);
        } else {
            self.push_to_each(envelope, wake, wakes);
        }
        Ok(())
    }

    #[inline(never)]
    fn push_to_each(&mut self, envelope: Box<Envelope<T>>, wake: Wake, wakes: &mut Wakes) {
        let Some((last, others)) = self.groups.split_last_mut() else { return };
        for group in others {
            let mut copy = self.spare.pop_front().unwrap_or_default();
            copy.fill(envelope.item.clone(), envelope.sequence);
            group.push(copy, wake, wakes);
        }
        last.push(envelope, wake, wakes);
    }

    pub(super) fn wake_consumers(&mut self, wakes: &mut Wakes) {
        for group in &mut self.groups {
            group.wake_enough(wakes);
        }
    }

    /// Registers a publisher that waits for room, and assigns its `waiter_id` if it has none.
    pub(super) fn wait_for_room(&mut self, waiter_id: &mut Option<u64>, waker: &Waker, wakes: &mut Wakes) {
        match *waiter_id {
            None => {
                *waiter_id = Some(self.next_waiter_id);
                self.waiting.push_back((self.next_waiter_id, waker.clone()));
                self.next_waiter_id += 1;
            }
            Some(waiter_id) => match self.waiting.iter_mut().find(|(other, _)| *other == waiter_id) {
                Some((_, known)) => wakes.discard(Some(std::mem::replace(known, waker.clone()))),
                // It was woken, but another publisher took the room. It stays at the front.
                None => self.waiting.push_front((waiter_id, waker.clone())),
            },
        }
    }

    /// Ends the wait of `waiter_id`. If that publisher was already woken, wakes the next one while there is room.
    pub(super) fn leave(&mut self, waiter_id: u64, wakes: &mut Wakes) {
        match self.waiting.iter().position(|(other, _)| *other == waiter_id) {
            Some(at) => wakes.discard(self.waiting.remove(at).map(|(_, waker)| waker)),
            None => self.wake_publishers(wakes),
        }
    }

    #[inline]
    fn wake_publishers(&mut self, wakes: &mut Wakes) {
        if !self.waiting.is_empty() {
            self.wake_first_publisher(wakes);
        }
    }

    #[inline(never)]
    fn wake_first_publisher(&mut self, wakes: &mut Wakes) {
        if self.has_room() {
            wakes.add(self.waiting.pop_front().map(|(_, waker)| waker));
        }
    }

    /// The next message for `place`.
    #[inline(always)]
    pub(super) fn take(
        &mut self,
        place: SubscriberKey,
        counters: &Counters,
        wakes: &mut Wakes,
    ) -> Option<Box<Envelope<T>>> {
        let group = &mut self.groups[place.group];
        let subscriber = &group.subscribers[place.subscriber];
        if subscriber.unacked >= subscriber.prefetch || self.phase == Phase::Closed {
            return None;
        }
        let waits = subscriber.idle || subscriber.waker.is_some();
        let envelope = group.pop(counters)?;
        if waits {
            // A timer or another event woke this subscriber. Deregister it, or the next message would wake it instead
            // of one that still waits.
            wakes.discard(group.stop_waiting(place.subscriber));
        }
        counters.delivered.add(1);
        if group.next_due().is_some() {
            // Another waiter must take over the timer for the next delayed message.
            wakes.add(group.next_idle());
        }
        if place.on_receive {
            group.backlog -= 1;
            counters.acked.add(1);
            self.after_ack(place.group, wakes);
        } else {
            group.unacked += 1;
            group.subscribers[place.subscriber].unacked += 1;
        }
        Some(envelope)
    }

    pub(super) fn on_empty(
        &mut self,
        place: SubscriberKey,
        receiver: Option<Receiver<'_>>,
        wakes: &mut Wakes,
    ) -> ReceiveResult<T> {
        let group = &mut self.groups[place.group];
        let subscriber = &group.subscribers[place.subscriber];
        let is_over = self.phase == Phase::Draining && group.backlog == 0;
        if is_over || self.phase == Phase::Closed {
            return ReceiveResult::Closed;
        }
        let wants_message = subscriber.unacked < subscriber.prefetch;
        if let Some(receiver) = receiver {
            wakes.discard(group.wait(place.subscriber, receiver, wants_message));
        }
        ReceiveResult::Wait(if wants_message { group.next_due() } else { None })
    }

    /// Keeps an empty envelope for reuse, unless there are enough.
    #[inline(always)]
    pub(super) fn keep(&mut self, empty: Box<Envelope<T>>) {
        if self.spare.len() + self.lent < self.max_spare {
            self.spare.push_back(empty);
        }
    }

    #[inline]
    fn release_prefetch(&mut self, place: SubscriberKey, wakes: &mut Wakes) {
        let group = &mut self.groups[place.group];
        group.unacked -= 1;
        let subscriber = &mut group.subscribers[place.subscriber];
        subscriber.unacked -= 1;
        if !subscriber.idle && subscriber.waker.is_some() {
            // The subscriber was waiting at its prefetch limit.
            wakes.add(subscriber.waker.take());
        }
    }

    #[inline(always)]
    pub(super) fn ack(
        &mut self,
        place: SubscriberKey,
        empty: Box<Envelope<T>>,
        counters: &Counters,
        wakes: &mut Wakes,
    ) {
        self.keep(empty);
        self.release_prefetch(place, wakes);
        self.groups[place.group].backlog -= 1;
        counters.acked.add(1);
        self.after_ack(place.group, wakes);
    }

    /// Takes a message back. Returns it when the queue is closed and will not deliver it again.
    pub(super) fn nack(
        &mut self,
        place: SubscriberKey,
        back: Box<Envelope<T>>,
        due: Option<Instant>,
        counters: &Counters,
        wakes: &mut Wakes,
    ) -> Option<Box<Envelope<T>>> {
        self.release_prefetch(place, wakes);
        counters.nacked.add(1);
        let group = &mut self.groups[place.group];
        if self.phase == Phase::Closed {
            group.backlog -= 1;
            return Some(back);
        }
        group.give_back(back, due);
        wakes.add(group.next_idle());
        None
    }

    #[inline]
    fn after_ack(&mut self, group: usize, wakes: &mut Wakes) {
        self.wake_publishers(wakes);
        if self.phase == Phase::Draining {
            self.wake_drained(group, wakes);
        }
    }

    /// Wakes the group's waiting receives once the draining group is empty.
    #[cold]
    fn wake_drained(&mut self, group: usize, wakes: &mut Wakes) {
        let group = &mut self.groups[group];
        while group.backlog == 0
            && let Some(waker) = group.next_idle()
        {
            wakes.add(Some(waker));
        }
    }

    /// Cancels a receive that was dropped while it waited, and passes its wake-up on to other subscribers.
    pub(super) fn stop_waiting(&mut self, place: SubscriberKey, wakes: &mut Wakes) {
        let group = &mut self.groups[place.group];
        wakes.discard(group.stop_waiting(place.subscriber));
        group.wake_enough(wakes);
    }

    /// Starts draining: refuses new messages and wakes all waiters.
    pub(super) fn drain(&mut self, wakes: &mut Wakes) {
        if self.phase == Phase::Open {
            self.phase = Phase::Draining;
        }
        self.wake_all(wakes);
    }

    /// Closes the queue. Returns the envelopes to drop, and how many messages were never processed.
    pub(super) fn shut(&mut self, wakes: &mut Wakes) -> (Vec<Box<Envelope<T>>>, usize) {
        self.phase = Phase::Closed;
        self.wake_all(wakes);
        let unprocessed = self.backlog();
        (self.groups.iter_mut().flat_map(Group::clear).collect(), unprocessed)
    }

    fn wake_all(&mut self, wakes: &mut Wakes) {
        for (_, waker) in self.waiting.drain(..) {
            wakes.add(Some(waker));
        }
        for group in &mut self.groups {
            for subscriber in 0..group.subscribers.len() {
                let waker = group.stop_waiting(subscriber);
                wakes.add(waker);
            }
        }
    }

    /// Whether draining is done: no delivery is unacknowledged, and every group is empty or has no subscribers.
    pub(super) fn is_drained(&self) -> bool {
        self.groups.iter().all(|group| group.unacked == 0 && (group.backlog == 0 || group.occupied == 0))
    }

    /// The number of empty envelopes, here and in the publisher buffer.
    #[cfg(test)]
    pub(super) fn spares(&self) -> usize {
        self.spare.len() + self.lent
    }

    fn backlog(&self) -> usize {
        self.groups.iter().map(|group| group.backlog).sum()
    }
}
