//! What an application must know of the leader to follow a write that takes long.

use openraft::{RaftMetrics, ServerState, rt::WatchReceiver as _};

use super::Node;
use crate::{
    machine::Machine,
    types::{NodeId, Types},
};

impl<M: Machine> Node<M> {
    /// The leader, if this node has heard from it within an election timeout. A leader must have heard from a majority.
    pub fn responsive_leader(&self) -> Option<NodeId> {
        let leader = self.raft.metrics().borrow_watched().current_leader;
        leader.filter(|_| !self.is_cut_off_for(self.election_timeout + self.network.round_trip()))
    }

    /// Returns once this leader has applied the entries of all earlier terms, or does not lead. The caller must limit
    /// that wait.
    pub async fn earlier_terms_applied(&self) {
        let is_behind = |metrics: &RaftMetrics<Types>| {
            let own = Some(*metrics.vote.leader_id());
            metrics.state == ServerState::Leader && metrics.last_applied.map(|id| id.leader_id) != own
        };
        let mut metrics = self.raft.metrics();
        while is_behind(&metrics.borrow_watched()) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}
