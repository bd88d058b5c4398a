//! The outcomes of one producer's messages.

use serde::{Deserialize, Serialize};

use super::SeqSet;

/// Acknowledged, rejected and unknown sequences of one producer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ProducerLedger {
    attempted: u64,
    acknowledged: SeqSet,
    rejected: SeqSet,
}

impl ProducerLedger {
    /// Takes the next sequence.
    pub fn attempt(&mut self) -> u64 {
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
    pub fn reject(&mut self, sequence: u64) {
        self.rejected.insert(sequence);
    }

    /// How many messages were tried.
    pub fn attempted(&self) -> u64 {
        self.attempted
    }

    /// The acknowledged sequences.
    pub fn acknowledged(&self) -> &SeqSet {
        &self.acknowledged
    }

    /// The refused sequences.
    pub fn rejected(&self) -> &SeqSet {
        &self.rejected
    }

    /// How many messages have an unknown outcome.
    pub fn unknown(&self) -> u64 {
        self.attempted - self.acknowledged.len() - self.rejected.len()
    }
}
