//! Joins the statements of the rankings into one short sentence each. What was shown comes before what was not.

use crate::{
    groups::Conditions,
    words::{and, capitalized},
};

/// A sentence takes no further statement that would make it longer than this.
const SENTENCE_CHARS: usize = 190;
/// A longer list of names is shortened.
const LIST_CHARS: usize = 45;

/// What a statement rests on, in the order in which they are said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A difference that the intervals support.
    Shown,
    /// The figure of a subject that has no equal.
    Figure,
    /// A comparison that is not decided.
    Open,
    /// A difference that is left to the details.
    Aside,
}

/// A statement about subjects that are ranked together.
#[derive(Clone, Debug)]
pub(super) struct Clause {
    pub(super) kind: Kind,
    pub(super) conditions: Conditions,
    /// Indices into the run's subjects.
    pub(super) subjects: Vec<usize>,
    pub(super) text: String,
    /// The text without its ratio, for a sentence with several differences.
    pub(super) brief: String,
    /// The names, if the statement is that no difference could be shown between them.
    pub(super) tied: Option<String>,
}

/// All subjects by one metric.
pub(super) struct Ranking {
    /// Like `at 2,000 messages/s`.
    pub(super) load: String,
    /// Ordered by kind.
    pub(super) clauses: Vec<Clause>,
    /// Each subject's figure, or the reason why it has none.
    pub(super) figures: String,
}

impl Ranking {
    fn shows(&self) -> impl Iterator<Item = &Clause> {
        self.clauses.iter().filter(|clause| clause.kind == Kind::Shown)
    }

    fn sentence(&self, clauses: &[&Clause]) -> String {
        let Some(first) = clauses.first() else { return self.figures.clone() };
        let is_crowded = clauses.iter().filter(|clause| clause.kind == Kind::Shown).count() > 1;
        let text = |clause: &Clause| if is_crowded { clause.brief.clone() } else { clause.text.clone() };
        let mut sentence = format!("{} {}", capitalized(&self.load), text(first));
        for (before, clause) in clauses.iter().zip(&clauses[1..]) {
            sentence += &match (&before.tied, &clause.tied) {
                (Some(_), Some(names)) => format!(", nor between {names}"),
                _ if clause.conditions == before.conditions => format!("; {}", text(clause)),
                _ => format!("; {}, {}", clause.conditions.qualifier(&before.conditions), text(clause)),
            };
        }
        sentence + "."
    }
}

/// Returns a sentence for each ranking, and one for each statement that these leave out.
///
/// Beside a difference, a figure or an open comparison is said only to name a subject that would be missing otherwise.
pub(super) fn sentences(rankings: &[Ranking]) -> (Vec<String>, Vec<String>) {
    let (showing, others): (Vec<_>, Vec<_>) =
        rankings.iter().partition(|ranking| ranking.shows().next().is_some());
    let mut named: Vec<usize> = showing
        .iter()
        .flat_map(|ranking| ranking.shows())
        .flat_map(|clause| clause.subjects.clone())
        .collect();
    let (mut leading, mut rest) = (Vec::new(), Vec::new());
    for (index, ranking) in showing.iter().chain(&others).enumerate() {
        let is_last = index + 1 == rankings.len();
        let has_open = ranking.clauses.iter().any(|clause| clause.kind == Kind::Open);
        let shows = index < showing.len();
        let mut chosen = Vec::new();
        for clause in &ranking.clauses {
            let is_new = clause.subjects.iter().any(|subject| !named.contains(subject));
            let is_wanted = match clause.kind {
                Kind::Shown => true,
                Kind::Figure => !shows && !has_open || is_new && index + 1 >= showing.len(),
                Kind::Open => {
                    is_new && is_last || !shows && chosen.iter().all(|said: &&Clause| said.kind != Kind::Open)
                }
                Kind::Aside => false,
            };
            let fits = || ranking.sentence(&[&chosen[..], &[clause]].concat()).len() <= SENTENCE_CHARS;
            if is_wanted && (chosen.is_empty() || fits()) {
                named.extend(&clause.subjects);
                chosen.push(clause);
            } else if clause.kind != Kind::Figure {
                rest.push(ranking.sentence(&[clause]));
            }
        }
        // A comparison among equals is the question that was asked, so it opens a sentence that shows no difference.
        chosen.sort_by_key(|clause| !shows && clause.kind == Kind::Figure);
        leading.push(ranking.sentence(&chosen));
    }
    (leading, rest)
}

/// `a, b and c`, or `a and 7 others`.
pub(super) fn few(names: &[&str]) -> String {
    if names.len() <= 2 || and(names).len() <= LIST_CHARS {
        and(names)
    } else {
        format!("{} and {} others", names[0], names.len() - 1)
    }
}
