//! Lock-free counters of one Kafka client.
//!
//! Producers and librdkafka's delivery thread write at the same time at full rate, so the two groups of
//! counters sit on cache lines of their own.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use crossbeam_utils::CachePadded;

use crate::{Outcome, Statistics};

/// Counters shared by every publisher and subscriber of one [`Kafka`](super::Kafka).
#[derive(Debug, Default)]
pub(super) struct Counters {
    submit: CachePadded<SubmitCounters>,
    outcomes: CachePadded<OutcomeCounters>,
    receive: CachePadded<ReceiveCounters>,
    pub(super) errors: crate::client_errors::ErrorLog,
}

#[derive(Debug, Default)]
struct SubmitCounters {
    accepted: AtomicU64,
    refused: AtomicU64,
}

#[derive(Debug, Default)]
struct OutcomeCounters {
    acknowledged: AtomicU64,
    rejected: AtomicU64,
    unknown: AtomicU64,
    reconnects: AtomicU64,
}

#[derive(Debug, Default)]
struct ReceiveCounters {
    delivered: AtomicU64,
    redelivered: AtomicU64,
    acked: AtomicU64,
    nacked: AtomicU64,
    in_hand: AtomicI64,
}

impl Counters {
    pub(super) fn accepted(&self) {
        self.submit.accepted.fetch_add(1, Relaxed);
    }

    /// Undoes `accepted` when librdkafka did not take the message.
    pub(super) fn not_accepted(&self) {
        self.submit.accepted.fetch_sub(1, Relaxed);
    }

    pub(super) fn refused(&self) {
        self.submit.refused.fetch_add(1, Relaxed);
    }

    pub(super) fn outcome(&self, outcome: Outcome) {
        let counter = match outcome {
            Outcome::Acknowledged => &self.outcomes.acknowledged,
            Outcome::Rejected(_) => &self.outcomes.rejected,
            Outcome::Unknown(_) => &self.outcomes.unknown,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(super) fn reconnected(&self, times: u64) {
        self.outcomes.reconnects.fetch_add(times, Relaxed);
    }

    pub(super) fn delivered(&self, messages: u64) {
        self.receive.delivered.fetch_add(messages, Relaxed);
        self.receive.in_hand.fetch_add(i64::try_from(messages).unwrap_or(i64::MAX), Relaxed);
    }

    pub(super) fn redelivered(&self) {
        self.receive.redelivered.fetch_add(1, Relaxed);
    }

    pub(super) fn acked(&self, messages: u64) {
        self.receive.acked.fetch_add(messages, Relaxed);
        self.receive.in_hand.fetch_sub(i64::try_from(messages).unwrap_or(i64::MAX), Relaxed);
    }

    pub(super) fn nacked(&self) {
        self.receive.nacked.fetch_add(1, Relaxed);
        self.receive.in_hand.fetch_sub(1, Relaxed);
    }

    /// Deliveries without an ack or nack.
    pub(super) fn in_hand(&self) -> u64 {
        u64::try_from(self.receive.in_hand.load(Relaxed)).unwrap_or(0)
    }

    pub(super) fn snapshot(&self) -> Statistics {
        Statistics {
            // Read the outcomes first, so that a message is never counted as completed but not accepted.
            acknowledged: self.outcomes.acknowledged.load(Relaxed),
            rejected: self.outcomes.rejected.load(Relaxed),
            unknown: self.outcomes.unknown.load(Relaxed),
            accepted: self.submit.accepted.load(Relaxed),
            refused: self.submit.refused.load(Relaxed),
            acked: self.receive.acked.load(Relaxed),
            nacked: self.receive.nacked.load(Relaxed),
            delivered: self.receive.delivered.load(Relaxed),
            redelivered: self.receive.redelivered.load(Relaxed),
            reconnects: self.outcomes.reconnects.load(Relaxed),
            // A log has no bound on messages, so there is no capacity.
            ..Statistics::default()
        }
    }
}
