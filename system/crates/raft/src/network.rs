//! Connections to peers.
//!
//! A node reaches a peer at its public URL. A request to [`PATH`] is upgraded to a stream of frames, so one port serves
//! clients and peers. A node has up to four connections to a peer, so that a large transfer delays no heartbeat:
//!
//! - The *control link* carries votes, heartbeats and read indexes. Many requests can be in flight on it at once.
//! - The *data link* carries forwarded writes and the first entries of a leader in the same way.
//! - A steady stream of entries gets a pipelined connection, whose responses come in order.
//! - A snapshot gets a connection too, and its transfer resumes after an interruption.
//!
//! Every connection starts with a handshake that names the cluster, the sender and the target. It is refused if one of
//! them is wrong. On each connection, the peer reports how many bytes have arrived (`flow`).

use std::{
    collections::BTreeMap,
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::{Buf, Bytes};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt as _, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use parking_lot::Mutex;

use super::{
    codec,
    identity::Identity,
    json_repr::{self, HeartbeatRefusal, JsonRepr},
    snapshot::SnapshotFile,
    timing::Timing,
    types::{LogId, NodeId, Peer, Types, Vote},
};
use appends::Appends;
use commit_notify::CommitNotify;
use connector::within;
use heartbeats::Heartbeats;
use laggards::Laggards;
use link::PeerLink;
use quorum_acks::QuorumAcks;
use uplink::Uplink;
use wire::{FrameKind, WireError};

mod appends;
mod byte_count;
mod commit_notify;
pub mod connector;
mod flow;
#[cfg(any(fuzzing, test))]
pub mod fuzz;
mod heartbeats;
mod laggards;
pub(crate) mod link;
mod overlap;
pub(crate) mod quorum_acks;
pub(crate) mod server;
mod stale_tail;
pub(crate) mod transfer;
mod uplink;
pub mod wire;

/// Upgrade endpoint for peer connections.
pub const PATH: &str = "/raft/stream";

/// The multiplexed connections to one peer.
#[derive(Debug, Clone)]
pub(crate) struct Links {
    pub(crate) control: Arc<PeerLink>,
    pub(crate) data: Arc<PeerLink>,
}

/// The connections to all peers.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    identity: Arc<Identity>,
    connector: connector::PeerConnector,
    timing: Timing,
    links: Arc<Mutex<BTreeMap<NodeId, Links>>>,
    /// Peers that announced a new address: the URL in the membership at that time, and the new URL.
    moved: Arc<Mutex<BTreeMap<NodeId, (String, String)>>>,
    uplink: Arc<Uplink>,
    commit_notify: Arc<CommitNotify>,
    quorum_acks: Arc<QuorumAcks>,
    laggards: Arc<Laggards>,
    are_heartbeats_paused: Arc<AtomicBool>,
}

impl Network {
    pub(crate) fn new(identity: Arc<Identity>, connector: connector::PeerConnector, timing: Timing) -> Self {
        Self {
            identity,
            connector,
            timing,
            links: Arc::default(),
            moved: Arc::default(),
            uplink: Arc::new(Uplink::new(timing)),
            commit_notify: Arc::default(),
            quorum_acks: Arc::default(),
            laggards: Arc::default(),
            are_heartbeats_paused: Arc::default(),
        }
    }

    /// When each peer last acknowledged this node as leader.
    pub(crate) fn quorum_acks(&self) -> &QuorumAcks {
        &self.quorum_acks
    }

    pub(crate) fn laggards(&self) -> &Laggards {
        &self.laggards
    }

    /// During a pause, a heartbeat fails without being sent. So does a confirmation for reads.
    pub(crate) fn pause_heartbeats(&self, is_paused: bool) {
        self.are_heartbeats_paused.store(is_paused, Ordering::Relaxed);
    }

    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// The longest round trip to any peer, as last measured.
    pub(crate) fn round_trip(&self) -> Duration {
        self.links.lock().values().map(|links| links.control.round_trip()).max().unwrap_or_default()
    }

    /// How many bytes of entries and snapshots a peer has reported to have received.
    pub(crate) fn delivered_bytes(&self, target: NodeId) -> u64 {
        self.links.lock().get(&target).map_or(0, |links| links.data.delivered_bytes())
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

    /// The control link to a peer.
    pub(crate) fn link(&self, target: NodeId, url: &str) -> Arc<PeerLink> {
        self.links(target, url).control
    }

    /// The links to a peer. Existing ones are redirected to `url`.
    pub(crate) fn links(&self, target: NodeId, url: &str) -> Links {
        let moved =
            self.moved.lock().get(&target).filter(|(known, _)| known == url).map(|(_, now)| now.clone());
        let url = moved.as_deref().unwrap_or(url);
        let new_link = || Arc::new(self.new_link(target, url));
        let mut all = self.links.lock();
        let links = all.entry(target).or_insert_with(|| Links { control: new_link(), data: new_link() });
        links.control.move_to(url);
        links.data.move_to(url);
        links.clone()
    }

    fn new_link(&self, target: NodeId, url: &str) -> PeerLink {
        PeerLink::new(self, target, url.to_owned())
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
    links: Links,
    heartbeats: Heartbeats,
    network: Network,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> PeerClient {
        let links = self.links(target, &node.url);
        let heartbeats = Heartbeats::new(self, target, links.control.clone());
        PeerClient { target, links, heartbeats, network: self.clone() }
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
        let answer = self
            .links
            .control
            .call(kind, request.into(), option.hard_ttl())
            .await
            .map_err(|e| unreachable(&e))?;
        json_repr::from_json(&answer).map_err(|e| Unreachable::new(&e).into())
    }
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        if self.network.are_heartbeats_paused.load(Ordering::Relaxed) {
            return Err(unreachable(
                &std::io::Error::other("this leader has no majority, and pauses").into(),
            )
            .into());
        }
        // openraft sends the next heartbeat only after this call has returned.
        let answer = within(option.hard_ttl(), self.heartbeats.send(&rpc, option.soft_ttl())).await;
        answer.flatten().map_err(|error| unreachable(&error).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let mut input = input.fuse();
            // openraft holds the first request back while this leader has no majority.
            let first = tokio::select! {
                biased;
                first = input.next() => first,
                error = self.network.laggards.interrupted(self.target) => return Err(unreachable(&error).into()),
            };
            let Some(first) = first else { return Ok(futures_util::stream::empty().boxed()) };
            let second = input.next().now_or_never();
            if first.entries.is_empty() && matches!(second, Some(None)) {
                // A heartbeat, or a confirmation for reads.
                let answer = self.append_entries(first, option).await;
                return Ok(futures_util::stream::iter([answer]).boxed());
            }
            let term = first.vote.leader_id.term;
            let begun = [Some(first), second.flatten()].into_iter().flatten();
            let requests = futures_util::stream::iter(begun).chain(input).boxed();
            let appends = Appends { network: &self.network, links: &self.links, target: self.target, term };
            let answers = self.network.laggards.interruptible(self.target, appends.send(requests));
            Ok(answers.map_err(|error| unreachable(&error).into()).boxed())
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
        let send = async {
            let connection = self.links.data.connect().await?;
            let next_index = snapshot.meta.last_log_id.map_or(0, |id| id.index + 1);
            let _sending = self.network.laggards.sending(self.target, next_index);
            transfer::send(connection, self.network.timing, vote, snapshot).await
        };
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

/// Success is by far the most frequent answer: it is empty.
pub(crate) fn encode_heartbeat_answer(answer: &AppendResult<Types>) -> Result<Bytes, WireError> {
    let refusal = match answer {
        Ok(_) => return Ok(Bytes::new()),
        Err(AppendError::Conflict { .. }) => HeartbeatRefusal::Conflict,
        Err(AppendError::HigherVote(vote)) => HeartbeatRefusal::HigherVote(*vote),
    };
    Ok(serde_json::to_vec(&refusal)?.into())
}

/// The entries of a request, which the answer in a heartbeat's frame does not repeat.
#[derive(Debug, Clone, Copy, PartialEq)]
struct EntryRange {
    /// The entry before the first one that is sent.
    previous: Option<LogId>,
    /// The last entry that is sent, or `previous` if there is none.
    last: Option<LogId>,
}

impl EntryRange {
    fn in_request(request: &AppendEntriesRequest<Types>) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id);
        Self { previous: request.prev_log_id, last: last.or(request.prev_log_id) }
    }
}

fn decode_heartbeat_answer(payload: &Bytes, sent: EntryRange) -> Result<AppendResult<Types>, WireError> {
    if payload.is_empty() {
        return Ok(Ok(sent.last));
    }
    match serde_json::from_slice(payload)? {
        HeartbeatRefusal::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
        HeartbeatRefusal::Conflict => match sent.previous {
            Some(log_id) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            None => Err(WireError::Refused("a conflict before the first entry".into())),
        },
    }
}

pub(crate) fn encode_append_answer(answer: &AppendResult<Types>) -> Result<Vec<u8>, WireError> {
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

fn decode_append_answer(mut payload: Bytes) -> Result<AppendResult<Types>, WireError> {
    if !payload.has_remaining() {
        return Err(WireError::Closed);
    }
    match payload.get_u8() {
        0 => Ok(Ok(codec::get_log_id_option(&mut payload).map_err(std::io::Error::from)?)),
        _ => Ok(Err(json_repr::from_json(&payload)?)),
    }
}
