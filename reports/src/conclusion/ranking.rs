//! Ranks the subjects by one metric.
//!
//! Subjects are ranked together only under equal [`Conditions`]. One that promises more and is faster wins too.
//! If the harness limited a subject, the subject is at least as good as its figure, so it can win but cannot be beaten.

use std::cmp::Reverse;

use queuebench_model::{Direction, Interval, Metric, OwnWait, Subject};

use crate::{
    conclusion::{
        Conditions,
        own_choice::Stake,
        statistics::is_decided,
        table::{ClockDoubt, Omission, Proves, VerdictTable},
    },
    record::{Comparison, ComparisonVerdict},
    run::Run,
};

pub(crate) mod leaders;
pub(crate) mod standing;

/// A subject with its figure.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'r> {
    /// Index into the run's subjects.
    pub(super) index: usize,
    subject: &'r Subject,
    pub(crate) interval: Interval,
    proves: Proves,
    pub(crate) is_limited: bool,
    /// Where the true figure lies, if that is a wide range.
    pub(crate) range: Option<[f64; 2]>,
    clock_doubt: Option<ClockDoubt>,
    own_wait: Option<OwnWait>,
    /// The load ended first, so the true figure may be any amount higher.
    pub(crate) is_lower_bound: bool,
    /// The share of the messages that a latency leaves out, because they were never sent.
    pub(crate) unsent: Option<f64>,
}

impl<'r> Entry<'r> {
    pub(crate) fn name(&self) -> &'r str {
        &self.subject.name
    }

    pub(super) fn stake(&self) -> Stake<'r> {
        Stake {
            backend: &self.subject.backend,
            figure: self.interval.median,
            wait: self.own_wait,
            has_raised_limit: !self.subject.setup.raised_limits.is_empty(),
        }
    }

    /// Whether the error of the shards' clocks may be all that parts the two figures.
    fn is_within_clock_doubt_of(&self, other: &Self) -> bool {
        let [own, other] = [self, other]
            .map(|entry| entry.clock_doubt.map_or([entry.interval.median; 2], ClockDoubt::range));
        (own[0] < own[1] || other[0] < other[1]) && own[0] <= other[1] && other[0] <= own[1]
    }
}

/// Ranks a run's subjects by one metric in one phase.
pub(super) struct Ranker<'r> {
    pub(super) run: &'r Run,
    pub(super) table: &'r VerdictTable,
    pub(super) phase: &'r str,
    pub(super) metric: Metric,
}

/// Subjects that may be ranked against each other, the best first.
pub(super) type Group<'r> = (Conditions, Vec<Entry<'r>>);

impl<'r> Ranker<'r> {
    /// The largest first. A subject without a figure is in none, nor is one whose rejections may have improved it.
    pub(super) fn groups(&self) -> Vec<Group<'r>> {
        let Self { run, table, phase, metric } = *self;
        let mut groups: Vec<Group<'r>> = Vec::new();
        for (index, subject) in run.subjects.iter().enumerate() {
            let Some(interval) = subject.figure(phase, metric).filter(|_| !self.refuses(subject)) else {
                continue;
            };
            let row = table.row(subject, phase);
            let entry = Entry {
                index,
                subject,
                interval,
                unsent: row
                    .unsent_share
                    .filter(|_| matches!(metric, Metric::EndToEndP95 | Metric::ResponseP95)),
                proves: row.proves(metric),
                is_limited: row.doubt.is_limited,
                range: row.range(metric),
                clock_doubt: row.clock_doubt(metric),
                own_wait: row.own_wait(metric),
                is_lower_bound: row.omission(metric) == Some(Omission::AfterLoad),
            };
            match groups.iter_mut().find(|(known, _)| known.ranks_with(&row.conditions)) {
                Some((_, group)) => group.push(entry),
                None => groups.push((row.conditions.clone(), vec![entry])),
            }
        }
        for (_, group) in &mut groups {
            self.sort_best_first(group);
        }
        let priority = |(conditions, group): &Group<'_>| {
            (Reverse(group.len()), conditions.is_embedded, Reverse(conditions.promise))
        };
        groups.sort_by_key(priority);
        groups
    }

    fn sort_best_first(&self, entries: &mut [Entry<'_>]) {
        entries.sort_by(|a, b| match self.metric.better() {
            Direction::Lower => a.interval.median.total_cmp(&b.interval.median),
            Direction::Higher => b.interval.median.total_cmp(&a.interval.median),
        });
    }

    /// Whether two subjects differ for certain, or are so close that the difference does not matter.
    pub(super) fn is_decided(&self, best: &Entry<'_>, other: &Entry<'_>) -> bool {
        if best.is_limited && other.is_limited || best.stake().owes_lead_to_us(&other.stake()) {
            // More trials would not help.
            return true;
        }
        let Some(comparison) = self.comparison(best.name(), other.name()) else { return true };
        is_decided(comparison.ci95, comparison.verdict)
    }

    fn refuses(&self, subject: &Subject) -> bool {
        self.table.row(subject, self.phase).gains_by_failures(self.metric)
    }

    /// The stored verdict of an earlier release may claim more than its figures prove.
    fn beats(&self, a: &Entry<'_>, b: &Entry<'_>) -> bool {
        let better = ComparisonVerdict::Better;
        let is_better = |stored: &Comparison| {
            stored.verdict == if stored.a == a.name() { better } else { ComparisonVerdict::Worse }
        };
        a.proves.against(b.proves, better) == better
            && !a.is_within_clock_doubt_of(b)
            && !a.stake().owes_lead_to_us(&b.stake())
            && self.comparison(a.name(), b.name()).is_some_and(is_better)
    }

    pub(super) fn comparison(&self, a: &str, b: &str) -> Option<&'r Comparison> {
        self.run.comparisons.iter().find(|c| {
            let is_pair = (c.a == a && c.b == b) || (c.a == b && c.b == a);
            is_pair && c.metric == self.metric.key() && c.phase == self.phase
        })
    }
}
