//! The verdict on a recorded history of a key-value store. The checker is in the crate `queuebench-stores`.

use serde::{Deserialize, Serialize};

/// What a history proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Every register is linearizable and every other rule is kept.
    Linearizable,
    /// No violation was found, but a search ran out of its budget.
    Undecided,
    /// A rule is broken.
    Violated,
}

impl Verdict {
    /// The verdict's name in a record.
    pub fn word(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Undecided => "undecided",
            Self::Violated => "violated",
        }
    }
}
