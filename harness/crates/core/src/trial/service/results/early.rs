//! Keeps the results that name an unknown id, since the response with that id may still come.

use std::cell::Cell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use queuebench_queue::message::Message;

use crate::client::service::Fit;
use crate::clock::Nanos;

/// The results of others are kept too, so a busy topic needs a bound.
const IDS_MAX: usize = 500_000;
const BYTES_MAX: usize = 256 << 20;

pub(super) struct EarlyResult {
    pub(super) message: Message,
    pub(super) at: Nanos,
    /// Whether it has counted as a result of others so far.
    pub(super) is_of_others: Cell<bool>,
}

#[derive(Default)]
pub(super) struct EarlyResults {
    /// By the fingerprint of the id, the oldest first.
    waiting: HashMap<u64, VecDeque<(Rc<EarlyResult>, Fit)>>,
    /// The fingerprint, time and size of all entries, the oldest first.
    order: VecDeque<(u64, Nanos, usize)>,
    bytes: usize,
    /// Whether a result was dropped for lack of room.
    pub(super) has_overflowed: bool,
}

impl EarlyResults {
    pub(super) fn keep(&mut self, fingerprint: u64, fit: Fit, result: &Rc<EarlyResult>) {
        // A batch is kept once for all its ids.
        let bytes = if Rc::strong_count(result) == 1 { result.message.payload.len() } else { 0 };
        self.waiting.entry(fingerprint).or_default().push_back((Rc::clone(result), fit));
        self.order.push_back((fingerprint, result.at, bytes));
        self.bytes += bytes;
        while self.order.len() > IDS_MAX || self.bytes > BYTES_MAX {
            self.drop_oldest();
            self.has_overflowed = true;
        }
    }

    /// Returns the results that have waited for this id.
    pub(super) fn take(&mut self, fingerprint: u64) -> VecDeque<(Rc<EarlyResult>, Fit)> {
        self.waiting.remove(&fingerprint).unwrap_or_default()
    }

    pub(super) fn drop_before(&mut self, time: Nanos) {
        while self.order.front().is_some_and(|(_, at, _)| *at < time) {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let Some((fingerprint, _, bytes)) = self.order.pop_front() else { return };
        self.bytes -= bytes;
        if let Entry::Occupied(mut entry) = self.waiting.entry(fingerprint) {
            entry.get_mut().pop_front();
            if entry.get().is_empty() {
                entry.remove();
            }
        }
    }
}
