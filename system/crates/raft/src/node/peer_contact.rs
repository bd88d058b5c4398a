//! Connects followers to each other, although they have nothing to say until their leader fails.
//!
//! A member learns the name of another from the handshake. Voters also keep their links open. A new connection takes three
//! round trips, which would delay both the election and the winner's first entry.

use std::{sync::Weak, time::Duration};

use openraft::rt::WatchReceiver as _;

use super::Node;
use crate::{machine::Machine, network::Network};

const PERIOD: Duration = Duration::from_millis(250);

pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, network: Network) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(node) = node.upgrade() else { return };
        let own = node.identity.node();
        let config = node.raft.metrics().borrow_watched().membership_config.clone();
        let votes = |member| config.voter_ids().any(|voter| voter == member);
        let is_following_voter = votes(own) && !node.leads();
        for (member, peer) in config.nodes().filter(|(member, _)| **member != own) {
            if is_following_voter && votes(*member) {
                let links = network.links(*member, &peer.url);
                links.control.begin_to_open();
                links.data.begin_to_open();
            } else if node.identity.name_of(*member).is_none() {
                network.link(*member, &peer.url).begin_to_open();
            }
        }
    }
}
