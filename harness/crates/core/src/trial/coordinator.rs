//! A trial of a queue: starts its threads, has the driver take them through the phases, drains, and collects what
//! everyone recorded.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use queuebench_model::Doubt;
use queuebench_queue::{ClientErrors, Queue, Storage};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::assemble::{self, Collected};
use super::barrier::Barrier;
use super::bounds::Clients;
use super::drain::{self, Drain, QUEUE_POLL_INTERVAL};
use super::driver::{Driven, Driver, TICK};
use super::holdings::Holdings;
use super::jobs::Jobs;
use super::queue_phases::QueuePhases;
use super::usage::OwnUsage;
use super::workers::WorkerPool;
use super::{Measurement, ShardClocks, Topic, TrialConfig, TrialError, assignment, bottleneck};
use crate::clock::{self, Nanos};
use crate::event::{Event, Order, Snapshot};
use crate::ledger::Ledger;
use crate::plan::Plan;
use crate::recorder::Heartbeat;
use crate::runtime;

/// How long consumers may still receive after an interruption or a failure.
const BRIEF_DRAIN: Duration = Duration::from_secs(2);

/// The trial's main thread.
struct Coordinator<'a> {
    topics: &'a [Arc<dyn Topic>],
    plan: &'a Arc<Plan>,
    spec: &'a TrialConfig,
    stop: &'a CancellationToken,
    clocks: Option<&'a Arc<ShardClocks>>,
}

/// How the wait for the last messages ended.
struct Drained {
    deadline_passed: bool,
    doubt: Option<Doubt>,
    /// What the server answered, if the queue was gone.
    gone: Option<String>,
}

/// Runs a trial of one shard to its end. After `stop`, it drains briefly and marks the trial partial.
///
/// `queues` has one queue for each topic, and then one for dead letters if the profile has those.
///
/// # Errors
/// When a client fails permanently. Refused and lost messages are results, not errors.
///
/// # Panics
/// When there are not as many queues as the profile needs.
pub fn run<Q: Queue>(
    queues: &[Arc<Q>],
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<Measurement, TrialError> {
    run_erased(&super::erase(queues), plan, spec, stop, None, None, events)
}

/// As [`run`], over queues whose type is erased. With `orders`, it follows the coordinator of a trial with several shards.
pub(crate) fn run_erased(
    topics: &[Arc<dyn Topic>],
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    orders: Option<mpsc::Receiver<Order>>,
    clocks: Option<&Arc<ShardClocks>>,
    events: &mut dyn FnMut(Event),
) -> Result<Measurement, TrialError> {
    assert_eq!(
        topics.len(),
        usize::from(spec.profile.queues()),
        "one queue for each topic, and one for dead letters"
    );
    let coordinator = Coordinator { topics, plan, spec, stop: &stop.child_token(), clocks };
    let runtime = runtime::on_this_thread()?;
    let mut samples = Vec::new();
    let events = RefCell::new(events);
    let emit = |event| events.borrow_mut()(event);
    let mut emit_of_run = &emit;
    let mut outcome = runtime::block_on(&runtime, async {
        tokio::select! {
            outcome = coordinator.run(Barrier::new(orders), &mut emit_of_run) => outcome,
            never = coordinator.pass_on_warnings(&emit) => never,
            never = coordinator.sample_storage(&mut samples) => never,
        }
    })?;
    for (at, storage) in samples {
        let index = at.saturating_sub(outcome.started_ns) / spec.profile.window_ns();
        if let Some(window) =
            outcome.trial.series.windows.get_mut(usize::try_from(index).unwrap_or(usize::MAX))
        {
            (window.stored_bytes, window.dead_rows) = (Some(storage.bytes), Some(storage.dead_rows));
        }
    }
    Ok(outcome)
}

impl Coordinator<'_> {
    /// Samples the first topic's storage size twice per window, if its backend reports it.
    async fn sample_storage(&self, samples: &mut Vec<(Nanos, Storage)>) -> ! {
        let pause = Duration::from_nanos(self.spec.profile.window_ns() / 2).max(QUEUE_POLL_INTERVAL);
        loop {
            match self.topics[0].storage().await {
                Ok(Some(storage)) => samples.push((clock::now(), storage)),
                Ok(None) => std::future::pending().await,
                // A fault may have taken the server away.
                Err(_) => {}
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// The user should hear of a dead service while the load runs.
    async fn pass_on_warnings(&self, emit: &dyn Fn(Event)) -> ! {
        let Some(notices) = self.topics[0].receivers().notices() else { std::future::pending().await };
        loop {
            notices.take_warnings().into_iter().for_each(|text| emit(Event::Warning { text }));
            tokio::time::sleep(QUEUE_POLL_INTERVAL).await;
        }
    }

    async fn run(
        &self,
        mut barrier: Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Result<Measurement, TrialError> {
        let Self { topics, plan, spec, stop, .. } = *self;
        let windows = spec.window_clock();
        let heartbeat = Heartbeat::start(&windows)?;
        let holdings = Holdings::watch(topics, spec);
        let pool = WorkerPool::spawn(topics, plan, spec, &windows, self.clocks, stop, events).await?;
        let jobs = pool.signals.jobs.clone();
        let balanced = assignment::until_balanced(topics, spec, barrier.is_coordinated());
        if stop.run_until_cancelled(balanced).await == Some(false) {
            events(Event::Warning {
                text: "the load began before the consumers had even shares of the partitions".to_owned(),
            });
        }

        let phases = QueuePhases::new(&pool, topics, plan, spec, stop);
        let driver = Driver { threads: &phases, plan, spec, windows: &windows, stop };
        let driven = Box::pin(driver.run(&mut barrier, events)).await;
        let found = phases.finish();
        let drained = self.drain(&pool, &driven, holdings.as_deref(), &mut barrier, events).await;

        let errors = [drain::client_errors(topics), pool.signals.subscription_errors.lock().clone()];
        let errors: ClientErrors = errors.into_iter().sum();
        let usage_after = OwnUsage::now().with_network();
        let failed_consumers = pool.signals.failed.clone();
        let (producers, mut consumers) = pool.join(spec.trial_id).await?;
        drop(heartbeat);
        let of_service = consumers.iter_mut().find_map(|consumer| consumer.of_service.take());
        if let Some(error) = driven.failure {
            return Err(error);
        }
        let collected = Collected {
            origin: driven.origin,
            marks: driven.marks,
            producers,
            consumers,
            backlog: found.backlog,
            window_ns: spec.profile.window_ns(),
            drain_deadline_passed: drained.deadline_passed,
            partial: stop.is_cancelled(),
            before: driven.usage_before,
            after: usage_after,
        };
        let groups = spec.profile.workload.groups;
        let promise = Ledger::promise_to(spec.profile.workload.has_keys(), topics[0].promise());
        let judge = |ledger: &Ledger, _: &[_]| ledger.judge(promise, groups);
        let mut outcome = assemble::assemble(collected, plan, spec, groups, &judge, events)?;
        found.describe(&mut outcome.trial, groups);
        if let Some(holdings) = holdings {
            outcome.trial.holdings = holdings.count(topics);
        }
        self.describe_clients(&mut outcome, jobs.as_deref(), &errors, events);
        // A drain that was cut short has not asked, and a consumer may have failed since.
        outcome.trial.doubt = failed_consumers.doubt().or(drained.doubt);
        outcome.trial.queue_gone = drained.gone;
        outcome.ledger.add_to(&mut outcome.trial, promise, groups);
        if let Some(seen) = of_service {
            topics[0].receivers().add_seen(seen, &mut outcome.trial, &spec.profile);
        }
        super::evidence::add(&mut outcome, plan, spec, &*topics[0]);
        Ok(outcome)
    }

    /// Lets the consumers receive what is outstanding, also after an interruption or a failure.
    async fn drain(
        &self,
        pool: &WorkerPool,
        driven: &Driven,
        holdings: Option<&Holdings>,
        barrier: &mut Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Drained {
        let profile = &self.spec.profile;
        let has_failed = driven.failure.is_some();
        pool.signals.paused.send_replace(false);
        events(Event::Draining { outstanding: pool.outstanding() });
        let mut drain = Drain::new(self.topics, pool, profile);
        // With several shards, their coordinator says when the drain is over, and whether its deadline has passed.
        let mut passed_for_all = None;
        if !has_failed {
            let emptied = AtomicBool::new(false);
            let totals =
                || Snapshot { emptied: emptied.load(Ordering::Relaxed), ..pool.totals(driven.origin) };
            passed_for_all = tokio::select! {
                passed = barrier.end(profile.phases.len(), totals, self.stop, events) => passed,
                never = drain.watch(&emptied) => never,
            };
        }
        let needs_others = barrier.is_coordinated() && !profile.shards_follow_own_messages();
        let passed_for_all = passed_for_all.filter(|_| needs_others);
        let deadline = profile.drain_deadline.0;
        let ending = async {
            let begin = Instant::now();
            let passed = match passed_for_all {
                Some(passed) => passed,
                None => !drain.wait(deadline).await,
            };
            let doubt = drain.doubt(passed, profile).await;
            // What a failed consumer has not read says nothing about a child.
            if let Some(holdings) = holdings.filter(|_| pool.signals.failed.count() == 0) {
                holdings.drain(self.topics, deadline.saturating_sub(begin.elapsed())).await;
            }
            (passed && doubt.is_some(), doubt)
        };
        let cut_short = self.stop.child_token();
        // Without an acknowledged message, no wait can verify the trial. A shard does not know those of the others.
        let is_nothing_owed = pool.acknowledged() == 0 && !needs_others;
        if has_failed || is_nothing_owed {
            cut_short.cancel();
        }
        let ended = tokio::select! {
            ended = cut_short.run_until_cancelled(ending) => ended,
            never = self.report_drain(pool, driven.origin, events) => never,
        };
        let (deadline_passed, doubt) = match ended {
            Some(ended) => ended,
            // This shard's counts say nothing about what the others miss.
            None if needs_others => {
                barrier.linger(BRIEF_DRAIN.min(deadline), self.spec.shard.index == 0 && !has_failed).await;
                (true, None)
            }
            None => (!drain.wait(BRIEF_DRAIN.min(deadline)).await, None),
        };
        Drained { deadline_passed, doubt, gone: drain.gone() }
    }

    /// A service may take minutes to catch up, and a dashboard should show that.
    async fn report_drain(&self, pool: &WorkerPool, origin: Nanos, events: &mut dyn FnMut(Event)) -> ! {
        loop {
            tokio::time::sleep(TICK).await;
            events(Event::Progress(pool.totals(origin)));
        }
    }

    /// Adds what only the clients know: their limits, their jobs and their errors.
    fn describe_clients(
        &self,
        outcome: &mut Measurement,
        jobs: Option<&Jobs>,
        errors: &ClientErrors,
        events: &mut dyn FnMut(Event),
    ) {
        let profile = &self.spec.profile;
        let queue = &*self.topics[0];
        let trial = &mut outcome.trial;
        if !self.spec.embedded {
            let bounds = queue.bounds();
            let clients = Clients::new(&bounds, profile, queue.abilities().linger);
            bottleneck::judge_windows(&mut trial.phases, queue.abilities().linger, profile);
            clients.judge(trial);
            let publishers = u32::from(profile.workload.producers) * u32::from(profile.workload.topics);
            // A composite delivers the first copy, which need not be the one that waited.
            for phase in trial.phases.iter_mut().filter(|_| queue.backend() != "composite") {
                phase.own_waits.batch_us =
                    super::own_waits::for_batch_us(phase, &queue.abilities(), publishers);
            }
            if let Some(text) = clients.session_warning(trial) {
                events(Event::Warning { text });
            }
        }
        if let Some(limit) = super::delivery_limit::effect(queue, jobs, profile) {
            trial.delivery_limit = Some(limit);
        }
        if let Some(jobs) = jobs {
            jobs.describe(trial);
        }
        queue.receivers().describe(trial);
        trial.rejections = outcome.ledger.rejections(errors).into_iter().collect();
        trial.consumer_restarts = errors.consumer_restarts();
        trial.client_errors = errors.most_frequent().map(|error| (errors.count(), error.to_owned()));
    }
}
