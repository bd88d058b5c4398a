//! What a node says about itself to a peer, and whether it accepts what the peer says.

use std::{collections::BTreeMap, io};

use super::{
    Identity, IdentityError, NodePosition,
    meta::{KnownPeer, Meta},
};
use crate::{
    network::wire::{Greeting, Hello, Terms, WireError},
    types::NodeId,
};

impl KnownPeer {
    /// Refuses the peer if its incarnation has changed or its directory was rolled back.
    fn refuse(&self, node: NodeId, incarnation: u64) -> Result<(), WireError> {
        let what = if self.incarnation != incarnation {
            "lost its data directory"
        } else if self.set_back {
            "came back with an older copy of its data directory"
        } else {
            return Ok(());
        };
        let name = &self.name;
        Err(WireError::Refused(format!(
            "node {node} ({name}) {what}; remove it, and let it join again with an empty directory"
        )))
    }
}

impl Identity {
    pub(crate) fn greet<T>(&self, who: T, terms: Terms) -> Greeting<T> {
        Greeting { who, starts: self.starts.clone(), place: self.current_position(), terms }
    }

    /// The position that a peer reported in its last handshake.
    pub(crate) fn position_of(&self, peer: NodeId) -> NodePosition {
        self.peer_positions.lock().get(&peer).copied().unwrap_or_default()
    }

    /// Queries Raft on every call: a cluster can acknowledge writes within milliseconds of its founding.
    fn current_position(&self) -> NodePosition {
        let founded = self.callbacks.0.get().is_some_and(|(_, has_members)| has_members());
        let mut position = self.position.lock();
        position.founded |= founded;
        *position
    }

    /// Whether this node's records show that a peer has lost data it once acknowledged.
    pub(crate) fn has_lost(&self, peer: &Hello) -> bool {
        let meta = self.meta.lock();
        let lost = |met: &KnownPeer| met.set_back || met.incarnation != peer.incarnation;
        self.position.lock().founded && meta.met.get(&peer.from).is_some_and(lost)
    }

    /// Peers whose last handshake ended in a refusal by either side, with the reason.
    pub(crate) fn refusals(&self) -> BTreeMap<NodeId, String> {
        self.refusals.lock().clone()
    }

    /// Records the result of a handshake. `refusal` is `None` once both sides have accepted.
    pub(crate) fn record_handshake(&self, peer: NodeId, refusal: Option<String>) {
        let mut refusals = self.refusals.lock();
        match refusal {
            Some(refusal) => _ = refusals.insert(peer, refusal),
            None => _ = refusals.remove(&peer),
        }
    }

    pub(crate) fn hello(&self, to: NodeId) -> Result<Hello, WireError> {
        let meta = self.meta.lock();
        if to == meta.node {
            return Err(WireError::Refused("a node does not talk to itself".into()));
        }
        let cluster =
            meta.cluster.ok_or_else(|| WireError::Refused("this node has no cluster yet".into()))?;
        Ok(Hello { cluster, from: meta.node, name: meta.name.clone(), incarnation: meta.incarnation, to })
    }

    /// Checks the handshake of a connecting peer. A joiner adopts the cluster id of the first such peer.
    pub(crate) fn accept(&self, greeting: &Greeting<Hello>) -> Result<(), IdentityError> {
        let hello = &greeting.who;
        {
            let mut meta = self.meta.lock();
            if hello.to != meta.node {
                return Err(IdentityError::Peer(format!("this is node {}, not {}", meta.node, hello.to)));
            }
            match meta.cluster {
                Some(cluster) if cluster != hello.cluster => {
                    let text = format!("this node belongs to cluster {cluster}, not to {}", hello.cluster);
                    return Err(IdentityError::Peer(text));
                }
                Some(_) => {}
                None => self.change(&mut meta, |meta| meta.cluster = Some(hello.cluster))?,
            }
        }
        let met = self.check_peer(greeting).map_err(|error| match error {
            WireError::Refused(reason) => reason,
            error => error.to_string(),
        });
        if let Err(refusal) = &met {
            self.record_handshake(hello.from, Some(refusal.clone()));
        }
        met.map_err(IdentityError::Peer)
    }

    /// Records a peer, or refuses it when it does not match the record under its id.
    pub(crate) fn check_peer(&self, greeting: &Greeting<Hello>) -> Result<(), WireError> {
        let Greeting { who, starts, place, .. } = greeting;
        // Read these first: a concurrent handshake with the peer may finish meanwhile, and the peer may then
        // acknowledge more.
        let acknowledged = self.callbacks.0.get().and_then(|(acknowledged, _)| acknowledged(who.from));
        let founded = self.current_position().founded;
        let mut meta = self.meta.lock();
        if !self.namesakes && who.name == meta.name {
            let reason = format!(
                "node {} is called '{}', too; give each member a name of its own",
                who.from, who.name
            );
            return Err(WireError::Refused(reason));
        }
        let start = starts.newest();
        // Before the cluster is initialized, a wiped directory has lost no data.
        let is_same = |met: &&KnownPeer| met.incarnation == who.incarnation || founded;
        let before = meta.met.get(&who.from).filter(is_same).cloned();
        let is_new = before.as_ref().is_some_and(|before| before.start != start);
        let mut met = match &before {
            Some(met) => {
                met.refuse(who.from, who.incarnation)?;
                met.clone()
            }
            None => {
                KnownPeer { incarnation: who.incarnation, name: who.name.clone(), start, set_back: false }
            }
        };
        // A stored record may name no start, which leaves nothing to compare with.
        met.set_back = met.start.is_some_and(|known| !starts.include(known));
        // Nothing was sent to the peer since it started, so its log must already hold all that it acknowledged.
        met.set_back |= is_new && place.began_at.zip(acknowledged).is_some_and(|(at, last)| at <= last);
        if !met.set_back {
            met.start = start;
        }
        if before.as_ref().is_none_or(|before| (before.start, before.set_back) != (met.start, met.set_back)) {
            let (from, met) = (who.from, met.clone());
            let meet = move |meta: &mut Meta| drop(meta.met.insert(from, met));
            self.change(&mut meta, meet).map_err(|error| WireError::Io(io::Error::other(error)))?;
        }
        self.peer_positions.lock().insert(who.from, *place);
        met.refuse(who.from, who.incarnation)
    }
}
