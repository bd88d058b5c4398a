//! The store as an operated subject: turns a slot of the plan into a request, and the response into an outcome and a
//! record.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use queuebench_harness::clock;
use queuebench_harness::operation::{Operate, Operation, OperationStatus, Worker};
use queuebench_harness::plan::Plan;

use super::StoreOperation;
use super::access::{Access, Session};
use super::client::Request;
use super::keys::KeyNames;
use super::mixed::{Mixed, MixedPlan};
use super::ranges::Ranges;
use super::recorder::{Record, Recorder, SharedRecorder, Workers};
use super::response::{ReadValue, StoreError, StoreResponse};
use super::values::{self, Values};
use crate::consistency::history::{Completion, Kind};

/// The number of keys on which compare-and-set operations contend.
pub(super) const HOT_KEYS: u32 = 8;
/// Keys that a range reads at most.
const RANGE_LIMIT: u32 = 10;
/// How often a request is retried at a new leader.
const RETRIES: u32 = 3;

/// A store, reached through `A`.
pub(super) struct Store<A> {
    pub(super) access: A,
    pub(super) plan: Arc<Plan>,
    pub(super) names: Arc<KeyNames>,
    pub(super) values: Arc<Values>,
    pub(super) mixed: Arc<MixedPlan>,
    /// By phase.
    pub(super) operations: Vec<StoreOperation>,
    pub(super) workers: Workers,
}

impl<A: Access> Operate for Store<A> {
    type Worker = StoreWorker<A::Session>;

    async fn worker(&self, index: u16, lanes: u32) -> Result<Self::Worker, String> {
        let ranges = self.operations.contains(&StoreOperation::Range);
        Ok(StoreWorker {
            session: self.access.connect(lanes).await?,
            timeout: self.access.timeout(),
            plan: Arc::clone(&self.plan),
            names: Arc::clone(&self.names),
            values: Arc::clone(&self.values),
            mixed: Mixed::new(Arc::clone(&self.mixed)),
            ranges: if ranges { Ranges::new(self.names.all()) } else { Ranges::default() },
            operations: self.operations.clone(),
            recorder: self.workers.add(index),
            known: RefCell::default(),
        })
    }
}

/// One worker's session and state.
pub(super) struct StoreWorker<S> {
    session: S,
    timeout: Duration,
    plan: Arc<Plan>,
    names: Arc<KeyNames>,
    values: Arc<Values>,
    mixed: Mixed,
    ranges: Ranges,
    operations: Vec<StoreOperation>,
    recorder: Arc<SharedRecorder>,
    /// The last value that this worker saw for each hot key.
    known: RefCell<HashMap<u32, Option<ReadValue>>>,
}

impl<S: Session> Worker for StoreWorker<S> {
    type Leaves = Arc<SharedRecorder>;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        let Operation { phase, slot, .. } = operation;
        self.session.enter_phase(phase);
        let key = self.plan.phases[phase].keys.of_slot(slot);
        let answer = match self.operations[phase] {
            StoreOperation::Put => self.put(operation, key).await,
            StoreOperation::Get => self.get(operation, key, false).await,
            StoreOperation::GetSerializable => self.get(operation, key, true).await,
            StoreOperation::Mixed if self.mixed.is_write(slot) => {
                let write = self.mixed.begin_write(operation, key);
                let answer = self.put(operation, write.key).await;
                self.mixed.end_write(&write, answer.is_ok());
                answer
            }
            StoreOperation::Mixed => {
                let read = self.mixed.begin_read(slot, key);
                let answer = self.get(operation, read.key(), false).await;
                self.mixed.end_read(read);
                answer
            }
            StoreOperation::Cas => self.cas(operation, key % HOT_KEYS).await,
            StoreOperation::Range => self.range(operation, key).await,
        };
        match answer {
            Ok(_) => OperationStatus::Done,
            Err(reason @ (StoreError::Refused(_) | StoreError::Elsewhere)) => {
                self.recorder.lock().rejections.note(&reason);
                OperationStatus::Refused
            }
            Err(StoreError::Unknown(reason)) => {
                self.recorder.lock().unknown.note(&reason);
                OperationStatus::Unknown
            }
        }
    }

    fn is_write(&self, operation: Operation) -> bool {
        match self.operations[operation.phase] {
            StoreOperation::Put | StoreOperation::Cas => true,
            StoreOperation::Mixed => self.mixed.is_write(operation.slot),
            StoreOperation::Get | StoreOperation::GetSerializable | StoreOperation::Range => false,
        }
    }

    fn until_probe(&self) -> impl Future<Output = ()> {
        self.mixed.until_probe()
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.timeout)
    }

    fn leave(self) -> Self::Leaves {
        self.recorder.lock().new_leaders = self.session.new_leaders();
        self.recorder
    }
}

impl<S: Session> StoreWorker<S> {
    async fn put(&self, operation: Operation, key: u32) -> Result<StoreResponse, StoreError> {
        let id = values::of_operation(operation);
        let value = self.values.bytes(id);
        let record = Record { argument: Some(id), ..blank(Kind::Put, operation.lane, key) };
        self.recorded(operation, record, Request::Put { value }).await
    }

    async fn get(
        &self,
        operation: Operation,
        key: u32,
        serializable: bool,
    ) -> Result<StoreResponse, StoreError> {
        let kind = if serializable { Kind::GetStale } else { Kind::Get };
        self.recorded(operation, blank(kind, operation.lane, key), Request::Get { serializable }).await
    }

    /// Reads a range of keys, and records a read for each.
    async fn range(&self, operation: Operation, key: u32) -> Result<StoreResponse, StoreError> {
        let lane = operation.lane;
        let running = self.recorder.begin(lane);
        let range = Request::Range { limit: RANGE_LIMIT };
        let answer = self.session.request(lane, &self.names[key], range).await;
        let end = clock::now();
        if let Ok(StoreResponse::Ranged(found)) = &answer {
            let reads = || self.ranges.reads(self.names.all(), key, found);
            self.recorder_after(operation, Kind::Get, Completion::Ok).keep_range(
                reads,
                lane,
                (running.start, end),
            );
        }
        answer
    }

    /// Sets a hot key if it still holds the last value seen. A conflict is a valid response; the next operation on that
    /// key reads its current value.
    async fn cas(&self, operation: Operation, key: u32) -> Result<StoreResponse, StoreError> {
        let lane = operation.lane;
        let known = self.known.borrow().get(&key).copied();
        let expected = match known {
            Some(seen) => seen,
            None => match self.get(operation, key, false).await? {
                StoreResponse::Read(seen) => seen,
                _ => None,
            },
        };
        let id = values::of_operation(operation);
        let value = self.values.bytes(id);
        let record = Record {
            argument: Some(id),
            expected: expected.map(|seen| seen.value),
            ..blank(Kind::Cas, lane, key)
        };
        let revision = expected.map_or(0, |seen| seen.revision);
        let answer = self.recorded(operation, record, Request::Cas { expected: revision, value }).await;
        let mut known = self.known.borrow_mut();
        match &answer {
            Ok(StoreResponse::Written(revision)) => {
                known.insert(key, Some(ReadValue { value: id, revision: *revision }));
            }
            _ => {
                known.remove(&key);
            }
        }
        answer
    }

    /// Sends a request, retries it if the member is not the leader, and records the outcome.
    async fn recorded(
        &self,
        operation: Operation,
        mut record: Record,
        request: Request,
    ) -> Result<StoreResponse, StoreError> {
        let running = self.recorder.begin(record.lane);
        record.start = running.start;
        let name = &self.names[record.key];
        let mut answer = self.session.request(record.lane, name, request.clone()).await;
        for _ in 0..RETRIES {
            if answer != Err(StoreError::Elsewhere) {
                break;
            }
            answer = self.session.request(record.lane, name, request.clone()).await;
        }
        record.end = clock::now();
        record.settle(&answer);
        self.recorder_after(operation, record.kind, record.outcome).keep(record);
        answer
    }

    /// Notes how a request has ended, and returns the recorder for its records.
    fn recorder_after(
        &self,
        operation: Operation,
        kind: Kind,
        outcome: Completion,
    ) -> MutexGuard<'_, Recorder> {
        let mut recorder = self.recorder.lock();
        recorder.doubts_revisions |= self.session.doubts_revisions();
        if self.mixed.is_measured(operation.phase) {
            recorder.note_measured(kind, outcome);
        }
        recorder
    }
}

pub(super) fn blank(kind: Kind, lane: u32, key: u32) -> Record {
    Record {
        lane,
        key,
        kind,
        outcome: Completion::Unknown,
        argument: None,
        expected: None,
        seen: None,
        revision: None,
        start: 0,
        end: 0,
    }
}
