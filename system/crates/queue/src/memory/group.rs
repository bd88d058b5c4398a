//! One consumer group: its ready, returned and delayed messages, and its subscribers.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};
use std::task::Waker;

use tokio::time::Instant;

use super::PREALLOCATED;
use super::counters::Counters;
use super::envelope::Envelope;
use super::state::{Receiver, Wake, Wakes};

/// Orders a heap by its smallest key first.
#[derive(Debug)]
struct Earliest<K, T>(K, Box<Envelope<T>>);

impl<K: Ord, T> PartialEq for Earliest<K, T> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<K: Ord, T> Eq for Earliest<K, T> {}

impl<K: Ord, T> PartialOrd for Earliest<K, T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: Ord, T> Ord for Earliest<K, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.cmp(&self.0)
    }
}

/// A subscriber's state in its group. The slot is not reused until its last delivery is acknowledged or returned.
#[derive(Debug, Default)]
pub(super) struct SubscriberSlot {
    pub(super) occupied: bool,
    pub(super) prefetch: usize,
    pub(super) unacked: usize,
    /// Set while a receive waits, either for a message (then the slot is in `idle`) or at its prefetch limit.
    pub(super) waker: Option<Waker>,
    pub(super) idle: bool,
    /// How many messages the waiting receive takes.
    wanted: usize,
}

#[derive(Debug)]
pub(super) struct Group<T> {
    /// None until the first subscriber of the queue names it.
    pub(super) name: Option<String>,
    ready: VecDeque<Box<Envelope<T>>>,
    returned: BinaryHeap<Earliest<u64, T>>,
    delayed: BinaryHeap<Earliest<Instant, T>>,
    /// All unprocessed messages: ready, returned, delayed and unacknowledged.
    pub(super) backlog: usize,
    pub(super) unacked: usize,
    pub(super) subscribers: Vec<SubscriberSlot>,
    pub(super) occupied: usize,
    /// The slots that wait for a message, longest wait first.
    idle: VecDeque<usize>,
}

impl<T> Group<T> {
    pub(super) fn new(name: Option<String>, capacity: usize) -> Self {
        Self {
            name,
            ready: VecDeque::with_capacity(capacity.min(PREALLOCATED)),
            returned: BinaryHeap::new(),
            delayed: BinaryHeap::new(),
            backlog: 0,
            unacked: 0,
            subscribers: Vec::new(),
            occupied: 0,
            idle: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn push(&mut self, envelope: Box<Envelope<T>>, wake: Wake, wakes: &mut Wakes) {
        self.backlog += 1;
        self.ready.push_back(envelope);
        if wake == Wake::Now {
            wakes.add(self.next_idle());
        }
    }

    /// Moves all of `fresh` into the group.
    #[inline]
    pub(super) fn append(&mut self, fresh: &mut VecDeque<Box<Envelope<T>>>) {
        self.backlog += fresh.len();
        if self.ready.is_empty() {
            std::mem::swap(&mut self.ready, fresh);
        } else {
            self.ready.append(fresh);
        }
    }

    #[inline]
    pub(super) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// The next message: returned ones first, oldest first, then new ones.
    #[inline]
    pub(super) fn pop(&mut self, counters: &Counters) -> Option<Box<Envelope<T>>> {
        if !(self.delayed.is_empty() && self.returned.is_empty())
            && let Some(back) = self.pop_returned()
        {
            counters.redelivered.add(1);
            return Some(back);
        }
        self.ready.pop_front()
    }

    #[cold]
    fn pop_returned(&mut self) -> Option<Box<Envelope<T>>> {
        if !self.delayed.is_empty() {
            let now = Instant::now();
            while self.delayed.peek().is_some_and(|Earliest(due, _)| *due <= now) {
                let Some(Earliest(_, back)) = self.delayed.pop() else { break };
                self.returned.push(Earliest(back.sequence, back));
            }
        }
        self.returned.pop().map(|Earliest(_, back)| back)
    }

    /// Requeues an unacknowledged message.
    pub(super) fn give_back(&mut self, mut back: Box<Envelope<T>>, due: Option<Instant>) {
        back.attempt = back.attempt.saturating_add(1);
        match due {
            None => self.returned.push(Earliest(back.sequence, back)),
            Some(due) => self.delayed.push(Earliest(due, back)),
        }
    }

    /// When the next delayed message is due.
    #[inline]
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.delayed.peek().map(|Earliest(due, _)| *due)
    }

    /// Messages that a receive would get now, or once they are due.
    pub(super) fn waiting(&self) -> usize {
        self.ready.len() + self.returned.len() + self.delayed.len()
    }

    /// Removes and returns every message that no consumer holds.
    pub(super) fn clear(&mut self) -> Vec<Box<Envelope<T>>> {
        self.backlog -= self.waiting();
        let ready = self.ready.drain(..);
        let returned = self.returned.drain().map(|Earliest(_, back)| back);
        let delayed = self.delayed.drain().map(|Earliest(_, back)| back);
        ready.chain(returned).chain(delayed).collect()
    }

    pub(super) fn subscribe(&mut self, prefetch: usize) -> usize {
        self.occupied += 1;
        let subscriber = SubscriberSlot { occupied: true, prefetch, ..SubscriberSlot::default() };
        match self.subscribers.iter().position(|subscriber| !subscriber.occupied && subscriber.unacked == 0) {
            Some(free) => {
                self.subscribers[free] = subscriber;
                free
            }
            None => {
                self.subscribers.push(subscriber);
                self.subscribers.len() - 1
            }
        }
    }

    /// The waker of the subscriber that has waited longest for a message.
    #[inline]
    pub(super) fn next_idle(&mut self) -> Option<Waker> {
        if self.idle.is_empty() { None } else { self.pop_idle() }
    }

    /// Wakes as many subscribers as it takes to receive all waiting messages.
    pub(super) fn wake_enough(&mut self, wakes: &mut Wakes) {
        let mut left = self.waiting();
        while left > 0
            && let Some(next) = self.idle.front().map(|index| &self.subscribers[*index])
        {
            left = left.saturating_sub(next.wanted.min(next.prefetch - next.unacked));
            wakes.add(self.pop_idle());
        }
    }

    #[inline(never)]
    fn pop_idle(&mut self) -> Option<Waker> {
        let subscriber = &mut self.subscribers[self.idle.pop_front()?];
        subscriber.idle = false;
        subscriber.waker.take()
    }

    /// Registers the subscriber at `index` as waiting for a message (`idle`) or at its prefetch limit. Returns a waker
    /// to drop.
    pub(super) fn wait(&mut self, index: usize, receiver: Receiver<'_>, idle: bool) -> Option<Waker> {
        let Receiver { waker, wanted } = receiver;
        let subscriber = &mut self.subscribers[index];
        subscriber.wanted = wanted;
        if idle && !subscriber.idle {
            subscriber.idle = true;
            self.idle.push_back(index);
        }
        match &subscriber.waker {
            Some(known) if known.will_wake(waker) => None,
            _ => subscriber.waker.replace(waker.clone()),
        }
    }

    /// Ends the wait of the subscriber at `index`, if it still waits. Returns its waker.
    pub(super) fn stop_waiting(&mut self, index: usize) -> Option<Waker> {
        let subscriber = &mut self.subscribers[index];
        if subscriber.idle {
            subscriber.idle = false;
            self.idle.retain(|other| *other != index);
        }
        subscriber.waker.take()
    }
}
