//! A running cluster member: log, state machine, peer connections and openraft.
//!
//! A [`Node`] is generic over the [`Machine`] it replicates and serves no clients by itself. Writes and reads in flight
//! are bounded, and every wait has a deadline. A write with an unknown outcome returns [`WriteError::Unknown`]; the
//! node never retries it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use openraft::{Instant as _, Raft, ServerState, rt::WatchReceiver};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, watch},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    identity::Identity,
    instruments::Instruments,
    log::LogHandle,
    machine::{AnyMachine, Machine, Replica},
    network::{
        Network,
        server::PeerServer,
        wire::{Connection, Listing},
    },
    snapshot::{Progress, SnapshotFile},
    space::Space,
    timing::Timing,
    types::{NodeId, Types},
};
use forward::Forwarded;
use leader_liveness::LeaderLiveness;
use reads::{ReadError, ReadIndexes};

mod address_changes;
mod bootstrap;
mod candidacy;
mod catch_up;
mod config;
mod disk_keeper;
pub(crate) mod exclusion;
mod force_new_cluster;
pub mod forward;
mod hand_over;
mod heartbeat_pause;
mod lag;
pub(crate) mod leader_liveness;
mod leadership;
mod membership;
mod peer_contact;
pub mod reads;
pub(crate) mod removal;
mod startup;
mod status;
mod term;
pub mod watchdog;
mod writes;

pub use crate::space::NoRoom;
pub use config::NodeConfig;
pub(crate) use force_new_cluster::alone;
pub use membership::MembershipError;
pub use reads::ReadPolicy;
pub use startup::StartError;
pub use status::{Member, Role, Status};
pub use writes::WriteError;

/// Writes in flight at one node; more are refused.
const WRITES_MAX: usize = 10_000;
/// Committed entries that may wait to be applied; beyond that writes are refused.
const BEHIND_MAX: u64 = 5000;

/// The leader that a client should retry at.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// Its node id.
    pub node: NodeId,
    /// Its public URL.
    pub url: String,
}

/// The same type for every machine. Its large futures are boxed in functions that are not generic, because the compiler
/// would otherwise build them again in each crate that awaits them.
pub(crate) type Core = Raft<Types, Replica<AnyMachine>>;

/// A running member.
pub struct Node<M: Machine> {
    raft: Core,
    machine: Arc<M>,
    identity: Arc<Identity>,
    reads: ReadIndexes,
    network: Network,
    /// When the leader was last heard, while another node leads.
    liveness: LeaderLiveness,
    peers: Arc<PeerServer>,
    log: parking_lot::Mutex<Option<LogHandle>>,
    applied: watch::Receiver<u64>,
    writes: Arc<Semaphore>,
    space: Arc<Space>,
    write_timeout: Duration,
    election_timeout: Duration,
    changing: Arc<tokio::sync::Mutex<()>>,
    /// The learners that catch up for a vote.
    promotions: parking_lot::Mutex<BTreeMap<NodeId, membership::Promotion>>,
    /// Whether more than [`BEHIND_MAX`] entries wait to be applied.
    behind: AtomicBool,
    instruments: Arc<Instruments>,
    /// Why this founder cannot initialize the cluster yet.
    bootstrap_blocker: parking_lot::Mutex<Option<String>>,
    refuses_clients: AtomicBool,
    /// What the other members last said about this node's membership.
    listing_at_peers: parking_lot::Mutex<Option<Listing>>,
    /// Whether this node may call an election.
    may_stand: AtomicBool,
    stop: CancellationToken,
    fatal: watch::Receiver<Option<String>>,
    tasks: parking_lot::Mutex<Vec<AbortOnDropHandle<()>>>,
}

impl<M: Machine> std::fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl<M: Machine> Node<M> {
    /// Ids and public URLs of all members, according to the log.
    async fn known_members(&self) -> Vec<(NodeId, String)> {
        let members = self.raft.with_raft_state(|state| {
            let members = state.membership_state.effective().membership().nodes();
            members.map(|(node, peer)| (*node, peer.url.clone())).collect()
        });
        // Only a node that has stopped does not answer.
        members.await.unwrap_or_default()
    }

    /// The replicated state.
    pub fn machine(&self) -> &Arc<M> {
        &self.machine
    }

    /// This node's metrics.
    pub fn instruments(&self) -> &Instruments {
        &self.instruments
    }

    /// For the application's own limits between members.
    pub fn timing(&self) -> Timing {
        self.network.timing()
    }

    /// This node's identity.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// A watch that receives the reason once this node has failed. The process should then exit.
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.fatal.clone()
    }

    /// Serves a peer's upgraded connection until it closes. `application` executes the writes that the peer forwards.
    pub async fn serve_peer(
        &self,
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        application: Arc<dyn Forwarded>,
    ) {
        self.peers.clone().serve(Connection::new(io), application).await;
    }

    /// Reads the state under the leader's lease, which assumes that clocks run at the same rate. If this node is not
    /// the leader, or loses leadership meanwhile, it falls back to a quorum check as in [`Node::read_barrier`].
    ///
    /// # Errors
    /// When no leader confirms in time.
    pub async fn read_leased<T>(&self, read: impl Fn(&M) -> T) -> Result<T, ReadError> {
        self.reads.leased(|| read(&self.machine)).await
    }

    /// Returns once the local state shows everything that was acknowledged anywhere before the call.
    ///
    /// # Errors
    /// When no leader confirms in time.
    pub async fn read_barrier(&self, policy: ReadPolicy) -> Result<(), ReadError> {
        self.reads.barrier(policy).await
    }

    /// Why commits do not advance at this node. For readiness probes: a follower also hears from a leader that has lost its
    /// majority, or whose entries do not get through.
    pub async fn why_not_serving(&self) -> Option<&'static str> {
        let limit = (self.election_timeout + self.network.round_trip()) * 2;
        if self.liveness.take_longest_gap() > limit {
            self.reads.require_catch_up();
        }
        self.reads.why_not_serving(limit).await
    }

    /// Index that is applied next.
    pub fn applied_next(&self) -> u64 {
        *self.applied.borrow()
    }

    /// What this node knows about itself and its cluster.
    pub fn status(&self) -> Status {
        let mut status = status::from_metrics(&self.raft.metrics().borrow_watched(), &self.identity);
        status.last_log_term = self.log.lock().as_ref().and_then(LogHandle::last_term);
        if self.is_cut_off() {
            status.leader = None;
        }
        status
    }

    /// Ids and public URLs of all members.
    fn members(&self) -> Vec<(NodeId, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(node, peer)| (*node, peer.url.clone())).collect()
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<Leader> {
        let leader = status::leader(&self.raft.metrics().borrow_watched());
        leader.filter(|_| !self.is_cut_off())
    }

    /// Whether the leader that Raft names may be stale. That is so after four election timeouts without a message from
    /// it or, on the leader, without a response from a majority.
    fn is_cut_off(&self) -> bool {
        self.is_cut_off_for(self.election_timeout * 4)
    }

    fn is_cut_off_for(&self, timeout: Duration) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return self.liveness.silence().is_none_or(|silence| silence > timeout);
        }
        let alone = metrics.membership_config.membership().voter_ids().count() <= 1;
        let answered = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        !alone && answered.is_some_and(|ago| ago > timeout)
    }

    /// Why this member cannot take part in its cluster: it and some peers refuse each other's data directories, and the
    /// remaining members are no majority. Its state may then be stale, or belong to another cluster.
    pub fn refusal(&self) -> Option<String> {
        if let Some(excluded) = self.identity.participation.excluded() {
            return Some(excluded);
        }
        let refusals = self.identity.refusals();
        let (_, reason) = refusals.first_key_value()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let configs = metrics.membership_config.membership().get_joint_config();
        let is_enough = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|voter| !refusals.contains_key(voter)).count() * 2 > voters.len()
        };
        let takes_part = !configs.is_empty() && configs.iter().all(is_enough);
        (!takes_part).then(|| reason.clone())
    }

    /// Why this founder cannot initialize the cluster yet.
    pub fn bootstrap_blocker(&self) -> Option<String> {
        self.bootstrap_blocker.lock().clone()
    }

    /// Id of the member with this name, id or URL.
    pub fn find_member(&self, text: &str) -> Option<NodeId> {
        let members = self.status().members;
        members.iter().find(|m| m.name == text || m.url == text || m.node.to_string() == text).map(|m| m.node)
    }

    /// Takes a snapshot now.
    pub async fn snapshot(&self) {
        self.peers.snapshots.want();
        // Only a node that has stopped refuses.
        let _ = self.raft.trigger().snapshot().await;
    }

    /// How many bytes the application may write to this node's disk without making it refuse writes.
    pub fn spare_disk_bytes(&self) -> u64 {
        self.space.spare_bytes()
    }

    pub(crate) fn snapshot_progress(&self) -> Progress {
        self.peers.snapshots.progress()
    }

    /// The newest snapshot on disk.
    pub(crate) fn newest_snapshot(&self) -> std::io::Result<Option<SnapshotFile>> {
        Ok(self.peers.snapshots.newest()?.map(|(_, file)| file))
    }

    /// Whether this node leads.
    pub fn leads(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// Stops taking work, ends all tasks and closes the log, within `deadline`.
    pub async fn shutdown(&self, deadline: Duration) {
        self.stop.cancel();
        let deadline = tokio::time::Instant::now() + deadline;
        let core = tokio::time::timeout_at(deadline, self.raft.shutdown()).await;
        self.tasks.lock().clear();
        let handle = self.log.lock().take();
        if let Some(handle) = handle {
            let closed =
                tokio::time::timeout_at(deadline, tokio::task::spawn_blocking(|| handle.close())).await;
            // Peer connections may outlive this call, but they write nothing more.
            if core.is_ok() && closed.is_ok() {
                self.identity.release();
            }
        }
    }
}

#[cfg(test)]
mod tests;
