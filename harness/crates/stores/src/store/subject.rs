//! The store as an operated subject: turns a slot of the plan into a request, and the response into an outcome and a
//! record.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use queuebench_harness::clock;
use queuebench_harness::envelope;
use queuebench_harness::operation::{Operate, Operation, OperationStatus, Worker};
use queuebench_harness::plan::Plan;

use super::StoreConfig;
use super::StoreOperation;
use super::client::{Client, Request};
use super::ranges::Ranges;
use super::recorder::{Record, Recorder};
use super::response::{ReadValue, StoreError, StoreResponse, ValueId, encode};
use crate::consistency::history::{Completion, Kind};

/// The number of keys on which compare-and-set operations contend.
const HOT_KEYS: u32 = 8;
/// Keys that a range reads at most.
const RANGE_LIMIT: u32 = 10;
/// A mixed phase has one write in this many operations.
const MIXED_EVERY: u64 = 10;
/// How often a request is retried at a new leader.
const RETRIES: u32 = 3;

/// A store, accessed through the client `C`.
pub(super) struct Store<C> {
    pub(super) config: StoreConfig,
    pub(super) plan: Arc<Plan>,
    /// By phase.
    pub(super) operations: Vec<StoreOperation>,
    pub(super) client: PhantomData<fn() -> C>,
}

impl<C: Client> Operate for Store<C> {
    type Worker = StoreWorker<C>;

    async fn worker(&self, index: u16, lanes: u32) -> Result<StoreWorker<C>, String> {
        let names = names(&self.config, &self.plan);
        let ranges = self.operations.contains(&StoreOperation::Range);
        Ok(StoreWorker {
            client: C::connect(&self.config, lanes).await?,
            timeout: Duration::from_millis(self.config.timeout_ms),
            plan: Arc::clone(&self.plan),
            ranges: if ranges { Ranges::new(&names) } else { Ranges::default() },
            names,
            operations: self.operations.clone(),
            recorder: RefCell::default(),
            known: RefCell::default(),
            next_value: Cell::new(u64::from(index + 1) << 40),
        })
    }
}

/// The keys of the trial, by index.
pub(super) fn names(config: &StoreConfig, plan: &Plan) -> Vec<String> {
    let name = |key: &bytes::Bytes| format!("{}/{}", config.prefix, String::from_utf8_lossy(key));
    plan.keys.iter().map(name).collect()
}

/// One worker's client and state.
pub(super) struct StoreWorker<C> {
    client: C,
    timeout: Duration,
    plan: Arc<Plan>,
    names: Vec<String>,
    ranges: Ranges,
    operations: Vec<StoreOperation>,
    recorder: RefCell<Recorder>,
    /// The last value that this worker saw for each hot key.
    known: RefCell<HashMap<u32, Option<ReadValue>>>,
    next_value: Cell<ValueId>,
}

impl<C: Client> Worker for StoreWorker<C> {
    type Leaves = Recorder;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        let Operation { phase, slot, lane, .. } = operation;
        let key = self.plan.phases[phase].keys.of_slot(slot);
        let answer = match self.operations[phase] {
            StoreOperation::Put => self.put(operation, key).await,
            StoreOperation::Get => self.get(lane, key, false).await,
            StoreOperation::GetSerializable => self.get(lane, key, true).await,
            StoreOperation::Mixed if slot % MIXED_EVERY == MIXED_EVERY - 1 => self.put(operation, key).await,
            StoreOperation::Mixed => self.get(lane, key, false).await,
            StoreOperation::Cas => self.cas(operation, key % HOT_KEYS).await,
            StoreOperation::Range => self.range(lane, key).await,
        };
        match answer {
            Ok(_) => OperationStatus::Done,
            Err(reason @ (StoreError::Refused(_) | StoreError::Elsewhere)) => {
                self.recorder.borrow_mut().rejections.note(&reason);
                OperationStatus::Refused
            }
            Err(StoreError::Unknown(_)) => OperationStatus::Unknown,
        }
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.timeout)
    }

    fn leave(self) -> Recorder {
        let mut recorder = self.recorder.into_inner();
        recorder.new_leaders = self.client.leader().changes();
        recorder
    }
}

impl<C: Client> StoreWorker<C> {
    async fn put(&self, operation: Operation, key: u32) -> Result<StoreResponse, StoreError> {
        let id = self.fresh();
        let value = self.value(operation, id);
        let record = Record { argument: Some(id), ..blank(Kind::Put, operation.lane, key) };
        self.recorded(record, Request::Put { value }).await
    }

    async fn get(&self, lane: u32, key: u32, serializable: bool) -> Result<StoreResponse, StoreError> {
        let kind = if serializable { Kind::GetStale } else { Kind::Get };
        self.recorded(blank(kind, lane, key), Request::Get { serializable }).await
    }

    /// Reads a range of keys, and records a read for each.
    async fn range(&self, lane: u32, key: u32) -> Result<StoreResponse, StoreError> {
        let start = clock::now();
        let range = Request::Range { limit: RANGE_LIMIT };
        let answer = self.client.send(lane, &self.names[key as usize], range).await;
        let end = clock::now();
        if let Ok(StoreResponse::Ranged(found)) = &answer {
            let reads = || self.ranges.reads(&self.names, key, found);
            self.recorder.borrow_mut().keep_range(reads, lane, (start, end));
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
            None => match self.get(lane, key, false).await? {
                StoreResponse::Read(seen) => seen,
                _ => None,
            },
        };
        let id = self.fresh();
        let value = self.value(operation, id);
        let record = Record {
            argument: Some(id),
            expected: expected.map(|seen| seen.value),
            ..blank(Kind::Cas, lane, key)
        };
        let revision = expected.map_or(0, |seen| seen.revision);
        let answer = self.recorded(record, Request::Cas { expected: revision, value }).await;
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
    async fn recorded(&self, mut record: Record, request: Request) -> Result<StoreResponse, StoreError> {
        record.start = clock::now();
        let name = &self.names[record.key as usize];
        let mut answer = self.client.send(record.lane, name, request.clone()).await;
        for _ in 0..RETRIES {
            if answer != Err(StoreError::Elsewhere) {
                break;
            }
            answer = self.client.send(record.lane, name, request.clone()).await;
        }
        record.end = clock::now();
        record.settle(&answer);
        self.recorder.borrow_mut().keep(record);
        answer
    }

    fn fresh(&self) -> ValueId {
        let id = self.next_value.get();
        self.next_value.set(id + 1);
        id
    }

    fn value(&self, operation: Operation, id: ValueId) -> bytes::Bytes {
        let body = self.plan.phases[operation.phase].bodies.body(operation.slot);
        encode(id, envelope::LEN, &body)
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
