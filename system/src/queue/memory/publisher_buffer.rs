//! A buffer in front of the queue. Publishers write to it when the state's lock is contended.

use std::collections::VecDeque;

use super::counters::Counters;
use super::envelope::Envelope;

/// Takes messages without a look at the groups, as many as it was told that there is room for. While it is shut it is
/// empty, and publishers put their messages into the groups themselves.
#[derive(Debug)]
pub(super) struct PublisherBuffer<T> {
    /// How many more messages it takes; zero while it is shut.
    pub(super) room: usize,
    /// What no group has seen yet.
    pub(super) fresh: VecDeque<Box<Envelope<T>>>,
    /// Empty envelopes for messages to come.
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
