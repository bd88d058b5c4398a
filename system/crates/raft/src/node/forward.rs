//! Forwards writes from a follower to the leader.
//!
//! The follower sends the write once, over the data link, and relays the leader's response. The leader treats
//! it like a local write and never forwards it again; if it has lost leadership, it says so. A write that fails before
//! the connection is open was not applied. After that, a failure leaves the outcome unknown. A connection has at most
//! 256 writes in flight; further ones wait.

use std::{io, time::Duration};

use bytes::{BufMut, Bytes};
use futures_util::future::BoxFuture;

use super::{Node, WriteError};
use crate::{
    machine::Machine,
    network::wire::{FrameKind, WireError},
};

const DONE: u8 = 0;
const FAILED: u8 = 1;

/// Executes, on the leader, the writes that other members forward.
pub trait Forwarded: Send + Sync + 'static {
    /// Executes a forwarded write on this node, and never forwards it again. Request and response use the application's
    /// own encoding.
    fn write_here(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, WriteError>>;
}

/// When a follower stops waiting for the leader's response.
#[derive(Clone, Copy)]
enum Limit {
    Total(Duration),
    Silence(Duration),
}

impl<M: Machine> Node<M> {
    /// Forwards a write to the leader and returns the response of its application ([`Forwarded::write_here`]).
    ///
    /// # Errors
    /// See [`WriteError`]; only [`WriteError::Unknown`] leaves open whether it was applied.
    pub async fn forward(&self, request: Bytes, timeout: Duration) -> Result<Bytes, WriteError> {
        self.forward_with(request, Limit::Total(timeout)).await
    }

    /// As [`Node::forward`], but gives up only after a write timeout without progress.
    ///
    /// # Errors
    /// As [`Node::forward`].
    pub async fn forward_until_stalled(&self, request: Bytes) -> Result<Bytes, WriteError> {
        self.forward_with(request, Limit::Silence(self.write_timeout)).await
    }

    async fn forward_with(&self, request: Bytes, limit: Limit) -> Result<Bytes, WriteError> {
        let Ok(_permit) = self.writes.try_acquire() else { return Err(WriteError::Busy) };
        let Some(leader) = self.leader().filter(|leader| leader.node != self.identity.node()) else {
            return Err(WriteError::NotLeader(None));
        };
        let link = self.network.links(leader.node, &leader.url).data;
        if let Err(error) = link.open(self.network.round_trip()).await {
            tracing::debug!(%error, leader = leader.url, "cannot connect to the leader to forward a write");
            return Err(WriteError::NotLeader(Some(leader)));
        }
        let answer = match limit {
            Limit::Total(timeout) => link.call(FrameKind::Write, request, timeout).await,
            Limit::Silence(silence) => {
                link.transfer(FrameKind::Write, request, silence).await.map(|reply| reply.payload)
            }
        };
        match answer.and_then(|answer| decode(&answer)) {
            // The leader stopped before it began the write.
            Ok(Err(WriteError::Stopped(_))) => Err(WriteError::NotLeader(None)),
            Ok(answer) => answer,
            Err(error) => Err(WriteError::Unknown(format!("the write was forwarded to the leader: {error}"))),
        }
    }
}

/// Encodes the response to a forwarded write as a frame payload.
pub(crate) fn encode(answer: &Result<Bytes, WriteError>) -> Result<Bytes, WireError> {
    let mut out = Vec::new();
    match answer {
        Ok(reply) => {
            out.reserve_exact(1 + reply.len());
            out.put_u8(DONE);
            out.put_slice(reply);
        }
        Err(error) => {
            out.put_u8(FAILED);
            serde_json::to_writer(&mut out, error)?;
        }
    }
    Ok(out.into())
}

fn decode(answer: &Bytes) -> Result<Result<Bytes, WriteError>, WireError> {
    match answer.first() {
        Some(&DONE) => Ok(Ok(answer.slice(1..))),
        Some(&FAILED) => Ok(Err(serde_json::from_slice(&answer[1..])?)),
        _ => Err(io::Error::other("the response to a forwarded write has an unknown tag").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Leader;

    #[test]
    fn responses_survive_a_round_trip() {
        let there_and_back = |answer| decode(&encode(&answer).unwrap()).unwrap();
        assert_eq!(there_and_back(Ok(Bytes::from_static(b"reply"))).unwrap(), "reply");
        assert_eq!(there_and_back(Ok(Bytes::new())).unwrap(), "");
        let leader = Leader { node: u64::MAX, url: "http://kv1:8080".into() };
        let elsewhere = there_and_back(Err(WriteError::NotLeader(Some(leader.clone()))));
        assert!(matches!(elsewhere, Err(WriteError::NotLeader(Some(named))) if named == leader));
        let unknown = there_and_back(Err(WriteError::Unknown("late".into())));
        assert!(matches!(unknown, Err(WriteError::Unknown(reason)) if reason == "late"));
        decode(&Bytes::new()).unwrap_err();
    }
}
