//! Connections to peers.
//!
//! A node reaches a peer at its public URL. A request to [`PATH`] is upgraded to a stream of frames, so one port serves
//! clients and peers. Entries use one pipelined connection per peer, with responses in order. Votes, heartbeats and
//! read indexes share a second, multiplexed connection, so that a large batch delays no heartbeat. Snapshots use a
//! third, and resume after an interruption. Every connection starts with a handshake that names cluster, sender and
//! target, and is refused if one of them is wrong.

use std::{
    collections::{BTreeMap, VecDeque},
    future::Future,
    sync::Arc,
    time::Duration,
};

use bytes::{Buf, Bytes};
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::{
    codec,
    identity::Identity,
    json_repr::{self, JsonRepr},
    snapshot::SnapshotFile,
    types::{NodeId, Peer, Types, Vote},
};
use commit_notify::CommitNotify;
use heartbeats::Heartbeats;
use link::PeerLink;
use quorum_acks::{BootInstant, QuorumAcks};
use wire::{Connection, FrameKind, WireError};

mod commit_notify;
pub mod connector;
#[cfg(any(fuzzing, test))]
pub mod fuzz;
mod heartbeats;
pub mod link;
pub(crate) mod quorum_acks;
pub mod server;
pub(crate) mod transfer;
pub mod wire;

/// Deprecated name of [`connector`].
#[deprecated(note = "renamed to `connector`")]
pub mod dial {
    /// Deprecated name of [`PeerConnector`](super::connector::PeerConnector).
    #[deprecated(note = "renamed to `PeerConnector`")]
    pub type Dial = super::connector::PeerConnector;
}

/// Upgrade endpoint for peer connections.
pub const PATH: &str = "/raft/stream";

/// The connections to all peers: one shared [`PeerLink`] for each.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    identity: Arc<Identity>,
    connector: connector::PeerConnector,
    election_timeout: Duration,
    links: Arc<Mutex<BTreeMap<NodeId, Arc<PeerLink>>>>,
    /// Peers that announced a new address: the URL in the membership at that time, and the new URL.
    moved: Arc<Mutex<BTreeMap<NodeId, (String, String)>>>,
    commit_notify: Arc<CommitNotify>,
    quorum_acks: Arc<QuorumAcks>,
}

impl Network {
    pub(crate) fn new(
        identity: Arc<Identity>,
        connector: connector::PeerConnector,
        election_timeout: Duration,
    ) -> Self {
        Self {
            identity,
            connector,
            election_timeout,
            links: Arc::default(),
            moved: Arc::default(),
            commit_notify: Arc::default(),
            quorum_acks: Arc::default(),
        }
    }

    /// When each peer last acknowledged this node as leader.
    pub(crate) fn quorum_acks(&self) -> &QuorumAcks {
        &self.quorum_acks
    }

    /// A copy that opens separate connections to the same peers.
    pub(crate) fn with_own_connections(&self) -> Self {
        Self { links: Arc::default(), ..self.clone() }
    }

    /// Sends the commit index to followers without delay, because a follower read waits for `index`.
    pub(crate) fn notify_commit(&self, index: u64) {
        self.commit_notify.want(index);
    }

    /// Connects to a peer at `now` for as long as the membership lists it at `known`.
    pub(crate) fn note_move(&self, target: NodeId, known: &str, now: &str) {
        self.moved.lock().insert(target, (known.to_owned(), now.to_owned()));
        self.link(target, known);
    }

    /// The link to a peer. An existing link is redirected to `url`.
    pub(crate) fn link(&self, target: NodeId, url: &str) -> Arc<PeerLink> {
        let moved =
            self.moved.lock().get(&target).filter(|(known, _)| known == url).map(|(_, now)| now.clone());
        let url = moved.as_deref().unwrap_or(url);
        let mut links = self.links.lock();
        let link = links.entry(target).or_insert_with(|| Arc::new(self.new_link(target, url)));
        link.move_to(url);
        link.clone()
    }

    fn new_link(&self, target: NodeId, url: &str) -> PeerLink {
        PeerLink::new(self.identity.clone(), self.connector.clone(), target, url.to_owned())
    }

    /// Verifies that the peer `target` answers at `url`, and uses that URL from now on.
    pub(crate) async fn find(&self, target: NodeId, url: &str) -> Result<(), WireError> {
        self.new_link(target, url).connect().await?;
        self.link(target, url);
        Ok(())
    }
}

/// Talks to one peer.
#[derive(Debug)]
pub(crate) struct PeerClient {
    target: NodeId,
    link: Arc<PeerLink>,
    heartbeats: Heartbeats,
    network: Network,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> PeerClient {
        let link = self.link(target, &node.url);
        let heartbeats = Heartbeats::new(self, target, link.clone());
        PeerClient { target, link, heartbeats, network: self.clone() }
    }
}

fn unreachable(error: &WireError) -> Unreachable<Types> {
    Unreachable::new(error)
}

impl PeerClient {
    async fn ask<A: JsonRepr>(
        &self,
        kind: FrameKind,
        request: &impl JsonRepr,
        option: &RPCOption,
    ) -> Result<A, RPCError<Types>> {
        let request = json_repr::to_json(request).map_err(|e| Unreachable::new(&e))?;
        let answer =
            self.link.call(kind, request.into(), option.hard_ttl()).await.map_err(|e| unreachable(&e))?;
        json_repr::from_json(&answer).map_err(|e| Unreachable::new(&e).into())
    }
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.heartbeats.send(&rpc, option.soft_ttl()).await.map_err(|e| unreachable(&e).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        // A peer that answers nothing for this long is treated as unreachable.
        let silence = self.network.election_timeout * 4;
        Box::pin(async move {
            let mut input = input.fuse();
            let Some(first) = input.next().await else { return Ok(futures_util::stream::empty().boxed()) };
            let second = input.next().now_or_never();
            if first.entries.is_empty() && matches!(second, Some(None)) {
                // A heartbeat, or a confirmation for reads: it needs no connection of its own.
                return stream_append_sequential(self, futures_util::stream::iter([first]), option).await;
            }
            let term = first.vote.leader_id.term;
            let begun = [Some(first), second.flatten()].into_iter().flatten();
            let input = futures_util::stream::iter(begun).chain(input);
            let connection = self.link.connect().await.map_err(|e| unreachable(&e))?;
            let (reader, writer) = connection.split();
            let sent = Sent::default();
            let sender = AbortOnDropHandle::new(tokio::spawn(send_appends(
                input,
                writer,
                sent.clone(),
                self.network.commit_notify.clone(),
            )));
            let answers = AppendResponses { reader, sender, sent, silence };
            let (target, quorum_acks) = (self.target, self.network.quorum_acks());
            let stream = futures_util::stream::unfold(Some(answers), move |answers| async move {
                let mut answers = answers?;
                match answers.next().await {
                    Ok(None) => None,
                    Ok(Some((sent, answer))) => {
                        if !matches!(answer, Err(StreamAppendError::HigherVote(_))) {
                            quorum_acks.note(target, term, sent);
                        }
                        Some((Ok(answer), Some(answers)))
                    }
                    Err(error) => Some((Err(unreachable(&error).into()), None)),
                }
            });
            Ok(stream.boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(FrameKind::Vote, &rpc, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(FrameKind::PreVote, &rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let send = async { transfer::send(self.link.connect().await?, vote, snapshot).await };
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = send => sent.map_err(|e| unreachable(&e).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.ask(FrameKind::Transfer, &req, &option).await
    }
}

/// Send times of the unanswered requests, oldest first.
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
        codec::put_append(&mut frame, &request).map_err(std::io::Error::from)?;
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
}

impl AppendResponses {
    /// The next answer, and when its request was sent.
    async fn next(&mut self) -> Result<Option<(BootInstant, StreamAppendResult<Types>)>, WireError> {
        loop {
            let frame = match tokio::time::timeout(self.silence, self.reader.next()).await {
                Ok(frame) => frame?,
                // The timeout only counts while a request is outstanding.
                Err(_) if !self.sent.lock().is_empty() => return Err(WireError::Silent),
                Err(_) => continue,
            };
            let Some(frame) = frame else {
                let all = self.sender.is_finished() && self.sent.lock().is_empty();
                return if all { Ok(None) } else { Err(WireError::Closed) };
            };
            let sent = self.sent.lock().pop_front();
            let sent = sent.ok_or_else(|| WireError::Refused("an answer to nothing".into()))?;
            return decode_append_answer(frame.payload).map(|answer| Some((sent, answer)));
        }
    }
}

/// Success is by far the most frequent answer: it is empty.
pub(crate) fn encode_heartbeat_answer(answer: &AppendEntriesResponse<Types>) -> Result<Bytes, WireError> {
    match answer {
        AppendEntriesResponse::Success => Ok(Bytes::new()),
        answer => Ok(json_repr::to_json(answer)?.into()),
    }
}

fn decode_heartbeat_answer(payload: &Bytes) -> Result<AppendEntriesResponse<Types>, WireError> {
    if payload.is_empty() { Ok(AppendEntriesResponse::Success) } else { Ok(json_repr::from_json(payload)?) }
}

pub(crate) fn encode_append_answer(answer: &StreamAppendResult<Types>) -> Result<Vec<u8>, WireError> {
    let mut out = Vec::with_capacity(32);
    match answer {
        Ok(matched) => {
            out.push(0);
            codec::put_log_id_option(&mut out, matched.as_ref());
        }
        Err(error) => {
            out.push(1);
            out.append(&mut json_repr::to_json(error)?);
        }
    }
    Ok(out)
}

fn decode_append_answer(mut payload: Bytes) -> Result<StreamAppendResult<Types>, WireError> {
    if !payload.has_remaining() {
        return Err(WireError::Closed);
    }
    match payload.get_u8() {
        0 => Ok(Ok(codec::get_log_id_option(&mut payload).map_err(std::io::Error::from)?)),
        _ => Ok(Err(json_repr::from_json(&payload)?)),
    }
}

impl Connection {
    async fn answer(&mut self, timeout: Duration) -> Result<Bytes, WireError> {
        let frame = tokio::time::timeout(timeout, self.next()).await.map_err(|_| WireError::Silent)??;
        frame.ok_or(WireError::Closed)?.into_answer()
    }
}
