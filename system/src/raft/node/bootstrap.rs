//! Initializes a new cluster, once all its founders are present.
//!
//! A member whose disk was replaced by an empty one looks like a new founder. If a majority of such members could
//! initialize a cluster, they would diverge from the data that the others still have. So every founder waits until all
//! founders have answered and none has a cluster: an absent one may hold the data.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
    time::Duration,
};

use futures_util::future::join_all;
use openraft::errors::{InitializeError, RaftError};

use super::Node;
use crate::{
    machine::Machine,
    types::{NodeId, Peer},
};

const PERIOD: Duration = Duration::from_millis(100);

/// Polls the other founders until this node belongs to a cluster.
pub(super) async fn run<M: Machine>(node: Weak<Node<M>>, members: BTreeMap<NodeId, Peer>) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(node) = node.upgrade() else { return };
        if node.raft.is_initialized().await.unwrap_or(true) {
            *node.bootstrap_blocker.lock() = None;
            return;
        }
        let begun = match bootstrap_blocker(&node, &members).await {
            Some(bootstrap_blocker) => Err(bootstrap_blocker),
            None => begin(&node, members.clone()).await,
        };
        if let Err(reason) = begun {
            let mut known = node.bootstrap_blocker.lock();
            if known.as_ref() != Some(&reason) {
                tracing::info!(reason, "waiting to bootstrap the cluster");
                *known = Some(reason);
            }
        }
    }
}

/// Initializes Raft with the founders as members. All founders propose the same membership, so any may go first.
pub(super) async fn begin<M: Machine>(node: &Node<M>, members: BTreeMap<NodeId, Peer>) -> Result<(), String> {
    match node.raft.initialize(members).await {
        // A peer was faster: its first entries arrived meanwhile.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

/// Why the founders cannot initialize the cluster yet.
async fn bootstrap_blocker<M: Machine>(node: &Node<M>, members: &BTreeMap<NodeId, Peer>) -> Option<String> {
    let identity = &node.identity;
    let others = members.iter().filter(|(member, _)| **member != identity.node());
    let found =
        others.map(async |(member, peer)| (member, &peer.url, node.network.find(*member, &peer.url).await));
    let mut names = BTreeSet::from([identity.name()]);
    for (member, url, found) in join_all(found).await {
        if let Err(error) = found {
            return Some(format!("a new cluster begins when all its founders are there; {url}: {error}"));
        }
        if identity.position_of(*member).founded {
            return Some(format!("{url} has a cluster already; this node waits to hear from its leader"));
        }
        let name = identity.name_of(*member).unwrap_or_default();
        if !names.insert(name.clone()) {
            return Some(format!("two founders are called '{name}'; every member needs a name of its own"));
        }
    }
    None
}
