//! The log's in-memory index: the marks, every entry's id, a cache of the newest entries and the file positions of
//! older ones. It is a plain data structure. The store and recovery update it through the same functions.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use super::record::Extent;
use crate::{
    disk::DiskFile,
    types::{Entry, LeaderId, LogId, Vote},
};

/// The log's metadata: the latest vote, commit mark and purge mark.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogMetadata {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
}

/// Where to read an entry from.
#[derive(Debug)]
pub(super) enum Stored {
    Cached(Entry),
    OnDisk(Extent),
}

/// Where an entry's record lies in its segment.
#[derive(Debug, Clone, Copy)]
struct RecordSpan {
    offset: u64,
    bytes: u32,
    /// Bytes of all records before it, since the log was opened.
    in_stream: u64,
}

/// A run-length encoded map from log index to value: each value holds from its index until the next run.
#[derive(Debug)]
struct Runs<T>(VecDeque<(u64, T)>);

impl<T> Runs<T> {
    fn get(&self, index: u64) -> Option<&T> {
        // Nearly all lookups are for the newest run.
        let run = match self.0.back() {
            Some((from, _)) if *from <= index => self.0.back(),
            _ => self.0.get(self.0.partition_point(|(from, _)| *from <= index).checked_sub(1)?),
        };
        run.map(|(_, value)| value)
    }

    fn begin(&mut self, index: u64, value: &T, same: impl FnOnce(&T, &T) -> bool)
    where
        T: Clone,
    {
        if !self.0.back().is_some_and(|(_, last)| same(last, value)) {
            self.0.push_back((index, value.clone()));
        }
    }

    fn truncate(&mut self, end: u64) {
        while self.0.pop_back_if(|(from, _)| *from >= end).is_some() {}
    }

    fn purge(&mut self, first: u64) {
        while self.0.get(1).is_some_and(|(from, _)| *from <= first) {
            self.0.pop_front();
        }
    }
}

/// Keeps 24 bytes for every log entry, plus a cache of the newest entries.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) marks: LogMetadata,
    /// Index of the first of `spans`.
    first: u64,
    spans: VecDeque<RecordSpan>,
    leaders: Runs<LeaderId>,
    files: Runs<Arc<dyn DiskFile>>,
    /// Entries below this index are written; those above have no offset yet.
    written: u64,
    /// The newest entries, without a gap up to the last.
    cached: VecDeque<Entry>,
    cached_bytes: usize,
    cache_bytes_max: usize,
    /// Bytes of all records that were found or queued.
    stream_bytes: u64,
}

impl Index {
    pub(super) fn new(cache_bytes_max: usize) -> Self {
        Self {
            marks: LogMetadata::default(),
            first: 0,
            spans: VecDeque::new(),
            leaders: Runs(VecDeque::new()),
            files: Runs(VecDeque::new()),
            written: 0,
            cached: VecDeque::new(),
            cached_bytes: 0,
            cache_bytes_max,
            stream_bytes: 0,
        }
    }

    /// Counts a record of any kind. Call it before an entry is added.
    pub(super) fn count(&mut self, bytes: u32) {
        self.stream_bytes += u64::from(bytes);
    }

    pub(super) fn stream_bytes(&self) -> u64 {
        self.stream_bytes
    }

    /// Where the oldest entry from `index` on begins in the stream.
    fn in_stream(&self, index: u64) -> u64 {
        let position = self.position(index.max(self.first));
        position.map_or(self.stream_bytes, |position| self.spans[position].in_stream)
    }

    /// Bytes of the stream from the first of these entries that is kept to the end of the last.
    pub(super) fn bytes_of(&self, entries: Range<u64>) -> u64 {
        self.in_stream(entries.end).saturating_sub(self.in_stream(entries.start))
    }

    /// The oldest entry from which those before `end` have at most `bytes`.
    pub(super) fn first_within(&self, end: u64, bytes: u64) -> u64 {
        let from = self.in_stream(end).saturating_sub(bytes);
        self.first + self.spans.partition_point(|span| span.in_stream < from) as u64
    }

    /// Where the entries of the last leader begin.
    pub(super) fn first_of_last_leader(&self) -> u64 {
        self.leaders.0.back().map_or(0, |(from, _)| *from)
    }

    /// One above the last entry.
    fn end(&self) -> u64 {
        self.first + self.spans.len() as u64
    }

    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.end().checked_sub(1).and_then(|last| self.log_id(last)).or(self.marks.purged)
    }

    pub(super) fn record_bytes_max(&self) -> u32 {
        self.spans.iter().map(|span| span.bytes).max().unwrap_or(0)
    }

    /// Index that the next entry must have, if the log is not empty.
    pub(super) fn next_index(&self) -> Option<u64> {
        (!self.spans.is_empty()).then(|| self.end())
    }

    /// Index of the oldest entry kept.
    pub(super) fn first_index(&self) -> Option<u64> {
        (!self.spans.is_empty()).then_some(self.first)
    }

    fn position(&self, index: u64) -> Option<usize> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        (position < self.spans.len()).then_some(position)
    }

    /// Id of the entry at `index`, if it is kept.
    pub(super) fn log_id(&self, index: u64) -> Option<LogId> {
        self.position(index)?;
        self.leaders.get(index).map(|&leader_id| LogId { leader_id, index })
    }

    fn add(&mut self, log_id: LogId, offset: u64, bytes: u32) {
        if self.spans.is_empty() {
            self.first = log_id.index;
            self.written = log_id.index;
            self.leaders.0.clear();
            self.files.0.clear();
        }
        self.leaders.begin(log_id.index, &log_id.leader_id, PartialEq::eq);
        self.spans.push_back(RecordSpan { offset, bytes, in_stream: self.stream_bytes - u64::from(bytes) });
    }

    /// Adds an entry that is queued but not written.
    pub(super) fn push(&mut self, entry: Entry, bytes: u32) {
        self.add(entry.log_id, 0, bytes);
        self.cached_bytes += bytes as usize;
        self.cached.push_back(entry);
    }

    /// Adds an entry found on disk. All of them come before the first that is pushed.
    pub(super) fn push_on_disk(&mut self, log_id: LogId, file: &Arc<dyn DiskFile>, offset: u64, bytes: u32) {
        self.add(log_id, offset, bytes);
        self.files.begin(log_id.index, file, Arc::ptr_eq);
        self.written = self.end();
    }

    /// Records where a queued entry was written. The entry may have been truncated or replaced meanwhile. If it was
    /// then appended again, either of its records is valid.
    pub(super) fn placed(&mut self, log_id: LogId, file: &Arc<dyn DiskFile>, offset: u64) {
        if log_id.index == self.written
            && self.log_id(log_id.index) == Some(log_id)
            && let Some(position) = self.position(log_id.index)
        {
            self.spans[position].offset = offset;
            self.files.begin(log_id.index, file, Arc::ptr_eq);
            self.written += 1;
        }
    }

    /// Drops cached entries, oldest first, that are over the limit and can be read back.
    pub(super) fn shrink(&mut self) {
        while self.cached_bytes > self.cache_bytes_max
            && let Some(entry) = self.cached.pop_front_if(|entry| entry.log_id.index < self.written)
        {
            let bytes = self.position(entry.log_id.index).map_or(0, |position| self.spans[position].bytes);
            self.cached_bytes -= bytes as usize;
        }
    }

    pub(super) fn truncate_after(&mut self, last: Option<u64>) {
        let end = last.map_or(0, |last| last.saturating_add(1)).max(self.first);
        while self.end() > end
            && let Some(span) = self.spans.pop_back()
        {
            if self.cached.pop_back().is_some() {
                self.cached_bytes -= span.bytes as usize;
            }
        }
        self.leaders.truncate(end);
        self.files.truncate(end);
        self.written = self.written.min(end);
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        while self.first <= upto.index
            && let Some(span) = self.spans.pop_front()
        {
            self.first += 1;
            if self.cached.len() > self.spans.len() {
                self.cached.pop_front();
                self.cached_bytes -= span.bytes as usize;
            }
        }
        self.leaders.purge(self.first);
        self.files.purge(self.first);
        self.written = self.written.max(self.first);
        if self.written == self.first {
            // A removed segment keeps its space for as long as it is open.
            self.files.0.clear();
        }
        self.marks.purged = self.marks.purged.max(Some(upto));
    }

    /// Entries with `from <= index < to`, as many as fit `limit_bytes` but at least one.
    pub(super) fn range(&self, from: u64, to: u64, limit_bytes: usize) -> Vec<Stored> {
        let from = from.max(self.first);
        let Some(start) = self.position(from) else { return Vec::new() };
        let cached_from = self.end() - self.cached.len() as u64;
        let mut bytes = 0usize;
        let mut found = Vec::new();
        for (index, span) in (from..to).zip(self.spans.range(start..)) {
            bytes = bytes.saturating_add(span.bytes as usize);
            if bytes > limit_bytes && !found.is_empty() {
                break;
            }
            if let Some(at) = index.checked_sub(cached_from) {
                let at = usize::try_from(at).unwrap_or(usize::MAX);
                found.extend(self.cached.get(at).cloned().map(Stored::Cached));
                continue;
            }
            let Some(file) = self.files.get(index) else {
                unreachable!("an entry is cached until it is written")
            };
            if let Some(Stored::OnDisk(extent)) = found.last_mut()
                && extent.try_extend(file, span.offset, span.bytes)
            {
                continue;
            }
            let records = vec![(span.offset, span.bytes)];
            found.push(Stored::OnDisk(Extent { file: file.clone(), records }));
        }
        found
    }
}
