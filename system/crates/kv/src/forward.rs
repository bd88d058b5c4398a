//! Forwards writes from a follower to the leader, which applies its own limits and never forwards them again.
//!
//! The HTTP API forwards only when the client asks for it, and otherwise redirects to the leader.
//!
//! A follower treats retries as the leader does (`service::retries`). The first attempt may have gone through another
//! member, so it also asks the leader about a large write before it sends that.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;

use super::{
    command::{Command, CommandResult, Refusal, checksum},
    machine::KvMachine,
    service::{
        Kv, KvError, decoded, encoded,
        retries::{Attempt, LARGE_BYTES, Turn},
    },
};
use queuebench_raft::{
    node::{Node, WriteError, forward::Forwarded},
    types::NodeId,
};
use queuebench_service::telemetry::trace_context::TraceContext;

/// Asks the leader for its reply to a write, in place of that write. The leader refuses it as malformed if the write is
/// neither pending nor applied. No [`Command`] has these tags, so the leader can tell the two apart.
#[derive(Clone, PartialEq, Message)]
struct Inquiry {
    #[prost(bytes = "bytes", tag = "1000")]
    id: Bytes,
    #[prost(fixed32, tag = "1001")]
    checksum: u32,
}

impl Kv {
    /// As [`Kv::write`], through the leader if another member leads.
    ///
    /// # Errors
    /// As [`Kv::write`].
    pub async fn write_anywhere(
        &self,
        command: &Command,
        trace: Option<TraceContext>,
    ) -> Result<CommandResult, KvError> {
        let node = self.node();
        let leader = if node.leads() { None } else { node.leader() };
        let Some(leader) = leader else { return self.write(command, trace).await };
        let asked = async {
            let reply = self.forward(&command.request_id, encoded(command)?, leader.node).await?;
            Ok((None, decoded(reply)?))
        };
        self.traced_write(trace, asked).await
    }

    async fn forward(&self, id: &Bytes, command: Bytes, leader: NodeId) -> Result<Bytes, WriteError> {
        let node = self.node();
        if id.is_empty() {
            return node.forward(command, node.write_timeout()).await;
        }
        let attempt = self.attempt(id, &command, leader);
        let claim = match self.turn(attempt).await? {
            Turn::Answered(reply) => return Ok(reply),
            Turn::Send(claim) => claim,
        };
        let is_large = command.len() >= LARGE_BYTES;
        let inquiry = is_large.then(|| Inquiry { id: id.clone(), checksum: attempt.checksum });
        self.send(attempt, claim, forward_unless_known(node.clone(), inquiry, command)).await
    }

    /// Answers a request that is no command of this version.
    async fn answer_inquiry(&self, request: Bytes) -> Result<CommandResult, KvError> {
        let malformed = KvError::Refused(Refusal::Malformed);
        let inquiry = Inquiry::decode(request).ok().filter(|inquiry| !inquiry.id.is_empty());
        let Some(Inquiry { id, checksum }) = inquiry else { return Err(malformed) };
        let node = self.node();
        if !node.leads() {
            return Err(WriteError::NotLeader(node.leader()).into());
        }
        let deadline = tokio::time::Instant::now() + node.write_timeout();
        let attempt =
            Attempt { id: &id, checksum, bytes: LARGE_BYTES, leader: node.identity().node(), deadline };
        match self.turn(attempt).await? {
            Turn::Answered(reply) => decoded(reply),
            Turn::Send(_) => Err(malformed),
        }
    }
}

async fn forward_unless_known(
    node: Arc<Node<KvMachine>>,
    inquiry: Option<Inquiry>,
    command: Bytes,
) -> Result<Bytes, WriteError> {
    if let Some(inquiry) = inquiry {
        let reply = node.forward_until_stalled(inquiry.encode_to_vec().into()).await?;
        if !matches!(decoded(reply.clone()), Err(KvError::Refused(Refusal::Malformed))) {
            return Ok(reply);
        }
    }
    node.forward_until_stalled(command).await
}

impl Forwarded for Kv {
    fn write_here(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, WriteError>> {
        Box::pin(async move {
            let (bytes, checksum) = (request.len(), checksum(request.clone()));
            let done = match Command::decode(request.clone()) {
                // Refuse a command from a newer member: re-encoding it would drop its unknown fields.
                Ok(command) if command.check_known(bytes, checksum).is_ok() => {
                    self.write_checked(&command).await.map(|(_, answer)| answer)
                }
                _ => self.answer_inquiry(request).await,
            };
            let refusal = match done {
                Ok(answer) => return Ok(answer.encode_to_vec().into()),
                Err(KvError::Write(error)) => return Err(error),
                Err(KvError::NoSpace) => Refusal::NoSpace,
                Err(KvError::IdReused) => Refusal::IdReused,
                Err(KvError::Refused(refusal)) => refusal,
                // The forwarding member already refuses oversized commands with the specific error.
                Err(KvError::TooLarge(_)) => Refusal::Malformed,
            };
            Ok(CommandResult { refusal: refusal.into(), ..CommandResult::default() }.encode_to_vec().into())
        })
    }
}
