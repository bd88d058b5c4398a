//! Initializes a new cluster, once all its founders are present.
//!
//! A member whose disk was replaced by an empty one looks like a new founder. If a majority of such members could
//! initialize a cluster, they would diverge from the data that the others still have. So every founder waits until all
//! founders have answered and none has a cluster: an absent one may hold the data.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use openraft::errors::{InitializeError, RaftError};
use tokio_util::task::AbortOnDropHandle;

use super::{Node, StartError};
use crate::{
    identity::founder_id,
    machine::Machine,
    types::{NodeId, Peer},
};

const PERIOD: Duration = Duration::from_millis(100);

impl<M: Machine> Node<M> {
    /// Founds the cluster with the others, in the background, unless this node already belongs to it.
    pub(super) async fn found(self: &Arc<Self>, url: &str, urls: &[String]) -> Result<(), StartError> {
        if self.raft.is_initialized().await.map_err(|error| StartError::Raft(error.to_string()))? {
            return self.check_founders(url, urls).await;
        }
        let members: BTreeMap<_, _> =
            urls.iter().map(|url| (founder_id(url), Peer { url: url.clone() })).collect();
        if !members.contains_key(&self.identity.node()) {
            tracing::warn!(
                "this node was first started to join a cluster; it waits to be added and does not bootstrap one"
            );
            return Ok(());
        }
        self.identity.found(urls)?;
        if members.len() == 1 {
            return begin(self, members).await.map_err(StartError::Raft);
        }
        let founding = tokio::spawn(run(Arc::downgrade(self), members));
        self.tasks.lock().push(AbortOnDropHandle::new(founding));
        Ok(())
    }

    /// Refuses to start with other peers than the cluster was founded with. After a membership change the check is
    /// skipped, because only the cluster knows its members.
    async fn check_founders(&self, url: &str, founders: &[String]) -> Result<(), StartError> {
        let node = self.identity.node();
        let known = self.raft.with_raft_state(move |state| {
            let known = state.membership_state.effective();
            let founded = known.log_id().as_ref().is_none_or(|id| id.index == 0);
            let urls = known.membership().nodes().map(|(member, peer)| (*member, peer.url.clone()));
            (founded, urls.collect::<BTreeMap<_, _>>())
        });
        let (founded, mut known) = known.await.map_err(|error| StartError::Raft(error.to_string()))?;
        if let Some(known) = known.remove(&node).filter(|known| known != url) {
            tracing::warn!(
                url,
                known,
                "this node's URL has changed; peers use the old one until the node is added again"
            );
        }
        let known: BTreeSet<_> = known.into_values().collect();
        let wanted: BTreeSet<_> = founders.iter().filter(|founder| *founder != url).cloned().collect();
        if founded && known != wanted {
            return Err(self.identity.mismatch(&known, &wanted).into());
        }
        Ok(())
    }
}

/// Polls the other founders until this node belongs to a cluster.
async fn run<M: Machine>(node: Weak<Node<M>>, members: BTreeMap<NodeId, Peer>) {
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
