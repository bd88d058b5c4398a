//! The slot table behind [`Producer`](super::Producer): one slot per message in flight.
//!
//! A token holds a slot's index and generation, so a late outcome for a reused slot is recognised and dropped. A slot
//! whose future was dropped stays taken until its outcome arrives. The number of slots is therefore a true bound on
//! messages in flight. Nothing here allocates after construction.

use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

use crate::slot_pool::{SlotPool, split, token_of};
use crate::{Completions, Outcome, RejectReason, Token, UnknownReason};

/// No message has this slot.
const FREE: u8 = 0;
/// The message is in flight, and its future is alive.
const PENDING: u8 = 1;
/// The message is in flight, and its future was dropped.
const ABANDONED: u8 = 2;

#[derive(Debug, Default)]
struct Slot {
    /// Generation in the high half, status (above, or an outcome's code) in the low byte.
    state: AtomicU64,
    waker: AtomicWaker,
}

/// All slots of one producer.
#[derive(Debug)]
pub(super) struct Slots {
    slots: Box<[Slot]>,
    pool: SlotPool,
}

impl Slots {
    pub(super) fn new(count: u32) -> Self {
        Self { slots: (0..count).map(|_| Slot::default()).collect(), pool: SlotPool::new(count) }
    }

    pub(super) fn taken(&self) -> usize {
        self.slots.len() - self.pool.available()
    }

    /// Waits for a free slot and marks it pending.
    pub(super) async fn reserve(&self) -> Token {
        self.mark(self.pool.reserve().await.expect("this pool is never closed"))
    }

    /// A free slot, if there is one now.
    pub(super) fn try_reserve(&self) -> Option<Token> {
        self.pool.try_reserve().map(|index| self.mark(index))
    }

    fn mark(&self, index: u32) -> Token {
        let state = &self.slots[index as usize].state;
        // A free slot has no other writer: a late outcome carries an older generation and changes nothing.
        let generation = generation_of(state.load(Ordering::Acquire)).wrapping_add(1);
        state.store(pack(generation, PENDING), Ordering::Release);
        token_of(index, generation)
    }

    /// Frees a slot whose message was never accepted, or whose outcome has been read.
    pub(super) fn release(&self, token: Token) {
        let (index, generation) = split(token);
        self.slots[index as usize].state.store(pack(generation, FREE), Ordering::Release);
        self.slots[index as usize].waker.take();
        self.pool.release(index);
    }

    /// The outcome under `token`; registers the waker when there is none yet. Frees the slot when ready.
    pub(super) fn poll(&self, token: Token, context: &Context<'_>) -> Poll<Outcome> {
        let (index, _) = split(token);
        let slot = &self.slots[index as usize];
        let mut outcome = decode(status_of(slot.state.load(Ordering::Acquire)));
        if outcome.is_none() {
            slot.waker.register(context.waker());
            outcome = decode(status_of(slot.state.load(Ordering::Acquire)));
        }
        match outcome {
            Some(outcome) => {
                self.release(token);
                Poll::Ready(outcome)
            }
            None => Poll::Pending,
        }
    }

    /// Marks the slot's future as dropped. The slot is freed when the outcome arrives.
    pub(super) fn abandon(&self, token: Token) {
        let (index, generation) = split(token);
        let swapped = self.slots[index as usize].state.compare_exchange(
            pack(generation, PENDING),
            pack(generation, ABANDONED),
            Ordering::AcqRel,
            Ordering::Acquire,
        );
        if swapped.is_err() {
            // The outcome had already arrived.
            self.release(token);
        }
    }
}

impl Completions for Slots {
    fn complete(&self, token: Token, outcome: Outcome) {
        let (index, generation) = split(token);
        let Some(slot) = self.slots.get(index as usize) else { return };
        let mut state = slot.state.load(Ordering::Acquire);
        // At most two rounds: the only competing change is PENDING to ABANDONED.
        loop {
            if generation_of(state) != generation {
                return;
            }
            match status_of(state) {
                PENDING => {
                    let done = pack(generation, encode(outcome));
                    match slot.state.compare_exchange(state, done, Ordering::AcqRel, Ordering::Acquire) {
                        Ok(_) => return slot.waker.wake(),
                        Err(now) => state = now,
                    }
                }
                ABANDONED => return self.release(token),
                _ => return,
            }
        }
    }
}

fn pack(generation: u32, status: u8) -> u64 {
    (u64::from(generation) << 32) | u64::from(status)
}

fn generation_of(state: u64) -> u32 {
    (state >> 32) as u32
}

#[expect(clippy::cast_possible_truncation, reason = "takes the low byte")]
fn status_of(state: u64) -> u8 {
    state as u8
}

/// Every outcome and its status byte; the one table for both directions.
const OUTCOMES: [(u8, Outcome); 8] = [
    (16, Outcome::Acknowledged),
    (17, Outcome::Rejected(RejectReason::Full)),
    (18, Outcome::Rejected(RejectReason::TooLarge)),
    (19, Outcome::Rejected(RejectReason::Refused)),
    (20, Outcome::Rejected(RejectReason::NotSent)),
    (21, Outcome::Unknown(UnknownReason::TimedOut)),
    (22, Outcome::Unknown(UnknownReason::Disconnected)),
    (23, Outcome::Unknown(UnknownReason::Partial)),
];

fn encode(outcome: Outcome) -> u8 {
    let entry = OUTCOMES.iter().find(|(_, listed)| *listed == outcome);
    entry.expect("every outcome is in the table").0
}

fn decode(status: u8) -> Option<Outcome> {
    OUTCOMES.iter().find(|(code, _)| *code == status).map(|(_, outcome)| *outcome)
}
