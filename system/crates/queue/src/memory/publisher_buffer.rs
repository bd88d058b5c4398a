//! A buffer in front of the queue. Publishers write to it when the state's lock is contended.

use std::collections::VecDeque;

use super::counters::Counters;
use super::envelope::Envelope;

/// Accepts up to `room` messages without touching the groups. A closed buffer is empty, and publishers then push to the
/// groups directly.
#[derive(Debug)]
pub(super) struct PublisherBuffer<T> {
    /// How many more messages it accepts; zero while it is closed.
    pub(super) room: usize,
    /// Messages that are not in a group yet.
    pub(super) fresh: VecDeque<Box<Envelope<T>>>,
    /// Empty envelopes for reuse.
    pub(super) spare: VecDeque<Box<Envelope<T>>>,
}

impl<T> PublisherBuffer<T> {
    pub(super) fn new() -> Self {
        Self { room: 0, fresh: VecDeque::new(), spare: VecDeque::new() }
    }

    /// Takes the item out of `slot`, if there is one and room for it.
    #[inline(always)]
    pub(super) fn offer(&mut self, slot: &mut Option<T>, counters: &Counters) -> bool {
        if self.room == 0 || slot.is_none() {
            return false;
        }
        self.room -= 1;
        let mut envelope = self.spare.pop_front().unwrap_or_default();
        let sequence = counters.accepted.add(1);
        envelope.fill(slot.take(), sequence);
        self.fresh.push_back(envelope);
        true
    }
}
