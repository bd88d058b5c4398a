//! The messages in flight on one publishing connection.
//!
//! A message takes a slot before it is sent and frees it when its outcome is known. Its reply subject ends with the
//! slot's number. There are `max_in_flight` slots, and publishers block when none is free. Each slot has its own lock,
//! which only its publisher and the acknowledgement reader take.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::chunks::Chunks;
use super::publisher::Owner;
use crate::Token;
use crate::message::Message;
use crate::slot_pool::SlotPool;

/// A message in flight.
#[derive(Debug)]
pub(super) struct Entry {
    /// The position in acceptance order. It also distinguishes this entry from the slot's next one.
    pub(super) order: u64,
    pub(super) token: Token,
    pub(super) owner: Arc<Owner>,
    pub(super) message: Message,
    /// The last session that sent the message; 0: none yet.
    pub(super) session: u64,
    /// The number of send attempts.
    pub(super) tries: u32,
    /// Whether a copy may have been stored without our knowing.
    pub(super) maybe_stored: bool,
    /// The tick at which the message was accepted.
    pub(super) accepted_tick: u32,
    /// The tick of the last send attempt.
    pub(super) sent_tick: u32,
}

impl Entry {
    /// Whether the server can recognise a retry as a duplicate.
    pub(super) fn has_id(&self) -> bool {
        !self.message.id.is_empty()
    }
}

#[derive(Debug)]
pub(super) struct Slots {
    slots: Chunks<Mutex<Option<Entry>>>,
    capacity: usize,
    pub(super) pool: SlotPool,
    order: AtomicU64,
}

impl Slots {
    pub(super) fn new(capacity: usize) -> Self {
        let count = u32::try_from(capacity).expect("the configuration bounds the slots below 2^32");
        Self { slots: Chunks::new(capacity), capacity, pool: SlotPool::new(count), order: AtomicU64::new(1) }
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Waits for a free slot; `None` once closed.
    pub(super) async fn reserve(&self) -> Option<u32> {
        // `try_reserve` spends none of the task's budget, so a publisher fills all slots before it yields.
        match self.pool.try_reserve() {
            None => self.pool.reserve().await,
            slot => slot,
        }
    }

    /// A number that grows with every accepted message.
    pub(super) fn next_order(&self) -> u64 {
        self.order.fetch_add(1, Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn put(&self, slot: u32, entry: Entry) {
        *self.slots.get_or_build(slot as usize, |_| Mutex::new(None)).lock() = Some(entry);
    }

    /// Takes the entry out of a slot. The slot stays reserved until [`SlotPool::release`].
    pub(super) fn take(&self, slot: usize) -> Option<Entry> {
        self.slots.get(slot)?.lock().take()
    }

    /// Takes the entry out of a slot if it satisfies `f`.
    pub(super) fn take_if(&self, slot: usize, f: impl FnOnce(&Entry) -> bool) -> Option<Entry> {
        self.slots.get(slot)?.lock().take_if(|entry| f(entry))
    }

    /// Calls `f` on the slot's entry, if there is one.
    pub(super) fn with<R>(&self, slot: usize, f: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        self.slots.get(slot)?.lock().as_mut().map(f)
    }

    /// The occupied slots for which `f` holds, in order of acceptance.
    pub(super) fn select(&self, f: impl Fn(&Entry) -> bool) -> Vec<usize> {
        let mut found: Vec<(u64, usize)> = Vec::new();
        for (slot, held) in self.slots.built() {
            if let Some(entry) = held.lock().as_ref().filter(|entry| f(entry)) {
                found.push((entry.order, slot));
            }
        }
        found.sort_unstable();
        found.into_iter().map(|(_, slot)| slot).collect()
    }
}
