//! Notices a service that gives several differing results for a message, such as STARTED and then SUCCESS.
//!
//! Further results are *repeats*, which the ledger counts as duplicates, unless they are the service's normal way to
//! answer. That is assumed if most messages get differing results.

use std::collections::HashMap;

use queuebench_queue::message::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::clock::Nanos;

/// Only the first so many messages are examined.
const MESSAGES_MAX: u64 = 100_000;

#[derive(Default)]
pub(super) struct Repeats {
    /// By the message's number.
    first_results: HashMap<u64, FirstResult>,
    /// The messages that had another one.
    pub(super) differing: usize,
    /// The longest time from the first result of a message to another.
    longest_ns: Nanos,
    last_first_at: Nanos,
}

struct FirstResult {
    hash: u64,
    at: Nanos,
    has_other: bool,
    /// Its further results. They are repeats, unless differing results are usual.
    further: u64,
}

impl Repeats {
    /// Notes a result for the messages with these `numbers`, and whether it differs from the first result of each.
    pub(super) fn note(&mut self, numbers: impl Iterator<Item = u64>, result: &Message, now: Nanos) {
        let mut of_result = None;
        for number in numbers.filter(|number| *number < MESSAGES_MAX) {
            let hash = *of_result.get_or_insert_with(|| hash_of(result));
            let first = self.first_results.entry(number).or_insert_with(|| {
                self.last_first_at = now;
                FirstResult { hash, at: now, has_other: false, further: 0 }
            });
            if first.hash != hash {
                self.differing += usize::from(!first.has_other);
                first.has_other = true;
                self.longest_ns = self.longest_ns.max(now - first.at);
            }
        }
    }

    /// Notes a further result for a message that is already done. Returns true if it is known to be a repeat. If the
    /// message had differing results, it returns false for now, and `late_repeats` decides at the end.
    pub(super) fn is_repeat(&mut self, number: u64) -> bool {
        match self.first_results.get_mut(&number) {
            Some(first) if first.has_other => {
                first.further += 1;
                false
            }
            Some(_) => true,
            // This message was not examined, so it is judged by the others.
            None => !self.are_usual(),
        }
    }

    /// Returns the message number of each result that `is_repeat` left open, once for each result. The list is empty if
    /// differing results have turned out to be usual, since those results are then no repeats.
    pub(super) fn late_repeats(&self) -> Vec<u64> {
        let mut numbers = Vec::new();
        if !self.are_usual() {
            for (&number, first) in &self.first_results {
                for _ in 0..first.further {
                    numbers.push(number);
                }
            }
        }
        numbers
    }

    /// Whether most messages had differing results.
    pub(super) fn are_usual(&self) -> bool {
        self.differing * 2 > self.first_results.len()
    }

    /// Returns the time until which to wait for further results, to learn whether differing results are usual. It is at
    /// most `timeout_ns` after the latest first result. Returns `None` if no result has differed, or most already do.
    pub(super) fn decided_at(&self, timeout_ns: Nanos) -> Option<Nanos> {
        if self.differing == 0 || self.are_usual() {
            return None;
        }
        Some(self.last_first_at + self.longest_ns.min(timeout_ns))
    }
}

/// Hashes a result's header values, key and body.
fn hash_of(result: &Message) -> u64 {
    let values = result.headers.iter().map(|(_, value)| value);
    values.chain([&result.key, &result.payload]).fold(0, |hash, part| xxh3_64_with_seed(part, hash))
}
