//! Admits entries by their bytes, so that neither the log nor the disk overflows.
//!
//! `plan` has the rules. The node's `disk_keeper` applies them ten times a second, and stores the results here as limits on
//! the bytes that the log has written. So the limits hold however fast entries arrive, and admission needs only atomics.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use openraft::{impls::OneshotResponder, raft::ClientWriteResult};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    time::Instant,
};

use crate::{
    log::LogUsage,
    types::{Entry, NodeId, Payload, Types},
};

pub(crate) mod ballast;
mod plan;

pub(crate) use plan::{Limits, Plan};

/// What an entry counts beyond its command. This also bounds the number of abandoned writes.
const ENTRY_BYTES: u64 = 256;
/// How often entries that wait for room look again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

type Answer = ClientWriteResult<Types>;

/// Why a write was refused: a disk has no room for it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoRoom {
    /// This member's own.
    #[error(
        "the disk is nearly full: {free} bytes are free, and the next snapshot and a reserve need up to {needed}; \
         writes resume when there is room"
    )]
    Here {
        /// Free bytes.
        free: u64,
        /// Free bytes above which writes resume.
        needed: u64,
    },
    /// Those of so many followers that no majority could store the write.
    #[error(
        "the disks of too many members are nearly full, as their logs say; writes resume when there is room"
    )]
    Followers,
}

/// One member's account of bytes.
pub(crate) struct Space {
    pub(crate) limits: Limits,
    pub(crate) log: LogUsage,
    /// See [`Plan::quota`].
    pub(crate) quota: AtomicU64,
    /// Bytes of this node's own writes that Raft has not answered, whether or not a client still waits.
    proposed: AtomicU64,
    /// Those for which nobody waits.
    abandoned: Mutex<Vec<(u64, oneshot::Receiver<Answer>)>>,
    /// Bytes of a leader's entries that are admitted here and not yet flushed.
    received: AtomicU64,
    /// The count of written bytes at which writes that add data stop.
    grow_until: AtomicU64,
    /// The same for all commands.
    entries_until: AtomicU64,
    committed_max: AtomicU64,
    free: AtomicU64,
    needed: AtomicU64,
    /// When each follower last said that it has no room.
    full_peers: Mutex<BTreeMap<NodeId, Instant>>,
    is_majority_full: AtomicBool,
}

impl Space {
    pub(crate) fn new(limits: Limits, log: LogUsage) -> Self {
        let unlimited = || AtomicU64::new(u64::MAX);
        Self {
            limits,
            log,
            quota: AtomicU64::default(),
            proposed: AtomicU64::default(),
            abandoned: Mutex::default(),
            received: AtomicU64::default(),
            grow_until: unlimited(),
            entries_until: unlimited(),
            committed_max: unlimited(),
            free: unlimited(),
            needed: AtomicU64::default(),
            full_peers: Mutex::default(),
            is_majority_full: AtomicBool::default(),
        }
    }

    /// Sets the limits. The log had `written` bytes just before the plan's free space was measured.
    pub(crate) fn follow(&self, plan: &Plan, written: u64) {
        self.grow_until.store(written.saturating_add(plan.room_to_grow()), Relaxed);
        self.entries_until.store(written.saturating_add(plan.room_for_entries()), Relaxed);
        self.free.store(plan.free, Relaxed);
        self.needed.store(plan.next_snapshot_bytes() + self.limits.margin, Relaxed);
        // The limit falls only with the log. A state that has shrunk, or the long log of an earlier release, must not
        // stop writes until the next cut.
        let for_now = self.log.committed_bytes().saturating_add(self.limits.step);
        let for_now = for_now.min(self.committed_max.load(Relaxed));
        self.committed_max.store(plan.committed_bytes_max().max(for_now), Relaxed);
        self.abandoned.lock().retain_mut(|(bytes, answer)| {
            let is_pending = matches!(answer.try_recv(), Err(TryRecvError::Empty));
            if !is_pending {
                self.proposed.fetch_sub(*bytes, Relaxed);
            }
            is_pending
        });
    }

    /// Bytes that this node has appended as leader, or taken over from an earlier one, and not committed.
    pub(crate) fn uncommitted_bytes(&self) -> u64 {
        self.proposed.load(Relaxed) + self.log.inherited_bytes()
    }

    fn fits_on_disk(&self, bytes: u64) -> bool {
        self.log.written_bytes() + bytes <= self.entries_until.load(Relaxed)
    }

    fn no_room_here(&self) -> NoRoom {
        let free = self.free.load(Relaxed);
        // Writes since the free space was measured need room in the log and in the snapshot.
        let taken = self.log.written_bytes() + self.proposed.load(Relaxed);
        let beyond = taken.saturating_sub(self.grow_until.load(Relaxed));
        NoRoom::Here { free, needed: self.needed.load(Relaxed).max(free.saturating_add(2 * beyond + 1)) }
    }

    /// Whether this member's own disk has room for more data.
    pub(crate) fn check_own_room(&self) -> Result<(), NoRoom> {
        let has_room = self.log.written_bytes() + self.proposed.load(Relaxed) < self.grow_until.load(Relaxed);
        if has_room { Ok(()) } else { Err(self.no_room_here()) }
    }

    /// Whether the disks have room for a command of this size.
    pub(crate) fn check_room(&self, command_bytes: usize, adds_data: bool) -> Result<(), NoRoom> {
        if !self.fits_on_disk(self.proposed.load(Relaxed) + ENTRY_BYTES + command_bytes as u64) {
            return Err(self.no_room_here());
        }
        if !adds_data {
            return Ok(());
        }
        self.check_own_room()?;
        if self.is_majority_full.load(Relaxed) { Err(NoRoom::Followers) } else { Ok(()) }
    }

    /// Free bytes beyond the next snapshot and the margin.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.free.load(Relaxed).saturating_sub(self.needed.load(Relaxed))
    }

    /// Whether so many more bytes of a leader's snapshot fit.
    pub(crate) fn has_room_for_snapshot(&self, bytes: u64) -> bool {
        bytes.saturating_add(self.limits.portion) <= self.free.load(Relaxed)
    }

    /// Counts a write from now until Raft has answered it.
    pub(crate) fn propose(&self, command_bytes: usize) -> Proposal<'_> {
        let bytes = ENTRY_BYTES + command_bytes as u64;
        let before = self.proposed.fetch_add(bytes, Relaxed);
        Proposal { space: self, bytes, before, answer: None }
    }

    /// Waits until a leader's entries fit, at most for `patience`. Entries without commands always pass, because a new
    /// leader serves no reads before it has committed one.
    pub(crate) async fn receive(&self, entries: &[Entry], receipts: &Receipts, patience: Duration) -> bool {
        let size = |entry: &Entry| match &entry.payload {
            Payload::Normal(command) => ENTRY_BYTES + command.0.len() as u64,
            Payload::Blank | Payload::Membership(_) => 0,
        };
        let bytes: u64 = entries.iter().map(size).sum();
        // Uncommitted entries do not count towards the log's limit: only more entries can commit them.
        let fits = || {
            let received = self.received.load(Relaxed);
            self.fits_on_disk(received + bytes)
                && self.log.committed_bytes() + received < self.committed_max.load(Relaxed)
        };
        let mut waited = Duration::ZERO;
        while bytes > 0 && !fits() {
            if waited >= patience {
                return false;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            waited += RETRY_PAUSE;
        }
        self.received.fetch_add(bytes, Relaxed);
        receipts.unanswered.lock().push_back(bytes);
        true
    }

    pub(crate) fn note_full_peer(&self, peer: NodeId) {
        self.full_peers.lock().insert(peer, Instant::now());
    }

    /// The peers that said `within` this time that they have no room.
    pub(crate) fn full_peers(&self, within: Duration) -> Vec<NodeId> {
        let mut peers = self.full_peers.lock();
        peers.retain(|_, said| said.elapsed() < within);
        peers.keys().copied().collect()
    }

    pub(crate) fn set_majority_full(&self, is_full: bool) {
        self.is_majority_full.store(is_full, Relaxed);
    }
}

/// A write's share of the uncommitted bytes. If it is dropped while Raft has the write, the share stays taken until the
/// write is committed or discarded.
pub(crate) struct Proposal<'a> {
    space: &'a Space,
    bytes: u64,
    /// The bytes of the writes before it.
    before: u64,
    answer: Option<oneshot::Receiver<Answer>>,
}

impl Proposal<'_> {
    /// Whether the write keeps all bounds. One that is larger than the bound on uncommitted bytes passes alone.
    pub(crate) fn is_within_bounds(&self) -> bool {
        let Space { limits, log, committed_max, .. } = self.space;
        let others = self.before + log.inherited_bytes();
        (others == 0 || others + self.bytes <= limits.uncommitted)
            && log.committed_bytes() < committed_max.load(Relaxed)
            && self.fits_on_disk()
    }

    fn fits_on_disk(&self) -> bool {
        self.space.fits_on_disk(self.space.proposed.load(Relaxed))
    }

    /// Waits until the disk has room for the write. The caller must limit that wait.
    pub(crate) async fn wait_for_disk(&self) {
        while !self.fits_on_disk() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// What Raft answers through.
    pub(crate) fn responder(&mut self) -> OneshotResponder<Types, Answer> {
        let (responder, answer) = OneshotResponder::new_pair();
        self.answer = Some(answer);
        responder
    }

    /// Raft's answer, or `None` if it has stopped.
    pub(crate) async fn answer(&mut self) -> Option<Answer> {
        let answer = self.answer.as_mut()?.await;
        self.answer = None;
        answer.ok()
    }
}

impl Drop for Proposal<'_> {
    fn drop(&mut self) {
        match self.answer.take() {
            Some(answer) => self.space.abandoned.lock().push((self.bytes, answer)),
            None => _ = self.space.proposed.fetch_sub(self.bytes, Relaxed),
        }
    }
}

/// The bytes of one connection's appends that Raft has not answered, oldest first.
pub(crate) struct Receipts {
    space: Arc<Space>,
    unanswered: Mutex<VecDeque<u64>>,
}

impl Receipts {
    pub(crate) fn new(space: Arc<Space>) -> Self {
        Self { space, unanswered: Mutex::default() }
    }

    pub(crate) fn answer_oldest(&self) {
        let bytes = self.unanswered.lock().pop_front().unwrap_or(0);
        self.space.received.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Receipts {
    fn drop(&mut self) {
        self.space.received.fetch_sub(self.unanswered.get_mut().iter().sum(), Relaxed);
    }
}
