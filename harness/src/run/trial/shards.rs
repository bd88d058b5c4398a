//! Runs all shards of one trial: starts, coordinates and samples them, and merges their results.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use queuebench_harness::plan_clock::PlanClock;
use queuebench_harness::trial::LEAD_NS;
use queuebench_harness::user_code::UserCode;
use queuebench_model::histograms::Histograms;
use queuebench_reports::gate::judged;
use queuebench_reports::run::Run;
use queuebench_testcontainers::Cores;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::extension::LoadExtension;
use super::process::{Clock, ShardEvent, ShardProcess};
use super::remote::RemoteTrial;
use super::sampler::{Device, Sampler, TrialUsage};
use super::shard_coordinator::ShardCoordinator;
use super::shard_handle::ShardHandle;
use super::thread::ShardThread;
use super::timeline::Timeline;
use crate::clock;
use crate::event::{Event, Live, Order, Update};
use crate::merge::Merged;
use crate::metrics::TrialMetrics;
use crate::plan::Shard;
use crate::profile::EndOrder;
use crate::run::experiment::{Isolation, time_limit};
use crate::shard::{self, ShardOutput, ShardSpec};
use crate::subject::ClientSettings;
use crate::ui::TrialBar;

/// The merged results of a trial's shards.
pub(crate) struct Finished {
    pub(crate) result: ShardOutput,
    pub(crate) histograms: Histograms,
    pub(crate) usage: TrialUsage,
    pub(crate) warnings: Vec<String>,
}

impl Finished {
    pub(crate) fn trial(&self) -> &queuebench_model::Trial {
        &self.result.trial
    }

    /// The trial as the conclusion of `record` judges it. That may allow a service its missing results.
    pub(crate) fn judged(&self, record: &Run) -> Cow<'_, queuebench_model::Trial> {
        judged(record, &self.result.subject, self.trial())
    }
}

/// What the runner needs while the shards work.
pub(crate) struct TrialContext<'a> {
    pub(crate) bar: &'a TrialBar,
    pub(crate) metrics: Option<&'a TrialMetrics>,
    /// The subject's processes; asked again while faults change them.
    pub(crate) pids: &'a dyn Fn() -> Vec<i32>,
    /// Tasks of the subject's services, if they are watched.
    pub(crate) tasks: Option<Arc<AtomicU64>>,
    /// The disk under the subject's data.
    pub(crate) device: Option<Device>,
    pub(crate) timeline: &'a Timeline<'a>,
    /// Present if the load goes on until the faults are over.
    pub(crate) extension: Option<LoadExtension>,
    pub(crate) stop: &'a CancellationToken,
    /// Present if the shards run on other machines.
    pub(crate) remote: Option<&'a RemoteTrial>,
    pub(crate) isolation: Isolation,
    pub(crate) user_code: UserCode,
    /// The cores of the shards, if the servers have others.
    pub(crate) cores: Option<Cores>,
}

/// Why a trial's processes produced no result.
#[derive(Debug, thiserror::Error)]
pub enum ShardFailure {
    /// A process failed, with this message.
    #[error("{0}")]
    Failed(String),
    /// The processes exceeded the time limit that follows from their plan.
    #[error("it did not end within {0:?} and was killed")]
    TimeLimit(Duration),
}

/// How long the shards may take to end after a stop signal.
pub(crate) const STOP_LIMIT: Duration = Duration::from_secs(45);
/// How often the coordinator checks whether an order is due.
const ORDER_INTERVAL: Duration = Duration::from_millis(20);
/// The capacity of the event channel; when it is full, the shards' listeners wait.
const EVENTS_MAX: usize = 256;

/// Runs the trial in `of` shards, whose folders are below `out`.
pub(crate) async fn run_shards(
    spec: &ShardSpec,
    of: u16,
    out: &Path,
    trial_context: &TrialContext<'_>,
) -> anyhow::Result<Finished> {
    let &TrialContext {
        bar,
        metrics,
        pids,
        ref tasks,
        ref device,
        timeline,
        extension,
        stop,
        remote,
        isolation,
        ref user_code,
        ref cores,
    } = trial_context;
    let (event_sender, mut events) = mpsc::channel::<ShardEvent>(EVENTS_MAX);
    let shard = |index| {
        let (shard, events) = (Shard { index, of }, event_sender.clone());
        match remote {
            Some(remote) => Ok(ShardHandle::Remote(remote.start(shard, out, events))),
            None if isolation == Isolation::Threads => {
                ShardThread::start(spec, user_code, out, events).map(ShardHandle::Thread)
            }
            None => ShardProcess::start(spec, shard, Clock::Shared, out, events).map(ShardHandle::Local),
        }
    };
    let shard = |index| Cores::start_on(cores.as_ref(), || shard(index))?;
    // Events must flow while the clocks are measured, so an order waits here meanwhile.
    let mut due_orders = FuturesUnordered::new();
    let synchronise = async |order| match remote {
        Some(remote) => remote.synchronise(order).await,
        None => Ok(order),
    };
    // The first one creates what the trial needs on the servers; the others find it there.
    let mut shards = vec![shard(0)?];
    let mut running = 1_usize;
    let mut coordinator = (of > 1).then(|| {
        ShardCoordinator::new(&spec.profile, of, Instant::now()).after_rebalance(&spec.profile, &spec.config)
    });

    let mut sampler = Sampler::new(pids(), tasks.clone()).on_device(device.clone());
    sampler.watch_harness(shards[0].local_pid());
    let mut warnings = Vec::new();
    let plan_clock = PlanClock::new(&spec.profile);
    let play = timeline.play(&plan_clock, bar);
    tokio::pin!(play);
    let mut played = timeline.is_empty();
    let of_program = match ClientSettings::from_json(&spec.config) {
        Ok(ClientSettings::Program(program)) => program.longest_wait(),
        _ => Duration::ZERO,
    };
    let mut time_limit = time_limit(&spec.profile) + of_program;
    let deadline = tokio::time::sleep(time_limit);
    tokio::pin!(deadline);
    let mut stopping = false;
    // The first failure is the cause of all later ones.
    let mut failure = None;
    let mut started_ns = 0;
    let mut is_draining = false;
    let mut live_by_shard = BTreeMap::new();
    // The first shard removes what it created, so it ends when the others have.
    let mut last_order = None;
    let mut sample = tokio::time::interval(Sampler::INTERVAL);
    let mut order_tick = tokio::time::interval(ORDER_INTERVAL);
    while running > 0 {
        if !stopping && (failure.is_some() || stop.is_cancelled()) {
            stopping = true;
            shards.iter().for_each(ShardHandle::terminate);
            deadline.as_mut().reset(tokio::time::Instant::now() + STOP_LIMIT);
            last_order = last_order.or((of > 1).then_some(Order::End { deadline_passed: true }));
        }
        if let Some(order) = last_order.take_if(|_| running == 1) {
            shards[0].order(order).await;
        }
        tokio::select! {
            Some((index, event)) = events.recv() => {
                if let (Some(metrics), Some(update)) = (metrics, &event) {
                    metrics.observe(index, update);
                }
                let Some(Update { event, live, .. }) = event else {
                    running -= 1;
                    let is_early = !stopping && coordinator.as_ref().is_some_and(|it| !it.has_ended());
                    failure = failure.or(shards[index].wait().await.err()).or_else(|| {
                        let text = format!("shard {index} on {} was stopped early", shards[index].machine());
                        is_early.then(|| ShardFailure::Failed(text).into())
                    });
                    continue;
                };
                if let Some(live) = live {
                    live_by_shard.insert(index, live);
                    bar.set_live(live_by_shard.values().copied().fold(Live::default(), Live::merged));
                }
                if let Some(coordinator) = &mut coordinator {
                    coordinator.observe(index, &event, Instant::now());
                    if shards.len() == 1 && !stopping && matches!(event, Event::Waiting { .. }) {
                        for index in 1..of {
                            let more = shard(index)?;
                            sampler.watch_harness(more.local_pid());
                            shards.push(more);
                            running += 1;
                        }
                    }
                }
                match event {
                    Event::Warning { text } => {
                        bar.warn(&text);
                        warnings.push(text);
                    }
                    Event::Started { at_ns, .. } => {
                        if plan_clock.origin().is_none() {
                            sampler.follow(pids());
                            sampler.begin();
                            started_ns = at_ns;
                            plan_clock.begin(0, at_ns);
                            bar.event(&event);
                        }
                    }
                    // A single shard begins a segment by itself, just after it says so.
                    Event::Phase { ref name, .. } if index == 0 => {
                        if let Some(phase) = spec.profile.phases.iter().position(|phase| phase.name == *name) {
                            plan_clock.begin(phase, clock::now() + LEAD_NS);
                        }
                        bar.event(&event);
                    }
                    // Take a last sample while the connections that carried the load are still open.
                    Event::Draining { outstanding } => {
                        sampler.sample();
                        let outstanding = coordinator.as_ref().map_or(outstanding, ShardCoordinator::outstanding);
                        if index == 0 {
                            is_draining = true;
                            bar.event(&Event::Draining { outstanding });
                        }
                    }
                    Event::Progress(_) if is_draining => {}
                    Event::Progress(_) | Event::Waiting { .. } => match &coordinator {
                        Some(coordinator) => bar.event(&Event::Progress(coordinator.totals())),
                        None => bar.event(&event),
                    },
                    Event::Phase { .. } => {}
                }
            },
            _ = order_tick.tick(), if coordinator.is_some() && !stopping => {
                let order = coordinator.as_mut().and_then(|c| c.decide(Instant::now(), clock::now()));
                due_orders.extend(order.map(&synchronise));
            }
            Some(order) = due_orders.next() => match order {
                Ok(order @ Order::End { .. }) if spec.profile.shards_follow_own_messages() => {
                    send_order(&mut shards, order).await;
                }
                Ok(order @ Order::End { .. }) => {
                    send_order(&mut shards[1..], order).await;
                    last_order = Some(order);
                }
                Ok(order @ Order::Begin { phase, at_ns }) => {
                    // The start of the load is noted when the first shard confirms it.
                    if phase > 0 {
                        plan_clock.begin(phase, at_ns);
                    }
                    send_order(&mut shards, order).await;
                }
                Err(error) => failure = failure.or(Some(error)),
            },
            due = sample.tick() => {
                // Finding processes reads many files, so it is done only where they can change: after a fault, and
                // for servers of several processes. PostgreSQL forks one for each connection.
                if !timeline.is_empty() || sampler.has_forks() {
                    sampler.follow(pids());
                }
                sampler.sample();
                // On a busy machine, one sample after the other would leave this task no time to inject the faults.
                if due.elapsed() > Sampler::INTERVAL / 2 {
                    sample.reset();
                }
            }
            result = &mut play, if !played => {
                played = true;
                result?;
                if let Some(extension) = extension.filter(|_| !stopping) {
                    let order = EndOrder { last_phase: extension.last_phase, upgrades: timeline.upgrades() };
                    for shard in &mut shards {
                        shard.end_load(&order).await;
                    }
                    time_limit = extension.time_limit + of_program;
                    deadline.as_mut().reset(tokio::time::Instant::now() + time_limit);
                }
            }
            () = stop.cancelled(), if !stopping => {}
            () = &mut deadline => {
                shards.clear();
                let limit = if stopping { STOP_LIMIT } else { time_limit };
                failure = failure.or(Some(ShardFailure::TimeLimit(limit).into()));
                break;
            }
        }
    }
    sampler.sample();
    while due_orders.next().await.is_some() {}
    timeline.close();
    // Undo the faults before the next trial. After a stop there is none, and the servers are about to be stopped.
    let broken = if played || stop.is_cancelled() { Ok(()) } else { play.await };
    // Report a shard's failure first: it explains why a fault never became due.
    failure.map_or(Ok(()), |failure| Err(sampler.explain(failure)))?;
    broken?;
    let mut folders = Vec::new();
    for shard in shards {
        folders.push(shard.results().await?);
    }
    let (mut result, histograms) = match &folders[..] {
        // Of several, only the first has started if the trial was interrupted before its load.
        [folder] => shard::read_output(folder)?,
        folders => {
            warnings.push(
                "latencies over time are the highest of its shards in each window, an upper bound".to_owned(),
            );
            let merged = Merged::of(folders)?;
            (merged.result, merged.histograms)
        }
    };
    timeline.describe(&mut result.trial);
    let mut finished = Finished { result, histograms, usage: sampler.finish(), warnings };
    if let Some(extension) = extension {
        extension.describe(&mut finished);
    }
    if let Some(remote) = remote {
        // This machine's samples say nothing of the shards, and their clocks nothing of the run.
        finished.usage = TrialUsage::default();
        finished.result.started_ns = started_ns;
        remote.complete(&mut finished).await?;
    }
    Ok(finished)
}

async fn send_order(shards: &mut [ShardHandle<'_>], order: Order) {
    for shard in shards {
        shard.order(order).await;
    }
}
