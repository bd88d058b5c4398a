//! Sends entries to one peer.
//!
//! A steady stream of entries gets a pipelined connection of its own, which takes three round trips to open. A new leader
//! cannot wait for that. It also first searches for the end of the peer's log, and openraft makes each step of that search
//! a stream of one request. So a stream begins on the peer's data link, with one request at a time.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, Stream, StreamExt as _, stream::BoxStream};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::{
    EntryRange, Links, Network,
    commit_notify::CommitNotify,
    decode_append_answer, decode_heartbeat_answer, overlap,
    quorum_acks::BootInstant,
    wire::{self, Connection, FrameKind, WireError},
};
use crate::{
    codec,
    types::{NodeId, Types},
};

/// A peer that neither answers nor receives anything for so many election timeouts is treated as unreachable.
const SILENT_TIMEOUTS: u32 = 4;

pub(super) type Requests = BoxStream<'static, AppendEntriesRequest<Types>>;

/// A peer's answer to entries.
pub(super) struct Answer {
    pub(super) result: AppendResult<Types>,
    /// When the request was sent.
    sent: BootInstant,
    promise: Duration,
}

/// One stream of entries.
pub(super) struct Appends<'a> {
    pub(super) network: &'a Network,
    pub(super) links: &'a Links,
    pub(super) target: NodeId,
    pub(super) term: u64,
}

enum Stage {
    First(Requests),
    Second(Requests),
    Connecting(Requests, AbortOnDropHandle<Result<Connection, WireError>>),
    Pipelined(AppendResponses),
}

impl<'a> Appends<'a> {
    /// Sends the requests. The answers end with the requests, or after an error.
    pub(super) fn send(
        self,
        requests: Requests,
    ) -> impl Stream<Item = Result<AppendResult<Types>, WireError>> + 'a {
        futures_util::stream::try_unfold((self, Stage::First(requests)), async |(this, stage)| {
            let Some((answer, stage)) = this.next(stage).await? else { return Ok(None) };
            if !matches!(answer.result, Err(AppendError::HigherVote(_))) {
                this.network.quorum_acks.note(this.target, this.term, answer.sent, answer.promise);
            }
            Ok(Some((answer.result, (this, stage))))
        })
    }

    async fn next(&self, stage: Stage) -> Result<Option<(Answer, Stage)>, WireError> {
        let mut responses = match stage {
            Stage::Pipelined(responses) => responses,
            Stage::First(mut requests) => {
                let Some(request) = requests.next().await else { return Ok(None) };
                let answer = overlap::send_missing(request, |request| self.ask(request)).await?;
                return Ok(Some((answer, Stage::Second(requests))));
            }
            Stage::Second(mut requests) => {
                let Some(request) = requests.next().await else { return Ok(None) };
                let link = self.links.data.clone();
                let connecting = AbortOnDropHandle::new(tokio::spawn(async move { link.connect().await }));
                return Ok(Some((self.ask(request).await?, Stage::Connecting(requests, connecting))));
            }
            Stage::Connecting(mut requests, connecting) => {
                let Some(request) = requests.next().await else { return Ok(None) };
                if !connecting.is_finished() {
                    return Ok(Some((self.ask(request).await?, Stage::Connecting(requests, connecting))));
                }
                let connection = connecting.await.map_err(io::Error::other)??;
                self.pipeline(connection, futures_util::stream::iter([request]).chain(requests))
            }
        };
        Ok(responses.next().await?.map(|answer| (answer, Stage::Pipelined(responses))))
    }

    fn silence(&self) -> Duration {
        self.network.timing.election * SILENT_TIMEOUTS
    }

    /// A peer takes entries in the frame of a heartbeat too.
    async fn ask(&self, request: AppendEntriesRequest<Types>) -> Result<Answer, WireError> {
        let mut frame = Vec::new();
        codec::put_append(&mut frame, &request).map_err(io::Error::from)?;
        let sent = BootInstant::now();
        let reply = self.links.data.transfer(FrameKind::Heartbeat, frame.into(), self.silence()).await?;
        let result = decode_heartbeat_answer(&reply.payload, EntryRange::in_request(&request))?;
        Ok(Answer { result, sent, promise: reply.promise })
    }

    fn pipeline(
        &self,
        connection: Connection,
        requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    ) -> AppendResponses {
        let promise = connection.terms.promise;
        let (reader, writer) = connection.split();
        let sent = Sent::default();
        let send = send_appends(requests, writer, sent.clone(), self.network.commit_notify.clone());
        AppendResponses {
            reader,
            sender: AbortOnDropHandle::new(tokio::spawn(send)),
            sent,
            silence: self.silence(),
            promise,
        }
    }
}

/// The send time of each unanswered request, oldest first.
type Sent = Arc<Mutex<VecDeque<BootInstant>>>;

/// Sends requests as they arrive, and flushes when no more are waiting. A request without entries only carries the
/// commit index, so it waits briefly for the next request and is then dropped. That request carries the index too, and
/// its response counts for both.
async fn send_appends<S>(
    mut input: S,
    mut writer: wire::Sender,
    sent: Sent,
    commit_notify: Arc<CommitNotify>,
) -> Result<(), WireError>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
{
    let mut frame = Vec::new();
    let mut flushed = true;
    // The peer knows that all entries below this index are committed.
    let mut notified = 0;
    let mut next = input.next().await;
    while let Some(request) = next {
        let mut newer = None;
        if request.entries.is_empty() && flushed {
            newer = tokio::select! {
                biased;
                newer = input.next() => Some(newer),
                () = commit_notify.due(notified) => None,
            };
            if let Some(Some(newer)) = newer {
                next = Some(newer);
                continue;
            }
        }
        frame.clear();
        codec::put_append(&mut frame, &request).map_err(io::Error::from)?;
        sent.lock().push_back(BootInstant::now());
        writer.send(FrameKind::Append, 0, &frame).await?;
        notified = request.leader_commit.map_or(0, |committed| committed.index + 1);
        let ready = newer.or_else(|| input.next().now_or_never());
        flushed = ready.is_none();
        next = match ready {
            Some(ready) => ready,
            None => {
                writer.flush().await?;
                input.next().await
            }
        };
    }
    writer.finish().await
}

/// Answers to appends, in order.
struct AppendResponses {
    reader: wire::Receiver,
    sender: AbortOnDropHandle<Result<(), WireError>>,
    sent: Sent,
    silence: Duration,
    promise: Duration,
}

impl AppendResponses {
    /// How much longer to wait for a response. Silence only counts while a request is outstanding.
    fn time_left(&self, waiting_since: BootInstant) -> Duration {
        let Some(sent) = self.sent.lock().front().copied() else { return self.silence };
        self.reader.flow.time_left(waiting_since.max(sent).elapsed(), self.silence)
    }

    /// Whether the requests have ended, and each has its answer.
    fn is_complete(&self) -> bool {
        self.sender.is_finished() && self.sent.lock().is_empty()
    }

    async fn next(&mut self) -> Result<Option<Answer>, WireError> {
        let began = BootInstant::now();
        loop {
            let left = self.time_left(began);
            let frame = match tokio::time::timeout(left, self.reader.next()).await {
                Ok(frame) => frame?,
                // openraft reads a stream to its end, and a peer that is cut off never closes the connection.
                Err(_) if self.is_complete() => return Ok(None),
                Err(_) if self.time_left(began).is_zero() => return Err(WireError::Silent),
                Err(_) => continue,
            };
            let Some(frame) = frame else {
                return if self.is_complete() { Ok(None) } else { Err(WireError::Closed) };
            };
            let sent = self.sent.lock().pop_front();
            let sent = sent.ok_or_else(|| WireError::Refused("an answer to nothing".into()))?;
            let result = decode_append_answer(frame.payload)?;
            return Ok(Some(Answer { result, sent, promise: self.promise }));
        }
    }
}
