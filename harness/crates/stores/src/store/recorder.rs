//! Records each worker's operations, compactly, until the keeper of the history takes them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use queuebench_harness::clock::{self, Nanos};
use queuebench_queue::ClientErrors;

use super::response::{FOREIGN, ReadValue, StoreError, StoreResponse, ValueId};
use super::subject::blank;
use crate::consistency::history::{Completion, Entry, FOREIGN_VALUE, Kind};

/// The most records that wait with a worker, at 72 bytes each. If the check falls so far behind, the history is incomplete
/// and proves nothing.
const RECORDS_MAX: usize = 4_000_000;
/// From this many ranges on, only one in [`RANGES_PART`] is kept. Reads may be left out, because each is checked by itself.
const ALL_RANGES_MAX: u64 = 50_000;
const RANGES_PART: u64 = 16;

/// One operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) lane: u32,
    pub(super) key: u32,
    pub(super) kind: Kind,
    pub(super) outcome: Completion,
    pub(super) argument: Option<ValueId>,
    pub(super) expected: Option<ValueId>,
    pub(super) seen: Option<ReadValue>,
    pub(super) revision: Option<i64>,
    pub(super) start: Nanos,
    pub(super) end: Nanos,
}

impl Record {
    /// Sets the operation's outcome from its response.
    pub(super) fn settle(&mut self, answer: &Result<StoreResponse, StoreError>) {
        match answer {
            Ok(StoreResponse::Written(revision)) => {
                self.outcome = Completion::Ok;
                self.revision = Some(*revision);
            }
            Ok(StoreResponse::Conflict) => self.outcome = Completion::Conflict,
            Ok(StoreResponse::Read(seen)) => {
                self.outcome = Completion::Ok;
                self.seen = *seen;
                self.revision = seen.map(|seen| seen.revision);
            }
            Ok(StoreResponse::Ranged(_)) => self.outcome = Completion::Ok,
            Err(StoreError::Refused(_) | StoreError::Elsewhere) => self.outcome = Completion::Refused,
            Err(StoreError::Unknown(_)) => self.outcome = Completion::Unknown,
        }
    }

    /// Converts the record to a history entry. `process` is unique among the workers' lanes.
    pub(super) fn entry(&self, process: u64, key: &str) -> Entry {
        let text = |id: ValueId| if id == FOREIGN { FOREIGN_VALUE.to_owned() } else { format!("{id:x}") };
        Entry {
            process,
            operation: self.kind,
            key: key.to_owned(),
            argument: self.argument.map(text),
            expected: self.expected.map(text),
            outcome: self.outcome,
            value: self.seen.map(|seen| text(seen.value)),
            revision: self.revision,
            start: self.start,
            end: (self.outcome != Completion::Unknown).then_some(self.end),
        }
    }
}

/// One worker's records.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) records: Vec<Record>,
    /// By lane, when its running operation began.
    pub(super) running: Vec<Option<Nanos>>,
    /// Of the measured phases.
    pub(super) writes: Outcomes,
    pub(super) reads: Outcomes,
    /// Operations that were not recorded because the list was full.
    pub(super) dropped: u64,
    pub(super) rejections: ClientErrors,
    /// The errors of writes whose outcome is unknown.
    pub(super) unknown: ClientErrors,
    /// When the worker learnt of each new leader.
    pub(super) new_leaders: Vec<Nanos>,
    /// Whether the history must be judged by its values alone.
    pub(super) doubts_revisions: bool,
    /// Ranges so far.
    ranges: u64,
}

/// Whether any operation of a kind has failed, and whether any has not.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outcomes {
    pub(super) has_failure: bool,
    pub(super) has_success: bool,
}

/// A worker's recorder, from which another thread takes the records.
#[derive(Debug, Default)]
pub(super) struct SharedRecorder(Mutex<Recorder>);

/// An operation that is not yet recorded. No part of the history after its start is checked until this is dropped.
pub(super) struct Running<'a> {
    recorder: &'a SharedRecorder,
    lane: usize,
    pub(super) start: Nanos,
}

impl SharedRecorder {
    pub(super) fn lock(&self) -> MutexGuard<'_, Recorder> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins an operation. The clock is read under the lock, so whoever has not seen it begin has an earlier time.
    pub(super) fn begin(&self, lane: u32) -> Running<'_> {
        let lane = lane as usize;
        let mut recorder = self.lock();
        if recorder.running.len() <= lane {
            recorder.running.resize(lane + 1, None);
        }
        let start = clock::now();
        recorder.running[lane] = Some(start);
        Running { recorder: self, lane, start }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.recorder.lock().running[self.lane] = None;
    }
}

/// The recorders of a trial's workers, each with its worker's number.
#[derive(Debug, Default)]
pub(super) struct Workers(Mutex<Vec<(u16, Arc<SharedRecorder>)>>);

impl Workers {
    pub(super) fn add(&self, index: u16) -> Arc<SharedRecorder> {
        let recorder = Arc::default();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push((index, Arc::clone(&recorder)));
        recorder
    }

    pub(super) fn all(&self) -> Vec<(u16, Arc<SharedRecorder>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Recorder {
    /// Notes how an operation of a measured phase ended.
    pub(super) fn note_measured(&mut self, kind: Kind, outcome: Completion) {
        let side =
            if matches!(kind, Kind::Get | Kind::GetStale) { &mut self.reads } else { &mut self.writes };
        side.has_failure |= outcome.has_failed();
        side.has_success |= !outcome.has_failed();
    }

    pub(super) fn keep(&mut self, record: Record) {
        if self.records.len() < RECORDS_MAX {
            self.records.push(record);
        } else {
            self.dropped += 1;
        }
    }

    /// Records the per-key reads of a range that ran from `start` to `end`. In long runs only some ranges are kept, and
    /// `reads` is called only for those.
    pub(super) fn keep_range(
        &mut self,
        reads: impl FnOnce() -> Vec<(u32, Option<ReadValue>)>,
        lane: u32,
        (start, end): (Nanos, Nanos),
    ) {
        self.ranges += 1;
        if self.ranges > ALL_RANGES_MAX && !self.ranges.is_multiple_of(RANGES_PART) {
            return;
        }
        for (key, seen) in reads() {
            let mut record = Record { start, end, ..blank(Kind::Get, lane, key) };
            record.settle(&Ok(StoreResponse::Read(seen)));
            self.keep(record);
        }
    }
}
