//! All that the terminal, Markdown and the top of the page say about a run, a sweep or a comparison of runs. It is text only.

use std::fmt;

use serde::Serialize;

#[derive(Debug, Default, Serialize)]
pub struct Summary {
    pub title: String,
    /// The top of every output, the gravest first.
    pub lines: Vec<Line>,
    /// What the subjects are whose names do not say it.
    pub legend: Option<String>,
    pub caveats: Vec<Caveat>,
    pub logs: Vec<Log>,
    /// The runs that it compares, the baseline first. Empty for a single run.
    pub runs: Vec<ComparedRun>,
    pub is_partial: bool,
    /// Cores, seed and start.
    pub meta: Option<String>,
    /// Each with its heading. A run has one, without a heading.
    pub tables: Vec<(Option<String>, SummaryTable)>,
    /// With its heading. `None` unless the messages have mixed sizes.
    pub by_size: Option<(String, SummaryTable)>,
    pub burst_note: Option<String>,
    /// Each subject's name, with what it is, what its client does and what its acknowledgements mean.
    pub subjects: Vec<(String, String)>,
    /// What happened, beyond the lines.
    pub findings: Vec<String>,
    /// The changes between variants for which the top has no room.
    pub changes: Vec<Line>,
    /// Each subject's key settings, in brief.
    pub settings: Vec<String>,
    /// All sentences besides the lines: the three above, and what the tables show too.
    pub details: Vec<String>,
    /// The result of each gate.
    pub gates: Vec<String>,
    pub notes: Vec<Note>,
    /// Each subject with the reason.
    pub skipped: Vec<(String, String)>,
    pub command: String,
}

/// Says which run a name in a comparison stands for.
#[derive(Debug, Serialize)]
pub struct ComparedRun {
    /// Its name in a chart.
    pub letter: &'static str,
    pub name: String,
    pub id: String,
    pub when: String,
    pub command: String,
}

/// A warning that is no caveat, or a caveat for which the top has no room.
#[derive(Debug, Serialize)]
pub struct Note {
    pub title: String,
    /// `None` for a caveat, and in a sweep, whose notes join those of many points.
    pub code: Option<String>,
    pub text: String,
    pub weight: Weight,
}

/// How much room a short summary gives a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Weight {
    /// It goes before the findings.
    Grave,
    /// A caveat for which the top has no room. A terminal has its title.
    Caveat,
    /// A terminal leaves it out.
    Usual,
}

/// One line of the answer, in parts that each output can set in its own way.
///
/// Like `A first look: at 100/s, nats has a p95 of 1.8 ms. No message was lost.`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Line {
    /// The words before the colon. Empty if the line is a plain sentence.
    pub question: String,
    /// What a reader in a hurry needs.
    pub result: String,
    /// What follows the result, with its leading space and its full stop.
    pub rest: String,
    /// Whether it says why the run failed. The page sets it in red.
    pub is_failure: bool,
    /// Whether more trials may give another result.
    #[serde(skip)]
    pub is_open: bool,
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

/// A reason to doubt the answer.
#[derive(Debug, Serialize)]
pub struct Caveat {
    pub title: String,
    /// Backticks enclose flags and keys.
    pub text: String,
}

/// A few whole lines of a server's log.
#[derive(Debug, Serialize)]
pub struct Log {
    pub title: String,
    pub lines: Vec<String>,
}

/// The table of the answer.
#[derive(Clone, Debug, Serialize)]
pub struct SummaryTable {
    pub head: Vec<String>,
    pub right_aligned: Vec<bool>,
    /// The indices of the columns that stand beside the leading figures. A narrow table drops them, the last first.
    pub secondary: Vec<usize>,
    /// A cell's text, and the smaller one below it.
    pub rows: Vec<Vec<(String, String)>>,
    /// The first column whose smaller text is only an interval or a hint.
    pub intervals_from: usize,
}
