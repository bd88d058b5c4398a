//! The receiving side of peer connections.
//!
//! Each connection has one task. Appends go to the Raft core and are answered in order, with up to 64 in flight. Other
//! requests are answered in any order, with up to 256 in flight per connection. Forwarded writes go to the application.
//! Entries wait briefly for room in the log, and are then refused. A protocol violation closes the connection.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use openraft::{raft::AppendError, type_config::alias::SnapshotOf};
use serde::Serialize;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    encode_append_answer, encode_heartbeat_answer,
    flow::{Arrivals, REPORT_BYTES},
    stale_tail,
    transfer::{SnapshotOffer, SnapshotProgress},
    wire::{Connection, Frame, FrameKind, Greeting, Hello, Sender, Terms, Welcome, WireError},
};
use crate::node::Core;
use crate::{
    codec,
    identity::Identity,
    instruments::Instruments,
    json_repr::{self, JsonRepr},
    node::{
        forward::{self, Forwarded},
        leader_liveness::LeaderLiveness,
        reads::ReadIndexes,
        removal,
    },
    snapshot::{PartialSnapshot, SnapshotStore},
    space::{Receipts, Space},
    timing::Timing,
    types::{Entry, NodeId, Types},
};

/// Timeout for a peer's handshake.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
const APPENDS_MAX: usize = 64;
const REQUESTS_MAX: usize = 256;
const ANSWERS_MAX: usize = 1024;

/// Serves requests from peers.
pub(crate) struct PeerServer {
    pub(crate) raft: Core,
    pub(crate) identity: Arc<Identity>,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) space: Arc<Space>,
    pub(crate) reads: ReadIndexes,
    pub(crate) liveness: LeaderLiveness,
    pub(crate) timing: Timing,
    /// See [`Terms::promise`].
    pub(crate) promise: Duration,
    pub(crate) instruments: Arc<Instruments>,
    pub(crate) stop: CancellationToken,
}

impl PeerServer {
    /// Serves one upgraded connection to its end.
    pub(crate) fn serve(
        self: Arc<Self>,
        connection: Connection,
        application: Arc<dyn Forwarded>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let stop = self.stop.clone();
            let served = tokio::select! {
                () = stop.cancelled() => return,
                served = self.serve_connection(connection, application) => served,
            };
            if let Err(error) = served {
                tracing::debug!(%error, "a peer connection ended");
            }
        })
    }

    async fn serve_connection(
        self: Arc<Self>,
        mut connection: Connection,
        application: Arc<dyn Forwarded>,
    ) -> Result<(), WireError> {
        let first = tokio::time::timeout(self.timing.scaled(GREETING_TIMEOUT), connection.next()).await;
        let first = first.map_err(|_| WireError::Silent)??.ok_or(WireError::Closed)?;
        let greeting = match Greeting::<Hello>::from_json(&first.payload) {
            Ok(greeting) => greeting,
            Err(refusal) => {
                if queuebench_service::telemetry::throttle::allows((self.identity.node(), "handshake")) {
                    tracing::warn!(%refusal, "a peer was refused");
                }
                return connection.send(FrameKind::Refusal, 0, refusal.as_bytes()).await;
            }
        };
        if let Err(refusal) = self.identity.accept(&greeting) {
            let hello = &greeting.who;
            if queuebench_service::telemetry::throttle::allows((hello.from, refusal.to_string())) {
                tracing::warn!(peer = hello.from, name = hello.name, %refusal, "a peer was refused");
            }
            let kind = if self.identity.has_lost(hello) { FrameKind::Lost } else { FrameKind::Refusal };
            return connection.send(kind, 0, refusal.to_string().as_bytes()).await;
        }
        let welcome = Welcome { name: self.identity.name(), incarnation: self.identity.incarnation() };
        let terms = Terms::welcoming(self.promise, removal::listing(&self.raft, greeting.who.from));
        connection
            .send(FrameKind::Answer, 0, &serde_json::to_vec(&self.identity.greet(welcome, terms))?)
            .await?;

        let (mut receiver, sender) = connection.split();
        let (answers, queued) = mpsc::channel(ANSWERS_MAX);
        let arrivals = receiver.count_arrivals();
        let mut writer = AbortOnDropHandle::new(tokio::spawn(write_answers(sender, queued, arrivals)));
        let (identity, peer) = (self.identity.clone(), greeting.who.from);
        let mut is_new = true;
        let mut session = Session {
            peer,
            receipts: Arc::new(Receipts::new(self.space.clone())),
            server: self,
            application,
            answers,
            appends: None,
            permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
            snapshot: None,
        };
        let result = loop {
            tokio::select! {
                ended = &mut writer => break ended.map_err(|e| WireError::Io(std::io::Error::other(e)))?,
                frame = receiver.next() => match frame {
                    Ok(Some(frame)) if frame.kind == FrameKind::Lost => {
                        identity.record_loss(peer, &frame.payload);
                        break Ok(());
                    }
                    Ok(Some(frame)) => {
                        // The peer has accepted the welcome.
                        if std::mem::take(&mut is_new) {
                            identity.record_handshake(peer, None);
                        }
                        if let Err(error) = session.take(frame).await { break Err(error) }
                    }
                    Ok(None) => break Ok(()),
                    Err(error) => break Err(error),
                },
            }
        };
        // Send the responses to the appends that the core has accepted before the connection closes.
        session.finish().await;
        if !writer.is_finished() {
            let _ = writer.await;
        }
        result
    }
}

/// A report goes out with the responses, and on its own only while a frame is incomplete.
async fn write_answers(
    mut sender: Sender,
    mut queued: mpsc::Receiver<Frame>,
    arrivals: Arc<Arrivals>,
) -> Result<(), WireError> {
    let mut reported = 0;
    loop {
        tokio::select! {
            biased;
            answer = queued.recv() => match answer {
                Some(answer) => sender.send_waiting(answer, &mut queued).await?,
                None => return sender.finish().await,
            },
            () = arrivals.incomplete.notified() => {}
        }
        let arrived = arrivals.bytes.load(Ordering::Relaxed);
        if arrived - reported >= REPORT_BYTES {
            sender.send(FrameKind::Progress, arrived, &[]).await?;
            reported = arrived;
        }
        sender.flush().await?;
    }
}

struct Appends {
    requests: mpsc::Sender<codec::AppendRequest>,
    task: AbortOnDropHandle<()>,
}

struct Session {
    peer: NodeId,
    receipts: Arc<Receipts>,
    server: Arc<PeerServer>,
    application: Arc<dyn Forwarded>,
    answers: mpsc::Sender<Frame>,
    appends: Option<Appends>,
    permits: Arc<Semaphore>,
    snapshot: Option<(SnapshotOffer, PartialSnapshot)>,
}

impl Session {
    async fn take(&mut self, frame: Frame) -> Result<(), WireError> {
        match frame.kind {
            FrameKind::Append => self.append(frame.payload).await,
            FrameKind::NoRoom => {
                self.server.space.note_full_peer(self.peer);
                Ok(())
            }
            FrameKind::SnapshotBegin | FrameKind::SnapshotChunk | FrameKind::SnapshotEnd => {
                self.snapshot(frame).await
            }
            _ => {
                let Ok(permit) = self.permits.clone().acquire_owned().await else {
                    return Err(WireError::Closed);
                };
                let (server, answers) = (self.server.clone(), self.answers.clone());
                let application = self.application.clone();
                // The permits bound these tasks, and every kind of request is answered in bounded time.
                tokio::spawn(async move {
                    let _permit = permit;
                    let answer = match server.answer(&frame, &*application).await {
                        Ok(answer) => Frame::answer(frame.id, answer),
                        Err(error) => Frame {
                            kind: FrameKind::Refusal,
                            id: frame.id,
                            payload: error.to_string().into(),
                        },
                    };
                    let _ = answers.send(answer).await;
                });
                Ok(())
            }
        }
    }

    async fn append(&mut self, payload: Bytes) -> Result<(), WireError> {
        let request = codec::get_append(payload).map_err(std::io::Error::from)?;
        self.server.wait_for_room(&request.entries, &self.receipts).await?;
        let appends = self.appends.get_or_insert_with(|| {
            let (requests, taken) = mpsc::channel(APPENDS_MAX);
            let results = self.server.raft.stream_append(ReceiverStream::new(taken));
            let (answers, liveness) = (self.answers.clone(), self.server.liveness.clone());
            let receipts = self.receipts.clone();
            let task = AbortOnDropHandle::new(tokio::spawn(async move {
                let mut results = std::pin::pin!(results);
                while let Some(result) = results.next().await {
                    receipts.answer_oldest();
                    if let Ok(Ok(_)) = &result {
                        liveness.beat();
                    }
                    let Ok(Ok(answer)) = result.map(|answer| encode_append_answer(&answer)) else { return };
                    if answers.send(Frame::answer(0, answer.into())).await.is_err() {
                        return;
                    }
                }
            }));
            Appends { requests, task }
        });
        // The core ends the stream after a conflict; the leader opens another one.
        appends.requests.send(request).await.map_err(|_| WireError::Closed)
    }

    async fn snapshot(&mut self, frame: Frame) -> Result<(), WireError> {
        match (frame.kind, self.snapshot.take()) {
            (FrameKind::SnapshotBegin, _) => {
                let offer: SnapshotOffer = serde_json::from_slice(&frame.payload)?;
                let partial = self.server.snapshots.partial(offer.meta.last_log_id.as_ref(), offer.bytes)?;
                self.server.check_room_for_snapshot(offer.bytes - partial.have())?;
                let have = json(&SnapshotProgress::at(partial.have()))?;
                self.snapshot = Some((offer, partial));
                self.answers.send(Frame::answer(frame.id, have)).await.map_err(|_| WireError::Closed)
            }
            (FrameKind::SnapshotChunk, Some((offer, mut partial))) if frame.id == partial.have() => {
                let written =
                    tokio::task::spawn_blocking(move || partial.push(&frame.payload).map(|()| partial));
                let partial = written.await.map_err(std::io::Error::other)??;
                let report = json(&SnapshotProgress::at(partial.have()))?;
                self.snapshot = Some((offer, partial));
                self.answers.send(Frame::answer(frame.id, report)).await.map_err(|_| WireError::Closed)
            }
            (FrameKind::SnapshotEnd, Some((offer, partial))) => {
                let finished = tokio::task::spawn_blocking(move || partial.finish());
                let snapshot = finished.await.map_err(std::io::Error::other)??;
                if let Some(last) = offer.meta.last_log_id {
                    stale_tail::remove(&self.server.raft, offer.vote, last).await?;
                }
                let snapshot = SnapshotOf::<Types, _> { meta: offer.meta, snapshot };
                let installed = self.server.raft.install_full_snapshot(offer.vote, snapshot).await;
                let answer = raft_json(&installed.map_err(|e| WireError::Refused(e.to_string()))?)?;
                self.server.instruments.snapshots_received.increment();
                self.answers.send(Frame::answer(frame.id, answer)).await.map_err(|_| WireError::Closed)
            }
            _ => Err(WireError::Refused("a part of a snapshot out of order".into())),
        }
    }

    async fn finish(self) {
        if let Some(Appends { requests, task }) = self.appends {
            drop(requests);
            let _ = task.await;
        }
    }
}

impl PeerServer {
    /// Gives up before the leader takes the wait for silence.
    async fn wait_for_room(&self, entries: &[Entry], receipts: &Receipts) -> Result<(), WireError> {
        if self.space.receive(entries, receipts, self.timing.election * 2).await {
            return Ok(());
        }
        Err(WireError::Refused("this member has no room for more entries".into()))
    }

    fn check_room_for_snapshot(&self, bytes: u64) -> Result<(), WireError> {
        if self.space.has_room_for_snapshot(bytes) {
            return Ok(());
        }
        let reason = "this member's disk has no room for the leader's snapshot";
        if queuebench_service::telemetry::throttle::allows((self.identity.node(), reason)) {
            tracing::warn!(bytes, "{reason}");
        }
        Err(WireError::Refused(reason.into()))
    }

    async fn answer(&self, frame: &Frame, application: &dyn Forwarded) -> Result<Bytes, WireError> {
        let refused = |error: &dyn std::fmt::Display| WireError::Refused(error.to_string());
        if matches!(frame.kind, FrameKind::Vote | FrameKind::PreVote | FrameKind::Transfer) {
            self.identity.may_vote().map_err(|reason| refused(&reason))?;
        }
        match frame.kind {
            FrameKind::Heartbeat => {
                let request = codec::get_append(frame.payload.clone()).map_err(std::io::Error::from)?;
                let receipts = Receipts::new(self.space.clone());
                if !request.entries.is_empty() {
                    self.wait_for_room(&request.entries, &receipts).await?;
                }
                let answer = self.raft.append_entries(request).await.map_err(|e| refused(&e))?;
                if !matches!(answer, Err(AppendError::HigherVote(_))) {
                    self.liveness.beat();
                }
                encode_heartbeat_answer(&answer)
            }
            FrameKind::Vote => {
                let request = json_repr::from_json(&frame.payload)?;
                raft_json(&self.raft.vote(request).await.map_err(|e| refused(&e))?)
            }
            FrameKind::PreVote => {
                let request = json_repr::from_json(&frame.payload)?;
                raft_json(&self.raft.pre_vote(request).await.map_err(|e| refused(&e))?)
            }
            FrameKind::Transfer => {
                let request = json_repr::from_json(&frame.payload)?;
                raft_json(&self.raft.handle_transfer_leader(request).await.map_err(|e| refused(&e))?)
            }
            FrameKind::ReadIndex => json(&self.reads.on_leader().await.map_err(|e| refused(&e))?),
            FrameKind::Write => forward::encode(&application.write_here(frame.payload.clone()).await),
            _ => Err(WireError::Refused("a frame that is no question".into())),
        }
    }
}

fn raft_json(value: &impl JsonRepr) -> Result<Bytes, WireError> {
    Ok(json_repr::to_json(value)?.into())
}

fn json(value: &impl Serialize) -> Result<Bytes, WireError> {
    Ok(serde_json::to_vec(value)?.into())
}
