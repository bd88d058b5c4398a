//! Opens the phases one after another and collects what the workers recorded.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::worker::{self, LiveCounters, WorkerHandle, WorkerSpec, WorkerThread};
use super::{Leaves, Operate};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::profile::BehindWatch;
use crate::recorder::{Progress, WindowClock};
use crate::trial::parts::{
    self, Collected, Halt, LEAD_NS, OwnUsage, PhaseMark, PhaseOrder, ThreadTimes, all_answered, with_progress,
};
use crate::trial::{Measurement, TrialConfig, TrialError};

/// The workers without their threads, so that the code of a phase is compiled once for all subjects.
struct WorkerPool {
    workers: Vec<WorkerHandle>,
    halt: Halt,
}

impl WorkerPool {
    /// The trial's current totals; the caller computes the rate.
    fn totals(&self, origin: Nanos) -> Snapshot {
        Snapshot {
            elapsed_s: clock::seconds(clock::now().saturating_sub(origin)),
            sent: self.sum(|live| &live.sent.done),
            acknowledged: self.sum(|live| &live.settled.done),
            unknown: self.sum(|live| &live.settled.unknown),
            p95_us: self.p95_us(),
            ..Snapshot::default()
        }
    }

    fn sum(&self, of: impl Fn(&LiveCounters) -> &AtomicU64) -> u64 {
        self.workers.iter().map(|w| Progress::read(of(&w.live))).sum()
    }

    #[expect(clippy::cast_precision_loss, reason = "latencies are far below 2^53 ns")]
    fn p95_us(&self) -> Option<f64> {
        let worst = self.workers.iter().map(|w| w.live.recent_p95_ns.load(Ordering::Relaxed)).max()?;
        (worst > 0).then(|| worst as f64 / 1e3)
    }
}

pub(super) async fn run_phases<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<(Measurement, Vec<Leaves<O>>), TrialError> {
    let profile = &spec.profile;
    let window_ns = profile.window_ns();
    let windows = WindowClock::of(profile);
    let (pool, threads) = spawn(subject, plan, spec, &windows).await?;
    let before = OwnUsage::now().with_network();
    let origin = clock::now() + LEAD_NS;
    windows.start(origin);
    events(Event::Started { at_ns: origin, planned_s: profile.planned_duration().as_secs_f64() });

    let mut marks = Vec::new();
    let mut failure = None;
    let mut behind = BehindWatch::new(profile);
    for index in 0..profile.phases.len() {
        if stop.is_cancelled() || spec.skips_phase(index) {
            break;
        }
        match phase(&pool, index, origin, plan, spec, stop, events).await {
            Ok(mark) => {
                let late_ns = mark.sent_by.saturating_sub(mark.planned_end);
                marks.push(mark);
                if behind.ends_trial(&profile.phases[index], Some(late_ns)) {
                    break;
                }
            }
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    let after = OwnUsage::now().with_network();
    let (mut producers, mut leaves, mut attempted) = (Vec::new(), Vec::new(), 0);
    for (WorkerHandle { orders, .. }, thread) in pool.workers.into_iter().zip(threads) {
        drop(orders);
        // The worker has finished its last phase, so it ends as soon as it has disconnected.
        let ended = tokio::task::spawn_blocking(move || thread.join()).await;
        let (result, left) =
            ended.ok().and_then(Result::ok).ok_or_else(|| TrialError::Panicked("worker".to_owned()))??;
        attempted += result.ledger.attempted();
        producers.push(result);
        leaves.push(left);
    }
    if let Some(error) = failure {
        return Err(error);
    }
    let collected = Collected {
        origin,
        marks,
        producers,
        consumers: Vec::new(),
        backlog: None,
        window_ns,
        drain_deadline_passed: false,
        partial: stop.is_cancelled(),
        before,
        after,
    };
    // There are no consumer groups.
    let judge = |_: &crate::ledger::Ledger, phases: &[_]| super::counts(phases, attempted);
    let trial = parts::assemble(collected, plan, spec, 0, &judge, events)?;
    Ok((trial, leaves))
}

async fn spawn<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    windows: &WindowClock,
) -> Result<(WorkerPool, Vec<WorkerThread<Leaves<O>>>), TrialError> {
    let of = spec.profile.workload.producers;
    let lanes = plan.phases.iter().map(|phase| phase.in_flight_each(of)).max().unwrap_or(1);
    let mut pool = WorkerPool { workers: Vec::new(), halt: Halt::new() };
    let (mut threads, mut ready) = (Vec::new(), Vec::new());
    for index in 0..of {
        let (answer, answered) = oneshot::channel();
        let id = spec.shard.index * of + index;
        let worker = WorkerSpec { id, index, of, lanes, windows: windows.clone() };
        let (handle, thread) = worker::start(Arc::clone(subject), Arc::clone(plan), worker, answer)?;
        pool.workers.push(handle);
        threads.push(thread);
        ready.push(answered);
    }
    // Each worker applies its own connect timeout.
    all_answered(ready, "worker").await?;
    Ok((pool, threads))
}

async fn phase(
    pool: &WorkerPool,
    index: usize,
    origin: Nanos,
    plan: &Plan,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<PhaseMark, TrialError> {
    let phase = &spec.profile.phases[index];
    events(Event::Phase { name: phase.name.clone(), measured: phase.measured });
    let start = if index == 0 { origin } else { clock::now() + LEAD_NS };
    let usage = OwnUsage::now();
    let order = PhaseOrder::new(index, start, spec.profile.workload.producers, plan, spec, &pool.halt);
    let answers = order.broadcast(pool.workers.iter().map(|w| &w.orders)).await;
    let threads = ThreadTimes::of_phase(spec, index);
    let working = order.until_done(answers, "worker");
    with_progress(working, || pool.totals(origin), &pool.halt, stop, events).await?;
    Ok(PhaseMark {
        start,
        planned_end: order.planned_end.min(pool.halt.triggered_at()),
        sent_by: clock::now(),
        received_while: 0,
        own_cpu_s: OwnUsage::now().cpu_s - usage.cpu_s,
        saturated_thread: threads.saturated(),
    })
}
