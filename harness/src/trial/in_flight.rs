//! Tracks messages from their sending to their acknowledgement.
//!
//! A fixed table: the producer takes a slot, the thread that reads acknowledgements gives it back. The slot
//! is the token under which the backend reports the outcome, and the number of taken slots is the bound on
//! messages in flight.
//!
//! A producer that waits at the bound is woken when a sixteenth of the slots is free, not at the first free slot.
//! Backends acknowledge in batches, and waking a thread for each message costs more than the message. Bounds below 32
//! are kept exactly full.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::Poll;

use crossbeam_queue::ArrayQueue;
use crossbeam_utils::CachePadded;
use futures_util::task::AtomicWaker;

use crate::clock::Nanos;

/// The data kept for a message until its outcome is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) due: Nanos,
    pub(super) sent: Nanos,
    pub(super) sequence: u64,
    pub(super) phase: u16,
}

#[derive(Default)]
struct Slot {
    due: AtomicU64,
    sent: AtomicU64,
    sequence: AtomicU64,
    phase: AtomicU32,
}

/// One producer's table.
pub(super) struct InFlight {
    slots: Box<[Slot]>,
    free: ArrayQueue<u32>,
    /// The bound of the current phase.
    bound: AtomicU32,
    taken: CachePadded<AtomicU32>,
    freed: AtomicWaker,
}

impl InFlight {
    pub(super) fn new(capacity: u32) -> Self {
        let free = ArrayQueue::new(capacity as usize);
        for slot in 0..capacity {
            free.push(slot).expect("the queue has room for every slot");
        }
        Self {
            slots: (0..capacity).map(|_| Slot::default()).collect(),
            free,
            bound: AtomicU32::new(capacity),
            taken: CachePadded::new(AtomicU32::new(0)),
            freed: AtomicWaker::new(),
        }
    }

    /// Sets the bound; call it before the phase begins. The capacity caps it.
    pub(super) fn set_bound(&self, bound: u32) {
        self.bound.store(bound, Ordering::Release);
    }

    /// The number of taken slots at or below which a waiting producer is woken.
    fn wake_below(&self) -> u32 {
        let bound = self.bound.load(Ordering::Acquire);
        bound - (bound / 16).max(1)
    }

    /// Takes a slot if fewer than the bound are taken. Only one thread takes slots, so the check cannot race.
    pub(super) fn try_take(&self) -> Option<u32> {
        if self.taken.load(Ordering::Acquire) >= self.bound.load(Ordering::Relaxed) {
            return None;
        }
        let slot = self.free.pop()?;
        self.taken.fetch_add(1, Ordering::AcqRel);
        Some(slot)
    }

    /// Waits for a slot.
    pub(super) async fn take(&self) -> u32 {
        poll_fn(|context| {
            if let Some(slot) = self.try_take() {
                return Poll::Ready(slot);
            }
            self.freed.register(context.waker());
            // Check again: a slot freed before the registration caused no wake-up.
            self.try_take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Fills a taken slot, before the message is handed to the backend.
    pub(super) fn fill(&self, slot: u32, message: Sent) {
        let at = &self.slots[slot as usize];
        at.due.store(message.due, Ordering::Relaxed);
        at.sent.store(message.sent, Ordering::Relaxed);
        at.sequence.store(message.sequence, Ordering::Relaxed);
        // Publishes the fields above to the thread that reads the outcome.
        at.phase.store(u32::from(message.phase), Ordering::Release);
    }

    /// What a slot holds.
    pub(super) fn read(&self, slot: u32) -> Sent {
        let at = &self.slots[slot as usize];
        let phase = at.phase.load(Ordering::Acquire);
        Sent {
            due: at.due.load(Ordering::Relaxed),
            sent: at.sent.load(Ordering::Relaxed),
            sequence: at.sequence.load(Ordering::Relaxed),
            phase: u16::try_from(phase).expect("filled from 16 bits"),
        }
    }

    /// Gives a slot back.
    pub(super) fn free(&self, slot: u32) {
        self.free_all([slot]);
    }

    /// Gives slots back, and wakes the producer at most once.
    pub(super) fn free_all(&self, slots: impl IntoIterator<Item = u32>) {
        let mut count = 0;
        for slot in slots {
            self.free.push(slot).expect("a slot is given back once");
            count += 1;
        }
        if self.taken.fetch_sub(count, Ordering::AcqRel) - count <= self.wake_below() {
            self.freed.wake();
        }
    }

    /// How many are taken.
    pub(super) fn taken(&self) -> u32 {
        self.taken.load(Ordering::Acquire)
    }
}

impl std::fmt::Debug for InFlight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "InFlight({} of {})", self.taken(), self.slots.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_holds_below_the_capacity() {
        let table = InFlight::new(4);
        table.set_bound(2);
        let first = table.try_take().unwrap();
        table.try_take().unwrap();
        assert!(table.try_take().is_none());
        table.free(first);
        assert_eq!(table.try_take(), Some(2));
        assert_eq!(table.taken(), 2);
    }

    #[test]
    fn a_waiter_is_woken_once_enough_slots_are_free() {
        for (bound, freed) in [(1, 1), (31, 1), (64, 4)] {
            let table = std::sync::Arc::new(InFlight::new(bound));
            let slots: Vec<u32> = (0..bound).map(|_| table.try_take().unwrap()).collect();
            let other = std::sync::Arc::clone(&table);
            let waiter =
                std::thread::spawn(move || super::super::block_on::Parker::new().wait_for(other.take()).0);
            slots[..freed].iter().for_each(|slot| table.free(*slot));
            assert!(slots[..freed].contains(&waiter.join().unwrap()));
        }
    }
}
