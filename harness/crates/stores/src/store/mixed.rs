//! Chooses the key and the moment of each operation in a mixed phase, so that the usual bugs of stores show.
//!
//! | bug | what shows it |
//! |---|---|
//! | a read misses an acknowledged write | a read that begins at each acknowledgement |
//! | a value is gone, or flips, while it is replaced | reads that follow each other during some writes |
//! | a write is lost later, as in a failover | a read just before its key is written again |
//! | older data is lost, as with a snapshot | writes to cold keys |
//! | one node of several is wrong | the place of each write and the keys of the other reads are drawn |
//!
//! The first two are *probes*. A probe is no further operation: it is the next read of the plan, sent early.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use queuebench_harness::operation::Operation;
use queuebench_harness::plan::mix;
use queuebench_harness::profile::{Keys, Profile};
use tokio::sync::Notify;

use super::keys::{EXTRA, KeyNames};

/// Each block of so many slots has one write.
const BLOCK: u64 = 10;
/// The write has one of the first places of its block, so that reads for its probes follow it.
const WRITE_PLACES: u64 = 6;
/// One measured write in so many is read while it is in flight, and every write of a warm-up. Such a read may wait for the
/// write. More of them would raise the p95, which one in four did by a tenth on etcd.
const WATCHED_EVERY: u64 = 50;
const READS_DURING_WRITE: u32 = 3;
/// One write in so many goes to a cold key.
const COLD_EVERY: u64 = 10;
/// The writes go round so many keys for each one that is not yet read back. The margin is for calls of uneven length.
const KEYS_PER_UNREAD: u32 = 4;

/// What the workers of a trial share.
#[derive(Debug)]
pub(super) struct MixedPlan {
    seed: u64,
    /// The number of the profile's keys, if they are so few that the writes take them in turn. Drawn from so few, a key
    /// would often be written again before any read.
    few_keys: Option<u32>,
    /// By phase.
    is_measured: Vec<bool>,
    cold: Range<u32>,
    cold_used: AtomicU32,
}

impl MixedPlan {
    pub(super) fn new(seed: u64, profile: &Profile, names: &KeyNames) -> Self {
        let few_keys = match profile.workload.keys {
            Keys::Uniform { count } if u64::from(count) < BLOCK => Some(count),
            _ => None,
        };
        let is_measured = profile.phases.iter().map(|phase| phase.measured).collect();
        Self { seed, few_keys, is_measured, cold: names.cold_during_load(), cold_used: AtomicU32::new(0) }
    }

    fn is_write(&self, slot: u64) -> bool {
        slot % BLOCK == mix(self.seed, slot / BLOCK) % WRITE_PLACES
    }

    fn take_cold_key(&self) -> Option<u32> {
        let one_more = |used| self.cold.contains(&(self.cold.start + used)).then_some(used + 1);
        let used = self.cold_used.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(self.cold.start + used)
    }
}

/// A write in flight.
pub(super) struct Write {
    pub(super) key: u32,
    is_cold: bool,
    is_watched: bool,
}

/// A read in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    AfterWrite(u32),
    DuringWrite(u32),
    Plain(u32),
}

impl Read {
    pub(super) fn key(self) -> u32 {
        let (Self::AfterWrite(key) | Self::DuringWrite(key) | Self::Plain(key)) = self;
        key
    }
}

#[derive(Clone, Copy)]
struct Watched {
    key: u32,
    reads_left: u32,
    is_being_read: bool,
}

/// One worker's choices.
pub(super) struct Mixed {
    plan: Arc<MixedPlan>,
    /// The key in turn.
    next_key: Cell<u32>,
    /// The writes that are in flight, or whose probe is.
    unread: Cell<u32>,
    /// The keys of the acknowledged writes whose probe has not begun.
    acknowledged: RefCell<VecDeque<u32>>,
    watched: Cell<Option<Watched>>,
    probe_due: Notify,
}

impl Mixed {
    pub(super) fn new(plan: Arc<MixedPlan>) -> Self {
        Self {
            plan,
            next_key: Cell::new(0),
            unread: Cell::new(0),
            acknowledged: RefCell::default(),
            watched: Cell::new(None),
            probe_due: Notify::new(),
        }
    }

    pub(super) fn is_measured(&self, phase: usize) -> bool {
        self.plan.is_measured[phase]
    }

    pub(super) fn is_write(&self, slot: u64) -> bool {
        self.plan.is_write(slot)
    }

    /// `drawn` is the key that the plan has for this slot.
    pub(super) fn begin_write(&self, Operation { phase, slot, .. }: Operation, drawn: u32) -> Write {
        let block = slot / BLOCK;
        if self.plan.few_keys.is_some()
            && block % COLD_EVERY == COLD_EVERY - 1
            && let Some(key) = self.plan.take_cold_key()
        {
            return Write { key, is_cold: true, is_watched: false };
        }
        self.unread.set(self.unread.get() + 1);
        let key = self.plan.few_keys.map_or(drawn, |count| self.take_key_in_turn(count));
        let is_chosen = !self.is_measured(phase) || block.is_multiple_of(WATCHED_EVERY);
        let is_watched = is_chosen && self.watched.get().is_none();
        if is_watched {
            self.watched.set(Some(Watched { key, reads_left: READS_DURING_WRITE, is_being_read: false }));
            self.probe_due.notify_one();
        }
        Write { key, is_cold: false, is_watched }
    }

    /// The round grows with the store's slowness as a whole. Skipping the keys that hang would spare a broken shard.
    fn take_key_in_turn(&self, count: u32) -> u32 {
        let key = self.next_key.get();
        let round = (self.unread.get() * KEYS_PER_UNREAD).clamp(count, count + EXTRA);
        self.next_key.set(if key + 1 < round { key + 1 } else { 0 });
        key
    }

    pub(super) fn end_write(&self, write: &Write, is_acknowledged: bool) {
        if write.is_watched {
            self.watched.set(None);
        }
        if write.is_cold {
            return;
        }
        if is_acknowledged {
            self.acknowledged.borrow_mut().push_back(write.key);
            self.probe_due.notify_one();
        } else {
            self.unread.set(self.unread.get() - 1);
        }
    }

    pub(super) fn begin_read(&self, slot: u64, drawn: u32) -> Read {
        let acknowledged = self.acknowledged.borrow_mut().pop_front();
        let read = if let Some(key) = acknowledged {
            Read::AfterWrite(key)
        } else if let Some(watched) = self.waiting_for_read() {
            self.watched.set(Some(Watched {
                reads_left: watched.reads_left - 1,
                is_being_read: true,
                ..watched
            }));
            Read::DuringWrite(watched.key)
        } else if self.plan.few_keys.is_some() && self.is_write(slot + 1) {
            Read::Plain(self.next_key.get())
        } else {
            Read::Plain(drawn)
        };
        self.announce_probe();
        read
    }

    pub(super) fn end_read(&self, read: Read) {
        match read {
            Read::AfterWrite(_) => self.unread.set(self.unread.get() - 1),
            Read::DuringWrite(key) => {
                if let Some(watched) = self.watched.get().filter(|watched| watched.key == key) {
                    self.watched.set(Some(Watched { is_being_read: false, ..watched }));
                    self.announce_probe();
                }
            }
            Read::Plain(_) => {}
        }
    }

    fn waiting_for_read(&self) -> Option<Watched> {
        self.watched.get().filter(|watched| watched.reads_left > 0 && !watched.is_being_read)
    }

    fn has_probe(&self) -> bool {
        !self.acknowledged.borrow().is_empty() || self.waiting_for_read().is_some()
    }

    fn announce_probe(&self) {
        if self.has_probe() {
            self.probe_due.notify_one();
        }
    }

    /// Returns once for each probe that has become due. One that gets no early slot takes the next read anyway.
    pub(super) async fn until_probe(&self) {
        loop {
            self.probe_due.notified().await;
            if self.has_probe() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_read_of_its_key_is_due_as_soon_as_a_write_is_acknowledged() {
        let plan = MixedPlan {
            seed: 0,
            few_keys: None,
            is_measured: vec![true],
            cold: 0..0,
            cold_used: AtomicU32::new(0),
        };
        let mixed = Mixed::new(Arc::new(plan));
        let write = mixed.begin_write(Operation { phase: 0, slot: BLOCK, lane: 0, due: 0 }, 5);
        assert_eq!(mixed.until_probe().now_or_never(), None);
        mixed.end_write(&write, true);
        assert_eq!(mixed.until_probe().now_or_never(), Some(()));
        assert_eq!(mixed.begin_read(BLOCK + 1, 7), Read::AfterWrite(5));
    }
}
