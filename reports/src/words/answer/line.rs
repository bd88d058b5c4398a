//! One line of the answer, in parts that each output can set in its own way.

use std::fmt;

use serde::Serialize;

use crate::conclusion::FindingKind;

/// Like `Lowest p95 at 10,000/s: nats, 1.8 ms (kafka 3.4 ms).`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Line {
    /// The words before the colon. Empty if the line is a plain sentence.
    pub(crate) question: String,
    /// What a reader in a hurry needs.
    pub(crate) result: String,
    /// What follows the result, with its leading space and its full stop.
    pub(crate) rest: String,
    /// The kind of the findings that it words, if it leads the answer.
    pub(crate) kind: Option<FindingKind>,
    /// Whether more trials may give another result.
    #[serde(skip)]
    pub(crate) is_open: bool,
}

impl Line {
    pub(crate) fn of(kind: FindingKind, sentence: String) -> Self {
        Self { kind: Some(kind), ..Self::from(sentence) }
    }
}

impl From<String> for Line {
    fn from(sentence: String) -> Self {
        Self { result: sentence, ..Self::default() }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.question.is_empty() { "" } else { ": " };
        write!(f, "{}{colon}{}{}", self.question, self.result, self.rest)
    }
}

/// The lines as running text.
pub(crate) fn joined(lines: &[Line]) -> String {
    lines.iter().map(Line::to_string).collect::<Vec<_>>().join(" ")
}
