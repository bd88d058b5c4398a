//! Says in the leader's log why a member lags, and when it has caught up.

use std::{collections::BTreeMap, sync::Weak, time::Duration};

use super::{Node, Role};
use crate::{machine::Machine, network::quorum_acks::BootInstant, types::NodeId};

/// A member lags if it lacks an entry for so many election timeouts.
const LAG_TIMEOUTS: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Silent,
    Slow,
    Stuck,
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Self::Silent => "a member lags because it does not answer",
            Self::Slow => "a member lags because its link or its disk is slow; it is still receiving",
            Self::Stuck => "a member lags: it answers heartbeats, but reports no progress with its entries",
        }
    }
}

/// What the leader saw of a member at its last look.
pub(super) struct Look {
    at: BootInstant,
    last_log_index: Option<u64>,
    delivered_bytes: u64,
    pub(super) cause: Option<Cause>,
}

pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, election_timeout: Duration) {
    let mut looks = BTreeMap::new();
    loop {
        tokio::time::sleep(election_timeout * LAG_TIMEOUTS).await;
        let Some(node) = node.upgrade() else { return };
        looks = look(&node, &looks);
    }
}

/// Logs each change since the looks `before`, and returns the new ones.
pub(super) fn look<M: Machine>(node: &Node<M>, before: &BTreeMap<NodeId, Look>) -> BTreeMap<NodeId, Look> {
    let mut looks = BTreeMap::new();
    let status = node.status();
    if status.role != Role::Leader {
        return looks;
    }
    for member in status.members.iter().filter(|member| member.node != status.node) {
        let delivered_bytes = node.network.delivered_bytes(member.node);
        let mut cause = None;
        if let Some(before) = before.get(&member.node) {
            let received = delivered_bytes - before.delivered_bytes;
            cause = if member.matched_index >= before.last_log_index {
                None
            } else if received > 0 {
                Some(Cause::Slow)
            } else if node.network.quorum_acks().has_acknowledged(member.node, status.term, before.at) {
                Some(Cause::Stuck)
            } else {
                Some(Cause::Silent)
            };
            match cause {
                _ if cause == before.cause => {}
                None => tracing::info!(member = member.name, "a member has caught up"),
                Some(cause) => tracing::warn!(
                    member = member.name,
                    entries_behind =
                        status.last_log_index.unwrap_or(0).saturating_sub(member.matched_index.unwrap_or(0)),
                    received_bytes = received,
                    within_ms = before.at.elapsed().as_millis(),
                    "{}",
                    cause.as_str()
                ),
            }
        }
        let last_log_index = status.last_log_index;
        looks.insert(member.node, Look { at: BootInstant::now(), last_log_index, delivered_bytes, cause });
    }
    looks
}
