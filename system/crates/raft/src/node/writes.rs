//! Admits a write, replicates it, and says whether it was applied.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use openraft::{
    errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, RaftError},
    rt::WatchReceiver as _,
};
use serde::{Deserialize, Serialize};
use tokio::sync::SemaphorePermit;

use super::{Leader, Node};
use crate::{
    machine::Machine,
    network::quorum_acks::Since,
    space::{NoRoom, Proposal},
    types::{Command, Types},
};

/// Why a write failed, or may have failed.
#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum WriteError {
    /// Not applied: this node is not the leader. Holds the leader, if known.
    #[error("this node does not lead")]
    NotLeader(Option<Leader>),
    /// Not applied: too many writes or bytes are in flight here, or the log has no room for now.
    #[error("too many requests under way")]
    Busy,
    /// The write may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// Not applied: this node has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

impl<M: Machine> Node<M> {
    /// Replicates a command and returns the state machine's reply.
    ///
    /// # Errors
    /// See [`WriteError`]; only [`WriteError::Unknown`] leaves open whether it was applied.
    pub async fn write(&self, command: Bytes) -> Result<Bytes, WriteError> {
        self.write_at(command).await.map(|(_, reply)| reply)
    }

    /// Replicates a command and returns its log index with the reply.
    ///
    /// # Errors
    /// As [`Node::write`].
    pub async fn write_at(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let (_permit, proposal) = self.admit(&command)?;
        self.in_time(self.replicate_until_decided(command, proposal)).await
    }

    /// As [`Node::write_at`], but waits until Raft knows the outcome. The caller must limit that wait.
    ///
    /// # Errors
    /// As [`Node::write`].
    pub async fn write_until_decided(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let (_permit, proposal) = self.admit(&command)?;
        self.replicate_until_decided(command, proposal).await
    }

    /// Whether the disks have room for a command of so many bytes. One that adds no data, such as a delete, passes for
    /// longer. A member that does not lead refuses nothing here, because it sends the client to the leader.
    ///
    /// # Errors
    /// Says whose disk is nearly full.
    pub fn check_room(&self, command_bytes: usize, adds_data: bool) -> Result<(), NoRoom> {
        match self.space.check_room(command_bytes, adds_data) {
            Err(no_room) if self.leads() => Err(no_room),
            _ => Ok(()),
        }
    }

    /// Admits one more write, unless this node is overloaded or stopped.
    pub(super) fn admit(&self, command: &Bytes) -> Result<(SemaphorePermit<'_>, Proposal<'_>), WriteError> {
        let permit = self.writes.try_acquire().map_err(|_| WriteError::Busy)?;
        if self.stop.is_cancelled() {
            return Err(WriteError::Stopped("shutdown was requested".into()));
        }
        let proposal = self.space.propose(command.len());
        // A follower redirects the client to the leader, however far behind it is.
        if (self.behind.load(Ordering::Relaxed) || !proposal.is_within_bounds()) && self.leads() {
            return Err(WriteError::Busy);
        }
        Ok((permit, proposal))
    }

    /// Replicates a command without admission control. Meant for maintenance, such as compacting history. On a full disk it
    /// waits for room.
    ///
    /// # Errors
    /// As [`Node::write`], but never [`WriteError::Busy`].
    pub async fn replicate(&self, command: Bytes) -> Result<(u64, Bytes), WriteError> {
        let proposal = self.space.propose(command.len());
        self.in_time(async {
            if self.leads() {
                proposal.wait_for_disk().await;
            }
            self.replicate_until_decided(command, proposal).await
        })
        .await
    }

    async fn in_time<T>(&self, write: impl Future<Output = Result<T, WriteError>>) -> Result<T, WriteError> {
        let written = tokio::time::timeout(self.write_timeout, write).await;
        written.unwrap_or_else(|_| Err(WriteError::Unknown("it was not committed in time".into())))
    }

    async fn replicate_until_decided(
        &self,
        command: Bytes,
        mut proposal: Proposal<'_>,
    ) -> Result<(u64, Bytes), WriteError> {
        let written = loop {
            let answer =
                match self.raft.client_write_ff(Command(command.clone()), Some(proposal.responder())).await {
                    Ok(()) => proposal.answer().await.ok_or(Fatal::Stopped),
                    Err(fatal) => Err(fatal),
                };
            let written = match answer {
                Ok(answer) => answer.map_err(RaftError::APIError),
                Err(fatal) => Err(RaftError::Fatal(fatal)),
            };
            if !lacks_quorum(&written) || !self.has_quorum().await {
                break written;
            }
        };
        match written {
            Ok(done) => Ok((done.log_id.index, done.data.0)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(WriteError::NotLeader(self.redirect_target(to)))
            }
            // The core may have replicated the write before it stopped.
            Err(error) => Err(WriteError::Unknown(error.to_string())),
        }
    }

    /// Whether to retry a write that Raft refused for lack of quorum acknowledgements. A newly elected leader waits
    /// briefly for its first ones. A leader that has lost its followers does not wait.
    async fn has_quorum(&self) -> bool {
        let (term, members) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.membership_config.clone())
        };
        let quorum_acks = self.network.quorum_acks();
        let (own, members) = (self.identity.node(), members.membership());
        let within = |time| quorum_acks.by_majority(own, term, members, Since::Within(time));
        let is_new = within(Duration::MAX).now_or_never().is_none();
        let timeout = if is_new { self.election_timeout } else { Duration::ZERO };
        let recently = self.election_timeout / 2 + self.network.round_trip();
        let has_quorum = tokio::time::timeout(timeout, within(recently)).await.is_ok();
        // Raft processes the same responses slightly later.
        tokio::time::sleep(Duration::from_millis(1)).await;
        has_quorum
    }

    /// How long a write may take.
    pub fn write_timeout(&self) -> Duration {
        self.write_timeout
    }

    /// The leader that Raft redirects to, unless it has been silent for too long.
    pub(super) fn redirect_target(&self, to: ForwardToLeader<Types>) -> Option<Leader> {
        let leader = to.leader_id.zip(to.leader_node).filter(|_| !self.is_cut_off());
        leader.map(|(node, peer)| Leader { node, url: peer.url })
    }
}

/// Whether a leader refused a write because no majority has acknowledged it recently.
pub(super) fn lacks_quorum<T>(written: &Result<T, RaftError<Types, ClientWriteError<Types>>>) -> bool {
    let Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) = written else { return false };
    to.reason == ForwardReason::LeaseExpired
}
