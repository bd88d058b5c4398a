//! A leader that is about to stop gives its leadership away, so that the others need not wait for an election.

use std::time::Duration;

use openraft::rt::WatchReceiver as _;
use tokio::time::timeout;

use super::{Member, Node};
use crate::{
    machine::Machine,
    network::quorum_acks::{BootInstant, Since},
};

/// How long a hand-over may delay the stop. It takes three round trips.
const TIME_LIMIT: Duration = Duration::from_secs(1);

impl<M: Machine> Node<M> {
    /// Gives leadership to another voter, if this node leads. Returns once that voter leads, or after two election
    /// timeouts and at least a second. Call it while peers can still connect to this node.
    pub async fn hand_over(&self) {
        if self.stop.is_cancelled() || !self.leads() {
            return;
        }
        let hand_over = async {
            let Some(successor) = self.successor().await else { return };
            match self.transfer_to_voter(successor.node).await {
                Ok(()) => tracing::info!(to = successor.name, "handed over the leadership"),
                Err(error) => tracing::warn!(%error, to = successor.name, "cannot hand over the leadership"),
            }
        };
        let limit = self.network.timing().scaled(TIME_LIMIT);
        if timeout(limit, hand_over).await.is_err() {
            tracing::warn!("no other member took over the leadership within {limit:?}");
        }
    }

    /// The voter with most of the log, among those that answer now. In an idle cluster, a member that died a moment ago
    /// has as much of the log as any other.
    async fn successor(&self) -> Option<Member> {
        // A leader that has lost its majority has nobody to wait for.
        self.leader()?;
        let since = BootInstant::now();
        let term = self.status().term;
        let own = self.identity.node();
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let acks = self.network.quorum_acks();
        self.raft.trigger().heartbeat().await.ok()?;
        acks.by_majority(own, term, membership.membership(), Since::Then(since)).await;
        let voters = self.status().members.into_iter().filter(|member| member.voter && member.node != own);
        voters
            .filter(|member| acks.has_acknowledged(member.node, term, since))
            .max_by_key(|member| member.matched_index)
    }
}
