//! The outcomes of one producer's messages.

use queuebench_queue::RejectReason;
use serde::{Deserialize, Serialize};

use super::SeqSet;
use super::latencies::{Latencies, Slicer};
use super::sizes::{PlannedSizes, SizeLatencies};
use super::times::Times;
use super::trail::ProducerTrail;
use crate::clock::Nanos;

/// Acknowledged, rejected and unknown sequences of one producer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ProducerLedger {
    attempted: u64,
    acknowledged: SeqSet,
    rejected: SeqSet,
    #[serde(skip)]
    reasons: Vec<(RejectReason, u64)>,
    #[serde(default)]
    pub(crate) trail: ProducerTrail,
    #[serde(default)]
    pub(super) topic: u16,
    /// Its response times.
    #[serde(default, skip_serializing_if = "Latencies::is_empty")]
    pub(super) latencies: Latencies,
    /// The same by size.
    #[serde(default, skip_serializing_if = "SizeLatencies::is_empty")]
    pub(super) sizes: SizeLatencies,
}

impl ProducerLedger {
    /// Creates an empty ledger for a producer of `topic`. `producers` is the number of producers in the shard: the more
    /// there are, the more coarsely each keeps the times of its acknowledgements. With a `slicer`, it keeps its own
    /// latencies too.
    pub(crate) fn for_one_of(producers: u16, topic: u16, slicer: Option<Slicer>) -> Self {
        let trail =
            ProducerTrail { acknowledgements: Times::for_one_of(producers), ..ProducerTrail::default() };
        Self { trail, topic, latencies: Latencies::new(slicer), ..Self::default() }
    }

    /// Makes the ledger keep the response times of each of these sizes.
    pub(crate) fn with_sizes(self, sizes: Option<PlannedSizes>) -> Self {
        Self { sizes: SizeLatencies::new(sizes), ..self }
    }

    /// Records the response time of a message, from `due` to `now`, for the figures of its topic and its size.
    #[inline]
    pub(crate) fn note_response(&mut self, phase: u16, payload_bytes: u32, due: Nanos, now: Nanos) {
        self.latencies.note(phase, due, now);
        self.sizes.note(phase, payload_bytes, due, now);
    }

    /// Counts a message that was rejected or got no response, for the figures of its topic and its size.
    pub(crate) fn note_failure(&mut self, phase: u16, payload_bytes: u32) {
        self.latencies.note_failure(phase);
        self.sizes.note_failure(phase, payload_bytes);
    }

    /// Counts an attempt, and returns its sequence number.
    #[cfg(test)]
    pub(crate) fn attempt(&mut self) -> u64 {
        self.attempted += 1;
        self.attempted - 1
    }

    /// Sets the number of attempts, for a caller that counts sequences itself.
    pub fn set_attempted(&mut self, attempted: u64) {
        self.attempted = attempted;
    }

    /// Records that the subject acknowledged the message.
    pub fn acknowledge(&mut self, sequence: u64) {
        self.acknowledged.insert(sequence);
    }

    /// Records that the subject refused the message.
    pub(crate) fn reject(&mut self, sequence: u64) {
        self.rejected.insert(sequence);
    }

    /// Records that the subject refused the message, and counts the reason.
    pub(crate) fn reject_for(&mut self, sequence: u64, reason: RejectReason) {
        self.reject(sequence);
        match self.reasons.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, count)) => *count += 1,
            None => self.reasons.push((reason, 1)),
        }
    }

    /// How many messages were refused for each reason.
    pub(super) fn reasons(&self) -> &[(RejectReason, u64)] {
        &self.reasons
    }

    /// How many messages were tried.
    pub(crate) fn attempted(&self) -> u64 {
        self.attempted
    }

    /// The acknowledged sequences.
    pub(crate) fn acknowledged(&self) -> &SeqSet {
        &self.acknowledged
    }

    /// The refused sequences.
    pub(crate) fn rejected(&self) -> &SeqSet {
        &self.rejected
    }

    /// How many messages have an unknown outcome.
    pub(crate) fn unknown(&self) -> u64 {
        self.attempted - self.acknowledged.len() - self.rejected.len()
    }
}
