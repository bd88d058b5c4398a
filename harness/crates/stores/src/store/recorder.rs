//! Records each worker's operations, compactly enough to keep them all in memory until the load is over.

use queuebench_harness::clock::Nanos;
use queuebench_queue::ClientErrors;

use super::response::{FOREIGN, ReadValue, StoreError, StoreResponse, ValueId};
use super::subject::blank;
use crate::consistency::history::{Completion, Entry, Kind};

/// The most operations that a worker records, at 72 bytes each. Beyond that the history is incomplete and proves
/// nothing.
const RECORDS_MAX: usize = 4_000_000;
/// From this many records on, only one range in [`RANGES_PART`] is kept. Reads may be left out, because each is checked
/// by itself.
const ALL_RANGES_MAX: usize = RECORDS_MAX / 8;
const RANGES_PART: u64 = 16;
/// From this many records on, no range is kept. The remaining room is for writes, which must not be left out.
const SOME_RANGES_MAX: usize = RECORDS_MAX / 2;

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
        let text = |id: ValueId| if id == FOREIGN { "foreign".to_owned() } else { format!("{id:x}") };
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

impl Recorder {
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
        let part = match self.records.len() {
            ..ALL_RANGES_MAX => 1,
            ALL_RANGES_MAX..SOME_RANGES_MAX => RANGES_PART,
            _ => return,
        };
        if !self.ranges.is_multiple_of(part) {
            return;
        }
        for (key, seen) in reads() {
            let mut record = Record { start, end, ..blank(Kind::Get, lane, key) };
            record.settle(&Ok(StoreResponse::Read(seen)));
            self.keep(record);
        }
    }
}
