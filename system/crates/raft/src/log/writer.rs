//! The log writer: takes the whole queue, writes it with one call, flushes once and notifies all waiters.
//!
//! It runs on its own thread, or inline on the thread of a single client. It stops on request, after writing the queue,
//! or at the first error. It passes that error to all waiters and stores it in the shared state, so that later writes
//! fail. Another thread prepares the next segment while the current one fills. That thread reuses a purged segment if
//! it can. Otherwise it writes zeros, which doubles the bytes written to the disk.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed, mpsc},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{
    LogConfig, Shared,
    commit_delay::CommitDelay,
    index::LogMetadata,
    inline_flush::SingleWriterDetector,
    queue::{Queue, Waiter},
    recovery::Segments,
    segment::{self, HEADER_BYTES, Header, Segment},
};
use crate::{
    disk::{Disk, DiskFile},
    instruments::Stage,
    types::LogId,
};

mod release;

/// Segments up to this size are prepared when needed rather than ahead.
const PREPARE_AHEAD_BYTES: u64 = 4 << 20;
/// Purged segments kept for reuse.
const SEGMENTS_KEPT: usize = 1;
/// At most this part of a segment stays unused. A batch that would leave more makes the file longer instead.
const UNUSED_PART: u64 = 8;
/// How long a commit mark waits to be written together with entries.
const MARKS_WAIT: Duration = Duration::from_millis(50);

pub(super) struct Writer {
    shared: Arc<Shared>,
    disk: Arc<dyn Disk>,
    config: LogConfig,
    /// Oldest first; the last one is written to.
    segments: Vec<Segment>,
    end: u64,
    /// Marks and next sequence number as of the last written batch.
    written: (LogMetadata, u64),
    unflushed: bool,
    /// The purge mark when this process began the newest segment.
    purged_at_rotation: Option<LogId>,
    spare: Option<NextSegment>,
    commit_delay: CommitDelay,
    single_writer: SingleWriterDetector,
}

/// The next segment, while it is being prepared.
struct NextSegment {
    thread: JoinHandle<io::Result<Arc<dyn DiskFile>>>,
    /// Drop it to finish the segment at full speed; send on it to cancel.
    throttle: mpsc::Sender<()>,
}

impl NextSegment {
    fn join(self) -> io::Result<Arc<dyn DiskFile>> {
        drop(self.throttle);
        self.thread.join().map_err(|_| io::Error::other("preparing a segment panicked"))?
    }
}

enum Work {
    Write,
    ReleaseSpace,
}

/// Waits until there is something to do. Returns `None` when the writer must stop.
fn wait_for_work(shared: &Shared) -> Option<Work> {
    let mut state = shared.state.lock();
    // A mark follows most flushes. Waking for it alone would cost more than writing it.
    let mut waited = false;
    while !state.queue.flush
        && !state.release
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
    if state.failed.is_some() {
        None
    } else if std::mem::take(&mut state.release) {
        Some(Work::ReleaseSpace)
    } else if state.queue.bytes.is_empty() {
        None
    } else {
        Some(Work::Write)
    }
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
            purged_at_rotation: None,
            spare: None,
            commit_delay: CommitDelay::default(),
            single_writer: SingleWriterDetector::default(),
        }
    }

    /// The writer thread's main loop.
    pub(super) fn run(writer: &Mutex<Self>, shared: &Shared) {
        writer.lock().prepare_ahead();
        while let Some(work) = wait_for_work(shared) {
            let mut writer = writer.lock();
            writer.write_queue(true);
            if matches!(work, Work::ReleaseSpace) && shared.state.lock().failed.is_none() {
                shared.state.lock().busy_since = Some(Instant::now());
                let released = writer.release_space();
                writer.end_work(released);
            }
        }
        writer.lock().cancel_spare();
    }

    /// Returns whether a segment was being prepared.
    fn cancel_spare(&mut self) -> bool {
        let Some(spare) = self.spare.take() else { return false };
        let _ = spare.throttle.send(());
        let _ = spare.join();
        true
    }

    /// Whether the appending thread should flush the queue inline. `reads` counts the reads of the state so far.
    pub(super) fn should_flush_inline(&mut self, queue: &Queue, reads: u64) -> bool {
        // Rotating and removing segments take too long to run inline.
        let is_plain =
            queue.purged.is_none() && self.end + queue.bytes.len() as u64 <= self.config.segment_bytes;
        self.single_writer.is_single(reads) && is_plain
    }

    /// Writes all that is queued, and flushes it if need be; with `delay`, lets other writers join first.
    pub(super) fn write_queue(&mut self, delay: bool) {
        let (batch, after) = {
            let mut state = self.shared.state.lock();
            if state.queue.bytes.is_empty() || state.failed.is_some() {
                // Another thread wrote it.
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
        let written = self.write_batch(batch, after);
        self.end_work(written);
    }

    fn end_work(&self, result: io::Result<()>) {
        match result {
            Ok(()) => self.shared.state.lock().busy_since = None,
            Err(error) => {
                tracing::error!(%error, dir = %self.config.dir.display(), "the log failed");
                self.fail(&error, Vec::new());
            }
        }
    }

    /// Marks the log as failed and notifies all waiters.
    fn fail(&self, error: &io::Error, mut waiters: Vec<Waiter>) {
        let reason = format!("writing to {}: {error}", self.config.dir.display());
        let mut state = self.shared.state.lock();
        state.failed.get_or_insert_with(|| reason.clone());
        state.busy_since = None;
        waiters.append(&mut state.queue.waiters);
        drop(state);
        for waiter in waiters {
            waiter.notify(Err(io::Error::new(error.kind(), reason.clone())));
        }
        self.shared.room.notify_waiters();
        self.shared.wake.notify_all();
    }

    /// Writes a batch, notifies its waiters and removes the segments that it purges.
    fn write_batch(&mut self, mut batch: Queue, after: (LogMetadata, u64)) -> io::Result<()> {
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
            // Update before notifying the waiters: their next records must mark this batch as durable, and must not
            // count as queued behind it.
            let mut state = self.shared.state.lock();
            state.durable_seq = after.1;
            let queued = state.queue.entries.len();
            self.commit_delay.queued(queued);
            self.single_writer.flushed(began.elapsed(), queued);
        }
        // Newest first: its notification covers all earlier ones, so Raft need not process them one by one.
        for waiter in waiters.into_iter().rev() {
            waiter.notify(Ok(()));
        }
        {
            let mut state = self.shared.state.lock();
            for entry in &batch.entries {
                state.index.placed(entry.log_id, &file, offset + entry.at as u64);
            }
            state.index.shrink();
            // Reuse the emptied buffers, so that a steady load allocates nothing here.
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
            self.remove_upto(purged.index, SEGMENTS_KEPT)?;
        }
        Ok(())
    }

    /// Writes the batch and returns its file and offset.
    fn write(&mut self, batch: &Queue) -> io::Result<(Arc<dyn DiskFile>, u64)> {
        let left = self.config.segment_bytes.saturating_sub(self.end);
        let is_used_up = left < batch.bytes.len() as u64 && left <= self.config.segment_bytes / UNUSED_PART;
        if self.end > HEADER_BYTES && is_used_up {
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
        self.shared.counters.written.fetch_add(batch.bytes.len() as u64, Relaxed);
        Ok((segment.file.clone(), at))
    }

    fn rotate(&mut self) -> io::Result<()> {
        // The error that prevented the spare may have passed, such as a full disk or too many open files.
        let spare = self.spare.take().map(NextSegment::join).transpose().unwrap_or_else(|error| {
            tracing::warn!(%error, "the next log segment could not be prepared ahead");
            None
        });
        let file = match spare {
            Some(file) => file,
            None => self.make_next(self.bytes_to_allocate())(None)?,
        };
        self.begin_segment(file)?;
        self.prepare_ahead();
        Ok(())
    }

    /// Finishes the newest segment, and goes on in `file`.
    fn begin_segment(&mut self, file: Arc<dyn DiskFile>) -> io::Result<()> {
        let Some(last) = self.segments.last_mut() else {
            return Err(io::Error::other("the log has no segment"));
        };
        if self.unflushed {
            last.file.sync()?;
            self.unflushed = false;
        }
        last.unused_from = Some(self.end);
        let number = last.number + 1;
        let header = Header { number, first_seq: self.written.1, marks: self.written.0 };
        self.segments.push(segment::begin(&*self.disk, &self.config.dir, file, &header, self.shared.seed)?);
        self.end = HEADER_BYTES;
        self.purged_at_rotation = header.marks.purged;
        Ok(())
    }

    fn bytes_to_allocate(&self) -> u64 {
        segment::bytes_within(&*self.disk, &self.config, self.shared.counters.reserve.load(Relaxed))
    }

    fn prepare_ahead(&mut self) {
        if self.config.segment_bytes <= PREPARE_AHEAD_BYTES
            || self.bytes_to_allocate() < self.config.segment_bytes
        {
            return;
        }
        let make = self.make_next(self.config.segment_bytes);
        let (throttle, throttled) = mpsc::channel();
        // Without a second thread the segment is prepared when it is needed.
        let thread = std::thread::Builder::new()
            .name("raft-log-next".into())
            .spawn(move || make(Some(&throttled)))
            .ok();
        self.spare = thread.map(|thread| NextSegment { thread, throttle });
    }

    /// Returns a closure that creates the next segment's file.
    fn make_next(
        &mut self,
        bytes: u64,
    ) -> impl FnOnce(Option<&mpsc::Receiver<()>>) -> io::Result<Arc<dyn DiskFile>> + Send + use<> {
        let disk = self.disk.clone();
        let dir = self.config.dir.clone();
        let used = self.take_purged();
        move |throttle| match used {
            Some(used) => segment::reuse(&*disk, &dir, used),
            None => segment::prepare(&*disk, &dir, bytes, throttle),
        }
    }

    /// Takes the oldest segment if it is purged and can be reused.
    fn take_purged(&mut self) -> Option<Segment> {
        let purged = self.written.0.purged?.index;
        let oldest = self.segments.first().filter(|_| self.segments.len() > 1)?;
        // A reader may still hold entries that were purged meanwhile.
        let free = oldest.is_purged(purged) && Arc::strong_count(&oldest.file) == 1;
        (free && self.has_usual_size(oldest)).then(|| self.segments.remove(0))
    }

    fn has_usual_size(&self, segment: &Segment) -> bool {
        segment.file.bytes().is_ok_and(|bytes| bytes == self.config.segment_bytes)
    }

    /// Removes all fully purged segments except up to `kept` that can be reused. The purge record is already durable.
    fn remove_upto(&mut self, index: u64, kept: usize) -> io::Result<()> {
        let others = self.segments.iter().take(self.segments.len() - 1);
        let purged = others.take_while(|segment| segment.is_purged(index)).count();
        let newest_first = self.segments[..purged].iter().rev();
        let count =
            purged - newest_first.take(kept).take_while(|segment| self.has_usual_size(segment)).count();
        for segment in self.segments.drain(..count) {
            self.disk.remove(&segment.path)?;
        }
        if count > 0 {
            self.disk.sync_dir(&self.config.dir)?;
        }
        Ok(())
    }
}
