//! A member that has lost what it once acknowledged takes no part: it neither votes nor serves, and says why.
//!
//! Peers tell it when they greet one another. A node that starts asks all members before it votes. What it is told holds
//! for good, unless it follows a leader: then a majority has gone on with it, clients rely on that, and the peer that
//! remembers something else is the odd one. See decision 46.

use std::{
    sync::{Weak, atomic::Ordering},
    time::Instant,
};

use futures_util::future::join_all;

use super::Node;
use crate::{identity::Place, machine::Machine, types::NodeId};

/// What a peer says that this node has lost.
#[derive(Debug, Clone)]
pub(crate) struct Loss {
    pub(crate) judge: NodeId,
    pub(crate) reason: String,
    pub(crate) told: Instant,
}

/// Has this node take part, once all members were asked whether it lost something. A member that does not answer is not waited
/// for.
pub(super) async fn introduce<M: Machine>(node: Weak<Node<M>>) {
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
        node.identity.introduced.store(true, Ordering::Release);
        node.take_part();
    }
}

impl<M: Machine> Node<M> {
    /// Prepares what peers are told of this node, before any can greet it.
    pub(super) async fn prepare_greeting(&self, began_at: u64) {
        let founded = !self.known_members().await.is_empty();
        *self.identity.place.lock() = Place { founded, began_at: Some(began_at) };
        let (metrics, members) = (self.raft.metrics(), self.raft.metrics());
        let has_members = move || {
            openraft::rt::WatchReceiver::borrow_watched(&members).membership_config.nodes().next().is_some()
        };
        let acknowledged = move |peer| {
            let metrics = openraft::rt::WatchReceiver::borrow_watched(&metrics);
            metrics.replication.as_ref()?.get(&peer)?.as_ref().map(|last| last.index)
        };
        self.identity.know_acknowledged(acknowledged, has_members);
    }

    /// Lets this node vote, lead and serve, unless it has lost something.
    fn take_part(&self) {
        if self.identity.may_vote().is_ok() {
            self.raft.runtime_config().elect(true);
            self.barred.store(false, Ordering::Release);
        }
    }

    /// Whether this node must answer nobody; [`Node::refusal`] says why.
    pub fn is_barred(&self) -> bool {
        self.barred.load(Ordering::Acquire)
    }

    /// Decides on what peers say that this node has lost.
    pub(super) fn judge_losses(&self) {
        let led = self.leader().is_some();
        let loss = self.identity.loss.lock().clone();
        let decided = match loss {
            Some(loss) if led => {
                tracing::warn!(loss.reason, "a peer refuses this node, which follows a leader all the same");
                self.identity.standing.overrule(loss.judge)
            }
            Some(loss) if loss.told.elapsed() > self.election_timeout * 4 => {
                tracing::error!(loss.reason, "this node takes no part any more");
                self.identity.standing.exclude(&loss.reason)
            }
            loss => {
                let is_clear = loss.is_none() && self.identity.is_introduced() && self.refusal().is_none();
                return self.barred.store(!is_clear, Ordering::Release);
            }
        };
        match decided {
            Ok(()) => {
                *self.identity.loss.lock() = None;
                self.take_part();
            }
            // It holds as long as this process runs.
            Err(error) => {
                tracing::error!(%error, "what was decided about this node could not be written down")
            }
        }
    }
}
