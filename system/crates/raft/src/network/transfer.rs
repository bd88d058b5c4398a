//! Sends a snapshot to a peer, over a connection of its own.
//!
//! The peer reports its progress after each chunk. This bounds the bytes in flight, and lets a transfer time out only
//! when it makes no progress, however slow the link is. The next transfer resumes where this one stopped.

use std::time::Duration;

use openraft::{raft::SnapshotResponse, type_config::alias::SnapshotOf};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{
    connector::within,
    wire::{Connection, FrameKind, Receiver, WireError},
};
use crate::{
    json_repr,
    snapshot::SnapshotFile,
    timing::Timing,
    types::{SnapshotMeta, Types, Vote},
};

/// Bytes sent at once.
const PART_BYTES: u64 = 64 << 10;
/// Most bytes in flight. A peer may receive these twice after a reconnect.
const IN_FLIGHT_BYTES: u64 = 1 << 20;
/// A transfer fails after this long without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long checking and installing a received snapshot may take.
pub(crate) const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// First message about a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotOffer {
    #[serde(with = "json_repr")]
    pub(crate) vote: Vote,
    #[serde(with = "json_repr")]
    pub(crate) meta: SnapshotMeta,
    pub(crate) bytes: u64,
    /// Always true. A member of 0.1.9 reports its progress after each chunk only if it is.
    reports: bool,
}

impl SnapshotOffer {
    pub(crate) fn new(vote: Vote, meta: SnapshotMeta, bytes: u64) -> Self {
        Self { vote, meta, bytes, reports: true }
    }
}

/// How many bytes of the snapshot the receiver has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotProgress {
    pub(crate) bytes: u64,
    /// Always true. A member of 0.1.9 reads the reports only if it is.
    reports: bool,
}

impl SnapshotProgress {
    pub(crate) fn at(bytes: u64) -> Self {
        Self { bytes, reports: true }
    }
}

async fn progress(receiver: &mut Receiver, timing: Timing) -> Result<SnapshotProgress, WireError> {
    Ok(serde_json::from_slice(&receiver.answer(timing.scaled(PROGRESS_TIMEOUT)).await?)?)
}

pub(super) async fn send(
    mut connection: Connection,
    timing: Timing,
    vote: Vote,
    snapshot: SnapshotOf<Types, SnapshotFile>,
) -> Result<SnapshotResponse<Types>, WireError> {
    let file = snapshot.snapshot;
    let offer = SnapshotOffer::new(vote, snapshot.meta, file.bytes);
    connection.send(FrameKind::SnapshotBegin, 0, &serde_json::to_vec(&offer)?).await?;
    let (mut receiver, mut sender) = connection.split();
    let resume_at = progress(&mut receiver, timing).await?.bytes;
    let timeout = timing.scaled(PROGRESS_TIMEOUT);
    let (report, mut arrived) = watch::channel(resume_at);
    let send_parts = async {
        let mut at = resume_at;
        while at < file.bytes {
            let has_room = |arrived: &u64| at.saturating_sub(*arrived) < IN_FLIGHT_BYTES;
            arrived.wait_for(has_room).await.map_err(|_| WireError::Closed)?;
            let part = file.read_part(at, PART_BYTES).await?;
            within(timeout, sender.send(FrameKind::SnapshotChunk, at, &part)).await??;
            within(timeout, sender.flush()).await??;
            at += part.len() as u64;
        }
        Ok::<_, WireError>(())
    };
    let read_reports = async {
        while *report.borrow() < file.bytes {
            report.send_replace(progress(&mut receiver, timing).await?.bytes);
        }
        Ok(())
    };
    tokio::try_join!(send_parts, read_reports)?;
    sender.send(FrameKind::SnapshotEnd, 0, &[]).await?;
    sender.flush().await?;
    Ok(json_repr::from_json(&receiver.answer(INSTALL_TIMEOUT).await?)?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
        time::{Instant, sleep},
    };

    use super::*;
    use crate::{disk::RealDisk, snapshot::SnapshotHead, snapshot::SnapshotStore, types::LeaderId};

    /// Relays 8 KiB a second.
    async fn relay_slowly(mut from: impl AsyncReadExt + Unpin, mut to: impl AsyncWriteExt + Unpin) {
        let mut bytes = [0; 8 << 10];
        while let Ok(read @ 1..) = from.read(&mut bytes).await {
            sleep(Duration::from_secs(1)).await;
            if to.write_all(&bytes[..read]).await.is_err() {
                return;
            }
        }
        let _ = to.shutdown().await;
    }

    /// Receives a snapshot, but stalls after `most` bytes. Returns how many bytes arrived.
    async fn receive(stream: DuplexStream, most: u64, vote: Vote) -> u64 {
        let mut connection = Connection::new(stream);
        let mut bytes = 0;
        while let Ok(Some(frame)) = connection.next().await {
            if frame.kind == FrameKind::SnapshotChunk {
                bytes += frame.payload.len() as u64;
            }
            if bytes > most {
                sleep(Duration::from_secs(3600)).await;
            }
            let answer = match frame.kind {
                FrameKind::SnapshotEnd => json_repr::to_json(&SnapshotResponse::<Types>::new(vote)),
                _ => serde_json::to_vec(&SnapshotProgress::at(bytes)),
            };
            connection.send(FrameKind::Answer, frame.id, &answer.unwrap()).await.unwrap();
        }
        bytes
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_may_be_slow_but_must_not_stall() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(Arc::new(RealDisk), dir.path().into()).unwrap();
        let mut writer = store.begin(&SnapshotHead { meta: SnapshotMeta::default() }).unwrap();
        std::io::Write::write_all(&mut writer, &vec![7; 2 << 20]).unwrap();
        let file = writer.finish().unwrap();
        let vote = Vote { leader_id: LeaderId { term: 1, node_id: 1 }, committed: true };
        let transfer = async |most| {
            let ((near, there), (far, receiver)) = (duplex(32 << 10), duplex(32 << 10));
            let ((there_in, there_out), (far_in, far_out)) = (tokio::io::split(there), tokio::io::split(far));
            tokio::spawn(relay_slowly(there_in, far_out));
            tokio::spawn(async move {
                let (mut from, mut to) = (far_in, there_out);
                tokio::io::copy(&mut from, &mut to).await
            });
            let received = tokio::spawn(receive(receiver, most, vote));
            let snapshot = SnapshotOf::<Types, _> { meta: SnapshotMeta::default(), snapshot: file.clone() };
            let began = Instant::now();
            let sent = send(Connection::new(near), Timing::default(), vote, snapshot).await;
            (sent, began.elapsed(), received)
        };
        let (sent, took, received) = transfer(u64::MAX).await;
        assert_eq!(sent.unwrap().vote, vote);
        assert!(took > Duration::from_secs(250), "not slow: {took:?}");
        assert_eq!(received.await.unwrap(), file.bytes);

        let (sent, took, _) = transfer(100 << 10).await;
        assert!(matches!(sent, Err(WireError::Silent)));
        assert!(took < Duration::from_secs(60), "given up after {took:?} only");
    }
}
