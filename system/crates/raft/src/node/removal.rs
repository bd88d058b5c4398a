//! Finds out whether this node was removed from its cluster.
//!
//! The leader sends a removed node nothing more, so that node's log may still list it. A node without a leader therefore
//! asks the other members. The newest list of members decides.

use std::{sync::Weak, time::Duration};

use futures_util::future::join_all;
use openraft::rt::WatchReceiver as _;

use super::{Core, Node};
use crate::{machine::Machine, network::wire::Listing, types::NodeId};

/// What this node's log says about `member`. `None` while it has no list of members.
pub(crate) fn listing(raft: &Core, member: NodeId) -> Option<Listing> {
    let metrics = raft.metrics();
    let members = &metrics.borrow_watched().membership_config;
    let index = members.log_id().as_ref()?.index;
    Some(Listing { index, is_member: members.membership().get_node(&member).is_some() })
}

pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, election_timeout: Duration) {
    let mut was_removed = false;
    loop {
        tokio::time::sleep(election_timeout * 2).await;
        let Some(strong) = node.upgrade() else { return };
        if !strong.is_unled() {
            was_removed = false;
            continue;
        }
        let own = strong.identity.node();
        let others = strong.members().into_iter().filter(|(member, _)| *member != own);
        let links: Vec<_> = others.map(|(member, url)| strong.network.link(member, &url)).collect();
        drop(strong);
        let connections = join_all(links.iter().map(|link| link.connect())).await;
        let listings = connections.iter().flatten().filter_map(|connection| connection.terms.listing);

        let Some(node) = node.upgrade() else { return };
        if let Some(newest) = listings.max_by_key(|listing| listing.index) {
            *node.listing_at_peers.lock() = Some(newest);
        }
        let is_removed = node.is_removed();
        if is_removed && !was_removed {
            tracing::warn!("this node was removed from the cluster");
        }
        was_removed = is_removed;
    }
}

impl<M: Machine> Node<M> {
    /// Whether this node hears from no leader, and is none. It is so before the node gives its leader up.
    fn is_unled(&self) -> bool {
        if self.leads() {
            return self.is_cut_off();
        }
        self.liveness.silence().is_none_or(|silence| silence > self.election_timeout)
    }

    /// Whether this node hears from no leader, and the newest list of members that it knows of lacks it. A node that is
    /// joining hears from its leader while it reads older lists.
    pub fn is_removed(&self) -> bool {
        let listings = [listing(&self.raft, self.identity.node()), *self.listing_at_peers.lock()];
        let newest = listings.into_iter().flatten().max_by_key(|listing| listing.index);
        self.is_unled() && newest.is_some_and(|listing| !listing.is_member)
    }
}
