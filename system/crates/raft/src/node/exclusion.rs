//! Excludes a member that has lost data it once acknowledged: it neither votes nor serves, and reports why.
//!
//! Peers report the loss in the handshake, and a starting node contacts all members before it votes. A report excludes
//! the node permanently, unless the node follows a leader. In that case a majority has continued with it and clients
//! rely on that, so the reporting peer is overruled. See decision 46.

use std::sync::{Weak, atomic::Ordering};

use futures_util::future::join_all;
use openraft::rt::WatchReceiver as _;
use tokio::time::Instant;

use super::Node;
use crate::{identity::NodePosition, machine::Machine, types::NodeId};

/// A peer's report that this node has lost data.
#[derive(Debug, Clone)]
pub(crate) struct DataLossReport {
    pub(crate) reporter: NodeId,
    pub(crate) reason: String,
    pub(crate) reported_at: Instant,
}

/// Asks all members whether this node has lost data, then lets it take part. Skips members that do not answer.
pub(super) async fn check_with_peers<M: Machine>(node: Weak<Node<M>>) {
    let members: Vec<_> = match node.upgrade() {
        Some(node) => {
            let own = node.identity.node();
            node.known_members().await.into_iter().filter(|(member, _)| *member != own).collect()
        }
        None => return,
    };
    let greeted = members.iter().map(async |(member, url)| {
        let network = node.upgrade().map(|node| node.network.clone());
        if let Some(network) = network {
            let _ = network.link(*member, url).connect().await;
        }
    });
    join_all(greeted).await;
    if let Some(node) = node.upgrade() {
        node.identity.checked_with_peers.store(true, Ordering::Release);
        node.start_participating();
    }
}

impl<M: Machine> Node<M> {
    /// Prepares this node's handshake data, before any peer can connect.
    pub(super) async fn prepare_greeting(&self, began_at: u64) {
        let founded = !self.known_members().await.is_empty();
        *self.identity.position.lock() = NodePosition { founded, began_at: Some(began_at) };
        let (metrics, members) = (self.raft.metrics(), self.raft.metrics());
        let has_members = move || members.borrow_watched().membership_config.nodes().next().is_some();
        let acknowledged = move |peer| {
            let metrics = metrics.borrow_watched();
            metrics.replication.as_ref()?.get(&peer)?.as_ref().map(|last| last.index)
        };
        self.identity.set_callbacks(acknowledged, has_members);
    }

    /// Lets this node vote, lead and serve, unless it has lost data.
    fn start_participating(&self) {
        if self.identity.may_vote().is_ok() {
            self.allow_candidacy(true);
            self.refuses_clients.store(false, Ordering::Release);
        }
    }

    /// Whether this node must refuse clients; [`Node::refusal`] says why.
    pub fn refuses_clients(&self) -> bool {
        self.refuses_clients.load(Ordering::Acquire)
    }

    /// Acts on a peer's report of data loss: overrules the peer, or excludes this node.
    pub(super) fn handle_loss_report(&self) {
        let led = self.leader().is_some();
        let loss = self.identity.loss.lock().clone();
        let decided = match loss {
            Some(loss) if led => {
                tracing::warn!(
                    loss.reason,
                    "a peer refuses this node; the node continues because it follows a leader"
                );
                self.identity.participation.overrule(loss.reporter)
            }
            Some(loss) if loss.reported_at.elapsed() > self.election_timeout * 4 => {
                tracing::error!(loss.reason, "this node is excluded from the cluster");
                self.identity.participation.exclude(&loss.reason)
            }
            loss => {
                let is_clear =
                    loss.is_none() && self.identity.is_checked_with_peers() && self.refusal().is_none();
                return self.refuses_clients.store(!is_clear, Ordering::Release);
            }
        };
        match decided {
            Ok(()) => {
                *self.identity.loss.lock() = None;
                self.start_participating();
            }
            // The report stays in force for as long as this process runs.
            Err(error) => {
                tracing::error!(%error, "cannot persist the decision on this node's exclusion")
            }
        }
    }
}
