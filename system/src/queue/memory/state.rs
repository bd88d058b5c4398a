//! What the state's lock guards, and each step as a plain function: from a state and a call to a new
//! state and the wakers that the caller must use after it let go of the lock.

use std::collections::VecDeque;
use std::task::{Context, Waker};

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
    /// Takes nothing more, still delivers.
    Draining,
    Closed,
}

/// Wakers (and wakers to drop) collected under the lock. Neither may run under it: a task that a waker
/// drops or runs could come back for the lock.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct Wakes {
    first: Option<Waker>,
    /// In a box, since an empty pointer is all that the usual step, which wakes nobody, should pay for.
    rest: Option<Box<Rest>>,
}

#[derive(Debug, Default)]
struct Rest {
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
            rest.more.into_iter().for_each(Waker::wake);
        }
    }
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
pub(super) enum Found<T> {
    Message(Box<Envelope<T>>),
    /// Nothing now; look again when woken, or at this time.
    Wait(Option<Instant>),
    Closed,
}

/// Whose receive it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) group: usize,
    pub(super) seat: usize,
    /// Whether a delivery is answered by being delivered.
    pub(super) on_receive: bool,
}

#[derive(Debug)]
pub(super) struct State<T> {
    capacity: usize,
    pub(super) phase: Phase,
    /// Never empty.
    pub(super) groups: Vec<Group<T>>,
    /// Publishers that wait for room, the longest first; as many as there are waiting calls.
    waiting: VecDeque<(u64, Waker)>,
    next_ticket: u64,
    /// Empty envelopes for messages to come. The one that is empty longest is used first: so they stay in the order of
    /// their addresses, which the processor's prefetcher follows when several cores fill and empty a long queue.
    spare: VecDeque<Box<Envelope<T>>>,
    /// How many of them the intake was given.
    lent: usize,
    /// The most that are kept, here and there.
    most_spare: usize,
}

impl<T: Clone> State<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            phase: Phase::Open,
            groups: vec![Group::new(None, capacity)],
            waiting: VecDeque::new(),
            next_ticket: 0,
            spare: VecDeque::with_capacity(capacity.min(PREALLOCATED)),
            lent: 0,
            most_spare: capacity.min(PREALLOCATED),
        }
    }

    #[inline]
    fn has_room(&self) -> bool {
        self.groups.iter().all(|group| group.backlog < self.capacity)
    }

    /// Takes over what the intake took, and the envelopes for more.
    #[inline]
    pub(super) fn collect(&mut self, intake: &mut PublisherBuffer<T>) {
        if let [only] = &mut self.groups[..] {
            only.append(&mut intake.fresh);
        }
        // The shorter list is copied; their order matters to the prefetcher only.
        if self.spare.len() < intake.spare.len() {
            std::mem::swap(&mut self.spare, &mut intake.spare);
        }
        self.spare.append(&mut intake.spare);
        self.lent = 0;
    }

    /// Tells the intake, which is empty, how much it may take, and gives it the envelopes to do so. False: it is shut,
    /// since the next message concerns somebody who waits, a second group, or the end of the queue.
    #[inline]
    pub(super) fn supply(&mut self, intake: &mut PublisherBuffer<T>) -> bool {
        let [only] = &self.groups[..] else {
            intake.room = 0;
            return false;
        };
        let open = self.phase == Phase::Open && self.waiting.is_empty() && !only.has_idle();
        if open {
            intake.room = self.capacity - only.backlog;
            std::mem::swap(&mut self.spare, &mut intake.spare);
            self.lent = intake.spare.len();
        } else {
            intake.room = 0;
        }
        open
    }

    /// Takes the item out of `slot` if there is room in every group.
    #[inline(always)]
    pub(super) fn offer(
        &mut self,
        slot: &mut Option<T>,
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
            only.push(envelope);
            wakes.add(only.next_idle());
        } else {
            self.push_to_each(envelope, wakes);
        }
        Ok(())
    }

    #[inline(never)]
    fn push_to_each(&mut self, envelope: Box<Envelope<T>>, wakes: &mut Wakes) {
        let mut groups = self.groups.iter_mut().filter(|group| group.active);
        let last = groups.next_back();
        for group in groups {
            let mut copy = self.spare.pop_front().unwrap_or_default();
            copy.fill(envelope.item.clone(), envelope.sequence);
            group.push(copy);
            wakes.add(group.next_idle());
        }
        if let Some(group) = last {
            group.push(envelope);
            wakes.add(group.next_idle());
        }
    }

    /// Makes a publisher wait for room under `ticket`.
    pub(super) fn wait_for_room(&mut self, ticket: &mut Option<u64>, waker: &Waker, wakes: &mut Wakes) {
        match *ticket {
            None => {
                *ticket = Some(self.next_ticket);
                self.waiting.push_back((self.next_ticket, waker.clone()));
                self.next_ticket += 1;
            }
            Some(ticket) => match self.waiting.iter_mut().find(|(other, _)| *other == ticket) {
                Some((_, known)) => wakes.discard(Some(std::mem::replace(known, waker.clone()))),
                // It was woken and another took the room: it keeps its place at the front.
                None => self.waiting.push_front((ticket, waker.clone())),
            },
        }
    }

    /// Ends the wait of `ticket`. If it had been woken and leaves the room unused, wakes the next.
    pub(super) fn leave(&mut self, ticket: u64, wakes: &mut Wakes) {
        match self.waiting.iter().position(|(other, _)| *other == ticket) {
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
        place: Place,
        counters: &Counters,
        wakes: &mut Wakes,
    ) -> Option<Box<Envelope<T>>> {
        let group = &mut self.groups[place.group];
        let seat = &group.seats[place.seat];
        let may_take = seat.in_hand < seat.prefetch && self.phase != Phase::Closed;
        let waits = seat.idle || seat.waker.is_some();
        let envelope = if may_take { group.pop(counters) } else { None }?;
        if waits {
            // The clock, or something else that its task waits for, brought it here: it must not be woken for the
            // next message in the stead of one that waits.
            wakes.discard(group.stop_waiting(place.seat));
        }
        counters.delivered.add(1);
        if group.next_due().is_some() {
            // Another waiter must watch the clock in this one's stead.
            wakes.add(group.next_idle());
        }
        if place.on_receive {
            group.backlog -= 1;
            counters.acked.add(1);
            self.after_answer(place.group, wakes);
        } else {
            group.in_hand += 1;
            group.seats[place.seat].in_hand += 1;
        }
        Some(envelope)
    }

    pub(super) fn found_nothing(
        &mut self,
        place: Place,
        context: Option<&Context<'_>>,
        wakes: &mut Wakes,
    ) -> Found<T> {
        let group = &mut self.groups[place.group];
        let seat = &group.seats[place.seat];
        let is_over = self.phase == Phase::Draining && group.backlog == 0;
        if is_over || self.phase == Phase::Closed {
            return Found::Closed;
        }
        let wants_message = seat.in_hand < seat.prefetch;
        if let Some(context) = context {
            wakes.discard(group.wait(place.seat, context.waker(), wants_message));
        }
        Found::Wait(if wants_message { group.next_due() } else { None })
    }

    /// Takes an empty envelope back, unless there are enough.
    #[inline(always)]
    pub(super) fn keep(&mut self, empty: Box<Envelope<T>>) {
        if self.spare.len() + self.lent < self.most_spare {
            self.spare.push_back(empty);
        }
    }

    #[inline]
    fn put_down(&mut self, place: Place, wakes: &mut Wakes) {
        let group = &mut self.groups[place.group];
        group.in_hand -= 1;
        let seat = &mut group.seats[place.seat];
        seat.in_hand -= 1;
        if !seat.idle && seat.waker.is_some() {
            // It waited for its own prefetch.
            wakes.add(seat.waker.take());
        }
    }

    #[inline(always)]
    pub(super) fn ack(
        &mut self,
        place: Place,
        empty: Box<Envelope<T>>,
        counters: &Counters,
        wakes: &mut Wakes,
    ) {
        self.keep(empty);
        self.put_down(place, wakes);
        self.groups[place.group].backlog -= 1;
        counters.acked.add(1);
        self.after_answer(place.group, wakes);
    }

    /// Takes a message back. Returns it when the queue is closed and will not deliver it again.
    pub(super) fn nack(
        &mut self,
        place: Place,
        back: Box<Envelope<T>>,
        due: Option<Instant>,
        counters: &Counters,
        wakes: &mut Wakes,
    ) -> Option<Box<Envelope<T>>> {
        self.put_down(place, wakes);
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
    fn after_answer(&mut self, group: usize, wakes: &mut Wakes) {
        self.wake_publishers(wakes);
        if self.phase == Phase::Draining {
            self.wake_drained(group, wakes);
        }
    }

    /// Tells receives that wait for a group that is now empty for ever.
    #[cold]
    fn wake_drained(&mut self, group: usize, wakes: &mut Wakes) {
        let group = &mut self.groups[group];
        while group.backlog == 0
            && let Some(waker) = group.next_idle()
        {
            wakes.add(Some(waker));
        }
    }

    /// Ends a receive that was dropped while it waited: a message meant for it must go to another.
    pub(super) fn stop_waiting(&mut self, place: Place, wakes: &mut Wakes) {
        let group = &mut self.groups[place.group];
        wakes.discard(group.stop_waiting(place.seat));
        if group.waiting() > 0 {
            wakes.add(group.next_idle());
        }
    }

    /// Starts the end: nothing more is accepted, and everybody who waits looks again.
    pub(super) fn drain(&mut self, wakes: &mut Wakes) {
        if self.phase == Phase::Open {
            self.phase = Phase::Draining;
        }
        self.wake_all(wakes);
    }

    /// The end: returns what is left to drop, and how many messages were never processed.
    pub(super) fn shut(&mut self, wakes: &mut Wakes) -> (Vec<Box<Envelope<T>>>, usize) {
        self.phase = Phase::Closed;
        self.wake_all(wakes);
        let unprocessed = self.backlog();
        (self.groups.iter_mut().flat_map(Group::clear).collect(), unprocessed)
    }

    pub(super) fn wake_all_publishers(&mut self, wakes: &mut Wakes) {
        for (_, waker) in self.waiting.drain(..) {
            wakes.add(Some(waker));
        }
    }

    fn wake_all(&mut self, wakes: &mut Wakes) {
        self.wake_all_publishers(wakes);
        for group in &mut self.groups {
            for seat in 0..group.seats.len() {
                let waker = group.stop_waiting(seat);
                wakes.add(waker);
            }
        }
    }

    /// Whether waiting longer would change nothing: all is answered, or nobody is left to take it.
    pub(super) fn is_drained(&self) -> bool {
        self.groups.iter().all(|group| group.in_hand == 0 && (group.backlog == 0 || group.occupied == 0))
    }

    /// Empty envelopes, here and in the intake.
    #[cfg(test)]
    pub(super) fn spares(&self) -> usize {
        self.spare.len() + self.lent
    }

    fn backlog(&self) -> usize {
        self.groups.iter().map(|group| group.backlog).sum()
    }
}
