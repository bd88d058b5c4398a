//! Pauses the heartbeats of a leader without a majority for as long as its slowest follower needs.
//!
//! A follower that still hears such a leader votes for no other. So openraft lets the leader pause and send in turns. It
//! takes the length from the leader's own election timeout, and a follower with a longer one would sit the pause out.

use std::time::Duration;

use openraft::{Instant as _, rt::WatchReceiver as _};
use tokio::time::Instant;

use super::{Node, config::PAUSE_TIMEOUTS};
use crate::machine::Machine;

#[derive(Debug, Default)]
pub(super) struct HeartbeatPause {
    leads_since: Option<Instant>,
}

impl HeartbeatPause {
    /// Begins or ends the pause, if it is time. Call it several times in each election timeout.
    pub(super) fn update<M: Machine>(&mut self, node: &Node<M>) {
        self.leads_since = node.leads().then(|| self.leads_since.unwrap_or_else(Instant::now));
        let is_paused = self.leads_since.is_some_and(|since| {
            let answered =
                node.raft.metrics().borrow_watched().last_quorum_acked.as_ref().map(|at| at.elapsed());
            let without_majority = answered.unwrap_or_else(|| since.elapsed());
            without_majority.checked_sub(node.election_timeout).is_some_and(|time| is_in_pause(node, time))
        });
        node.network.pause_heartbeats(is_paused);
    }
}

/// `time` counts from the start of the first pause.
fn is_in_pause<M: Machine>(node: &Node<M>, time: Duration) -> bool {
    let promises =
        node.members().into_iter().map(|(member, _)| node.network.quorum_acks().promise_of(member));
    // A member promises two thirds of its election timeout.
    let longest_timeout = promises.max().unwrap_or_default().saturating_mul(3) / 2;
    let pause = longest_timeout.saturating_mul(PAUSE_TIMEOUTS);
    longest_timeout > node.election_timeout && (time.as_nanos() / pause.as_nanos()).is_multiple_of(2)
}
