//! Counts the spans of time that have begun and not ended, such as backoffs.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::clock::Nanos;

/// The end time of each span, with the earliest on top.
#[derive(Default)]
pub(super) struct Ongoing(BinaryHeap<Reverse<Nanos>>);

impl Ongoing {
    /// Notes a span that begins `now`.
    pub(super) fn add(&mut self, now: Nanos, length: std::time::Duration) {
        self.0.push(Reverse(now + crate::clock::nanos(length)));
        self.forget_ended(now);
    }

    /// Counts the spans that have not ended by `now`.
    pub(super) fn count(&mut self, now: Nanos) -> u64 {
        self.forget_ended(now);
        self.0.len() as u64
    }

    fn forget_ended(&mut self, now: Nanos) {
        while self.0.peek().is_some_and(|Reverse(end)| *end <= now) {
            self.0.pop();
        }
    }
}
