//! Learns the names of members that this node has never connected to, since followers do not talk to each other.

use std::{sync::Weak, time::Duration};

use super::Node;
use crate::{machine::Machine, network::Network};

const PERIOD: Duration = Duration::from_millis(250);

pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, network: Network) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let unnamed: Vec<_> = {
            let Some(node) = node.upgrade() else { return };
            let identity = node.identity();
            let members = node.members().into_iter();
            members.filter(|(member, _)| identity.name_of(*member).is_none()).collect()
        };
        for (member, url) in unnamed {
            // Only the handshake is needed. A peer that does not answer is retried at the next tick.
            let _ = network.link(member, &url).connect().await;
        }
    }
}
