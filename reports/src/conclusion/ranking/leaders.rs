//! Who leads a ranking, as values that can be followed from one point of a sweep to the next.

use queuebench_model::Metric;

use super::{Entry, Group, Ranker, standing::Standing};
use crate::{conclusion::VerdictTable, run::Run};

/// The result of one ranking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lead {
    /// These beat all others. If they are several, they are shown to be alike.
    Held(Vec<String>),
    /// All others are beaten, but the rounds decide nothing between these.
    Contested(Vec<String>),
    /// All are shown to be alike.
    Tie,
    NotDecided,
    TooFewTrials,
    HarnessLimited,
    /// A setting of ours could decide it.
    OwnChoice,
    /// A part of the load was never sent.
    Unsent,
}

/// The lead for each promise that has rivals, with the words that name the promise. A subject that promises more and
/// beats a whole group leads that group.
pub(in crate::conclusion) fn leads(
    run: &Run,
    table: &VerdictTable,
    phase: &str,
    metric: Metric,
) -> Vec<(&'static str, Lead)> {
    let ranker = Ranker { run, table, phase, metric };
    let groups = ranker.groups();
    let lead = |(conditions, group): &Group<'_>| {
        let stronger = groups.iter().filter(|(other, _)| other != conditions && other.may_beat(conditions));
        let wins_outright = |one: &&Entry<'_>| group.iter().all(|other| ranker.beats(one, other));
        let mut rivals: Vec<_> =
            stronger.flat_map(|(_, group)| group).filter(wins_outright).chain(group).copied().collect();
        ranker.sort_best_first(&mut rivals);
        let promise = if conditions.is_embedded { "in process" } else { conditions.promise.qualifier() };
        (rivals.len() > 1).then(|| (promise, ranker.lead_among(&rivals)))
    };
    groups.iter().filter_map(lead).collect()
}

impl<'r> Ranker<'r> {
    fn lead_among(&self, rivals: &[Entry<'r>]) -> Lead {
        let (mut best, beaten) = self.unbeaten_and_beaten(rivals);
        let standing = self.standing(&best);
        // The same leaders get the same words at every point.
        best.sort_by_key(|entry| entry.index);
        let names = best.iter().map(|entry| entry.name().to_owned()).collect();
        match standing {
            Standing::Level { is_open: false } if beaten.is_empty() => Lead::Tie,
            Standing::Level { is_open: true } if beaten.is_empty() => Lead::NotDecided,
            Standing::Won | Standing::Level { is_open: false } => Lead::Held(names),
            Standing::Level { is_open: true } => Lead::Contested(names),
            Standing::ClocksUncertain if beaten.is_empty() => Lead::NotDecided,
            Standing::ClocksUncertain => Lead::Contested(names),
            Standing::TooFewTrials => Lead::TooFewTrials,
            Standing::HarnessLimited => Lead::HarnessLimited,
            Standing::OwnChoice => Lead::OwnChoice,
            Standing::Unsent => Lead::Unsent,
        }
    }
}
