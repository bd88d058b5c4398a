//! Tracks messages from their sending to their acknowledgement.
//!
//! A fixed table: the producer takes a *place* in it, the thread that reads acknowledgements gives it back. The place
//! is the token under which the backend reports the outcome, and the number of taken places is the bound on
//! messages in flight.
//!
//! A producer that waits at the bound is woken when a sixteenth of the places is free, not at the first free place.
//! Backends acknowledge in batches, and waking a thread for each message costs more than the message. Bounds below 32
//! are kept exactly full.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;

use crossbeam_utils::CachePadded;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

use crate::clock::Nanos;

/// The most places that a producer takes ahead.
const SPARE_MAX: usize = 64;

/// The data kept for a message until its outcome is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) due: Nanos,
    pub(super) sent: Nanos,
    pub(super) sequence: u64,
    pub(super) phase: u16,
    pub(super) payload_bytes: u32,
}

/// A [`Sent`] that one thread writes and another reads.
#[derive(Default)]
struct Entry {
    due: AtomicU64,
    sent: AtomicU64,
    sequence: AtomicU64,
    payload_bytes: AtomicU32,
    phase: AtomicU32,
}

/// One producer's table.
pub(super) struct InFlight {
    places: Box<[Entry]>,
    /// A ring that holds the free places from `head` to `tail`. Its length is a power of two, and it has room for every
    /// place. Either end moves once for a whole batch.
    free_ring: Box<[AtomicU32]>,
    head: CachePadded<AtomicUsize>,
    tail: CachePadded<AtomicUsize>,
    /// Held while `tail` moves. Taking a place needs no lock, so a producer never waits for acknowledgements to be
    /// recorded.
    freeing: CachePadded<Mutex<()>>,
    /// The bound of the current phase.
    bound: AtomicU32,
    waker: AtomicWaker,
}

impl InFlight {
    pub(super) fn new(capacity: u32) -> Self {
        Self {
            places: (0..capacity).map(|_| Entry::default()).collect(),
            free_ring: (0..capacity.next_power_of_two()).map(AtomicU32::new).collect(),
            head: CachePadded::default(),
            tail: CachePadded::new(AtomicUsize::new(capacity as usize)),
            freeing: CachePadded::default(),
            bound: AtomicU32::new(capacity),
            waker: AtomicWaker::new(),
        }
    }

    /// Sets the bound; call it before the phase begins. The capacity caps it.
    pub(super) fn set_bound(&self, bound: u32) {
        self.bound.store(bound, Ordering::Release);
    }

    /// Returns the number of taken places at or below which a waiting producer is woken.
    fn wake_threshold(&self) -> usize {
        let bound = self.bound.load(Ordering::Acquire);
        (bound - (bound / 16).max(1)) as usize
    }

    /// Returns the cell of the ring of free places at `position`. Positions only grow, so the mask wraps them around.
    fn ring_cell(&self, position: usize) -> &AtomicU32 {
        &self.free_ring[position & (self.free_ring.len() - 1)]
    }

    /// Takes as many free places as the bound allows and `into` can hold, and writes them to its front. Returns their
    /// number, which is 0 at the bound.
    pub(super) fn try_take_many(&self, into: &mut [u32]) -> usize {
        // The table is sized for the phase with the highest bound. In other phases, the surplus places must stay free.
        let reserved = self.places.len().saturating_sub(self.bound.load(Ordering::Relaxed) as usize);
        let mut head = self.head.load(Ordering::Acquire);
        loop {
            let free = self.tail.load(Ordering::Acquire).wrapping_sub(head);
            let count = free.saturating_sub(reserved).min(into.len());
            if count == 0 {
                return 0;
            }
            for (offset, place) in into[..count].iter_mut().enumerate() {
                *place = self.ring_cell(head.wrapping_add(offset)).load(Ordering::Relaxed);
            }
            // Simulated users take places from several threads, so another thread may have moved `head`. Then try again.
            match self.head.compare_exchange(
                head,
                head.wrapping_add(count),
                Ordering::AcqRel,
                Ordering::Acquire,
            ) {
                Ok(_) => return count,
                Err(moved) => head = moved,
            }
        }
    }

    /// Takes a place if fewer than the bound are taken.
    pub(super) fn try_take(&self) -> Option<u32> {
        let mut place = [0];
        if self.try_take_many(&mut place) == 1 { Some(place[0]) } else { None }
    }

    /// Waits for a place.
    pub(super) async fn take(&self) -> u32 {
        poll_fn(|context| {
            if let Some(place) = self.try_take() {
                return Poll::Ready(place);
            }
            self.waker.register(context.waker());
            // Check again: a place freed before the registration caused no wake-up.
            self.try_take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Fills a taken place, before the message is handed to the backend.
    pub(super) fn fill(&self, place: u32, message: Sent) {
        let entry = &self.places[place as usize];
        entry.due.store(message.due, Ordering::Relaxed);
        entry.sent.store(message.sent, Ordering::Relaxed);
        entry.sequence.store(message.sequence, Ordering::Relaxed);
        entry.payload_bytes.store(message.payload_bytes, Ordering::Relaxed);
        // Publishes the fields above to the thread that reads the outcome.
        entry.phase.store(u32::from(message.phase), Ordering::Release);
    }

    /// Returns the data of the message in a taken place.
    pub(super) fn read(&self, place: u32) -> Sent {
        let entry = &self.places[place as usize];
        let phase = entry.phase.load(Ordering::Acquire);
        Sent {
            due: entry.due.load(Ordering::Relaxed),
            sent: entry.sent.load(Ordering::Relaxed),
            sequence: entry.sequence.load(Ordering::Relaxed),
            phase: u16::try_from(phase).expect("filled from 16 bits"),
            payload_bytes: entry.payload_bytes.load(Ordering::Relaxed),
        }
    }

    /// Gives a place back.
    pub(super) fn free(&self, place: u32) {
        self.free_all([place]);
    }

    /// Gives places back, and wakes the producer at most once.
    pub(super) fn free_all(&self, places: impl IntoIterator<Item = u32>) {
        let freeing = self.freeing.lock();
        let mut tail = self.tail.load(Ordering::Relaxed);
        for place in places {
            self.ring_cell(tail).store(place, Ordering::Relaxed);
            tail = tail.wrapping_add(1);
        }
        // A stale `head` can only make `taken` too small, which costs a needless wake-up and loses none.
        let free = tail.wrapping_sub(self.head.load(Ordering::Acquire));
        self.tail.store(tail, Ordering::Release);
        drop(freeing);
        let taken = self.places.len().saturating_sub(free);
        if taken <= self.wake_threshold() {
            self.waker.wake();
        }
    }

    /// Returns how many places are taken.
    fn taken(&self) -> usize {
        let head = self.head.load(Ordering::Acquire);
        let free = self.tail.load(Ordering::Acquire).wrapping_sub(head);
        self.places.len().saturating_sub(free)
    }
}

/// Places that a producer has taken ahead, so that it touches the table once for many messages. It gives them back when
/// it is dropped.
pub(super) struct SparePlaces<'a> {
    table: &'a InFlight,
    places: [u32; SPARE_MAX],
    count: usize,
}

impl<'a> SparePlaces<'a> {
    pub(super) fn new(table: &'a InFlight) -> Self {
        Self { table, places: [0; SPARE_MAX], count: 0 }
    }

    /// Takes a spare place, and fetches more from the table if there is none. Returns `None` if the bound on messages in
    /// flight is reached.
    #[inline]
    pub(super) fn try_take(&mut self) -> Option<u32> {
        if self.count == 0 {
            self.count = self.table.try_take_many(&mut self.places);
        }
        if self.count == 0 {
            return None;
        }
        self.count -= 1;
        Some(self.places[self.count])
    }

    /// Puts a place back among the spares. `unused` is the place of the last message if its outcome was known at once,
    /// and `None` if that message is still in flight.
    #[inline]
    pub(super) fn put_back(&mut self, unused: Option<u32>) {
        if let Some(place) = unused {
            self.places[self.count] = place;
            self.count += 1;
        }
    }
}

impl Drop for SparePlaces<'_> {
    fn drop(&mut self) {
        self.table.free_all(self.places[..self.count].iter().copied());
    }
}

impl std::fmt::Debug for InFlight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "InFlight({} of {})", self.taken(), self.places.len())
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
    fn a_batch_stops_at_the_bound() {
        let table = InFlight::new(6);
        table.set_bound(5);
        let mut places = [0; 4];
        assert_eq!((table.try_take_many(&mut places), places), (4, [0, 1, 2, 3]));
        assert_eq!(table.try_take_many(&mut places), 1);
        table.free_all([3, 1, 0]);
        assert_eq!((table.try_take_many(&mut places), &places[..3]), (3, &[5, 3, 1][..]));
    }

    #[test]
    fn no_place_is_taken_twice_by_threads_that_race() {
        let table = InFlight::new(7);
        let holders: Vec<_> = (0..7).map(|_| AtomicU32::new(0)).collect();
        let work = || {
            let mut places = [0; 3];
            for _ in 0..50_000 {
                let count = table.try_take_many(&mut places);
                let holders = || places[..count].iter().map(|place| &holders[*place as usize]);
                assert!(holders().all(|holders| holders.fetch_add(1, Ordering::Relaxed) == 0));
                holders().for_each(|holders| holders.store(0, Ordering::Relaxed));
                table.free_all(places[..count].iter().copied());
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(work)));
        assert_eq!(table.taken(), 0);
    }

    #[test]
    fn a_waiter_is_woken_once_enough_places_are_free() {
        for (bound, freed) in [(1, 1), (31, 1), (64, 4)] {
            let table = std::sync::Arc::new(InFlight::new(bound));
            let places: Vec<u32> = (0..bound).map(|_| table.try_take().unwrap()).collect();
            let other = std::sync::Arc::clone(&table);
            let runtime = crate::runtime::on_this_thread().unwrap();
            let waiter = std::thread::spawn(move || runtime.block_on(other.take()));
            places[..freed].iter().for_each(|place| table.free(*place));
            assert!(places[..freed].contains(&waiter.join().unwrap()));
        }
    }
}
