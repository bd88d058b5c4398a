//! The state machine that an application implements, and the adapter that drives it for openraft.
//!
//! A [`Machine`] is in-memory state that changes only by applying committed commands in order. The log and the
//! snapshots make it durable: before it serves, a restarted node loads the newest snapshot and applies the log up to
//! the saved commit mark. Snapshots are written from a cheap frozen view, so commands are still applied meanwhile.
//!
//! A snapshot holds the whole state, however little has changed. A large snapshot therefore waits until the log has
//! grown by a quarter of its size. This keeps snapshot writes proportional to client writes, and log replay
//! proportional to the snapshot's size. A snapshot that does not fit on the disk is left out, and the node goes on.

use std::{
    io::{self, Read, Write},
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
    type_config::alias::SnapshotOf,
};
use tokio::sync::watch;

use super::{
    instruments::{Instruments, Stage},
    snapshot::{Attempt, SnapshotFile, SnapshotHead, SnapshotReader, SnapshotStore},
    types::{LogId, Payload, Reply, SnapshotMeta, StoredMembership, Types},
};

mod any;

pub(crate) use any::AnyMachine;

/// Snapshots below this size are taken as often as the settings say.
const SMALL_BYTES: u64 = 16 << 20;
/// A larger snapshot waits until the log has grown by its size divided by this.
const GROWTH: u64 = 4;
/// Overhead of an entry beyond its command, in the log's index and during replay.
const ENTRY_BYTES: u64 = 256;

/// State that is replicated by applying the same commands in the same order everywhere.
///
/// Methods take `&self`: the application shares the machine with its readers and locks inside.
pub trait Machine: Send + Sync + 'static {
    /// A consistent view of the state that later commands do not change.
    type Frozen: Send + Sync + 'static;

    /// Applies a committed command and returns the reply for its proposer. Must depend only on the state, the command
    /// and `index`. Must not fail: an invalid command gets a reply and changes nothing.
    fn apply(&self, index: u64, command: Bytes) -> Bytes;
    /// Why the last command could not be applied: it comes from a newer version of the application, and this version
    /// does not understand it. The node stops there, before its state diverges from the other members'.
    fn failure(&self) -> Option<String> {
        None
    }
    /// Takes a frozen view of the state. Must be fast, because it blocks commands.
    fn freeze(&self) -> Self::Frozen;
    /// Writes a frozen state.
    ///
    /// # Errors
    /// Any error from `out`.
    fn write(frozen: &Self::Frozen, out: &mut dyn Write) -> io::Result<()>;
    /// Replaces the state with one read from `input`, all or nothing.
    ///
    /// # Errors
    /// When `input` fails or does not parse.
    fn restore(&self, input: &mut dyn Read) -> io::Result<()>;
}

/// Drives a [`Machine`] for openraft.
pub struct Replica<M: Machine> {
    machine: Arc<M>,
    store: SnapshotStore,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    applied: watch::Sender<u64>,
    /// Bytes of entries since the last snapshot.
    grown: u64,
    instruments: Arc<Instruments>,
}

impl<M: Machine> std::fmt::Debug for Replica<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("last_applied", &self.last_applied).finish_non_exhaustive()
    }
}

impl<M: Machine> Replica<M> {
    /// Loads the newest snapshot, if any, into `machine`. Returns the replica and a watch on the last applied index
    /// plus one.
    ///
    /// # Errors
    /// When the snapshot is damaged or the disk fails.
    pub fn open(
        machine: Arc<M>,
        store: SnapshotStore,
        instruments: Arc<Instruments>,
    ) -> io::Result<(Self, watch::Receiver<u64>)> {
        let (applied, observer) = watch::channel(0);
        let membership = StoredMembership::default();
        let mut replica =
            Self { machine, store, last_applied: None, membership, applied, grown: 0, instruments };
        if let Some((head, file)) = replica.store.newest()? {
            let began = Instant::now();
            restore(&*replica.machine, &file)?;
            tracing::info!(bytes = file.bytes, took = ?began.elapsed(), "the newest snapshot is loaded");
            replica.loaded(&head.meta, file.bytes);
            replica.store.remove_old()?;
        }
        Ok((replica, observer))
    }

    /// Id of the last applied entry.
    pub(super) fn last_applied(&self) -> Option<LogId> {
        self.last_applied
    }

    /// Whether the log has grown enough for another snapshot.
    fn due(&self) -> bool {
        // An unreadable snapshot is replaced.
        let newest = self.store.newest().ok().flatten().map_or(0, |(_, file)| file.bytes);
        self.store.is_wanted() || newest < SMALL_BYTES || self.grown >= newest / GROWTH
    }

    fn loaded(&mut self, meta: &SnapshotMeta, bytes: u64) {
        self.store.note(meta, bytes);
        self.instruments.snapshot_size(bytes);
        self.grown = 0;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.applied.send_replace(self.last_applied.map_or(0, |id| id.index + 1));
    }
}

fn restore(machine: &impl Machine, file: &SnapshotFile) -> io::Result<()> {
    let mut reader = io::BufReader::with_capacity(64 << 10, SnapshotReader::new(file)?);
    machine.restore(&mut reader)?;
    // Read to the end, so that the closing mark is checked too.
    io::copy(&mut reader, &mut io::sink())?;
    Ok(())
}

impl<M: Machine> RaftStateMachine<Types> for Replica<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let began = Instant::now();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.last_applied = Some(entry.log_id);
            self.instruments.timeline.mark(Stage::Committed, entry.log_id.index);
            let reply = match entry.payload {
                Payload::Blank => Reply::default(),
                Payload::Normal(command) => {
                    self.grown += ENTRY_BYTES + command.0.len() as u64;
                    let reply = self.machine.apply(entry.log_id.index, command.0);
                    if let Some(reason) = self.machine.failure() {
                        return Err(io::Error::other(format!("entry {}: {reason}", entry.log_id.index)));
                    }
                    Reply(reply)
                }
                Payload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Reply::default()
                }
            };
            self.instruments.timeline.mark(Stage::Applied, entry.log_id.index);
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        self.applied.send_replace(self.last_applied.map_or(0, |id| id.index + 1));
        self.instruments.apply_seconds.observe(began.elapsed());
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<M>> {
        // Raft asks again after as many entries as the settings say.
        if force || self.due() { Some(self.get_snapshot_builder().await) } else { None }
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        self.grown = 0;
        let meta = SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() };
        Builder {
            frozen: Some((self.machine.freeze(), self.store.attempt())),
            meta,
            store: self.store.clone(),
            instruments: self.instruments.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        // The file is durable under its final name before the state changes, so that a crash in between
        // restarts from it.
        let (machine, store, expected) = (self.machine.clone(), self.store.clone(), meta.clone());
        let install = move || {
            let file = store.import(&expected, &snapshot)?;
            restore(&*machine, &file)?;
            store.remove_old().map(|()| file.bytes)
        };
        // This takes seconds for millions of keys, and votes and heartbeats must continue meanwhile.
        let bytes = tokio::task::spawn_blocking(install).await.map_err(io::Error::other)??;
        self.loaded(meta, bytes);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, SnapshotFile>>> {
        let newest = self.store.newest()?;
        Ok(newest.map(|(head, snapshot)| SnapshotOf::<Types, _> { meta: head.meta, snapshot }))
    }
}

/// Writes one snapshot of a frozen state.
pub struct Builder<M: Machine> {
    frozen: Option<(M::Frozen, Attempt)>,
    meta: SnapshotMeta,
    store: SnapshotStore,
    instruments: Arc<Instruments>,
}

impl<M: Machine> std::fmt::Debug for Builder<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("meta", &self.meta).finish_non_exhaustive()
    }
}

impl<M: Machine> RaftSnapshotBuilder<Types> for Builder<M> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotFile>> {
        let (frozen, _attempt) =
            self.frozen.take().ok_or_else(|| io::Error::other("a builder builds one snapshot"))?;
        let (meta, store) = (self.meta.clone(), self.store.clone());
        let began = Instant::now();
        let write = move || store.build(&SnapshotHead { meta }, &|out| M::write(&frozen, out));
        let Some(snapshot) = tokio::task::spawn_blocking(write).await.map_err(io::Error::other)?? else {
            // An error would stop the node. openraft reads only the metadata, and ignores a snapshot that covers nothing.
            let snapshot = SnapshotFile::empty()?;
            return Ok(SnapshotOf::<Types, _> { meta: SnapshotMeta::default(), snapshot });
        };
        self.instruments.snapshot_seconds.observe(began.elapsed());
        self.instruments.snapshot_size(snapshot.bytes);
        Ok(SnapshotOf::<Types, _> { meta: self.meta.clone(), snapshot })
    }
}

#[cfg(test)]
mod tests;
