//! Decides who may be ranked against whom. The answer, the tables and the charts all follow it.

use std::{cmp::Reverse, collections::BTreeMap};

use queuebench_model as model;
use queuebench_model::Direction;

use crate::{
    conclusion::{
        Concluded, Subject,
        statistics::{FaultSet, fault_set},
    },
    record::{Comparison, ComparisonVerdict},
    run::AckPromise,
};

/// What a subject promised and went through in a phase.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Conditions {
    /// An embedded queue uses no network, so it is never comparable with a server.
    pub(crate) is_embedded: bool,
    pub(crate) promise: AckPromise,
    pub(super) faults: FaultSet,
    /// Whether the subject is ranked against nobody.
    pub(super) is_excluded: bool,
}

impl Conditions {
    pub(crate) fn in_phase(subject: &model::Subject, phase: &str) -> Self {
        Self {
            is_embedded: subject.is_embedded(),
            promise: AckPromise::from_subject(subject),
            faults: fault_set(subject, phase),
            is_excluded: subject.broke_promise() || subject.not_verified().is_some(),
        }
    }

    pub(crate) fn had_fault(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Whether a better figure is a win: both went through the same, and this one promises no less.
    pub(super) fn may_beat(&self, other: &Self) -> bool {
        !self.is_excluded
            && !other.is_excluded
            && self.is_embedded == other.is_embedded
            && self.faults == other.faults
            && self.promise.covers(other.promise)
    }

    /// Whether either may beat the other.
    pub(super) fn ranks_with(&self, other: &Self) -> bool {
        self.may_beat(other) && other.may_beat(self)
    }

    /// False for a subject that broke its promise, is not verified, or did worse in its hold.
    pub(crate) fn is_ranked(&self) -> bool {
        !self.is_excluded
    }

    /// What sets these conditions apart among `all`, like ` with flushing`.
    pub(crate) fn among(&self, all: &[&Self]) -> String {
        let mut words = String::new();
        if all.iter().any(|other| other.promise != self.promise) {
            words = format!(" {}", self.promise.qualifier());
        }
        if all.iter().any(|other| other.promise == self.promise && other.faults != self.faults) {
            words += if self.faults.is_empty() { " without a fault" } else { " under a fault" };
        }
        words
    }
}

/// Whether the verdict of a comparison of `a` with `b` is one between equals, or a win of the one that promises more.
pub(crate) fn is_fair(comparison: &Comparison, a: &Subject, b: &Subject) -> bool {
    let [first, second] = [a, b].map(|subject| &subject.row(&comparison.phase).conditions);
    match comparison.verdict {
        ComparisonVerdict::Better => first.may_beat(second),
        ComparisonVerdict::Worse => second.may_beat(first),
        _ => first.ranks_with(second),
    }
}

fn class_label(is_embedded: bool, promise: AckPromise) -> String {
    if is_embedded { "in process".to_owned() } else { promise.label() }
}

/// Subjects of one promise, as tables and charts list them.
pub(crate) struct Group<'r> {
    /// A few words, like `flushed` or `in process`.
    pub(crate) label: String,
    /// The best in the leading metric first.
    pub(crate) subjects: Vec<&'r Subject>,
}

/// Every subject in its group: servers first, and of those the strongest promise.
pub(super) fn groups(run: &Concluded) -> Vec<Group<'_>> {
    let mut subjects: Vec<_> = run.subjects.iter().collect();
    // After a capacity search each subject was measured at its own rate.
    if run.capacity.is_none()
        && let Some((metric, phase)) = run.table.leading.ranked().next()
    {
        let sign = if metric.better() == Direction::Lower { 1.0 } else { -1.0 };
        let key =
            |subject: &Subject| subject.median(phase, *metric).map_or(f64::INFINITY, |median| sign * median);
        subjects.sort_by(|a, b| key(a).total_cmp(&key(b)));
    }
    let mut groups = BTreeMap::new();
    for subject in subjects {
        let (is_embedded, promise) = (subject.is_embedded(), subject.promise);
        let label = class_label(is_embedded, promise);
        let group =
            groups.entry((is_embedded, Reverse(promise))).or_insert(Group { label, subjects: Vec::new() });
        group.subjects.push(subject);
    }
    groups.into_values().collect()
}
