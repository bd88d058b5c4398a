//! The ledger's counts and its verdict.

use serde::{Deserialize, Serialize};

/// The messages of a trial, counted by outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// Messages the harness tried to publish.
    pub attempted: u64,
    /// Acknowledged by the subject.
    pub acknowledged: u64,
    /// Definitely rejected, by the subject or its client.
    pub rejected: u64,
    /// Outcome unknown; counted as neither lost nor rejected.
    pub unknown: u64,
    /// Distinct messages received, in all groups.
    pub received: u64,
    /// Acknowledged, and not received although the queue was read to its end; summed over groups.
    pub lost: u64,
    /// Extra receipts.
    pub duplicated: u64,
    /// Receipts below the highest sequence that the consumer had seen of that producer and key.
    pub reordered: u64,
    /// Reordered receipts that the subject marked as redelivered or possibly redelivered. The ordering guarantee does
    /// not apply to them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reordered_redelivered: u64,
    /// Receipts whose checksum was wrong.
    pub corrupted: u64,
    /// Receipts of messages that do not belong to this run.
    pub stray: u64,
    /// Received although the subject had rejected them, which violates its guarantee.
    #[serde(default)]
    pub resurrected: u64,
    /// Messages were still outstanding at the drain deadline, so some of `lost` may only be late.
    #[serde(default)]
    pub drain_deadline_passed: bool,
    /// What the subject's settings promise.
    pub promise: Promise,
    /// Whether a violation was found. [`Trial::outcome`](crate::format::Trial::outcome) also weighs the evidence.
    pub verdict: DeliveryVerdict,
    /// One sentence per violated guarantee.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// What a subject's settings promise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// `at-most-once`, `at-least-once`, `exactly-once`.
    pub delivery: String,
    /// Messages of one producer and key arrive in the order in which they were sent.
    pub ordered_per_key: bool,
}

/// Whether the promise was kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeliveryVerdict {
    /// No guarantee was violated.
    Kept,
    /// At least one guarantee was violated.
    Violated,
}

impl Delivery {
    /// Adds the counts and violations of another shard or trial.
    pub fn add(&mut self, more: &Self) {
        self.attempted += more.attempted;
        self.acknowledged += more.acknowledged;
        self.rejected += more.rejected;
        self.unknown += more.unknown;
        self.received += more.received;
        self.lost += more.lost;
        self.duplicated += more.duplicated;
        self.reordered += more.reordered;
        self.reordered_redelivered += more.reordered_redelivered;
        self.corrupted += more.corrupted;
        self.stray += more.stray;
        self.resurrected += more.resurrected;
        self.drain_deadline_passed |= more.drain_deadline_passed;
        if more.verdict == DeliveryVerdict::Violated {
            self.verdict = DeliveryVerdict::Violated;
        }
        self.violations.extend_from_slice(&more.violations);
    }
}

/// Reads one count of a ledger.
pub type Count = fn(&Delivery) -> u64;

impl Promise {
    pub fn is_at_most_once(&self) -> bool {
        self.delivery == "at-most-once"
    }
}
