//! The bytes that one shard may still write to a server that the run did not start.
//!
//! A fast load fills a small server between two readings of its size. So each write is charged to an [`Allowance`] before
//! it is sent, and the readings only renew that allowance. However fast the load is, and however late a reading comes, no
//! more is sent than the last reading had room for.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use queuebench_queue::guest::budget::{Budget, Room};
use tokio_util::sync::CancellationToken;

/// What a server stores beside a key and its value, rounded up.
pub(crate) const OVERHEAD_BYTES: u64 = 128;
/// A page may stay half empty, and a message may be in a buffer as well as in the queue.
const COST_FACTOR: u64 = 2;

/// It has no limit until [`renew`](Self::renew) sets one. All its figures are costs, which exceed the bytes written.
#[derive(Debug)]
pub struct Allowance {
    /// The most that `spent` may reach.
    ceiling: AtomicU64,
    spent: AtomicU64,
    writes: AtomicU64,
    /// Each write counts as at least so many bytes.
    least_bytes: AtomicU64,
    /// The cost of the largest write.
    largest: AtomicU64,
    /// The writes whose [`Charge`] has been dropped.
    answered: AtomicU64,
    /// The reason to give if the ceiling is reached.
    at_ceiling: Mutex<String>,
    reason: OnceLock<String>,
    stop: CancellationToken,
    room: Room,
    /// The most that a byte takes of a budget.
    weight: AtomicU64,
}

impl Default for Allowance {
    fn default() -> Self {
        Self::stopping(CancellationToken::new())
    }
}

/// A write in flight.
#[derive(Debug)]
pub struct Charge<'a>(&'a Allowance);

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.0.answered.fetch_add(1, Relaxed);
    }
}

impl Allowance {
    /// An allowance that ends its load by cancelling `stop`.
    pub fn stopping(stop: CancellationToken) -> Self {
        Self {
            ceiling: u64::MAX.into(),
            spent: 0.into(),
            writes: 0.into(),
            least_bytes: 0.into(),
            largest: 0.into(),
            answered: 0.into(),
            at_ceiling: Mutex::default(),
            reason: OnceLock::new(),
            stop,
            room: Room::default(),
            weight: 1.into(),
        }
    }

    /// The same allowance, in a run that knows this about the servers' room.
    #[must_use]
    pub fn with_room(self, room: Room) -> Self {
        Self { room, ..self }
    }

    pub fn room(&self) -> Room {
        self.room
    }

    /// What one of so many `shares` of a load may spend of a `budget`.
    pub fn share_of(budget: &Budget, shares: u64) -> u64 {
        budget.bytes_left().saturating_mul(COST_FACTOR) / shares
    }

    pub(crate) fn note_budget(&self, budget: &Budget) {
        self.weight.fetch_max(budget.taken_by(1), Relaxed);
    }

    /// What the load has taken of a budget. 0 for a load without a limit.
    pub(crate) fn taken_of_budget(&self) -> u64 {
        (self.spent() / COST_FACTOR).saturating_mul(self.weight.load(Relaxed))
    }

    /// What so many `writes` have cost on average.
    pub(crate) fn cost_of(&self, writes: u64) -> u64 {
        writes.saturating_mul(self.spent() / self.writes.load(Relaxed).max(1))
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.ceiling.load(Relaxed) < u64::MAX
    }

    /// Counts each write as at least so many `bytes`, for a client that replaces what it is given with something longer.
    pub(crate) fn count_at_least(&self, bytes: u64) {
        self.least_bytes.store(bytes, Relaxed);
    }

    /// Admits a write with this many bytes of key and value, or ends the load.
    pub(crate) fn admits(&self, bytes: usize) -> bool {
        let cost = COST_FACTOR * (self.least_bytes.load(Relaxed).max(bytes as u64) + OVERHEAD_BYTES);
        self.writes.fetch_add(1, Relaxed);
        if cost > self.largest.load(Relaxed) {
            self.largest.fetch_max(cost, Relaxed);
        }
        if self.spent.fetch_add(cost, Relaxed) + cost > self.ceiling.load(Relaxed) {
            self.stop_load(self.at_ceiling.lock().clone());
        }
        self.reason.get().is_none()
    }

    /// The same for a client that does not count its answers. It keeps the charge until the server has answered.
    pub fn charge(&self, bytes: usize) -> Option<Charge<'_>> {
        if self.admits(bytes) { Some(Charge(self)) } else { None }
    }

    /// The part of what was spent that has certainly reached the server. `counted` are the answers to writes that have no
    /// [`Charge`].
    pub(crate) fn settled_after(&self, counted: u64) -> u64 {
        let answered = counted + self.answered.load(Relaxed);
        let spent = self.spent();
        let in_flight = self.writes.load(Relaxed).saturating_sub(answered);
        spent.saturating_sub(in_flight.saturating_mul(self.largest.load(Relaxed)))
    }

    /// The same if all writes go through [`charge`](Self::charge).
    pub fn settled(&self) -> u64 {
        self.settled_after(0)
    }

    pub(crate) fn spent(&self) -> u64 {
        self.spent.load(Relaxed)
    }

    /// Sets the most that may be spent in all: what a reading shows of it, plus the room in that reading.
    pub fn renew(&self, ceiling: u64, reason_at_ceiling: String) {
        *self.at_ceiling.lock() = reason_at_ceiling;
        self.ceiling.store(ceiling, Relaxed);
    }

    /// Ends the load. The first reason counts.
    #[cold]
    pub fn stop_load(&self, reason: String) {
        self.reason.get_or_init(|| reason);
        self.stop.cancel();
    }

    /// Why the load was ended, if it was.
    pub fn reason(&self) -> Option<&str> {
        self.reason.get().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_write_passes_the_ceiling_and_a_reading_renews_only_what_was_answered() {
        let stop = CancellationToken::new();
        let allowance = Allowance::stopping(stop.clone());
        allowance.renew(6_000, "first".to_owned());
        drop(allowance.charge(872));
        let _in_flight = allowance.charge(872).unwrap();
        assert_eq!(allowance.settled(), 2_000);

        allowance.renew(allowance.settled() + 6_000, "second".to_owned());
        assert_eq!([872, 872, 872, 0].map(|bytes| allowance.admits(bytes)), [true, true, false, false]);
        assert_eq!(allowance.reason(), Some("second"));
        assert!(stop.is_cancelled());
    }
}
