//! The replicated log on disk: one ordered, checksummed stream of records for entries, votes, commit marks,
//! truncations and purges, in pre-allocated segments.
//!
//! One writer takes the whole queue, writes it with one call and flushes it with one `fdatasync`. Each flush thus
//! acknowledges everything that arrived during the previous one (group commit). The writer has its own thread;
//! [`LogConfig::in_place`] lets a single client bypass it. A vote is on disk when
//! [`openraft::storage::RaftLogStorage::save_vote`] returns. Entries are readable when `append` returns, and
//! acknowledged when durable. A commit mark is written but triggers no flush.
//!
//! Bounds: `append` waits once the queue holds 16 MiB. [`LogConfig::cache_bytes`] limits the entries in memory; older
//! ones are read back from their segment. After one failed write or flush the store refuses all writes, because only a
//! restart can determine what is durable.

use std::{
    fmt::{self, Debug},
    io,
    ops::{Bound, RangeBounds},
    path::PathBuf,
    sync::{Arc, Weak},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, oneshot};

use super::{
    codec,
    disk::Disk,
    instruments::{Instruments, Stage},
    types::{Entry, LogId, NodeId, Types, Vote},
};
use index::{Index, Stored};
use queue::{Queue, Waiter};
use record::Kind;
use usage::Counters;
use writer::Writer;

mod commit_delay;
#[cfg(any(fuzzing, test))]
pub mod fuzz;
mod index;
mod inline_flush;
mod queue;
mod record;
mod recovery;
mod segment;
mod usage;
mod writer;

pub use recovery::OpenError;
pub(crate) use segment::remove_spare;
pub(crate) use usage::LogUsage;

/// Queued bytes above which `append` waits for the writer.
const QUEUE_BYTES: usize = 16 << 20;
/// Most bytes of entries that one limited read returns (always at least one entry).
const READ_BYTES: usize = 1 << 20;

/// Where the log lives and how large its parts are.
#[derive(Debug, Clone)]
pub struct LogConfig {
    /// Directory of the segments; nothing else may live there.
    pub dir: PathBuf,
    /// Random id of this data directory. Segments of another directory are refused.
    pub store: u64,
    /// Pre-allocated size of a segment.
    pub segment_bytes: u64,
    /// Most bytes of entries kept in memory.
    pub cache_bytes: usize,
    /// Whether the log must already exist. If so, a missing log is an error.
    pub exists: bool,
    /// Whether the appending thread writes and flushes entries itself while no other client reads or writes. This saves
    /// two thread hand-overs, but blocks that thread's runtime during the flush, and for as long as the disk hangs. Use
    /// it only for a runtime that has no other work and that another thread watches.
    pub in_place: bool,
    /// Id of this node. A leader sends its own entries to its peers before it writes them.
    pub member: Option<NodeId>,
    /// Metrics for flushes.
    pub instruments: Arc<Instruments>,
}

impl LogConfig {
    /// A log in `dir` with segments of 64 MiB and a cache of 16 MiB.
    #[must_use]
    pub fn new(dir: impl Into<PathBuf>, store: u64) -> Self {
        Self {
            dir: dir.into(),
            store,
            segment_bytes: 64 << 20,
            cache_bytes: 16 << 20,
            exists: false,
            in_place: false,
            member: None,
            instruments: Arc::default(),
        }
    }
}

struct State {
    index: Index,
    queue: Queue,
    /// Number of the next record.
    next_seq: u64,
    /// All records below are durable.
    durable_seq: u64,
    failed: Option<String>,
    stop: bool,
    /// Number of queued entries that the commit delay is waiting for; zero when it is not waiting.
    wanted: usize,
    /// Whether the writer waits without a timeout. It must then be woken even for records that need no flush.
    asleep: bool,
    /// When the writer began its current write, flush or removal.
    busy_since: Option<Instant>,
    /// Whether the writer should give disk space back.
    release: bool,
    /// The length of the stream at which [`LogUsage::grown_by`] returns.
    notify_at: u64,
}

struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    room: Notify,
    seed: u32,
    counters: Counters,
    instruments: Arc<Instruments>,
}

impl Shared {
    /// Writes the queue on this thread, or wakes the writer thread.
    fn start_writing(&self, in_place: InPlace) {
        match in_place {
            // A busy writer picks up the queue by itself.
            Some(writer) => _ = writer.try_lock().map(|mut writer| writer.write_queue(false)),
            None => _ = self.wake.notify_one(),
        }
    }

    fn push(
        &self,
        state: &mut State,
        kind: Kind,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> io::Result<(usize, u32)> {
        if let Some(reason) = &state.failed {
            return Err(failed(reason));
        }
        let seq = state.next_seq;
        state.next_seq += 1;
        let (at, bytes) = record::put(&mut state.queue.bytes, self.seed, seq, state.durable_seq, kind, fill)?;
        state.index.count(bytes);
        if state.index.stream_bytes() >= state.notify_at {
            state.notify_at = u64::MAX;
            self.counters.grown.notify_one();
        }
        Ok((at, bytes))
    }
}

/// The writer, when the calling thread is to flush inline.
type InPlace = Option<Arc<Mutex<Writer>>>;

fn failed(reason: &str) -> io::Error {
    io::Error::other(format!("the log failed earlier and takes nothing more: {reason}"))
}

/// The log store that openraft drives. Made by [`LogStore::open`].
pub struct LogStore {
    shared: Arc<Shared>,
    member: Option<NodeId>,
    /// Set when inline flushes are enabled.
    writer: InPlace,
}

impl Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogStore").finish_non_exhaustive()
    }
}

/// Monitors and stops the writer thread of a [`LogStore`]. Dropping the handle asks the thread to stop.
pub struct LogHandle {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    flusher: Flusher,
}

/// Does the work of the writer thread, for a simulation whose clock would not wait for that thread.
#[derive(Clone, Debug)]
pub(crate) struct Flusher(Weak<Mutex<Writer>>);

impl Flusher {
    /// Waits for the writer's current batch, and writes what is still queued.
    pub(crate) fn flush(&self) {
        if let Some(writer) = self.0.upgrade() {
            writer.lock().write_queue(false);
        }
    }
}

impl Debug for LogHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogHandle").finish_non_exhaustive()
    }
}

impl LogHandle {
    /// How long the writer's current batch has been writing, flushing or removing segments; `None` when idle.
    #[must_use]
    pub fn flush_age(&self) -> Option<Duration> {
        self.shared.state.lock().busy_since.map(|since| since.elapsed())
    }

    /// Whether the writer owes a flush. A simulated clock stands still meanwhile.
    #[cfg(test)]
    pub(crate) fn is_flushing(&self) -> bool {
        let state = self.shared.state.lock();
        state.queue.flush || state.busy_since.is_some()
    }

    pub(crate) fn flusher(&self) -> Flusher {
        self.flusher.clone()
    }

    /// Term of the newest entry, even if that entry was purged.
    #[must_use]
    pub(crate) fn last_term(&self) -> Option<u64> {
        self.shared.state.lock().index.last_log_id().map(|id| id.leader_id.term)
    }

    /// The most bytes that one request to a peer can carry of this log. Visits every entry.
    pub(crate) fn batch_bytes_max(&self) -> u64 {
        READ_BYTES as u64 + u64::from(self.shared.state.lock().index.record_bytes_max())
    }

    /// The error that stopped the log, if any.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.shared.state.lock().failed.clone()
    }

    /// Lets the writer finish what is queued, and waits for it. Blocks as long as the disk does.
    pub fn close(mut self) {
        self.signal();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }

    fn signal(&self) {
        self.shared.state.lock().stop = true;
        self.shared.wake.notify_all();
    }
}

impl Drop for LogHandle {
    fn drop(&mut self) {
        self.signal();
    }
}

impl LogStore {
    /// Opens the log in `config.dir`, or creates one. Repairs a torn tail.
    ///
    /// # Errors
    /// When the disk fails, or a record that was durable is damaged: the error names file and offset, and
    /// the node must not start.
    pub fn open(disk: Arc<dyn Disk>, config: LogConfig) -> Result<(Self, LogHandle), OpenError> {
        let seed = record::seed(config.store);
        let recovered = recovery::recover(&*disk, &config, seed)?;
        let counters = Counters::default();
        counters.update(&recovered.index);
        let state = State {
            index: recovered.index,
            queue: Queue::default(),
            next_seq: recovered.next_seq,
            durable_seq: recovered.next_seq,
            failed: None,
            stop: false,
            wanted: 0,
            asleep: false,
            busy_since: None,
            release: false,
            notify_at: u64::MAX,
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            wake: Condvar::new(),
            room: Notify::new(),
            seed,
            counters,
            instruments: config.instruments.clone(),
        });
        let (member, in_place) = (config.member, config.in_place);
        let writer = Writer::new(shared.clone(), disk, config, recovered.segments);
        let writer = Arc::new(Mutex::new(writer));
        let (own, its_shared) = (writer.clone(), shared.clone());
        let thread = std::thread::Builder::new()
            .name("raft-log".into())
            .spawn(move || Writer::run(&own, &its_shared))
            .map_err(|source| OpenError::Io { what: "starting the writer thread".into(), source })?;
        let flusher = Flusher(Arc::downgrade(&writer));
        let log = Self { shared: shared.clone(), member, writer: in_place.then_some(writer) };
        Ok((log, LogHandle { shared, thread: Some(thread), flusher }))
    }

    pub(crate) fn usage(&self) -> LogUsage {
        LogUsage(self.shared.clone())
    }

    /// The vote that was saved last.
    pub(super) fn vote(&self) -> Option<Vote> {
        self.shared.state.lock().index.marks.vote
    }

    /// Reconciles the log with the snapshot that the state was loaded from. If the process died after receiving a
    /// snapshot but before truncating the log, the log still holds conflicting entries that were never committed.
    pub(super) async fn follow(&mut self, snapshot: LogId) -> io::Result<()> {
        let (contradicts, committed) = {
            let index = &self.shared.state.lock().index;
            let contradicts = match index.log_id(snapshot.index) {
                Some(found) => found != snapshot,
                // A shorter log may end in a later term.
                None => {
                    index.last_log_id().is_some_and(|last| last.index < snapshot.index && last > snapshot)
                }
            };
            (contradicts, index.marks.committed)
        };
        if contradicts {
            tracing::warn!(%snapshot, "entries that contradict the snapshot are removed from the log");
            self.truncate_after(committed).await?;
            self.purge(snapshot).await?;
        }
        Ok(())
    }

    /// Returns the writer if the caller queued the only pending append and should flush it inline.
    fn inline_writer(&self, state: &State) -> InPlace {
        let writer = self.writer.as_ref().filter(|_| state.queue.waiters.len() == 1 && !state.stop)?;
        let is_inline = writer.try_lock()?.should_flush_inline(&state.queue, self.shared.instruments.reads());
        is_inline.then(|| writer.clone())
    }

    async fn wait_for_room(&self) {
        loop {
            let room = self.shared.room.notified();
            {
                let state = self.shared.state.lock();
                if state.queue.bytes.len() < QUEUE_BYTES || state.failed.is_some() {
                    return;
                }
            }
            room.await;
        }
    }
}

/// Reads entries and the vote; any number may exist.
#[derive(Clone)]
pub struct LogReader {
    shared: Arc<Shared>,
}

impl Debug for LogReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogReader").finish_non_exhaustive()
    }
}

impl LogReader {
    fn read(&self, range: impl RangeBounds<u64>, limit_bytes: usize) -> io::Result<Vec<Entry>> {
        let from = match range.start_bound() {
            Bound::Included(&n) => n,
            Bound::Excluded(&n) => n.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(&n) => n.saturating_add(1),
            Bound::Excluded(&n) => n,
            Bound::Unbounded => u64::MAX,
        };
        let found = self.shared.state.lock().index.range(from, to, limit_bytes);
        // Outside the lock: a segment that is purged meanwhile stays readable through its open file.
        let mut entries = Vec::with_capacity(found.len());
        for stored in found {
            match stored {
                Stored::Cached(entry) => entries.push(entry),
                Stored::OnDisk(extent) => extent.read(self.shared.seed, &mut entries)?,
            }
        }
        Ok(entries)
    }
}

impl RaftLogReader<Types> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        self.read(range, usize::MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.state.lock().index.marks.vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, READ_BYTES)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.index.marks.purged, last_log_id: state.index.last_log_id() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        {
            let mut state = self.shared.state.lock();
            self.shared.push(&mut state, Kind::Vote, |out| codec::put_vote(out, vote))?;
            state.index.marks.vote = Some(*vote);
            state.queue.waiters.push(Waiter::Vote(done));
            state.queue.flush = true;
        }
        self.shared.wake.notify_one();
        durable.await.unwrap_or_else(|_| Err(failed("the writer ended")))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        self.shared.push(&mut state, Kind::Committed, |out| {
            codec::put_log_id_option(out, committed.as_ref());
        })?;
        state.index.marks.committed = committed;
        self.shared.counters.update(&state.index);
        // Otherwise the mark is written with the next entries, or after a short timeout.
        if state.asleep {
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.state.lock().index.marks.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.wait_for_room().await;
        let in_place;
        {
            let mut state = self.shared.state.lock();
            for entry in entries {
                let mut encoded = Ok(());
                let (at, bytes) = self.shared.push(&mut state, Kind::Entry, |out| {
                    encoded = codec::put_entry(out, &entry);
                })?;
                encoded?;
                state.queue.entries.push(queue::QueuedEntry { log_id: entry.log_id, at });
                state.index.push(entry, bytes);
            }
            self.shared.counters.update(&state.index);
            if let Some(last) = state.queue.entries.last() {
                self.shared.instruments.timeline.mark(Stage::Logged, last.log_id.index);
            }
            state.queue.waiters.push(Waiter::Append(callback));
            state.queue.flush = true;
            if state.queue.entries.len() < state.wanted {
                // The writer waits for more.
                return Ok(());
            }
            in_place = self.inline_writer(&state);
            let last = state.queue.entries.last();
            let is_own = last.is_some_and(|last| Some(last.log_id.leader_id.node_id) == self.member);
            if is_own && (in_place.is_some() || state.queue.entries.len() == 1) {
                // Replication takes longer than the local flush, so let the leader send to its peers first: the writer
                // may take this core. The task finishes on its next poll.
                let shared = self.shared.clone();
                tokio::spawn(async move {
                    tokio::task::yield_now().await;
                    shared.start_writing(in_place);
                });
                return Ok(());
            }
        }
        self.shared.start_writing(in_place);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        self.shared.push(&mut state, Kind::Truncate, |out| {
            codec::put_log_id_option(out, last_log_id.as_ref());
        })?;
        state.index.truncate_after(last_log_id.map(|id| id.index));
        self.shared.counters.update(&state.index);
        // Needs no flush of its own: newer entries follow it in the stream, so none can be durable without it.
        if state.asleep {
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        {
            let mut state = self.shared.state.lock();
            self.shared.push(&mut state, Kind::Purge, |out| codec::put_log_id(out, &log_id))?;
            state.index.purge(log_id);
            self.shared.counters.update(&state.index);
            state.queue.purged = Some(log_id);
            state.queue.flush = true;
        }
        self.shared.wake.notify_one();
        Ok(())
    }
}
