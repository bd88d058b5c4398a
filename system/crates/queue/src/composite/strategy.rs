//! Combines the outcomes of several children into one. Pure functions, without a clock or a lock.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Durability, Outcome, RejectReason, UnknownReason};

/// The most children; each is a bit of a [`ChildSet`].
pub const MAX_CHILDREN: usize = 16;

/// How many children must have a message for it to count as acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Strategy {
    /// All. The first failure decides: rejected if no child can have the message, else unknown (partial).
    #[default]
    FailFast,
    /// At least one, but the outcome waits for all children that are up. Rejected only if no child has the message.
    BestEffort,
    /// More than half. The outcome does not wait for the rest.
    Quorum,
}

impl Strategy {
    /// How many of `children` must acknowledge.
    pub fn needed(self, children: usize) -> usize {
        match self {
            Self::FailFast => children,
            Self::BestEffort => 1,
            Self::Quorum => children / 2 + 1,
        }
    }

    /// The strongest class that one of the children has, whichever of them acknowledge.
    pub(super) fn durability(self, children: &[Durability]) -> Durability {
        use Durability::{NodeLoss, PowerLoss, ProcessCrash, Volatile};
        let is_certain = |class: &Durability| {
            // Replicas need not flush.
            let lacks = |child: &&Durability| *child < class || (**child, *class) == (NodeLoss, PowerLoss);
            children.iter().filter(lacks).count() < self.needed(children.len())
        };
        [NodeLoss, PowerLoss, ProcessCrash].into_iter().find(is_certain).unwrap_or(Volatile)
    }
}

impl FromStr for Strategy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "fail-fast" => Ok(Self::FailFast),
            "best-effort" => Ok(Self::BestEffort),
            "quorum" => Ok(Self::Quorum),
            other => Err(format!("`{other}` is not a strategy: fail-fast, best-effort or quorum")),
        }
    }
}

/// A set of a composite's children, by index.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ChildSet(u16);

impl ChildSet {
    pub(super) fn all(count: usize) -> Self {
        (0..count).fold(Self::default(), Self::with)
    }

    #[must_use]
    pub(super) fn with(self, child: usize) -> Self {
        Self(self.0 | 1 << child)
    }

    #[must_use]
    pub(super) fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    #[must_use]
    pub(super) fn union(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// Whether `child` is in the set.
    pub fn contains(self, child: usize) -> bool {
        child < MAX_CHILDREN && self.0 & (1 << child) != 0
    }

    /// The number of children in the set.
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The indices, ascending.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..MAX_CHILDREN).filter(move |child| self.contains(*child))
    }
}

impl fmt::Debug for ChildSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// The children's outcomes for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ChildOutcomes {
    /// The children that have the message.
    pub(super) acknowledged: ChildSet,
    /// The children that certainly do not have it, including those skipped as down.
    pub(super) rejected: ChildSet,
    /// The children that may have it.
    pub(super) unknown: ChildSet,
    /// The children that have not answered yet.
    pub(super) pending: ChildSet,
    /// The children that are marked down and get this message as a probe. The outcome does not wait for them once
    /// enough others have acknowledged.
    pub(super) probes: ChildSet,
    reject_reason: Option<RejectReason>,
    unknown_reason: Option<UnknownReason>,
}

impl ChildOutcomes {
    /// The state before the first response. `tried` are pending, and `probes` are those among them that are down.
    pub(super) fn new(children: usize, tried: ChildSet, probes: ChildSet) -> Self {
        let skipped = ChildSet::all(children).without(tried);
        Self {
            acknowledged: ChildSet::default(),
            rejected: skipped,
            unknown: ChildSet::default(),
            pending: tried,
            probes,
            reject_reason: (!skipped.is_empty()).then_some(RejectReason::NotSent),
            unknown_reason: None,
        }
    }

    /// Records one child's outcome. False: the child is not pending.
    pub(super) fn take(&mut self, child: usize, outcome: Outcome) -> bool {
        if !self.pending.contains(child) {
            return false;
        }
        self.pending = self.pending.without(ChildSet::default().with(child));
        match outcome {
            Outcome::Acknowledged => self.acknowledged = self.acknowledged.with(child),
            Outcome::Rejected(reason) => {
                self.rejected = self.rejected.with(child);
                // A child's own reason is more useful than the `NotSent` of a skipped child.
                if matches!(self.reject_reason, None | Some(RejectReason::NotSent)) {
                    self.reject_reason = Some(reason);
                }
            }
            Outcome::Unknown(reason) => {
                self.unknown = self.unknown.with(child);
                self.unknown_reason.get_or_insert(reason);
            }
        }
        true
    }

    fn children(&self) -> usize {
        self.acknowledged.union(self.rejected).union(self.unknown).union(self.pending).len()
    }

    /// Whether some children have the message and others do not, or may not.
    pub(super) fn is_partial(&self) -> bool {
        !self.acknowledged.is_empty() && self.acknowledged.len() < self.children()
    }

    /// Whether a child refused the message as too large, and none has left it unanswered.
    pub(super) fn is_too_large_for_some(&self) -> bool {
        self.reject_reason == Some(RejectReason::TooLarge) && self.unknown.is_empty()
    }

    /// The outcome, once these answers decide it. Always decides when nothing is pending.
    pub(super) fn decide(&self, strategy: Strategy) -> Option<Outcome> {
        let children = self.children();
        let needed = strategy.needed(children);
        if self.acknowledged.len() >= needed {
            let awaited = self.pending.without(self.probes);
            let complete = strategy != Strategy::BestEffort || awaited.is_empty();
            return complete.then_some(Outcome::Acknowledged);
        }
        // Pending probes count here, since they may still acknowledge.
        if self.acknowledged.len() + self.pending.len() >= needed {
            return None;
        }
        // Too few children are left to acknowledge. It may still be open whether all reject the message.
        if self.acknowledged.is_empty() && self.unknown.is_empty() {
            return match (self.pending.is_empty(), strategy) {
                (true, _) => Some(Outcome::Rejected(self.reject_reason.unwrap_or(RejectReason::Refused))),
                (false, Strategy::FailFast) => Some(Outcome::Unknown(UnknownReason::Partial)),
                (false, Strategy::BestEffort | Strategy::Quorum) => None,
            };
        }
        if self.acknowledged.is_empty() && self.pending.is_empty() && self.rejected.is_empty() {
            return self.unknown_reason.map(Outcome::Unknown);
        }
        Some(Outcome::Unknown(UnknownReason::Partial))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACK: Outcome = Outcome::Acknowledged;
    const FULL: Outcome = Outcome::Rejected(RejectReason::Full);
    const LATE: Outcome = Outcome::Unknown(UnknownReason::TimedOut);
    const PARTIAL: Outcome = Outcome::Unknown(UnknownReason::Partial);

    /// The decision after each of `answers`, which are in the children's order.
    fn decisions(strategy: Strategy, children: usize, answers: &[Outcome]) -> Vec<Option<Outcome>> {
        let mut state = ChildOutcomes::new(children, ChildSet::all(children), ChildSet::default());
        let step = |(child, outcome): (usize, &Outcome)| {
            assert!(state.take(child, *outcome));
            state.decide(strategy)
        };
        answers.iter().enumerate().map(step).collect()
    }

    #[test]
    fn the_class_is_one_that_any_acknowledging_children_have() {
        use Durability::{NodeLoss, PowerLoss, ProcessCrash, Volatile};
        assert_eq!(Strategy::FailFast.durability(&[Volatile, PowerLoss]), PowerLoss);
        assert_eq!(Strategy::BestEffort.durability(&[Volatile, PowerLoss]), Volatile);
        assert_eq!(Strategy::Quorum.durability(&[Volatile, PowerLoss, PowerLoss]), PowerLoss);
        assert_eq!(Strategy::FailFast.durability(&[NodeLoss, PowerLoss]), NodeLoss);
        assert_eq!(Strategy::BestEffort.durability(&[NodeLoss, PowerLoss]), ProcessCrash);
        assert_eq!(Strategy::Quorum.durability(&[Volatile, PowerLoss, NodeLoss]), ProcessCrash);
    }

    #[test]
    fn fail_fast_needs_all_and_decides_at_the_first_failure() {
        let decide = |answers: &[Outcome]| decisions(Strategy::FailFast, 2, answers);
        assert_eq!(decide(&[ACK, ACK]), [None, Some(ACK)]);
        assert_eq!(decide(&[ACK, FULL]), [None, Some(PARTIAL)]);
        assert_eq!(decide(&[FULL]), [Some(PARTIAL)]);
        assert_eq!(decide(&[FULL, FULL])[1], Some(FULL));
        assert_eq!(decide(&[LATE, LATE])[1], Some(LATE));
    }

    #[test]
    fn best_effort_waits_for_all_and_needs_one() {
        let decide = |answers: &[Outcome]| decisions(Strategy::BestEffort, 2, answers);
        assert_eq!(decide(&[ACK, FULL]), [None, Some(ACK)]);
        assert_eq!(decide(&[FULL, ACK]), [None, Some(ACK)]);
        assert_eq!(decide(&[FULL, FULL]), [None, Some(FULL)]);
        assert_eq!(decide(&[FULL, LATE]), [None, Some(PARTIAL)]);
        assert_eq!(decide(&[LATE, LATE]), [None, Some(LATE)]);
    }

    #[test]
    fn quorum_decides_with_the_majority() {
        let decide = |answers: &[Outcome]| decisions(Strategy::Quorum, 3, answers);
        assert_eq!(decide(&[ACK, ACK]), [None, Some(ACK)]);
        assert_eq!(decide(&[FULL, ACK, ACK]), [None, None, Some(ACK)]);
        assert_eq!(decide(&[FULL, FULL, ACK]), [None, None, Some(PARTIAL)]);
        assert_eq!(decide(&[FULL, FULL, FULL]), [None, None, Some(FULL)]);
        assert_eq!(decide(&[ACK, FULL, FULL]), [None, None, Some(PARTIAL)]);
    }

    #[test]
    fn a_probe_is_not_waited_for_once_enough_others_have_the_message() {
        let one = ChildSet::default().with(1);
        let mut answers = ChildOutcomes::new(2, ChildSet::all(2), one);
        assert!(answers.take(0, ACK));
        assert_eq!(answers.decide(Strategy::BestEffort), Some(ACK));
        assert_eq!(answers.decide(Strategy::FailFast), None);
        assert!(answers.take(1, FULL) && !answers.take(1, ACK));
    }

    #[test]
    fn a_probe_is_waited_for_while_it_may_be_the_one_that_has_the_message() {
        for (strategy, first) in [(Strategy::BestEffort, FULL), (Strategy::Quorum, ACK)] {
            let probes = ChildSet::default().with(1).with(2);
            let mut answers = ChildOutcomes::new(3, ChildSet::all(3), probes);
            assert!(answers.take(0, first));
            assert_eq!(answers.decide(strategy), None, "{strategy:?}");
            assert!(answers.take(1, ACK));
            assert_eq!(answers.decide(strategy), Some(ACK), "{strategy:?}");
        }
    }

    /// Any complete set of answers gives an outcome, and the outcome never claims more than the answers show.
    #[test]
    fn every_complete_set_of_outcomes_decides_without_overclaiming() {
        for strategy in [Strategy::FailFast, Strategy::BestEffort, Strategy::Quorum] {
            for children in 2..=4 {
                for code in 0..81 {
                    let answers: Vec<_> = [1, 3, 9, 27][..children]
                        .iter()
                        .map(|digit| [ACK, FULL, LATE][code / digit % 3])
                        .collect();
                    let acks = answers.iter().filter(|answer| **answer == ACK).count();
                    let decided = decisions(strategy, children, &answers);
                    let outcome = decided.last().copied().flatten().expect("nothing is pending");
                    match outcome {
                        ACK => assert!(acks >= strategy.needed(children), "{strategy:?} {answers:?}"),
                        Outcome::Rejected(_) => assert!(answers.iter().all(|answer| *answer == FULL)),
                        Outcome::Unknown(_) => assert!(acks < strategy.needed(children)),
                    }
                }
            }
        }
    }
}
