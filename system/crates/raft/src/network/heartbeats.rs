//! Heartbeats to one peer, whose responses count even if they come late.
//!
//! openraft keeps one heartbeat in flight, and counts its response from the time of sending. A leader whose last such time is
//! an election timeout ago refuses writes, so a round trip of half that timeout would interrupt them again and again. One
//! lost heartbeat would also hold back all later ones.
//!
//! So a late heartbeat stays in flight here while the next ones are sent, and its response serves a later one. openraft then
//! takes the response for newer than it is. That only lets the leader accept writes, which still need a majority to commit.
//! Reads rely on [`QuorumAcks`], which gets the true send time.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::task::JoinSet;

use super::{
    EntryRange, Network,
    connector::within,
    decode_heartbeat_answer,
    link::PeerLink,
    quorum_acks::{BootInstant, QuorumAcks},
    wire::{FrameKind, WireError},
};
use crate::{
    codec,
    types::{NodeId, Types, Vote},
};

type Response = Result<AppendResult<Types>, WireError>;

/// What a response confirms: the peer follows this leader, and has these entries.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Question {
    vote: Vote,
    entries: EntryRange,
}

impl Question {
    /// What the response to another question says about this one.
    fn answered_by(self, asked: Self, response: Response) -> Option<Response> {
        match response {
            _ if asked == self => Some(response),
            // The log has grown since, and the peer has confirmed only the older entry.
            Ok(Ok(older)) if asked.vote == self.vote => Some(Ok(Ok(older))),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Heartbeats {
    target: NodeId,
    link: Arc<PeerLink>,
    quorum_acks: Arc<QuorumAcks>,
    /// How long a heartbeat stays in flight. This also bounds the number of late ones.
    timeout: Duration,
    late: JoinSet<(Question, Response)>,
}

impl Heartbeats {
    pub(super) fn new(network: &Network, target: NodeId, link: Arc<PeerLink>) -> Self {
        let quorum_acks = network.quorum_acks.clone();
        Self { target, link, quorum_acks, timeout: network.timing.election, late: JoinSet::new() }
    }

    /// Sends a heartbeat. If its own response takes longer than `patience`, that to an earlier one may stand in.
    pub(super) async fn send(&mut self, rpc: &AppendEntriesRequest<Types>, patience: Duration) -> Response {
        let question = Question { vote: rpc.vote, entries: EntryRange::in_request(rpc) };
        let mut request = Vec::new();
        codec::put_append(&mut request, rpc).map_err(std::io::Error::from)?;
        let mut exchange = Box::pin(self.exchange(request.into(), question));
        let own = tokio::time::timeout(patience, &mut exchange).await;
        // Taken in any case, so that no response grows old here.
        let earlier = self.take_arrived(question);
        if let Ok(response) = own {
            return response;
        }
        self.late.spawn(async move { (question, exchange.await) });
        if let Some(response) = earlier {
            return response;
        }
        while let Some(Ok((asked, response))) = self.late.join_next().await {
            if let Some(response) = question.answered_by(asked, response) {
                return response;
            }
        }
        Err(WireError::Closed)
    }

    /// Removes the late heartbeats that have ended, and returns the last response to `question` among them.
    fn take_arrived(&mut self, question: Question) -> Option<Response> {
        let ended = std::iter::from_fn(|| self.late.try_join_next()).flatten();
        ended.filter_map(|(asked, response)| question.answered_by(asked, response)).last()
    }

    fn exchange(&self, request: Bytes, question: Question) -> impl Future<Output = Response> + use<> {
        let Self { target, timeout, .. } = *self;
        let link = self.link.clone();
        let quorum_acks = self.quorum_acks.clone();
        async move {
            let sent = BootInstant::now();
            let reply = within(timeout, link.exchange(FrameKind::Heartbeat, request)).await??;
            let response = decode_heartbeat_answer(&reply.payload, question.entries)?;
            if !matches!(response, Err(AppendError::HigherVote(_))) {
                quorum_acks.note(target, question.vote.leader_id.term, sent, reply.promise);
            }
            Ok(response)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    fn question(term: u64, index: u64) -> Question {
        let vote = Vote::new_committed(term, 1);
        let previous = Some(LogId::new(vote.leader_id, index));
        Question { vote, entries: EntryRange { previous, last: previous } }
    }

    fn success(asked: Question) -> AppendResult<Types> {
        Ok(asked.entries.last)
    }

    fn conflict(asked: Question) -> AppendResult<Types> {
        Err(AppendError::Conflict { log_id: asked.entries.previous.unwrap(), hint: None })
    }

    #[test]
    fn an_earlier_response_confirms_only_its_own_leader_and_entry() {
        let now = question(2, 9);
        let earlier = question(2, 8);
        let other_leader = question(1, 9);
        for (asked, response, wanted) in [
            (now, success(now), Some(success(now))),
            (now, conflict(now), Some(conflict(now))),
            (earlier, success(earlier), Some(success(earlier))),
            (earlier, conflict(earlier), None),
            (other_leader, success(other_leader), None),
        ] {
            assert_eq!(now.answered_by(asked, Ok(response)).map(Result::unwrap), wanted, "{asked:?}");
        }
    }
}
