//! Decides the leader's actions from the applied state and the Raft membership.
//!
//! The member list in the state is authoritative, and the Raft membership follows it. A new leader therefore finds and
//! finishes what its predecessor left incomplete: a voter that is not a member, a member that is not a voter, or a
//! leave without its rebalance. Each of the leader's duties has at most one action due. None depends on another, so one
//! that is slow or fails need not delay the rest.
//!
//! There is one exception. A member that failed its health checks leaves the list and loses its partitions, but keeps
//! its vote where fewer than [`FEWEST_VOTERS`] would remain.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;

use super::{
    command::{LeaveReason, Operation, RemoveNode, SetPartitions},
    name::NodeId,
    state::State,
};

/// A rebalance is postponed for at most this many rebalance delays.
pub const MOST_DELAYS: u32 = 8;

/// Automatic removal leaves at least this many voters. Two would need each other, even when the third is back.
pub const FEWEST_VOTERS: usize = 3;

/// The inputs to the leader's decision.
#[derive(Clone, Debug)]
pub struct LeaderView<'a> {
    /// The leader.
    pub me: &'a NodeId,
    /// Its Raft id.
    pub raft_id: u64,
    /// Its term.
    pub term: u64,
    /// Its applied state.
    pub state: &'a State,
    /// Raft ids of the voters.
    pub voters: &'a BTreeSet<u64>,
    /// Raft ids of the learners.
    pub learners: &'a BTreeSet<u64>,
    /// Raft ids of the nodes that responded to this leader recently, including itself.
    pub answering: &'a BTreeSet<u64>,
    /// Raft ids of nodes whose join is in progress. They may be voters before they are members.
    pub joining: &'a BTreeSet<u64>,
    /// Another machine has taken the leader's node id, so the leader must remove itself as a voter too.
    pub replaced: bool,
    /// The member that failure detection has decided to remove.
    pub verdict: Option<&'a NodeId>,
    /// Now, by the leader's clock.
    pub now: Timestamp,
    /// How long the leader waits after the last join or leave, so that one rebalance covers them all. After
    /// [`MOST_DELAYS`] such delays it rebalances regardless.
    pub rebalance_delay: Duration,
}

/// An action for the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Propose this operation.
    Propose(Operation),
    /// Make a member a voter: add it as a learner, then promote it.
    AddVoter {
        /// The member.
        node: NodeId,
        /// Its Raft id.
        raft_id: u64,
        /// Where Raft reaches it.
        raft_addr: String,
    },
    /// Remove a voter or learner that is not a member.
    RemoveVoter(u64),
}

/// Returns the next action of each duty, the most urgent first. They may run at the same time. A leader that has not
/// announced itself does nothing else.
#[must_use]
pub fn due_actions(view: &LeaderView<'_>) -> Vec<Action> {
    let announced =
        view.state.leader().is_some_and(|leader| leader.term == view.term && leader.leader == *view.me);
    if !announced {
        let (leader, term) = (view.me.clone(), view.term);
        return vec![Action::Propose(Operation::LeaderStarted { leader, term })];
    }
    let listed = listed_by_raft_id(view.state);
    let votes = [remove_voter(view, &listed), add_voter(view, &listed)];
    let operations = [remove_failed(view), assign_partitions(view), expire_leases(view)];
    votes.into_iter().flatten().chain(operations.into_iter().flatten().map(Action::Propose)).collect()
}

fn remove_failed(view: &LeaderView<'_>) -> Option<Operation> {
    let known = view.state.members().get(view.verdict?)?;
    let remove = RemoveNode::new(known.member.node.id.clone(), LeaveReason::HealthCheckFailure);
    Some(Operation::RemoveNode(RemoveNode { incarnation: known.incarnation, ..remove }))
}

fn assign_partitions(view: &LeaderView<'_>) -> Option<Operation> {
    let state = view.state;
    let factor = state.cluster()?.replication_factor;
    if state.assignment().is_none() && state.members().len() >= factor {
        return Some(Operation::CreatePartitions(SetPartitions::default()));
    }
    let waited = |since| Duration::try_from(view.now.duration_since(since)).unwrap_or_default();
    let delay = view.rebalance_delay;
    let due = state
        .rebalance_due()
        .is_some_and(|due| waited(due.latest) >= delay || waited(due.since) >= delay * MOST_DELAYS);
    (due && !state.members().is_empty()).then(|| Operation::RebalancePartitions(SetPartitions::default()))
}

fn expire_leases(view: &LeaderView<'_>) -> Option<Operation> {
    let is_due = view.state.leases().earliest_expiry().is_some_and(|earliest| earliest <= view.now);
    is_due.then_some(Operation::ExpireLeases {})
}

/// Whether a majority of the remaining voters would be responsive after removing `vote`. Otherwise every removal is
/// refused: the cluster would lose its quorum, and could not even undo the removal.
#[must_use]
pub fn can_spare(vote: u64, voters: &BTreeSet<u64>, answering: &BTreeSet<u64>) -> bool {
    let left = voters.iter().filter(|voter| **voter != vote);
    let answer = left.clone().filter(|voter| answering.contains(voter)).count();
    answer > left.count() / 2
}

fn listed_by_raft_id(state: &State) -> BTreeMap<u64, &NodeId> {
    let members = state.members().iter().map(|(id, record)| (record.member.raft_id, id));
    members.filter(|(raft_id, _)| *raft_id != 0).collect()
}

/// The votes of members that failed their health checks, if the cluster cannot do without them.
fn kept_votes(view: &LeaderView<'_>, listed: &BTreeMap<u64, &NodeId>) -> BTreeSet<u64> {
    let failed: BTreeSet<u64> = view.state.departed().values().filter_map(|gone| gone.raft_id).collect();
    let staying = view.voters.iter().filter(|vote| listed.contains_key(vote) || failed.contains(vote));
    if staying.count() > FEWEST_VOTERS { BTreeSet::new() } else { failed }
}

/// Removes a node from Raft that is not a member. Voters go first, because each counts against the quorum. A change
/// starts only if its new quorum is responsive; otherwise it would hang and block all other changes.
fn remove_voter(view: &LeaderView<'_>, listed: &BTreeMap<u64, &NodeId>) -> Option<Action> {
    if view.state.members().is_empty() {
        return None;
    }
    // A leader that is not a member yet is about to add itself. Other nodes may have joined faster.
    let about_to_join =
        |vote: u64| vote == view.raft_id && !view.replaced && !view.state.departed().contains_key(view.me);
    let gone =
        |vote: &&u64| !listed.contains_key(vote) && !view.joining.contains(vote) && !about_to_join(**vote);
    // A leader that was removed while leading removes itself last.
    let order = |vote: &&u64| (**vote == view.raft_id, **vote);
    let spare = |vote: &&u64| can_spare(**vote, view.voters, view.answering);
    let kept = kept_votes(view, listed);
    if let Some(vote) = view.voters.difference(&kept).filter(gone).filter(spare).min_by_key(order) {
        return Some(Action::RemoveVoter(*vote));
    }
    // A failed join leaves a learner behind.
    let answering = view.voters.intersection(view.answering).count();
    let learner = view.learners.iter().find(gone).filter(|_| answering > view.voters.len() / 2)?;
    Some(Action::RemoveVoter(*learner))
}

/// Gives a member its vote. An unresponsive voter would only count against the quorum.
fn add_voter(view: &LeaderView<'_>, listed: &BTreeMap<u64, &NodeId>) -> Option<Action> {
    let (&raft_id, &node) = listed.iter().find(|(raft_id, _)| {
        !view.voters.contains(raft_id) && view.answering.contains(raft_id) && !view.joining.contains(raft_id)
    })?;
    let raft_addr = view.state.members().get(node)?.member.raft_addr.clone();
    Some(Action::AddVoter { node: node.clone(), raft_id, raft_addr })
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, time::Duration};

    use jiff::Timestamp;

    use super::{Action, LeaderView, can_spare, due_actions};
    use crate::{
        command::{Command, LeaveReason, Operation, RemoveNode},
        fixtures::{add, create, id, init, rebalance},
        name::NodeId,
        state::State,
    };

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_700_000_000 + seconds).unwrap()
    }

    #[derive(Default)]
    struct Leader {
        raft_id: u64,
        state: State,
        voters: BTreeSet<u64>,
        learners: BTreeSet<u64>,
        answering: BTreeSet<u64>,
        joining: BTreeSet<u64>,
        replaced: bool,
        verdict: Option<NodeId>,
        second: i64,
    }

    impl Leader {
        fn with_members(members: u64) -> Self {
            let (voters, answering) = ((1..=members).collect(), (1..=20).collect());
            let mut leader = Self { raft_id: 1, voters, answering, ..Self::default() };
            leader.apply(init(16, 3));
            leader.apply(Operation::LeaderStarted { leader: id(1), term: 1 });
            (1..=members).for_each(|number| leader.apply(add(number)));
            leader
        }

        fn apply(&mut self, operation: Operation) {
            self.second += 1;
            let index = u64::try_from(self.second).unwrap();
            self.state.apply(index, &Command::new(at(self.second), operation)).outcome.unwrap();
        }

        fn next(&self, term: u64, seconds_later: i64) -> Option<Action> {
            self.due(term, seconds_later).into_iter().next()
        }

        fn due(&self, term: u64, seconds_later: i64) -> Vec<Action> {
            due_actions(&LeaderView {
                me: &id(1),
                raft_id: self.raft_id,
                term,
                state: &self.state,
                voters: &self.voters,
                learners: &self.learners,
                answering: &self.answering,
                joining: &self.joining,
                replaced: self.replaced,
                verdict: self.verdict.as_ref(),
                now: at(self.second + seconds_later),
                rebalance_delay: Duration::from_secs(1),
            })
        }
    }

    #[test]
    fn a_new_leader_announces_itself_first() {
        let announce = Operation::LeaderStarted { leader: id(1), term: 2 };
        assert_eq!(Leader::with_members(3).next(2, 0), Some(Action::Propose(announce)));
    }

    #[test]
    fn partitions_are_created_as_soon_as_there_are_enough() {
        assert_eq!(Leader::with_members(2).next(1, 0), None);
        let mut leader = Leader::with_members(3);
        assert_eq!(leader.next(1, 0), Some(Action::Propose(create())));
        leader.apply(create());
        assert_eq!(leader.next(1, 999), None);
    }

    #[test]
    fn voters_and_members_are_reconciled() {
        let mut leader = Leader::with_members(3);
        leader.voters.insert(9);
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(9)));
        leader.joining.insert(9);
        assert_eq!(leader.next(1, 0), Some(Action::Propose(create())), "its join is being carried out");
        leader.voters.remove(&2);
        leader.answering.remove(&2);
        assert_eq!(
            leader.next(1, 0),
            Some(Action::Propose(create())),
            "a member that does not answer gets no vote"
        );
        leader.answering.insert(2);
        let mended = Action::AddVoter { node: id(2), raft_id: 2, raft_addr: ":2".to_owned() };
        assert_eq!(leader.next(1, 0), Some(mended));
    }

    #[test]
    fn a_failed_join_is_cleaned_up() {
        let mut leader = Leader::with_members(3);
        leader.learners.insert(9);
        leader.joining.insert(9);
        assert_eq!(leader.next(1, 0), Some(Action::Propose(create())), "its join is being carried out");
        leader.joining.clear();
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(9)));
    }

    #[test]
    fn a_replaced_leader_removes_itself_as_a_voter() {
        let mut leader = Leader::with_members(3);
        // Node 1 is another machine now, with a vote of its own.
        leader.voters.insert(99);
        leader.raft_id = 99;
        assert_eq!(leader.next(1, 0), Some(Action::Propose(create())), "it may be about to list itself");
        leader.replaced = true;
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(99)));
    }

    #[test]
    fn a_leader_stays_a_voter_until_it_is_removed_as_a_member() {
        let mut leader = Leader::with_members(0);
        leader.voters = [1, 2, 3].into();
        leader.apply(add(2));
        leader.apply(add(3));
        assert_eq!(leader.next(1, 0), None, "it has not listed itself yet");
        leader.apply(add(1));
        leader.apply(Operation::RemoveNode(RemoveNode::new(id(1), LeaveReason::GracefulShutdown)));
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(1)));
    }

    #[test]
    fn a_change_that_would_lose_the_quorum_is_not_started() {
        let mut leader = Leader::with_members(3);
        leader.voters.insert(9);
        leader.answering = [1, 9].into();
        assert_eq!(leader.next(1, 0), Some(Action::Propose(create())), "one of three would be left");
        assert!(!can_spare(9, &leader.voters, &leader.answering));
        assert!(can_spare(2, &[1, 2, 3].into(), &[1, 3].into()));
        assert!(!can_spare(2, &[1, 2, 3].into(), &[1, 2].into()));
        assert!(!can_spare(1, &[1].into(), &[1].into()), "the last vote");
    }

    #[test]
    fn the_next_leader_finishes_a_removal() {
        let mut leader = Leader::with_members(4);
        leader.apply(create());
        leader.verdict = Some(id(4));
        let remove =
            RemoveNode { incarnation: Some(1), ..RemoveNode::new(id(4), LeaveReason::HealthCheckFailure) };
        assert_eq!(leader.next(1, 0), Some(Action::Propose(Operation::RemoveNode(remove.clone()))));
        leader.apply(Operation::RemoveNode(remove));
        leader.apply(Operation::LeaderStarted { leader: id(1), term: 2 });
        assert_eq!(leader.next(2, 0), Some(Action::RemoveVoter(4)));
        leader.voters.remove(&4);
        assert_eq!(leader.next(2, 0), Some(Action::Propose(rebalance())));
        leader.apply(rebalance());
        assert_eq!(leader.next(2, 999), None);
    }

    #[test]
    fn a_failed_member_of_three_loses_its_partitions_and_keeps_its_vote_until_another_joins() {
        let mut leader = Leader::with_members(3);
        leader.apply(create());
        leader.apply(Operation::RemoveNode(RemoveNode::new(id(3), LeaveReason::HealthCheckFailure)));
        assert_eq!(leader.due(1, 9), [Action::Propose(rebalance())]);
        leader.apply(rebalance());
        leader.voters.insert(4);
        leader.joining.insert(4);
        assert_eq!(leader.next(1, 0), None, "the join may still fail");
        leader.apply(add(4));
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(3)));
    }

    #[test]
    fn of_two_failed_members_of_four_one_keeps_its_vote() {
        let mut leader = Leader::with_members(4);
        for number in [3, 4] {
            leader.apply(Operation::RemoveNode(RemoveNode::new(id(number), LeaveReason::HealthCheckFailure)));
        }
        assert_eq!(leader.next(1, 0), Some(Action::RemoveVoter(3)));
        leader.voters.remove(&3);
        assert_eq!(leader.next(1, 0), None);
    }

    #[test]
    fn joins_are_batched_into_one_rebalance() {
        let mut leader = Leader::with_members(3);
        leader.apply(create());
        leader.voters.insert(4);
        leader.apply(add(4));
        assert_eq!(leader.next(1, 0), None);
        assert_eq!(leader.next(1, 1), Some(Action::Propose(rebalance())));
        // Each command takes a second here, which equals the delay. The eighth join hits the limit on postponing.
        for number in 5..=12 {
            assert_eq!(leader.next(1, 0), None);
            leader.voters.insert(number);
            leader.apply(add(number));
        }
        assert_eq!(leader.next(1, 0), Some(Action::Propose(rebalance())));
    }

    #[test]
    fn no_duty_waits_for_another() {
        let mut leader = Leader::with_members(6);
        leader.apply(create());
        leader.apply(Operation::GrantLease { lease: "l".to_owned(), owner: "o".to_owned(), ttl_ms: 5_000 });
        leader.apply(Operation::RemoveNode(RemoveNode::new(id(6), LeaveReason::RemovedByAdmin)));
        leader.voters.remove(&5);
        leader.verdict = Some(id(4));
        let failed =
            RemoveNode { incarnation: Some(1), ..RemoveNode::new(id(4), LeaveReason::HealthCheckFailure) };
        let all = [
            Action::RemoveVoter(6),
            Action::AddVoter { node: id(5), raft_id: 5, raft_addr: ":2".to_owned() },
            Action::Propose(Operation::RemoveNode(failed)),
            Action::Propose(rebalance()),
            Action::Propose(Operation::ExpireLeases {}),
        ];
        assert_eq!(leader.due(1, 9), all);
        assert_eq!(leader.due(2, 9).len(), 1, "all wait for a new leader's announcement");
    }

    #[test]
    fn expired_leases_are_ended() {
        let mut leader = Leader::with_members(2);
        let (lease, owner) = ("l".to_owned(), "o".to_owned());
        leader.apply(Operation::GrantLease { lease, owner, ttl_ms: 2_000 });
        assert_eq!(leader.next(1, 1), None);
        assert_eq!(leader.next(1, 2), Some(Action::Propose(Operation::ExpireLeases {})));
    }
}
