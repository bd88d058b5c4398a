//! Ranks the subjects by one metric.
//!
//! Subjects are ranked together only under equal [`Conditions`]. One that promises more and is faster wins too.
//! If the harness limited a subject, the subject is at least as good as its figure, so it can win but cannot be beaten.

use std::cmp::Reverse;

use crate::{
    conclusion::groups::Conditions,
    record::{Comparison, ComparisonVerdict, Interval, Run, Subject},
    sort::sort_by,
    statistics::{
        Direction, Metric, failed_shares, is_decided, is_limited, leading::ranking_metrics, load::load_of,
        unsent_share,
    },
};

pub(crate) mod leaders;

/// Medians that are more than so many times apart are no tie, even if the rounds prove no difference.
const FAR_APART: f64 = 2.0;

/// A subject with its figure.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'r> {
    /// Index into the run's subjects.
    index: usize,
    pub(crate) subject: &'r Subject,
    pub(crate) interval: Interval,
    pub(crate) is_limited: bool,
    /// The share of the messages that a latency leaves out, because they were never sent.
    pub(crate) unsent: Option<f64>,
}

impl<'r> Entry<'r> {
    pub(crate) fn name(&self) -> &'r str {
        &self.subject.name
    }
}

pub(crate) fn are_far_apart(entries: &[&Entry<'_>]) -> bool {
    let medians = || entries.iter().map(|entry| entry.interval.median);
    medians().fold(0.0, f64::max) > FAR_APART * medians().fold(f64::INFINITY, f64::min)
}

/// Ranks a run's subjects by one metric in one phase.
pub(crate) struct Ranker<'r> {
    pub(crate) run: &'r Run,
    pub(crate) phase: &'r str,
    pub(crate) metric: Metric,
}

/// Why a subject is in no group.
pub(crate) enum Unranked<'r> {
    NoFigure(&'r Subject),
    Refuses(Entry<'r>),
}

/// Subjects that may be ranked against each other, the best first.
pub(crate) type Group<'r> = (Conditions, Vec<Entry<'r>>);

/// Lists the undecided pairs of a group's best subject and another member, as indices into the run's subjects.
fn undecided_pairs(run: &Run, phase: &str, metric: Metric) -> Vec<[usize; 2]> {
    let ranker = Ranker { run, phase, metric };
    let (groups, _) = ranker.groups();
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
fn imprecise_pair(run: &Run, phase: &str, metric: Metric) -> Option<[usize; 2]> {
    let ranker = Ranker { run, phase, metric };
    let (groups, _) = ranker.groups();
    let [best, next, ..] = &groups.first()?.1[..] else { return None };
    let [low, high] = ranker.comparison(best.name(), next.name())?.ci95?;
    (high >= 2.0 * low && !best.is_limited && !next.is_limited).then_some([best.index, next.index])
}

impl<'r> Ranker<'r> {
    /// Returns the groups, largest first, and each subject that is in no group.
    pub(crate) fn groups(&self) -> (Vec<Group<'r>>, Vec<Unranked<'r>>) {
        let Self { run, phase, metric } = *self;
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut unranked = Vec::new();
        for (index, subject) in run.subjects.iter().enumerate() {
            let Some(interval) = subject.figure(phase, metric) else {
                unranked.push(Unranked::NoFigure(subject));
                continue;
            };
            let unsent = unsent_share(subject, phase)
                .filter(|_| matches!(metric, Metric::EndToEndP95 | Metric::ResponseP95));
            let entry = Entry { index, subject, interval, unsent, is_limited: is_limited(subject, phase) };
            if self.refuses(subject) {
                unranked.push(Unranked::Refuses(entry));
                continue;
            }
            let conditions = Conditions::of(run, subject, phase);
            match groups.iter_mut().find(|(known, _)| known.ranks_with(&conditions)) {
                Some((_, group)) => group.push(entry),
                None => groups.push((conditions, vec![entry])),
            }
        }
        for (_, group) in &mut groups {
            sort_by(group, |a, b| match metric.better() {
                Direction::Lower => a.interval.median.total_cmp(&b.interval.median),
                Direction::Higher => b.interval.median.total_cmp(&a.interval.median),
            });
        }
        let priority = |(conditions, group): &Group<'_>| {
            (Reverse(group.len()), conditions.is_embedded, Reverse(conditions.promise))
        };
        sort_by(&mut groups, |a, b| priority(a).cmp(&priority(b)));
        (groups, unranked)
    }

    /// Whether two subjects differ for certain, or are so close that the difference does not matter.
    pub(crate) fn is_decided(&self, best: &Entry<'_>, other: &Entry<'_>) -> bool {
        if best.is_limited && other.is_limited {
            // More trials would not help.
            return true;
        }
        let Some(comparison) = self.comparison(best.name(), other.name()) else { return true };
        is_decided(comparison.ci95, comparison.verdict)
    }

    /// Whether rejections may have improved the figure. They cannot improve a rate or a recovery.
    pub(crate) fn refuses(&self, subject: &Subject) -> bool {
        self.metric.better() == Direction::Lower
            && self.metric != Metric::Recovery
            && has_high_error_share(subject, self.phase)
    }

    pub(crate) fn beats(&self, a: &Entry<'_>, b: &Entry<'_>) -> bool {
        let is_better = |it: &Comparison| {
            it.verdict == if it.a == a.name() { ComparisonVerdict::Better } else { ComparisonVerdict::Worse }
        };
        a.unsent.is_none() && !b.is_limited && self.comparison(a.name(), b.name()).is_some_and(is_better)
    }

    pub(crate) fn comparison(&self, a: &str, b: &str) -> Option<&'r Comparison> {
        self.run.comparisons.iter().find(|c| {
            let is_pair = (c.a == a && c.b == b) || (c.a == b && c.b == a);
            is_pair && c.metric == self.metric.key() && c.phase == self.phase
        })
    }
}

/// The error share above which a subject's response times are not ranked.
const MAX_ERROR_SHARE: f64 = 0.01;

/// A main comparison that needs more trials.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undecided {
    /// Indices into the run's list of subjects.
    pub subjects: [usize; 2],
    /// A description, like `nats and kafka in response p95 at 2,000 messages/s`.
    pub what: String,
}

/// Lists the pairs of rankable subjects that neither differ for certain nor are within 10 % of each other. The run's
/// statistics must be filled in.
pub fn undecided(run: &Run) -> Vec<Undecided> {
    pairs(run, undecided_pairs)
}

/// Lists the headline's ratios that are not yet known within a factor of 2.
pub fn imprecise(run: &Run) -> Vec<Undecided> {
    pairs(run, |run, phase, metric| imprecise_pair(run, phase, metric).into_iter().collect())
}

/// Lists the undecided pairs of any two subjects whose medians are far apart. More trials will soon decide them.
#[doc(hidden)]
pub fn far_apart(run: &Run) -> Vec<Undecided> {
    const FAR: f64 = 1.5;
    pairs(run, |run, phase, metric| {
        let at = |name: &str| run.subjects.iter().position(|subject| subject.name == name);
        run.comparisons
            .iter()
            .filter(|it| it.phase == phase && it.metric == metric.key())
            .filter(|it| it.ratio.max(1.0 / it.ratio) >= FAR && !is_decided(it.ci95, it.verdict))
            .filter_map(|it| Some([at(&it.a)?, at(&it.b)?]))
            .collect()
    })
}

fn pairs(run: &Run, find: fn(&Run, &str, Metric) -> Vec<[usize; 2]>) -> Vec<Undecided> {
    let (events, usual) = ranking_metrics(run);
    let open = |(metric, phase): &(Metric, String)| -> Vec<Undecided> {
        let named = |[a, b]: [usize; 2]| {
            let (a_name, b_name) = (&run.subjects[a].name, &run.subjects[b].name);
            let what = format!("{a_name} and {b_name} in {} {}", metric.title(), load_of(run, phase));
            Undecided { subjects: [a, b], what }
        };
        find(run, phase, *metric).into_iter().map(named).collect()
    };
    events.iter().chain(&usual).flat_map(open).collect()
}

/// Whether more than 1 % of the requests have no response time. A full queue must not win by rejecting quickly.
pub(crate) fn has_high_error_share(subject: &Subject, phase: &str) -> bool {
    failed_shares(subject, phase).all > MAX_ERROR_SHARE
}
