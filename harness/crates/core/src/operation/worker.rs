//! One worker: a thread that paces, operates and records.
//!
//! A *lane* is a sequential client of the worker, which does one operation at a time. A *slot* is an operation's number
//! in the plan of its phase. A worker's *leaves* are what it leaves behind at its end, such as a recorded history.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;

use queuebench_model::Route;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::lanes::Lanes;
use super::{Leaves, Operate, Operation, OperationStatus, STEP_TIMEOUT, Worker};
use crate::clock::{self, Nanos};
use crate::counts::Counters;
use crate::ledger::ProducerLedger;
use crate::plan::{Plan, Schedule};
use crate::recorder::{AckRecorder, LiveFeed, Progress, RouteRecorder, SendRecorder, WindowClock, Windows};
use crate::runtime::{block_on_local, spawn_thread};
use crate::trial::TrialError;
use crate::trial::parts::{
    Inbox, Orders, Pacer, PhaseOrder, ProducerResult, ReplySender, SegmentOrder, client_runtime,
};

/// What the coordinator reads while the load runs.
#[derive(Debug, Default)]
pub(super) struct LiveCounters {
    pub(super) sent: Progress,
    pub(super) outcomes: Progress,
    /// The 95th percentile of the response time in the last finished window; 0 before there is one.
    pub(super) recent_p95_ns: Arc<AtomicU64>,
}

/// The coordinator's end of a worker.
pub(super) struct WorkerHandle {
    pub(super) orders: Orders,
    pub(super) live: Arc<LiveCounters>,
}

/// A worker's thread; `L` is the worker's own result.
pub(super) type WorkerThread<L> = JoinHandle<Result<(ProducerResult, L), TrialError>>;

/// The parameters of a worker.
#[derive(Debug)]
pub(super) struct WorkerSpec {
    /// Unique over all shards.
    pub(super) id: u16,
    /// Its number among the workers of this shard.
    pub(super) index: u16,
    /// How many workers share the plan of this shard.
    pub(super) workers: u16,
    /// The most operations in flight in any phase.
    pub(super) lanes: u32,
    pub(super) window_clock: WindowClock,
    pub(super) counters: Arc<Counters>,
}

/// Starts a worker, which reports on `ready` when it has connected.
pub(super) fn start<O: Operate>(
    subject: Arc<O>,
    plan: Arc<Plan>,
    spec: WorkerSpec,
    ready: ReplySender,
) -> std::io::Result<(WorkerHandle, WorkerThread<Leaves<O>>)> {
    let live_feed = LiveFeed::of_acknowledgements(&spec.counters);
    let ack = AckRecorder::new(
        plan.phases.len(),
        Windows::new(spec.window_clock.clone()).with_live_feed(live_feed),
    );
    let live =
        Arc::new(LiveCounters { recent_p95_ns: ack.windows.recent_p95_ns(), ..LiveCounters::default() });
    let (orders, inbox) = mpsc::channel(1);
    let thread = {
        let live = Arc::clone(&live);
        let name = format!("worker-{}", spec.id);
        let body = move || {
            let (runtime, ready) = client_runtime(ready)?;
            block_on_local(&runtime, work(subject, plan, spec, live, ack, inbox, ready))
        };
        spawn_thread(name, Box::new(body))?
    };
    Ok((WorkerHandle { orders, live }, thread))
}

/// What the operations of a worker share.
struct Shared<W> {
    worker: W,
    send: RefCell<SendRecorder>,
    ack: RefCell<AckRecorder>,
    /// Present in a trial with faults.
    reads: Option<RouteRecorder>,
    writes: Option<RouteRecorder>,
    attempted: Cell<u64>,
    live: Arc<LiveCounters>,
}

/// The life of a worker: it connects, and runs each segment that the driver orders, until its inbox closes.
async fn work<O: Operate>(
    subject: Arc<O>,
    plan: Arc<Plan>,
    spec: WorkerSpec,
    live: Arc<LiveCounters>,
    ack: AckRecorder,
    mut inbox: Inbox,
    ready: ReplySender,
) -> Result<(ProducerResult, Leaves<O>), TrialError> {
    let worker = match timeout(STEP_TIMEOUT, subject.worker(spec.id, spec.lanes)).await {
        Ok(Ok(worker)) => worker,
        Ok(Err(reason)) => {
            let _ = ready.send(Err(TrialError::Publish { producer: spec.id, reason: reason.clone() }));
            return Err(TrialError::Publish { producer: spec.id, reason });
        }
        Err(_) => {
            let _ = ready.send(Err(not_connected()));
            return Err(not_connected());
        }
    };
    let send = SendRecorder::new(plan.phases.len(), Windows::new(spec.window_clock.clone()));
    let shared = Rc::new(Shared {
        worker,
        send: RefCell::new(send),
        ack: RefCell::new(ack),
        reads: spec.window_clock.route(Route::Reads),
        writes: spec.window_clock.route(Route::Writes),
        attempted: Cell::new(0),
        live,
    });
    let _ = ready.send(Ok(()));
    while let Some((segment, done)) = inbox.recv().await {
        let result = run_segment(&shared, &segment, &plan, &spec).await;
        if done.send(result).is_err() {
            break;
        }
    }
    let Some(shared) = Rc::into_inner(shared) else {
        return Err(TrialError::Panicked(format!("worker-{}", spec.id)));
    };
    let mut ledger = ProducerLedger::default();
    ledger.set_attempted(shared.attempted.get());
    let result = ProducerResult {
        send: shared.send.into_inner(),
        ack: shared.ack.into_inner(),
        ledgers: vec![(spec.id, ledger)],
    };
    Ok((result, shared.worker.leave()))
}

fn not_connected() -> TrialError {
    TrialError::NotReady { what: "connect a worker".to_owned(), waited: STEP_TIMEOUT }
}

/// Runs the phases of one segment, and waits for the operations that are then in flight. Those that take too long count as unknown.
async fn run_segment<W: Worker>(
    shared: &Rc<Shared<W>>,
    segment: &SegmentOrder,
    plan: &Plan,
    spec: &WorkerSpec,
) -> Result<(), TrialError> {
    let mut tasks = JoinSet::new();
    let lanes = Rc::new(Lanes::new(segment.most_in_flight()));
    let mut result = Ok(());
    for order in segment.phases() {
        match &plan.phases[usize::from(order.index)].schedule {
            Some(schedule) => result = open_phase(shared, schedule, order, &lanes, &mut tasks).await,
            None => closed_phase(shared, order, spec, &mut tasks).await,
        }
        if result.is_err() {
            break;
        }
    }
    // The next segment is a separate measurement, so every outcome is awaited before it begins.
    let all_ended = async { while tasks.join_next().await.is_some() {} };
    let overdue = async {
        segment.last().until_over().await;
        tokio::time::sleep(STEP_TIMEOUT).await;
    };
    tokio::select! {
        () = all_ended => {}
        () = overdue => {}
    }
    tasks.shutdown().await;
    for order in segment.phases() {
        shared.count_unfinished_as_unknown(usize::from(order.index));
    }
    result
}

impl<W: Worker> Shared<W> {
    /// Runs one operation, and records its sending and its outcome. In a closed phase it has no `due` time.
    async fn operate(&self, phase: u16, slot: u64, lane: u32, due: Option<Nanos>) {
        let phase = usize::from(phase);
        let sent = clock::now();
        let due = due.unwrap_or(sent);
        self.send.borrow_mut().send(phase, due, sent);
        self.attempted.set(self.attempted.get() + 1);
        Progress::add(&self.live.sent.done, 1);
        let operation = Operation { phase, slot, lane, due };
        let route = if self.worker.is_write(operation) { &self.writes } else { &self.reads };
        if let Some(route) = route {
            route.note_request(due);
        }
        let outcome = self.worker.operate(operation).await;
        let now = clock::now();
        if let Some(route) = route {
            match outcome {
                OperationStatus::Done => route.note_success(None, due, now),
                OperationStatus::Refused | OperationStatus::Unknown => route.note_failure(None, due, now),
            }
        }
        let mut ack = self.ack.borrow_mut();
        if outcome != OperationStatus::Done
            && let Some(limit) = self.worker.time_limit()
            && now - sent >= clock::nanos(limit)
        {
            ack.time_out(phase, due, now);
        }
        match outcome {
            OperationStatus::Done => {
                ack.acknowledge(phase, due, sent, now);
                Progress::add(&self.live.outcomes.done, 1);
            }
            OperationStatus::Refused => {
                ack.reject_with_due_time(phase, due, now);
                Progress::add(&self.live.outcomes.failed, 1);
            }
            OperationStatus::Unknown => {
                ack.count_unknown(phase, 1);
                Progress::add(&self.live.outcomes.unknown, 1);
            }
        }
    }

    fn is_read(&self, phase: u16, slot: u64) -> bool {
        !self.worker.is_write(Operation { phase: phase.into(), slot, lane: 0, due: 0 })
    }

    /// Counts the operations of a phase that were sent and never finished as unknown.
    fn count_unfinished_as_unknown(&self, phase: usize) {
        let mut ack = self.ack.borrow_mut();
        let ended = ack.response[phase].len() + ack.rejected[phase] + ack.unknown[phase];
        let unfinished = self.send.borrow().sent[phase].saturating_sub(ended);
        ack.count_unknown(phase, unfinished);
        Progress::add(&self.live.outcomes.unknown, unfinished);
    }
}

/// Begins a closed phase at its start: one task per lane, each as fast as it can.
async fn closed_phase<W: Worker>(
    shared: &Rc<Shared<W>>,
    order: &PhaseOrder,
    spec: &WorkerSpec,
    tasks: &mut JoinSet<()>,
) {
    order.until_start().await;
    let next = Rc::new(Cell::new(u64::from(spec.index)));
    let step = u64::from(spec.workers);
    for lane in 0..order.in_flight.min(spec.lanes) {
        let shared = Rc::clone(shared);
        let order = order.clone();
        let next = Rc::clone(&next);
        tasks.spawn_local(async move {
            while clock::now() < order.latest_end && !order.halt.is_triggered() {
                let slot = next.get();
                next.set(slot + step);
                shared.operate(order.index, slot, lane, None).await;
                // A subject that answers at once must not starve the other lanes.
                tokio::task::coop::consume_budget().await;
            }
        });
    }
}

/// Runs an open phase: starts each operation at its due time, in the first free lane.
async fn open_phase<W: Worker>(
    shared: &Rc<Shared<W>>,
    schedule: &Schedule,
    order: &PhaseOrder,
    lanes: &Rc<Lanes>,
    tasks: &mut JoinSet<()>,
) -> Result<(), TrialError> {
    let mut pacer = Pacer::new(schedule, order)?;
    lanes.set_bound(order.in_flight);

    loop {
        let slot = tokio::select! {
            biased;
            slot = pacer.next() => match slot? {
                Some(slot) => slot,
                None => return Ok(()),
            },
            () = shared.worker.until_probe() => match pacer.take_early(|slot| shared.is_read(order.index, slot) && lanes.has_free()) {
                Some(slot) => slot,
                None => continue,
            },
        };
        let lane = match lanes.try_take() {
            Some(lane) => lane,
            None => {
                shared.send.borrow_mut().blocked[usize::from(order.index)] += 1;
                lanes.take().await
            }
        };
        let shared = Rc::clone(shared);
        let lanes = Rc::clone(lanes);
        let phase = order.index;
        tasks.spawn_local(async move {
            shared.operate(phase, slot.number, lane, Some(slot.due)).await;
            lanes.give_back(lane);
        });
        // Remove finished tasks, so that the set holds only the operations in flight.
        while tasks.try_join_next().is_some() {}
    }
}
