//! Finds the comparisons that need more trials.

use super::{PhaseMetric, VerdictTable, ranking::Ranker};
use crate::{
    conclusion::statistics::{is_decided, load_of},
    run::Run,
};

/// Lists the undecided pairs of a group's best subject and another member, as indices into the run's subjects.
fn undecided_pairs(ranker: &Ranker<'_>) -> Vec<[usize; 2]> {
    let groups = ranker.groups();
    let mut open = Vec::new();
    for (_, group) in &groups {
        let Some((best, others)) = group.split_first() else { continue };
        for other in others.iter().filter(|other| !ranker.is_decided(best, other)) {
            open.push([best.index, other.index]);
        }
    }
    open
}

/// Returns the headline's winner and runner-up if the interval of their ratio spans a factor of 2 or more.
fn imprecise_pair(ranker: &Ranker<'_>) -> Option<[usize; 2]> {
    let groups = ranker.groups();
    let [best, next, ..] = &groups.first()?.1[..] else { return None };
    let [low, high] = ranker.comparison(best.name(), next.name())?.ci95?;
    (high >= 2.0 * low && !best.is_limited && !next.is_limited).then_some([best.index, next.index])
}

/// A main comparison that needs more trials.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undecided {
    /// Indices into the run's list of subjects.
    pub subjects: [usize; 2],
    /// A description, like `nats and kafka in response p95 at 2,000 messages/s`.
    pub what: String,
}

/// Lists the pairs of rankable subjects that neither differ for certain nor are within 10 % of each other.
pub fn undecided(run: &Run, table: &VerdictTable) -> Vec<Undecided> {
    pairs(run, table, undecided_pairs)
}

/// Lists the headline's ratios that are not yet known within a factor of 2.
pub fn imprecise(run: &Run, table: &VerdictTable) -> Vec<Undecided> {
    pairs(run, table, |ranker| imprecise_pair(ranker).into_iter().collect())
}

/// Lists the undecided pairs of any two subjects whose medians are far apart. More trials will soon decide them.
pub fn far_apart(run: &Run, table: &VerdictTable) -> Vec<Undecided> {
    const FAR: f64 = 1.5;
    pairs(run, table, |&Ranker { run, phase, metric, .. }| {
        let at = |name: &str| run.subjects.iter().position(|subject| subject.name == name);
        run.comparisons
            .iter()
            .filter(|it| it.phase == phase && it.metric == metric.key())
            .filter(|it| it.ratio.max(1.0 / it.ratio) >= FAR && !is_decided(it.ci95, it.verdict))
            .filter_map(|it| Some([at(&it.a)?, at(&it.b)?]))
            .collect()
    })
}

fn pairs(run: &Run, table: &VerdictTable, find: fn(&Ranker<'_>) -> Vec<[usize; 2]>) -> Vec<Undecided> {
    let open = |(metric, phase): &PhaseMetric| -> Vec<Undecided> {
        let named = |[a, b]: [usize; 2]| {
            let (a_name, b_name) = (&run.subjects[a].name, &run.subjects[b].name);
            let what = format!("{a_name} and {b_name} in {} {}", metric.title(), load_of(run, phase));
            Undecided { subjects: [a, b], what }
        };
        find(&Ranker { run, table, phase, metric: *metric }).into_iter().map(named).collect()
    };
    table.leading.ranked().flat_map(open).collect()
}
