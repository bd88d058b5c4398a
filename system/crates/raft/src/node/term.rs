//! Writes that are valid in only one term.

use bytes::Bytes;
use openraft::errors::ClientWriteError;

use super::{Node, WriteError};
use crate::{
    machine::Machine,
    types::{Command, LeaderId},
};

impl<M: Machine> Node<M> {
    /// As [`Node::write`], but only if this node still leads in `term`. For commands that depend on that leadership.
    ///
    /// # Errors
    /// As [`Node::write`].
    pub async fn write_in(&self, term: u64, command: Bytes) -> Result<Bytes, WriteError> {
        let (_permit, mut proposal) = self.admit(&command)?;
        let leader = LeaderId { term, node_id: self.identity.node() };
        let responder = proposal.responder();
        let write = async {
            let sent = self.raft.write(Command(command)).with_leader(leader).responder(responder).await;
            sent.map_err(|error| WriteError::Stopped(error.to_string()))?;
            match proposal.answer().await {
                Some(Ok(done)) => Ok(done.data.0),
                Some(Err(ClientWriteError::ForwardToLeader(to))) => {
                    Err(WriteError::NotLeader(self.redirect_target(to)))
                }
                Some(Err(error)) => Err(WriteError::Unknown(error.to_string())),
                // The core may have replicated the write before it stopped.
                None => Err(WriteError::Unknown("Raft has stopped".into())),
            }
        };
        let written = tokio::time::timeout(self.write_timeout, write).await;
        written.unwrap_or_else(|_| Err(WriteError::Unknown("it was not committed in time".into())))
    }
}
