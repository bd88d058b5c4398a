//! Starts the workers, has the driver take them through the phases, and collects what they recorded.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::worker::{self, LiveCounters, WorkerHandle, WorkerSpec, WorkerThread};
use super::{Leaves, Operate};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::recorder::{Heartbeat, Progress, WindowClock};
use crate::trial::parts::{
    self, Barrier, Collected, Driver, Halt, Orders, OwnUsage, Threads, wait_for_replies,
};
use crate::trial::{Measurement, TrialConfig, TrialError};

/// The workers without their threads, so that the code of a phase is compiled once for all subjects.
struct WorkerPool {
    workers: Vec<WorkerHandle>,
    halt: Halt,
}

impl Threads for WorkerPool {
    const SENDER: &str = "worker";

    fn senders(&self) -> Vec<&Orders> {
        self.workers.iter().map(|worker| &worker.orders).collect()
    }

    fn halt(&self) -> &Halt {
        &self.halt
    }

    fn totals(&self, origin: Nanos) -> Snapshot {
        Snapshot {
            elapsed_s: clock::seconds(clock::now().saturating_sub(origin)),
            sent: self.sum(|live| &live.sent.done),
            acknowledged: self.sum(|live| &live.outcomes.done),
            unknown: self.sum(|live| &live.outcomes.unknown),
            p95_us: self.p95_us(),
            backlog: self.unanswered().cast_signed(),
            ..Snapshot::default()
        }
    }
}

impl WorkerPool {
    fn unanswered(&self) -> u64 {
        let ended = self.sum(|live| &live.outcomes.done)
            + self.sum(|live| &live.outcomes.failed)
            + self.sum(|live| &live.outcomes.unknown);
        self.sum(|live| &live.sent.done).saturating_sub(ended)
    }
    /// Adds up one counter of every worker.
    fn sum(&self, counter: impl Fn(&LiveCounters) -> &AtomicU64) -> u64 {
        self.workers.iter().map(|worker| Progress::read(counter(&worker.live))).sum()
    }

    /// The highest of the workers' recent response times; `None` before the first window has ended.
    #[expect(clippy::cast_precision_loss, reason = "latencies are far below 2^53 ns")]
    fn p95_us(&self) -> Option<f64> {
        let worst =
            self.workers.iter().map(|worker| worker.live.recent_p95_ns.load(Ordering::Relaxed)).max()?;
        if worst == 0 { None } else { Some(worst as f64 / 1e3) }
    }
}

/// The whole trial: connects the workers, sends the load, and builds the record.
pub(super) async fn run_phases<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    config: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<(Measurement, Vec<Leaves<O>>), TrialError> {
    let profile = &config.profile;
    let window_ns = profile.window_ns();
    let window_clock = config.window_clock();
    let heartbeat = Heartbeat::start(&window_clock)?;
    let (pool, threads) = spawn(subject, plan, config, &window_clock).await?;
    let driver = Driver { threads: &pool, plan, config, window_clock: &window_clock, stop };
    let sent_load = driver.run(&mut Barrier::new(None), events).await;
    let usage_after = OwnUsage::now().with_network();
    let mut producers = Vec::new();
    let mut leaves = Vec::new();
    let mut attempted = 0;
    for (WorkerHandle { orders, .. }, thread) in pool.workers.into_iter().zip(threads) {
        drop(orders);
        // The worker has finished its last phase, so it ends as soon as it has disconnected.
        let Ok(Ok(ended)) = tokio::task::spawn_blocking(move || thread.join()).await else {
            return Err(TrialError::Panicked("worker".to_owned()));
        };
        let (result, left) = ended?;
        attempted += result.ledgers.iter().map(|(_, ledger)| ledger.attempted()).sum::<u64>();
        producers.push(result);
        leaves.push(left);
    }
    drop(heartbeat);
    if let Some(error) = sent_load.failure {
        return Err(error);
    }
    let collected = Collected {
        origin: sent_load.origin,
        marks: sent_load.marks,
        producers,
        consumers: Vec::new(),
        backlog: None,
        window_ns,
        drain_deadline_passed: false,
        partial: stop.is_cancelled(),
        usage_before: sent_load.usage_before,
        usage_after,
    };
    // There are no consumer groups.
    let judge = |_: &crate::ledger::Ledger, phases: &[_]| super::counts(phases, attempted);
    let trial = parts::assemble(collected, plan, config, 0, &judge, events)?;
    Ok((trial, leaves))
}

/// Starts a thread for each worker, and waits until all have connected.
async fn spawn<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    config: &TrialConfig,
    window_clock: &WindowClock,
) -> Result<(WorkerPool, Vec<WorkerThread<Leaves<O>>>), TrialError> {
    let workers = config.profile.workload.producers;
    let lanes = plan.phases.iter().map(|phase| phase.in_flight_each(workers)).max().unwrap_or(1);
    let mut pool = WorkerPool { workers: Vec::new(), halt: Halt::new() };
    let mut threads = Vec::new();
    let mut ready = Vec::new();
    for index in 0..workers {
        let (reply_sender, reply) = oneshot::channel();
        let id = config.shard.index * workers + index;
        let counters = Arc::clone(&config.counters);
        let worker = WorkerSpec { id, index, workers, lanes, window_clock: window_clock.clone(), counters };
        let (handle, thread) = worker::start(Arc::clone(subject), Arc::clone(plan), worker, reply_sender)?;
        pool.workers.push(handle);
        threads.push(thread);
        ready.push(reply);
    }
    // Each worker applies its own connect timeout.
    wait_for_replies(ready, "worker").await?;
    Ok((pool, threads))
}
