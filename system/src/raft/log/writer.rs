//! The writer takes everything queued, writes it with one call, flushes once, and tells all that wait.
//!
//! It works on a thread of its own, or for one flush on that of somebody who appends alone. It ends when asked to, after
//! writing what is queued, or at the first error, which it hands to everyone who waits and leaves in the shared state so
//! that nothing is taken afterwards. The next segment is prepared on one more thread while the
//! current one fills: from one whose entries are purged if there is one, else by writing zeros, which costs the disk as
//! much again as the records that will replace them.

use std::{
    io,
    sync::{Arc, mpsc},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{
    LogConfig, Shared,
    commit_delay::CommitDelay,
    index::Marks,
    inline_flush::SingleWriterDetector,
    queue::{Queue, Waiter},
    recovery::Segments,
    segment::{self, HEADER_BYTES, Header, Segment},
};
use crate::{
    disk::{Disk, DiskFile},
    instruments::Stage,
};

/// Segments up to this size are prepared when needed rather than ahead.
const PREPARE_AHEAD_BYTES: u64 = 4 << 20;
/// Segments whose entries are purged that are kept to be written to again.
const SEGMENTS_KEPT: usize = 1;
/// How long commit marks wait for entries to be written with.
const MARKS_WAIT: Duration = Duration::from_millis(50);

pub(super) struct Writer {
    shared: Arc<Shared>,
    disk: Arc<dyn Disk>,
    config: LogConfig,
    /// Oldest first; the last one is written to.
    segments: Vec<Segment>,
    end: u64,
    /// Marks and record number as of what is written.
    written: (Marks, u64),
    unflushed: bool,
    spare: Option<Spare>,
    commit_delay: CommitDelay,
    single_writer: SingleWriterDetector,
}

/// The next segment, being made.
struct Spare {
    thread: JoinHandle<io::Result<Arc<dyn DiskFile>>>,
    /// Dropped when the segment is needed at once; told when it is not needed any more.
    leisure: mpsc::Sender<()>,
}

impl Spare {
    fn join(self) -> io::Result<Arc<dyn DiskFile>> {
        drop(self.leisure);
        self.thread.join().map_err(|_| io::Error::other("preparing a segment panicked"))?
    }
}

/// Waits until something is queued that should be written now. False: nothing will be any more.
fn wait_for_work(shared: &Shared) -> bool {
    let mut state = shared.state.lock();
    // A mark follows most flushes. Waking for it alone would cost more than writing it.
    let mut waited = false;
    while !state.queue.flush
        && !state.stop
        && state.failed.is_none()
        && (state.queue.bytes.is_empty() || !waited)
    {
        if waited {
            state.asleep = true;
            shared.wake.wait(&mut state);
            state.asleep = false;
        } else {
            waited = shared.wake.wait_for(&mut state, MARKS_WAIT).timed_out();
        }
    }
    state.failed.is_none() && !state.queue.bytes.is_empty()
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, disk: Arc<dyn Disk>, config: LogConfig, found: Segments) -> Self {
        let written = {
            let state = shared.state.lock();
            (state.index.marks, state.next_seq)
        };
        Self {
            shared,
            disk,
            config,
            segments: found.all,
            end: found.end,
            written,
            unflushed: false,
            spare: None,
            commit_delay: CommitDelay::default(),
            single_writer: SingleWriterDetector::default(),
        }
    }

    /// The thread's work, until the end.
    pub(super) fn run(writer: &Mutex<Self>, shared: &Shared) {
        writer.lock().prepare_ahead();
        while wait_for_work(shared) {
            writer.lock().write_queue(true);
        }
        let spare = writer.lock().spare.take();
        if let Some(spare) = spare {
            let _ = spare.leisure.send(());
            let _ = spare.join();
        }
    }

    /// Whether the thread that brought what is queued had better write it itself. `reads` counts the reads of the state
    /// so far.
    pub(super) fn is_for_caller(&mut self, queue: &Queue, reads: u64) -> bool {
        // A new segment and the removal of old ones take longer.
        let is_plain =
            queue.purged.is_none() && self.end + queue.bytes.len() as u64 <= self.config.segment_bytes;
        self.single_writer.is_likely(reads) && is_plain
    }

    /// Writes all that is queued, and flushes it if need be; with `delay`, lets other writers join first.
    pub(super) fn write_queue(&mut self, delay: bool) {
        let (batch, after) = {
            let mut state = self.shared.state.lock();
            if state.queue.bytes.is_empty() || state.failed.is_some() {
                // Someone else wrote it.
                return;
            }
            if delay {
                self.commit_delay.wait(&self.shared.wake, &mut state);
            }
            state.busy_since = Some(Instant::now());
            let batch = std::mem::take(&mut state.queue);
            (batch, (state.index.marks, state.next_seq))
        };
        self.shared.room.notify_waiters();
        match self.take(batch, after) {
            Ok(()) => self.shared.state.lock().busy_since = None,
            Err(error) => {
                tracing::error!(%error, dir = %self.config.dir.display(), "the log failed");
                self.fail(&error, Vec::new());
            }
        }
    }

    /// Refuses everything from now on, and tells all that wait.
    fn fail(&self, error: &io::Error, mut waiters: Vec<Waiter>) {
        let reason = format!("writing to {}: {error}", self.config.dir.display());
        let mut state = self.shared.state.lock();
        state.failed.get_or_insert_with(|| reason.clone());
        state.busy_since = None;
        waiters.append(&mut state.queue.waiters);
        drop(state);
        for waiter in waiters {
            waiter.tell(Err(io::Error::new(error.kind(), reason.clone())));
        }
        self.shared.room.notify_waiters();
        self.shared.wake.notify_all();
    }

    fn take(&mut self, mut batch: Queue, after: (Marks, u64)) -> io::Result<()> {
        let waiters = std::mem::take(&mut batch.waiters);
        let began = Instant::now();
        let (file, offset) = match self.write(&batch) {
            Ok(place) => place,
            Err(error) => {
                self.fail(&error, waiters);
                return Err(error);
            }
        };
        if batch.flush {
            // Before anybody is answered: what they write next vouches for it, and did not queue behind it.
            let mut state = self.shared.state.lock();
            state.durable_seq = after.1;
            let queued = state.queue.entries.len();
            self.commit_delay.queued(queued);
            self.single_writer.flushed(began.elapsed(), queued);
        }
        // The newest first: it answers for all before it, which Raft then need not look at one by one.
        for waiter in waiters.into_iter().rev() {
            waiter.tell(Ok(()));
        }
        {
            let mut state = self.shared.state.lock();
            for entry in &batch.entries {
                state.index.placed(entry.log_id, &file, offset + entry.at as u64);
            }
            state.index.shrink();
            // The emptied buffers go back, so that a steady load allocates nothing here.
            if state.queue.bytes.capacity() == 0 {
                batch.bytes.clear();
                batch.bytes.shrink_to(1 << 20);
                state.queue.bytes = std::mem::take(&mut batch.bytes);
            }
            if state.queue.entries.capacity() == 0 {
                batch.entries.clear();
                batch.entries.shrink_to(1 << 10);
                state.queue.entries = std::mem::take(&mut batch.entries);
            }
        }
        self.shared.room.notify_waiters();
        self.written = after;
        if let Some(purged) = batch.purged {
            self.remove_upto(purged.index)?;
        }
        Ok(())
    }

    /// Answers which file the batch is in, and from which offset on.
    fn write(&mut self, batch: &Queue) -> io::Result<(Arc<dyn DiskFile>, u64)> {
        if self.end > HEADER_BYTES && self.end + batch.bytes.len() as u64 > self.config.segment_bytes {
            self.rotate()?;
        }
        let Some(segment) = self.segments.last_mut() else {
            return Err(io::Error::other("the log has no segment"));
        };
        let began = Instant::now();
        segment.file.write_at(&batch.bytes, self.end)?;
        if batch.flush {
            segment.file.sync()?;
            self.unflushed = false;
            let (took, instruments) = (began.elapsed(), &self.shared.instruments);
            self.commit_delay.flushed(batch.entries.len(), took);
            instruments.flush_seconds.observe(took);
            instruments.flushed_entries.add(batch.entries.len() as u64);
            instruments.flushed_bytes.add(batch.bytes.len() as u64);
            if let Some(last) = batch.entries.last() {
                instruments.timeline.mark(Stage::Durable, last.log_id.index);
            }
        } else {
            self.unflushed = true;
        }
        segment.last_index =
            segment.last_index.max(batch.entries.iter().map(|entry| entry.log_id.index).max());
        let at = self.end;
        self.end += batch.bytes.len() as u64;
        Ok((segment.file.clone(), at))
    }

    fn rotate(&mut self) -> io::Result<()> {
        let Some(last) = self.segments.last() else { return Err(io::Error::other("the log has no segment")) };
        if self.unflushed {
            last.file.sync()?;
            self.unflushed = false;
        }
        let number = last.number + 1;
        // What kept the spare one from being made may have passed: a full disk, too many open files.
        let spare = self.spare.take().map(Spare::join).transpose().unwrap_or_else(|error| {
            tracing::warn!(%error, "the next log segment could not be prepared ahead");
            None
        });
        let file = match spare {
            Some(file) => file,
            None => self.make_next()(None)?,
        };
        let header = Header { number, first_seq: self.written.1, marks: self.written.0 };
        self.segments.push(segment::begin(&*self.disk, &self.config.dir, file, &header, self.shared.seed)?);
        self.end = HEADER_BYTES;
        self.prepare_ahead();
        Ok(())
    }

    fn prepare_ahead(&mut self) {
        if self.config.segment_bytes <= PREPARE_AHEAD_BYTES {
            return;
        }
        let make = self.make_next();
        let (leisure, hurry) = mpsc::channel();
        // Without a second thread the segment is prepared when it is needed.
        let thread =
            std::thread::Builder::new().name("raft-log-next".into()).spawn(move || make(Some(&hurry))).ok();
        self.spare = thread.map(|thread| Spare { thread, leisure });
    }

    /// What makes the file of the next segment.
    fn make_next(
        &mut self,
    ) -> impl FnOnce(Option<&mpsc::Receiver<()>>) -> io::Result<Arc<dyn DiskFile>> + Send + use<> {
        let (disk, dir, bytes) = (self.disk.clone(), self.config.dir.clone(), self.config.segment_bytes);
        let used = self.take_purged();
        move |leisure| match used {
            Some(used) => segment::reuse(&*disk, &dir, used),
            None => segment::prepare(&*disk, &dir, bytes, leisure),
        }
    }

    /// The oldest segment, if nobody needs what is in it.
    fn take_purged(&mut self) -> Option<Segment> {
        let purged = self.written.0.purged?.index;
        let oldest = self.segments.first().filter(|_| self.segments.len() > 1)?;
        // Someone may still read entries that were purged meanwhile.
        let free = oldest.is_purged(purged) && Arc::strong_count(&oldest.file) == 1;
        let fits = || oldest.file.bytes().is_ok_and(|bytes| bytes == self.config.segment_bytes);
        (free && fits()).then(|| self.segments.remove(0))
    }

    /// Removes segments whose entries are all purged, but for the last of them. The purge itself is durable by now.
    fn remove_upto(&mut self, index: u64) -> io::Result<()> {
        let others = self.segments.iter().take(self.segments.len() - 1);
        let count =
            others.take_while(|segment| segment.is_purged(index)).count().saturating_sub(SEGMENTS_KEPT);
        for segment in self.segments.drain(..count) {
            self.disk.remove(&segment.path)?;
        }
        if count > 0 {
            self.disk.sync_dir(&self.config.dir)?;
        }
        Ok(())
    }
}
