//! Ranks the subjects by one metric and describes the result and its certainty.
//!
//! Subjects are ranked together only under equal [`Conditions`]. One that promises more and is faster wins too.
//! If the harness limited a subject, the subject is at least as good as its figure, so it can win but cannot be beaten.

use std::cmp::Reverse;

use super::{Line, has_high_error_share, phrases};
use crate::{
    groups::Conditions,
    load::load_of,
    record::{Comparison, ComparisonVerdict, Interval, Run, Subject},
    scale::column_scale,
    sort::sort_by,
    statistics::{Direction, Metric, fault_set, is_decided, is_limited, unsent_share},
    words::capitalized,
};

pub(super) mod leaders;
mod lines;

/// Medians that are more than so many times apart are no tie, even if the rounds prove no difference.
const FAR_APART: f64 = 2.0;

/// All subjects by one metric.
pub(super) struct Ranking {
    pub(super) lines: Vec<Line>,
    /// Each subject's figure, or the reason why it has none.
    pub(super) figures: String,
}

/// A subject with its figure.
#[derive(Clone, Copy)]
struct Entry<'r> {
    /// Index into the run's subjects.
    index: usize,
    subject: &'r Subject,
    interval: Interval,
    is_limited: bool,
    /// The share of the messages that a latency leaves out, because they were never sent.
    unsent: Option<f64>,
}

impl<'r> Entry<'r> {
    fn name(&self) -> &'r str {
        &self.subject.name
    }
}

fn are_far_apart(entries: &[&Entry<'_>]) -> bool {
    let medians = || entries.iter().map(|entry| entry.interval.median);
    medians().fold(0.0, f64::max) > FAR_APART * medians().fold(f64::INFINITY, f64::min)
}

/// Ranks a run's subjects by one metric in one phase.
struct Ranker<'r> {
    run: &'r Run,
    phase: &'r str,
    metric: Metric,
}

/// Subjects that may be ranked against each other, the best first.
type Group<'r> = (Conditions, Vec<Entry<'r>>);

pub(super) fn by_metric(run: &Run, phase: &str, metric: Metric) -> Ranking {
    let ranker = Ranker { run, phase, metric };
    let (groups, unranked) = ranker.groups();
    Ranking { lines: ranker.lines(&groups), figures: ranker.all_figures(&groups, &unranked) }
}

/// Lists the undecided pairs of a group's best subject and another member, as indices into the run's subjects.
pub(super) fn undecided(run: &Run, phase: &str, metric: Metric) -> Vec<[usize; 2]> {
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
pub(super) fn imprecise(run: &Run, phase: &str, metric: Metric) -> Option<[usize; 2]> {
    let ranker = Ranker { run, phase, metric };
    let (groups, _) = ranker.groups();
    let [best, next, ..] = &groups.first()?.1[..] else { return None };
    let [low, high] = ranker.comparison(best.name(), next.name())?.ci95?;
    (high >= 2.0 * low && !best.is_limited && !next.is_limited).then_some([best.index, next.index])
}

impl<'r> Ranker<'r> {
    /// Returns the groups, largest first, and a description of each subject that is in no group.
    fn groups(&self) -> (Vec<Group<'r>>, Vec<String>) {
        let Self { run, phase, metric } = *self;
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut unranked = Vec::new();
        for (index, subject) in run.subjects.iter().enumerate() {
            let Some(interval) = subject.figure(phase, metric) else {
                unranked.push(format!("{} ({})", subject.name, self.why_missing(subject)));
                continue;
            };
            let unsent = unsent_share(subject, phase)
                .filter(|_| matches!(metric, Metric::EndToEndP95 | Metric::ResponseP95));
            let entry = Entry { index, subject, interval, unsent, is_limited: is_limited(subject, phase) };
            if self.refuses(subject) {
                unranked.push(format!(
                    "{} {} (did not accept all requests)",
                    subject.name,
                    self.figure(&entry)
                ));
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
    fn is_decided(&self, best: &Entry<'_>, other: &Entry<'_>) -> bool {
        if best.is_limited && other.is_limited {
            // More trials would not help.
            return true;
        }
        let Some(comparison) = self.comparison(best.name(), other.name()) else { return true };
        is_decided(comparison.ci95, comparison.verdict)
    }

    /// Whether rejections may have improved the figure. They cannot improve a rate or a recovery.
    fn refuses(&self, subject: &Subject) -> bool {
        self.metric.better() == Direction::Lower
            && self.metric != Metric::Recovery
            && has_high_error_share(subject, self.phase)
    }

    /// `nats 1.8 ms`.
    fn named(&self, entry: &Entry<'_>) -> String {
        format!("{} {}", entry.name(), self.figure(entry))
    }

    fn figure(&self, entry: &Entry<'_>) -> String {
        let figure = column_scale(self.run, self.phase, self.metric).labelled(&entry.interval);
        match (entry.is_limited, self.metric.better()) {
            _ if entry.unsent.is_some() => format!("{figure} for the part that was sent"),
            (false, _) => figure,
            (true, Direction::Lower) => format!("at most {figure}"),
            (true, Direction::Higher) => format!("at least {figure}"),
        }
    }

    fn why_missing(&self, subject: &Subject) -> &'static str {
        match self.metric {
            _ if subject.trials.is_empty() => "completed no trial",
            Metric::Recovery if fault_set(subject, self.phase).is_empty() => "no fault hit it",
            Metric::Recovery if subject.figure(self.phase, Metric::Unavailable).is_none() => {
                "its recovery could not be measured"
            }
            Metric::Recovery => "had not recovered when the phase ended",
            Metric::DrainTime => "did not catch up",
            Metric::EndToEndP95 => "no deliveries",
            _ => "no responses",
        }
    }

    /// Lists every subject's figure, group by group.
    fn all_figures(&self, groups: &[Group<'_>], unranked: &[String]) -> String {
        let mut parts = Vec::new();
        for (index, (conditions, group)) in groups.iter().enumerate() {
            let figures: Vec<String> = group.iter().map(|entry| self.named(entry)).collect();
            let apart = if index == 0 {
                String::new()
            } else {
                format!("ranked apart, {}: ", conditions.qualifier(&groups[0].0))
            };
            parts.push(apart + &figures.join(", "));
        }
        if !unranked.is_empty() {
            parts.push(format!("not ranked: {}", unranked.join(", ")));
        }
        format!(
            "{} {}: {}.",
            capitalized(phrases::noun(self.metric)),
            load_of(self.run, self.phase),
            parts.join("; ")
        )
    }

    fn beats(&self, a: &Entry<'_>, b: &Entry<'_>) -> bool {
        let is_better = |it: &Comparison| {
            it.verdict == if it.a == a.name() { ComparisonVerdict::Better } else { ComparisonVerdict::Worse }
        };
        a.unsent.is_none() && !b.is_limited && self.comparison(a.name(), b.name()).is_some_and(is_better)
    }

    fn comparison(&self, a: &str, b: &str) -> Option<&'r Comparison> {
        self.run.comparisons.iter().find(|c| {
            let is_pair = (c.a == a && c.b == b) || (c.a == b && c.b == a);
            is_pair && c.metric == self.metric.key() && c.phase == self.phase
        })
    }
}
