//! The kind of each violation. A [`Delivery`] has only the sentences.

use serde::{Deserialize, Serialize};

use super::{Delivery, Trial, Witness};

/// The guarantee that a subject violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ViolationKind {
    Lost,
    /// Readers found different messages at one position of a log.
    Diverged,
    Duplicated,
    Reordered,
    Altered,
    /// A message arrived although it had been rejected.
    Resurrected,
    /// A guarantee of a store or a cluster, or a kind of a later version.
    #[serde(other)]
    Other,
}

impl ViolationKind {
    fn may_be_loss(self) -> bool {
        matches!(self, Self::Lost | Self::Diverged | Self::Other)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub kind: ViolationKind,
    pub sentence: String,
}

/// `kinds` has one for each sentence, in the same order.
fn violations(delivery: &Delivery, kinds: &[ViolationKind]) -> Vec<Violation> {
    let kinds = kinds.iter().copied().chain(std::iter::repeat(ViolationKind::Other));
    let sentences = delivery.violations.iter().cloned();
    sentences.zip(kinds).map(|(sentence, kind)| Violation { kind, sentence }).collect()
}

impl Witness {
    pub fn violations(&self) -> Vec<Violation> {
        violations(&self.delivery, &self.violation_kinds)
    }
}

impl Trial {
    pub fn violations(&self) -> Vec<Violation> {
        violations(&self.delivery, &self.violation_kinds)
    }

    /// Whether a loss may be among its violations.
    pub fn may_be_broken_by_loss(&self) -> bool {
        let all = self.violations();
        self.is_broken() && (all.is_empty() || all.iter().any(|violation| violation.kind.may_be_loss()))
    }
}
