//! Assigning the partitions to the members.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{MemberRecord, State};
use crate::{
    changes::{RebalancePlan, moves, to_events},
    command::{ClusterConfig, CommandOutput, Partition, Refusal, SetPartitions, UpdatePartition},
    event::{ChangeReason, Event, Rebalance, RebalanceComplete, Trigger},
    name::{NodeId, PartitionId},
    placement::{Assignment, Placement},
};

impl State {
    /// What a rebalance would do now.
    ///
    /// # Errors
    ///
    /// When no partitions have been created, or there is no member.
    pub fn plan_rebalance(&self) -> Result<RebalancePlan, Refusal> {
        self.plan_for(&self.member_ids())
    }

    /// What a rebalance would do if these were the members.
    ///
    /// # Errors
    ///
    /// As [`State::plan_rebalance`].
    pub fn plan_for(&self, members: &[NodeId]) -> Result<RebalancePlan, Refusal> {
        let before = self.assignment.as_ref().ok_or(Refusal::NoPartitions)?;
        let after = self.compute(members)?;
        Ok(RebalancePlan::new(self.topology_version, before, &after, &self.lost))
    }

    pub(super) fn create_partitions(&mut self, set: &SetPartitions) -> Result<CommandOutput, Refusal> {
        let config = self.config()?;
        let (nodes, replication_factor) = (self.members.len(), config.replication_factor);
        if self.assignment.is_some() {
            return Err(Refusal::PartitionsExist);
        }
        if nodes < replication_factor {
            return Err(Refusal::NotEnoughNodes { nodes, replication_factor });
        }
        self.check_plan(set)?;
        let mut assignment = self.compute(&self.member_ids())?;
        for (id, given) in set.partitions.iter().flatten() {
            // An unknown primary leaves the computed placement; unknown replicas are dropped.
            if self.members.contains_key(&given.primary_node) {
                let known = given.nodes().filter(|node| self.members.contains_key(node));
                put(&mut assignment, *id, known.cloned().collect())?;
            }
        }
        let changed = assignment.len();
        self.assignment = Some(Arc::new(assignment));
        self.lost.clear();
        self.touch_topology();
        Ok(CommandOutput::Assigned { changed })
    }

    pub(super) fn rebalance_partitions(
        &mut self,
        set: &SetPartitions,
        events: &mut Vec<Event>,
    ) -> Result<CommandOutput, Refusal> {
        self.config()?;
        let before = self.assignment.clone().ok_or(Refusal::NoPartitions)?;
        self.check_plan(set)?;
        let after = match &set.partitions {
            None => self.compute(&self.member_ids())?,
            Some(given) => self.overlay(&before, given)?,
        };
        // An explicit assignment leaves the pending rebalance of a join or leave in place.
        let due = if set.partitions.is_none() { self.rebalance_due.take() } else { None };
        let (trigger, reason) = match &due {
            None => (Trigger::Manual, ChangeReason::Manual),
            Some(due) if due.several => (due.trigger, ChangeReason::Rebalance),
            Some(due) if due.trigger == Trigger::NodeJoin => (due.trigger, ChangeReason::NodeJoin),
            Some(due) => (due.trigger, ChangeReason::NodeLeave),
        };
        let duration = due.as_ref().map(|due| self.clock.duration_since(due.since));
        let trigger_node = due.map(|due| due.node);
        Ok(self.reassign(&before, after, (trigger, reason), trigger_node, duration, events))
    }

    pub(super) fn update_partition(
        &mut self,
        patch: &UpdatePartition,
        events: &mut Vec<Event>,
    ) -> Result<CommandOutput, Refusal> {
        let before = self.assignment.clone().ok_or(Refusal::NoPartitions)?;
        let old = before.get(patch.id).ok_or(Refusal::UnknownPartition(patch.id))?;
        let primary_node = patch.primary_node.clone().unwrap_or_else(|| old.primary().clone());
        let replica_nodes = patch.replica_nodes.clone().unwrap_or_else(|| old.replicas().to_vec());
        let given = Partition { id: patch.id, primary_node, replica_nodes };
        if let Some(unknown) = given.nodes().find(|node| !self.members.contains_key(node)) {
            return Err(Refusal::UnknownNode(unknown.clone()));
        }
        let after = self.overlay(&before, &[(patch.id, given)].into())?;
        Ok(self.reassign(&before, after, (Trigger::Manual, ChangeReason::Manual), None, None, events))
    }

    fn reassign(
        &mut self,
        before: &Assignment,
        after: Assignment,
        (trigger, reason): (Trigger, ChangeReason),
        trigger_node: Option<NodeId>,
        since_trigger: Option<jiff::SignedDuration>,
        events: &mut Vec<Event>,
    ) -> CommandOutput {
        let plan = RebalancePlan::new(self.topology_version, before, &after, &self.lost);
        let rebalance = Rebalance {
            trigger,
            trigger_node,
            partitions_to_move: plan.changes.len(),
            nodes_affected: plan.nodes_affected(),
            timestamp: self.clock,
        };
        events.push(Event::RebalanceStart(rebalance.clone()));
        events.extend(to_events(moves(before, &after, &self.lost), &self.members, reason, self.clock));
        let duration = since_trigger.and_then(|since| Duration::try_from(since).ok()).unwrap_or_default();
        events.push(Event::RebalanceComplete(RebalanceComplete { rebalance, duration }));
        self.lost.clear();
        if *before != after {
            self.assignment = Some(Arc::new(after));
            self.touch_topology();
        }
        CommandOutput::Assigned { changed: plan.changes.len() }
    }

    /// The partition changes needed when this state replaces `older`, even if other nodes have already received them.
    /// `new_member` names a node that starts from this state, and so has none of its partitions' data.
    pub(crate) fn moved_since(&self, older: &Self, new_member: Option<&NodeId>) -> Vec<Event> {
        let Some(after) = &self.assignment else { return Vec::new() };
        let before = if new_member.is_some() { Some(after) } else { older.assignment.as_ref() };
        let Some(before) = before else { return Vec::new() };
        // A member has lost its data if it has a new disk, or was removed and returned. If that happened since the last
        // rebalance, the next rebalance emits the events instead.
        let lost_its_data = |(id, now): &(&NodeId, &MemberRecord)| {
            let same_start =
                |known: &MemberRecord| now.incarnation.is_some() && known.incarnation == now.incarnation;
            !self.lost.contains(*id)
                && older.members.get(*id).is_some_and(|known| {
                    known.member.raft_id != now.member.raft_id
                        || (same_start(known) && known.since != now.since)
                })
        };
        let lost: BTreeSet<_> = match new_member {
            Some(id) => (!self.lost.contains(id)).then(|| id.clone()).into_iter().collect(),
            None => self.members.iter().filter(lost_its_data).map(|(id, _)| id.clone()).collect(),
        };
        to_events(moves(before, after, &lost), &self.members, ChangeReason::Rebalance, self.clock)
    }

    /// The assignment with some partitions replaced; entries that name an unknown node are skipped whole.
    fn overlay(
        &self,
        before: &Assignment,
        given: &BTreeMap<PartitionId, Partition>,
    ) -> Result<Assignment, Refusal> {
        let mut after = before.clone();
        for (id, partition) in given {
            let known = partition.nodes().all(|node| self.members.contains_key(node));
            if known && before.get(*id).is_some() {
                put(&mut after, *id, partition.nodes().cloned().collect())?;
            }
        }
        Ok(after)
    }

    fn member_ids(&self) -> Vec<NodeId> {
        self.members.keys().cloned().collect()
    }

    fn compute(&self, members: &[NodeId]) -> Result<Assignment, Refusal> {
        let config = self.config()?;
        let replication_factor = config.replication_factor;
        Assignment::compute(config.partition_count, replication_factor, members)
            .ok_or(Refusal::NotEnoughNodes { nodes: 0, replication_factor })
    }

    fn check_plan(&self, set: &SetPartitions) -> Result<(), Refusal> {
        let now = self.topology_version;
        match set.if_topology_version {
            Some(planned) if planned != now => Err(Refusal::PlanOvertaken { planned, now }),
            _ => Ok(()),
        }
    }

    fn config(&self) -> Result<&ClusterConfig, Refusal> {
        self.cluster.as_ref().ok_or(Refusal::NotInitialized)
    }
}

fn put(assignment: &mut Assignment, id: PartitionId, nodes: Vec<NodeId>) -> Result<(), Refusal> {
    let placement = Placement::new(nodes)
        .ok_or_else(|| Refusal::Invalid(format!("{id} names a node twice, or no node at all")))?;
    *assignment.get_mut(id).ok_or(Refusal::UnknownPartition(id))? = placement;
    Ok(())
}
