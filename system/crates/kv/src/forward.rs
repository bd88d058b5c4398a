//! Forwards writes from a follower to the leader, which applies its own limits and never forwards them again.
//!
//! The HTTP API forwards only when the client asks for it, and otherwise redirects to the leader.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message as _;

use super::{
    command::{Command, CommandResult, Refusal, checksum},
    service::{Kv, KvError, decoded, encoded},
};
use queuebench_raft::node::{WriteError, forward::Forwarded};
use queuebench_service::telemetry::trace_context::TraceContext;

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
        if node.leads() || node.leader().is_none() {
            return self.write(command, trace).await;
        }
        let asked = async {
            let answer = node.forward(encoded(command)?, node.write_timeout()).await?;
            Ok((None, decoded(answer)?))
        };
        self.traced_write(trace, asked).await
    }
}

impl Forwarded for Kv {
    fn write_here(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, WriteError>> {
        Box::pin(async move {
            let (bytes, checksum) = (request.len(), checksum(request.clone()));
            let done = match Command::decode(request) {
                // Refuse a command from a newer member: re-encoding it would drop its unknown fields.
                Ok(command) if command.check_compatible(bytes, checksum).is_ok() => {
                    self.write_checked(&command).await
                }
                _ => Err(KvError::Refused(Refusal::Malformed)),
            };
            let refusal = match done {
                Ok((_, answer)) => return Ok(answer.encode_to_vec().into()),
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
