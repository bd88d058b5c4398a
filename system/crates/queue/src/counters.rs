//! The counters of one client.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::client_errors::ErrorLog;
use crate::{Outcome, Statistics};

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) accepted: AtomicU64,
    pub(crate) acknowledged: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) unknown: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) deduplicated: AtomicU64,
    pub(crate) delivered: AtomicU64,
    pub(crate) redelivered: AtomicU64,
    pub(crate) acked: AtomicU64,
    pub(crate) nacked: AtomicU64,
    pub(crate) reconnects: AtomicU64,
    pub(crate) partial: AtomicU64,
    pub(crate) errors: ErrorLog,
}

impl Counters {
    pub(crate) fn settle(&self, outcome: Outcome) {
        let counter = match outcome {
            Outcome::Acknowledged => &self.acknowledged,
            Outcome::Rejected(_) => &self.rejected,
            Outcome::Unknown(_) => &self.unknown,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(crate) fn in_flight(&self) -> u64 {
        let settled =
            self.acknowledged.load(Relaxed) + self.rejected.load(Relaxed) + self.unknown.load(Relaxed);
        self.accepted.load(Relaxed).saturating_sub(settled)
    }

    pub(crate) fn in_hand(&self) -> u64 {
        let answered = self.acked.load(Relaxed) + self.nacked.load(Relaxed);
        self.delivered.load(Relaxed).saturating_sub(answered)
    }

    pub(crate) fn read(&self, capacity: Option<u64>) -> Statistics {
        Statistics {
            accepted: self.accepted.load(Relaxed),
            acknowledged: self.acknowledged.load(Relaxed),
            rejected: self.rejected.load(Relaxed),
            unknown: self.unknown.load(Relaxed),
            partial: self.partial.load(Relaxed),
            refused: self.refused.load(Relaxed),
            deduplicated: self.deduplicated.load(Relaxed),
            delivered: self.delivered.load(Relaxed),
            redelivered: self.redelivered.load(Relaxed),
            acked: self.acked.load(Relaxed),
            nacked: self.nacked.load(Relaxed),
            reconnects: self.reconnects.load(Relaxed),
            capacity,
            ..Statistics::default()
        }
    }
}
