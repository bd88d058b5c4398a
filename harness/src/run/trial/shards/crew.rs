//! The shards of one trial while they work: starts them, passes on their events and orders, and ends them in time.
//!
//! A *shard* is a process or thread that generates a share of the load, and the *crew* is all of them. The *timeline*
//! injects the faults. An *extension* keeps the load going until the faults are over.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::event::{Event, Order, Update};
use queuebench_harness::plan::Shard;
use queuebench_harness::plan_clock::PlanClock;
use queuebench_harness::profile::EndOrder;
use queuebench_harness::subject::ClientSettings;
use queuebench_harness::subject::service::WrongRequests;
use queuebench_harness::trial::LEAD_NS;
use queuebench_testcontainers::Cores;
use tokio::sync::mpsc;

use super::{STOP_LIMIT, ShardFailure, StoppedAtLimit, TrialContext};
use crate::run::experiment::{Isolation, time_limit};
use crate::run::trial::extension::LoadExtension;
use crate::run::trial::process::{Clock, ShardEvent, ShardProcess};
use crate::run::trial::sampler::Sampler;
use crate::run::trial::shard_coordinator::ShardCoordinator;
use crate::run::trial::shard_handle::ShardHandle;
use crate::run::trial::thread::ShardThread;
use crate::shard::ShardSpec;

/// How often the coordinator checks whether an order is due.
const ORDER_INTERVAL: Duration = Duration::from_millis(20);
/// The capacity of the event channel; when it is full, the shards' listeners wait.
const EVENTS_MAX: usize = 256;

/// The running shards of one trial, and the runner's state about them. Dropping the crew ends the shards.
pub(super) struct Crew<'a> {
    spec: &'a ShardSpec,
    shard_count: u16,
    out: &'a Path,
    context: &'a TrialContext<'a>,
    pub(super) shards: Vec<ShardHandle<'a>>,
    running: usize,
    event_sender: mpsc::Sender<ShardEvent>,
    events: mpsc::Receiver<ShardEvent>,
    /// `None` if the trial has only one shard and one workload.
    coordinator: Option<ShardCoordinator>,
    /// The order to end, held back for the first shard. That shard removes the trial's queues, so it gets the order
    /// only when the others have ended.
    held_back_end_order: Option<Order>,
    pub(super) sampler: Sampler,
    pub(super) warnings: Vec<String>,
    pub(super) started_ns: Nanos,
    is_draining: bool,
    is_stopping: bool,
    /// The first failure is the cause of all later ones.
    failure: Option<anyhow::Error>,
}

impl<'a> Crew<'a> {
    /// Starts only the first shard, which creates the trial's queues on the servers. `on_update` starts the other
    /// shards once the queues exist.
    pub(super) fn start(
        spec: &'a ShardSpec,
        shard_count: u16,
        out: &'a Path,
        context: &'a TrialContext<'a>,
    ) -> anyhow::Result<Self> {
        let (event_sender, events) = mpsc::channel(EVENTS_MAX);
        let coordinator = if spec.takes_orders(shard_count) {
            let coordinator = ShardCoordinator::new(&spec.profile, shard_count, Instant::now());
            Some(coordinator.waiting_for_rebalance(&spec.profile, &spec.config))
        } else {
            None
        };
        let mut crew = Self {
            spec,
            shard_count,
            out,
            context,
            shards: Vec::new(),
            running: 0,
            event_sender,
            events,
            coordinator,
            held_back_end_order: None,
            sampler: Sampler::new((context.pids)(), context.tasks.clone()).on_device(context.device.clone()),
            warnings: Vec::new(),
            started_ns: 0,
            is_draining: false,
            is_stopping: false,
            failure: None,
        };
        crew.start_shard(0)?;
        Ok(crew)
    }

    /// Starts a shard on its load machine, on a thread or as a process, and keeps it off the servers' cores.
    fn start_shard(&mut self, index: u16) -> anyhow::Result<()> {
        let Self { spec, out, context, .. } = *self;
        let shard = Shard { index, of: self.shard_count };
        let events = self.event_sender.clone();
        // The outer error is the kernel's refusal of the cores, and the inner one a failure to start the shard.
        let started = Cores::start_on(context.cores.as_ref(), || match context.remote {
            Some(remote) => Ok(ShardHandle::Remote(remote.start(shard, out, events))),
            None if context.isolation == Isolation::Threads => {
                ShardThread::start(spec, &context.user_code, out, events).map(ShardHandle::Thread)
            }
            None => ShardProcess::start(spec, shard, Clock::Shared, out, events).map(ShardHandle::Local),
        })??;
        self.sampler.watch_harness(started.local_pid());
        self.shards.push(started);
        self.running += 1;
        Ok(())
    }

    /// Takes the shards' events, gives them the coordinator's orders, samples the servers and injects the faults, all
    /// in one task. Returns when all shards have ended, and the faults are undone. Fails if a shard or a fault fails,
    /// or if the shards exceed their time limit.
    pub(super) async fn supervise(&mut self) -> anyhow::Result<()> {
        let context = self.context;
        let TrialContext { timeline, extension, stop, leads, .. } = *context;
        // An order waits here while the clocks of remote shards are measured for it, so that events keep flowing.
        let mut due_orders = FuturesUnordered::new();
        // The faults learn from this clock when the load has reached their time.
        let plan_clock = PlanClock::new(&self.spec.profile);
        let mut faults = std::pin::pin!(play_faults(context, &plan_clock));
        let mut are_faults_over = timeline.is_empty();
        let wait_for_workers = self.wait_for_workers();
        let mut time_limit = time_limit(&self.spec.profile) + wait_for_workers;
        let mut deadline = std::pin::pin!(tokio::time::sleep(time_limit));
        let mut sample_tick = tokio::time::interval(Sampler::INTERVAL);
        let mut order_tick = tokio::time::interval(ORDER_INTERVAL);
        while self.running > 0 {
            if !self.is_stopping && (self.failure.is_some() || stop.is_cancelled()) {
                self.stop();
                time_limit = STOP_LIMIT;
                deadline.set(tokio::time::sleep(time_limit));
            }
            // The other shards have ended, so the first may end too, and remove the queues.
            if self.running == 1
                && let Some(order) = self.held_back_end_order.take()
            {
                self.shards[0].order(order).await;
            }
            tokio::select! {
                Some((index, update)) = self.events.recv() => match update {
                    Some(update) => self.on_update(index, update, &plan_clock)?,
                    None => self.on_shard_ended(index).await,
                },
                _ = order_tick.tick(), if self.coordinator.is_some() && !self.is_stopping => {
                    if let Some(coordinator) = &mut self.coordinator
                        && let Some(order) = coordinator.decide(Instant::now(), clock::now())
                    {
                        due_orders.push(synchronise(context, order));
                    }
                }
                Some(order) = due_orders.next() => match order {
                    Ok(order) => self.give_order(order, &plan_clock).await,
                    Err(error) => self.fail(error),
                },
                due = sample_tick.tick() => {
                    self.sample();
                    // On a busy machine, one sample after the other would leave this task no time to inject the faults.
                    if due.elapsed() > Sampler::INTERVAL / 2 {
                        sample_tick.reset();
                    }
                }
                result = &mut faults, if !are_faults_over => {
                    are_faults_over = true;
                    result?;
                    // The load was extended to outlast the faults. It may end now, and gets a new time limit.
                    if let Some(extension) = extension && !self.is_stopping {
                        self.end_extended_load(extension).await;
                        time_limit = extension.time_limit + wait_for_workers;
                        deadline.set(tokio::time::sleep(time_limit));
                    }
                }
                // The next turn of the loop stops the shards.
                () = stop.cancelled(), if !self.is_stopping => {}
                () = &mut deadline => {
                    // Dropping the handles ends the shards.
                    self.shards.clear();
                    self.fail(ShardFailure::TimeLimit(time_limit).into());
                    break;
                }
            }
        }
        self.sampler.sample();
        // No shard is left to take an order, but a measurement of the clocks that has begun is completed.
        while due_orders.next().await.is_some() {}
        if leads {
            timeline.close();
        }
        // Undo the faults before the next trial. After a stop no trial follows, and the servers are about to be
        // stopped.
        let undone = if are_faults_over || stop.is_cancelled() { Ok(()) } else { faults.await };
        // Report a shard's failure first: it explains why a fault never became due.
        match self.failure.take() {
            Some(failure) => Err(self.sampler.explain(failure)),
            None => Ok(undone?),
        }
    }

    /// Returns the extra time that a user's program needs to start its producers and workers; 0 for any other subject.
    fn wait_for_workers(&self) -> Duration {
        match ClientSettings::from_json(&self.spec.config) {
            Ok(ClientSettings::Program(program)) => program.longest_wait(),
            _ => Duration::ZERO,
        }
    }

    /// Tells all shards that the faults are over, so that they may end the load.
    async fn end_extended_load(&mut self, extension: LoadExtension) {
        let order = EndOrder { last_phase: extension.last_phase, upgrades: self.context.timeline.upgrades() };
        for shard in &mut self.shards {
            shard.end_load(&order).await;
        }
    }

    /// Keeps `error` as the trial's failure, unless an earlier one is kept. `supervise` then stops the shards.
    fn fail(&mut self, error: anyhow::Error) {
        self.failure.get_or_insert(error);
        if let Some(together) = self.context.together {
            together.stop.cancel();
        }
    }

    /// Tells all shards to end early.
    fn stop(&mut self) {
        self.is_stopping = true;
        for shard in &self.shards {
            shard.terminate();
        }
        // The first shard still waits for the order to end before it removes the queues.
        if self.shard_count > 1 {
            self.held_back_end_order.get_or_insert(Order::End { deadline_passed: true });
        }
    }

    /// Samples the resource usage, after looking up the subject's processes again if they can have changed.
    fn sample(&mut self) {
        // Finding processes reads many files, so it is done only where they can change: in a trial with faults, and for
        // servers that fork. PostgreSQL forks a process for each connection.
        if !self.context.timeline.is_empty() || self.sampler.has_forks() {
            self.sampler.follow((self.context.pids)());
        }
        self.sampler.sample();
    }

    /// Fails the trial if the shard has failed, or has ended before the coordinator told it to.
    async fn on_shard_ended(&mut self, index: usize) {
        self.running -= 1;
        let is_early = self.coordinator.as_ref().is_some_and(|coordinator| !coordinator.has_ended());
        if let Err(error) = self.shards[index].wait().await {
            self.fail(error);
        } else if is_early && !self.is_stopping {
            let text = format!("shard {index} on {} was stopped early", self.shards[index].machine());
            self.fail(ShardFailure::Failed(text).into());
        }
    }

    /// Passes a shard's update to the metrics, the coordinator and `on_event`. Starts the other shards once the first
    /// is ready, and fails if one of them cannot start.
    fn on_update(&mut self, index: usize, update: Update, plan_clock: &PlanClock) -> anyhow::Result<()> {
        if let Some(metrics) = self.context.metrics {
            metrics.observe(index, &update);
        }

        if let Some(coordinator) = &mut self.coordinator {
            coordinator.observe(index, &update.event, Instant::now());
            // Once the first shard waits, it has created the queues, and the others can start.
            if self.shards.len() == 1 && !self.is_stopping && matches!(update.event, Event::Waiting { .. }) {
                for other in 1..self.shard_count {
                    self.start_shard(other)?;
                }
            }
        }
        self.on_event(index, update.event, plan_clock);
        Ok(())
    }

    /// Keeps the faults' clock, the sampler and the progress bar in step with the load. All shards report the same
    /// phases and the same drain, so only the first shard's reports of those are shown.
    fn on_event(&mut self, index: usize, event: Event, plan_clock: &PlanClock) {
        let bar = self.context.bar;
        let leads = self.context.leads;
        let show = |event: &Event| {
            if leads {
                bar.event(event);
            }
        };
        match event {
            Event::Warning { text } => {
                bar.warn(&text);
                self.warnings.push(text);
            }
            // The other shards must stop too, and the shard's own failure comes only after it has removed its topics.
            Event::StoppedAtLimit { reason } => self.fail(StoppedAtLimit(reason).into()),
            Event::WrongRequests { reason } => self.fail(WrongRequests(reason).into()),
            Event::Sample { caption, values } => {
                bar.show_values(format!("{caption} of {}", self.spec.subject), &values);
            }
            // Only the first report that the load has started counts.
            Event::Started { at_ns, .. } if plan_clock.origin().is_none() => {
                self.sampler.follow((self.context.pids)());
                self.sampler.begin();
                self.started_ns = at_ns;
                plan_clock.begin(0, at_ns);
                show(&event);
            }
            // A sole shard gets no order, and begins a phase `LEAD_NS` after it announces it. Where an order has
            // already set the start, `begin` changes nothing.
            Event::Phase { ref name, .. } if index == 0 => {
                if let Some(phase) = self.spec.profile.phases.iter().position(|phase| phase.name == *name) {
                    plan_clock.begin(phase, clock::now() + LEAD_NS);
                }
                show(&event);
            }
            // Take a last sample while the connections that carried the load are still open.
            Event::Draining { outstanding } => {
                self.sampler.sample();
                let outstanding =
                    self.coordinator.as_ref().map_or(outstanding, ShardCoordinator::outstanding);
                if index == 0 {
                    self.is_draining = true;
                    show(&Event::Draining { outstanding });
                }
            }
            // The progress bar keeps showing the drain.
            Event::Progress(_) if self.is_draining => {}
            Event::Progress(_) | Event::Waiting { .. } => match &self.coordinator {
                Some(coordinator) => show(&Event::Progress(coordinator.totals())),
                None => show(&event),
            },
            Event::Started { .. } | Event::Phase { .. } => {}
        }
    }

    /// Sends an order to the shards, and tells the faults' clock when a later segment of phases begins. If the shards
    /// share the first shard's queues, the order to end is held back for the first shard until the others have ended.
    async fn give_order(&mut self, order: Order, plan_clock: &PlanClock) {
        let mut receivers = &mut self.shards[..];
        match order {
            Order::End { .. } if self.spec.profile.shares_messages_among(self.shard_count) => {
                receivers = &mut receivers[1..];
                self.held_back_end_order = Some(order);
            }
            // `on_event` notes the start of phase 0, when a shard reports that the load has started.
            Order::Begin { phase, at_ns } if phase > 0 => plan_clock.begin(phase, at_ns),
            Order::Begin { .. } | Order::End { .. } => {}
        }
        for shard in receivers {
            shard.order(order).await;
        }
    }
}

/// Injects the faults. The crew of another workload than the first only waits until they are over.
async fn play_faults(context: &TrialContext<'_>, plan_clock: &PlanClock) -> anyhow::Result<()> {
    let Some(together) = context.together else {
        return Ok(context.timeline.play(plan_clock, context.bar).await?);
    };
    if !context.leads {
        together.stop.run_until_cancelled(together.faults_over.cancelled()).await;
        return Ok(());
    }
    let played = context.timeline.play(plan_clock, context.bar).await;
    together.faults_over.cancel();
    Ok(played?)
}

/// Gives an order a start time that suits the other workloads, or remote shards, whose clocks it measures first. Returns any
/// other order unchanged.
async fn synchronise(context: &TrialContext<'_>, order: Order) -> anyhow::Result<Order> {
    match (context.together, context.remote) {
        (Some(together), _) => Ok(together.agree_on(order).await),
        (None, Some(remote)) => remote.synchronise(order).await,
        (None, None) => Ok(order),
    }
}
