//! The difference between two assignments, as data moves and as a rebalance plan.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::Serialize;

use super::{
    command::Partition,
    event::{ChangeReason, Event, PartitionChange},
    name::{NodeId, PartitionId},
    placement::{Assignment, Placement},
    state::MemberRecord,
};

/// One move of a partition's data: its target and its sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) partition: PartitionId,
    pub(super) to: NodeId,
    pub(super) from: Vec<NodeId>,
    pub(super) already_holder: bool,
    pub(super) old_primary: NodeId,
    pub(super) new_primary: NodeId,
}

/// The moves from one assignment to another. A partition that is in only one of them has no moves.
///
/// `lost` holds members that have lost their data. They are targets, like new members, and never sources.
pub(super) fn moves(before: &Assignment, after: &Assignment, lost: &BTreeSet<NodeId>) -> Vec<Move> {
    let pairs = before.iter().zip(after.iter());
    pairs.flat_map(|((id, before), (_, after))| moves_of(id, before, after, lost)).collect()
}

fn moves_of(
    partition: PartitionId,
    before: &Placement,
    after: &Placement,
    lost: &BTreeSet<NodeId>,
) -> Vec<Move> {
    let holds = |node: &NodeId| before.contains(node) && !lost.contains(node);
    let primary_changed = before.primary() != after.primary() || lost.contains(after.primary());
    let was_replica = |node: &NodeId| before.replicas().contains(node) && !lost.contains(node);
    let new_primary = primary_changed.then_some(after.primary());
    let new_replicas = after.replicas().iter().filter(|node| !was_replica(node));
    let to_move = |to: &NodeId| {
        let source = |node: &&NodeId| {
            *node != to && holds(node) && (*node == before.primary() || *node != after.primary())
        };
        Move {
            partition,
            to: to.clone(),
            from: before.nodes().iter().filter(source).cloned().collect(),
            already_holder: holds(to),
            old_primary: before.primary().clone(),
            new_primary: after.primary().clone(),
        }
    };
    new_primary.into_iter().chain(new_replicas).map(to_move).collect()
}

/// Turns moves into events with the members' details. Drops sources that are not members.
pub(super) fn to_events(
    moves: Vec<Move>,
    members: &BTreeMap<NodeId, MemberRecord>,
    reason: ChangeReason,
    timestamp: Timestamp,
) -> Vec<Event> {
    let node = |id: &NodeId| members.get(id).map(|record| record.member.node.clone());
    let to_event = |step: Move| {
        Some(PartitionChange {
            partition: step.partition,
            copy_from: step.from.iter().filter_map(node).collect(),
            copy_to: node(&step.to)?,
            already_holder: step.already_holder,
            reason,
            old_primary: step.old_primary,
            new_primary: step.new_primary,
            timestamp,
        })
    };
    moves.into_iter().filter_map(to_event).map(Box::new).map(Event::PartitionChange).collect()
}

/// A preview of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RebalancePlan {
    /// The topology version that the plan is based on. A rebalance with an outdated version is refused.
    pub topology_version: u64,
    /// How many partitions there are.
    pub partitions: usize,
    /// The partitions that change.
    pub changes: Vec<PlannedChange>,
    /// How many copies of a partition have to be made.
    pub copies: usize,
}

/// One partition that a rebalance would change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PlannedChange {
    /// The current placement.
    pub before: Partition,
    /// The placement after the rebalance.
    pub after: Partition,
    /// The nodes that would have to copy the partition.
    pub copy_to: Vec<NodeId>,
}

impl RebalancePlan {
    /// The plan that leads from one assignment to another.
    pub(super) fn new(
        topology_version: u64,
        before: &Assignment,
        after: &Assignment,
        lost: &BTreeSet<NodeId>,
    ) -> Self {
        let change = |((id, before), (_, after)): ((PartitionId, &Placement), (PartitionId, &Placement))| {
            let moves = moves_of(id, before, after, lost).into_iter();
            let copy_to: Vec<_> = moves.filter(|step| !step.already_holder).map(|step| step.to).collect();
            let changed = before != after || !copy_to.is_empty();
            changed.then(|| PlannedChange {
                before: Partition::from_placement(id, before),
                after: Partition::from_placement(id, after),
                copy_to,
            })
        };
        let changes: Vec<_> = before.iter().zip(after.iter()).filter_map(change).collect();
        let copies = changes.iter().map(|change| change.copy_to.len()).sum();
        Self { topology_version, partitions: after.len(), changes, copies }
    }

    /// The nodes that hold a changed partition, before or after.
    #[must_use]
    pub fn nodes_affected(&self) -> Vec<NodeId> {
        let nodes = self.changes.iter().flat_map(|change| change.before.nodes().chain(change.after.nodes()));
        nodes.collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::moves;
    use crate::{
        name::NodeId,
        placement::{Assignment, Placement},
    };

    fn ids(text: &str) -> Vec<NodeId> {
        text.split(' ').filter(|id| !id.is_empty()).map(|id| id.parse().unwrap()).collect()
    }

    fn one(text: &str) -> Assignment {
        Assignment::from_placements(vec![Placement::new(ids(text)).unwrap()]).unwrap()
    }

    /// (target, sources, already a holder) of each move.
    fn orders(before: &str, after: &str, lost: &str) -> Vec<(String, String, bool)> {
        let lost: BTreeSet<_> = ids(lost).into_iter().collect();
        let text = |from: &[NodeId]| from.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" ");
        let moves = moves(&one(before), &one(after), &lost).into_iter();
        moves.map(|step| (step.to.to_string(), text(&step.from), step.already_holder)).collect()
    }

    fn order(to: &str, from: &str, already: bool) -> (String, String, bool) {
        (to.to_owned(), from.to_owned(), already)
    }

    #[test]
    fn an_unchanged_assignment_moves_nothing() {
        assert_eq!(orders("a b c", "a b c", ""), []);
        assert_eq!(orders("a b c", "a c b", ""), [], "only the order of replicas changed");
    }

    #[test]
    fn a_new_primary_copies_from_all_previous_holders() {
        assert_eq!(
            orders("a b c", "d a b", ""),
            [order("d", "a b c", false), order("a", "b c", true)],
            "the demoted primary gets an event too, but already has the data"
        );
    }

    #[test]
    fn a_promoted_replica_has_the_data_and_is_not_a_source() {
        assert_eq!(orders("a b c", "b c d", ""), [order("b", "a c", true), order("d", "a c", false)]);
    }

    #[test]
    fn a_node_that_lost_its_data_is_a_target_and_no_source() {
        assert_eq!(orders("a b c", "a b c", "b"), [order("b", "a c", false)]);
        assert_eq!(orders("a b c", "a b c", "a"), [order("a", "b c", false)]);
        assert_eq!(orders("a b c", "d a b", "c"), [order("d", "a b", false), order("a", "b", true)]);
    }
}
