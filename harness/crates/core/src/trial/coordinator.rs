//! A trial of a queue: starts its threads, has the driver take them through the phases, drains, and collects what
//! everyone recorded.
//!
//! The *drain* is the wait after the load for messages that were acknowledged and have not arrived. A *shard* is one
//! process of a trial. Several shards follow the orders of a coordinator of the shards, which is not the `Coordinator`
//! here. They wait for those orders at the *barrier*. A *doubt* is a reason why consumers may not have seen the end of
//! the queue, so that missing messages may only be late.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use queuebench_model::{Doubt, Trial};
use queuebench_queue::{ClientErrors, ErrorDetails as _, Queue, Storage};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::assemble::{self, Collected};
use super::barrier::Barrier;
use super::bounds::Clients;
use super::client_pool::ClientPool;
use super::drain::{self, Drain, QUEUE_POLL_INTERVAL};
use super::driver::{Driver, SentLoad, TICK};
use super::holdings::Holdings;
use super::jobs::Jobs;
use super::queue_phases::QueuePhases;
use super::usage::OwnUsage;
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
    config: &'a TrialConfig,
    stop: &'a CancellationToken,
    clocks: Option<&'a Arc<ShardClocks>>,
}

/// How the wait for the last messages ended.
struct Drained {
    /// Whether messages were still outstanding when the wait ended.
    deadline_passed: bool,
    /// Why the consumers may not have seen the end of the queue.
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
    config: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<Measurement, TrialError> {
    run_erased(&super::erase(queues), plan, config, stop, None, None, events)
}

/// Runs a trial as `run` does, over queues whose type is erased. With `orders`, it follows the coordinator of a trial
/// with several shards. `clocks` converts the times of shards on other machines.
pub(crate) fn run_erased(
    topics: &[Arc<dyn Topic>],
    plan: &Arc<Plan>,
    config: &TrialConfig,
    stop: &CancellationToken,
    orders: Option<mpsc::Receiver<Order>>,
    clocks: Option<&Arc<ShardClocks>>,
    events: &mut dyn FnMut(Event),
) -> Result<Measurement, TrialError> {
    assert_eq!(
        topics.len(),
        usize::from(config.profile.queues()),
        "one queue for each topic, and one for dead letters"
    );
    let coordinator = Coordinator { topics, plan, config, stop: &stop.child_token(), clocks };
    let runtime = runtime::on_this_thread()?;
    let mut samples = Vec::new();
    // The trial and the watch for warnings run side by side, and both emit events.
    let events = RefCell::new(events);
    let emit = |event| events.borrow_mut()(event);
    let mut emit_of_run = &emit;
    let mut measurement = runtime::block_on(&runtime, async {
        tokio::select! {
            measurement = coordinator.run(Barrier::new(orders), &mut emit_of_run) => measurement,
            never = coordinator.pass_on_warnings(&emit) => never,
            never = coordinator.sample_storage(&mut samples) => never,
        }
    })?;
    add_storage(&mut measurement, &samples, config.profile.window_ns());
    Ok(measurement)
}

/// Gives each window of the time series the last sample of the queue's storage that was taken in it.
fn add_storage(measurement: &mut Measurement, samples: &[(Nanos, Storage)], window_ns: Nanos) {
    for (at, storage) in samples {
        let index = at.saturating_sub(measurement.started_ns) / window_ns;
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        if let Some(window) = measurement.trial.series.windows.get_mut(index) {
            window.stored_bytes = Some(storage.bytes);
            window.dead_rows = Some(storage.dead_rows);
        }
    }
}

impl Coordinator<'_> {
    /// Samples the first topic's storage size twice per window, if its backend reports it.
    async fn sample_storage(&self, samples: &mut Vec<(Nanos, Storage)>) -> ! {
        let pause = Duration::from_nanos(self.config.profile.window_ns() / 2).max(QUEUE_POLL_INTERVAL);
        loop {
            match self.topics[0].storage().await {
                Ok(Some(storage)) => samples.push((clock::now(), storage)),
                // The backend never reports its storage, so stop asking.
                Ok(None) => std::future::pending().await,
                // A fault may have taken the server away.
                Err(_) => {}
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Emits the warnings of the receivers as they come: the user should hear of a dead service while the load runs.
    async fn pass_on_warnings(&self, emit: &dyn Fn(Event)) -> ! {
        let Some(notices) = self.topics[0].receivers().notices() else { std::future::pending().await };
        loop {
            for text in notices.take_warnings() {
                emit(Event::Warning { text });
            }
            tokio::time::sleep(QUEUE_POLL_INTERVAL).await;
        }
    }

    /// Runs the whole trial: connects the clients, sends the load, drains, and builds the record.
    async fn run(
        &self,
        mut barrier: Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Result<Measurement, TrialError> {
        let Self { topics, plan, config, stop, .. } = *self;
        let window_clock = config.window_clock();
        // The heartbeat notes when this process did not run, for example because it was throttled.
        let heartbeat = Heartbeat::start(&window_clock)?;
        // Only a composite queue, which writes each message to several children, has holdings to watch.
        let holdings = Holdings::watch(topics, config);
        let pool = ClientPool::spawn(topics, plan, config, &window_clock, self.clocks, stop, events).await?;
        let jobs = pool.signals.jobs.clone();
        self.wait_for_rebalance(&barrier, events).await;

        let phases = QueuePhases::new(&pool, topics, plan, config, stop);
        let driver = Driver { threads: &phases, plan, config, window_clock: &window_clock, stop };
        let sent_load = Box::pin(driver.run(&mut barrier, events)).await;
        // What the phases showed of the backlog and of consumers without a partition.
        let findings = phases.into_findings();
        let drained = self.drain(&pool, &sent_load, holdings.as_deref(), &mut barrier, events).await;

        let errors = self.all_client_errors(&pool);
        let usage_after = OwnUsage::now().with_network();
        let failed_consumers = pool.signals.failed_consumers.clone();
        let (producers, mut consumers) = pool.join(config.trial_id).await?;
        drop(heartbeat);
        let seen_of_service = consumers.iter_mut().find_map(|consumer| consumer.of_service.take());
        if let Some(error) = sent_load.failure {
            return Err(error);
        }
        let collected = Collected {
            origin: sent_load.origin,
            marks: sent_load.marks,
            producers,
            consumers,
            backlog: findings.backlog,
            window_ns: config.profile.window_ns(),
            drain_deadline_passed: drained.deadline_passed,
            partial: stop.is_cancelled(),
            usage_before: sent_load.usage_before,
            usage_after,
        };
        let groups = config.profile.workload.groups;
        // A backend's promise of order does not apply to messages without keys.
        let promise = Ledger::promise_to(config.profile.workload.has_keys(), topics[0].promise());
        let judge = |ledger: &Ledger, _: &[_]| ledger.judge(promise, groups);
        let mut measurement = assemble::assemble(collected, plan, config, groups, &judge, events)?;
        findings.add_to(&mut measurement.trial, groups);
        if let Some(holdings) = holdings {
            measurement.trial.holdings = holdings.count(topics);
        }
        self.describe_clients(&mut measurement, jobs.as_deref(), &errors, events);
        // A failed consumer casts doubt on the delivery. Check again here: a drain that was cut short has not checked,
        // and a consumer may have failed after the drain.
        measurement.trial.doubt = failed_consumers.doubt().or(drained.doubt);
        measurement.trial.queue_gone = drained.gone;
        measurement.ledger.add_to(&mut measurement.trial, promise, groups);
        if let Some(mut seen) = seen_of_service {
            for sample in std::mem::take(&mut seen.samples) {
                events(sample);
            }
            topics[0].receivers().add_seen(seen, &mut measurement.trial, &config.profile);
        }
        super::evidence::add(&mut measurement, plan, config, &*topics[0]);
        Ok(measurement)
    }

    /// Returns the errors that the clients' libraries have counted, together with those that ended subscriptions.
    fn all_client_errors(&self, pool: &ClientPool) -> ClientErrors {
        let of_clients = drain::client_errors(self.topics);
        let of_subscriptions = pool.signals.subscription_errors.lock().clone();
        [of_clients, of_subscriptions].into_iter().sum()
    }

    /// Waits until the consumers have even shares of the partitions, and warns if that takes too long.
    async fn wait_for_rebalance(&self, barrier: &Barrier, events: &mut dyn FnMut(Event)) {
        let balanced = assignment::until_balanced(self.topics, self.config, barrier.is_coordinated());
        if self.stop.run_until_cancelled(balanced).await == Some(false) {
            events(Event::Warning {
                text: "the load began before the consumers had even shares of the partitions".to_owned(),
            });
        }
    }

    /// Resumes the consumers, and lets them receive what is outstanding. After a stop signal or a failure, or if
    /// nothing was acknowledged, they get only a brief time.
    async fn drain(
        &self,
        pool: &ClientPool,
        sent_load: &SentLoad,
        holdings: Option<&Holdings>,
        barrier: &mut Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Drained {
        let profile = &self.config.profile;
        let has_failed = sent_load.failure.is_some();
        pool.signals.paused.send_replace(false);
        events(Event::Draining { outstanding: pool.outstanding() });
        let mut drain = Drain::new(self.topics, pool, profile);
        // Where shards receive each other's messages, only their coordinator knows whether any are outstanding.
        let receives_from_other_shards =
            barrier.is_coordinated() && profile.shares_messages_among(self.config.shard.of);
        let mut deadline_passed_for_all = None;
        if !has_failed {
            let ordered =
                self.until_ordered_to_end(pool, sent_load.origin, &mut drain, barrier, events).await;
            if receives_from_other_shards {
                deadline_passed_for_all = ordered;
            }
        }

        let cut_short = self.stop.child_token();
        // If no message was acknowledged, waiting cannot verify anything. A shard that receives the messages of other
        // shards cannot tell that from its own count.
        let is_nothing_owed = pool.acknowledged() == 0 && !receives_from_other_shards;
        if has_failed || is_nothing_owed {
            cut_short.cancel();
        }
        let draining = self.drain_fully(pool, &mut drain, holdings, deadline_passed_for_all);
        let drained = tokio::select! {
            drained = cut_short.run_until_cancelled(draining) => drained,
            never = self.report_drain(pool, sent_load.origin, events) => never,
        };
        if let Some(drained) = drained {
            return drained;
        }

        // The full drain was cut short.
        let brief = BRIEF_DRAIN.min(profile.drain_deadline.0);
        let deadline_passed = if receives_from_other_shards {
            let outlasts_others = self.config.shard.index == 0 && !has_failed;
            barrier.wait_briefly_for_end(brief, outlasts_others).await;
            // This shard's counts say nothing about what the others miss.
            true
        } else {
            !drain.ends_within(brief).await
        };
        Drained { deadline_passed, doubt: None, gone: drain.answer_if_gone() }
    }

    /// Reports this shard's totals until the coordinator of the shards ends the trial. Returns whether the drain
    /// deadline has passed. Returns `None` if no such order comes, as in a trial without a coordinator.
    async fn until_ordered_to_end(
        &self,
        pool: &ClientPool,
        origin: Nanos,
        drain: &mut Drain<'_>,
        barrier: &mut Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Option<bool> {
        let emptied = AtomicBool::new(false);
        let totals = || Snapshot { emptied: emptied.load(Ordering::Relaxed), ..pool.totals(origin) };
        tokio::select! {
            passed = barrier.wait_for_end(self.config.profile.phases.len(), totals, self.stop, events) => passed,
            never = drain.keep_reporting_exhaustion(&emptied) => never,
        }
    }

    /// Waits up to the drain deadline for the outstanding messages, and finds out whether consumers saw the end of the
    /// queue.
    ///
    /// `deadline_passed_for_all` is present if the coordinator of the shards has done the waiting already.
    async fn drain_fully(
        &self,
        pool: &ClientPool,
        drain: &mut Drain<'_>,
        holdings: Option<&Holdings>,
        deadline_passed_for_all: Option<bool>,
    ) -> Drained {
        let profile = &self.config.profile;
        let deadline = profile.drain_deadline.0;
        let begin = Instant::now();
        let has_passed = match deadline_passed_for_all {
            Some(has_passed) => has_passed,
            None => !drain.ends_within(deadline).await,
        };
        let doubt = drain.find_doubt(has_passed, profile).await;
        // Wait for the slower children of a composite too. Skip that after a consumer has failed, since the copies that
        // it left unread would look lost.
        if let Some(holdings) = holdings
            && pool.signals.failed_consumers.count() == 0
        {
            holdings.drain(self.topics, deadline.saturating_sub(begin.elapsed())).await;
        }
        // This is no part of the drain, so it takes no time from a service that is done just before the deadline.
        let lingering = self.topics[0].receivers().time_to_linger(&self.config.profile);
        if doubt.is_none() && !lingering.is_zero() {
            tokio::time::sleep(lingering).await;
        }
        // If consumers saw the end of the queue after all, a missing message is not merely late.
        Drained { deadline_passed: has_passed && doubt.is_some(), doubt, gone: drain.answer_if_gone() }
    }

    /// Reports the totals during the drain. A service may take minutes to catch up, and a dashboard should show that.
    async fn report_drain(&self, pool: &ClientPool, origin: Nanos, events: &mut dyn FnMut(Event)) -> ! {
        loop {
            tokio::time::sleep(TICK).await;
            events(Event::Progress(pool.totals(origin)));
        }
    }

    /// Marks the phases in which our clients, and not the server, set the rate or the wait.
    fn find_client_limits(&self, trial: &mut Trial, events: &mut dyn FnMut(Event)) {
        let profile = &self.config.profile;
        let queue = &*self.topics[0];
        let abilities = queue.abilities();
        let bounds = queue.bounds();
        let clients = Clients::new(&bounds, profile, abilities.linger);
        bottleneck::blame_in_flight_bound(&mut trial.phases, abilities.linger, profile);
        clients.blame_bounds(trial);
        // A composite delivers the first copy, which need not be the one that waited for its batch.
        if queue.backend() != "composite" {
            for phase in &mut trial.phases {
                phase.own_waits.batch_us = super::own_waits::for_batch_us(phase, &abilities);
            }
        }
        if let Some(text) = clients.session_warning(trial) {
            events(Event::Warning { text });
        }
    }

    /// Adds to the record what only the clients know: their limits, their jobs and their errors.
    fn describe_clients(
        &self,
        measurement: &mut Measurement,
        jobs: Option<&Jobs>,
        errors: &ClientErrors,
        events: &mut dyn FnMut(Event),
    ) {
        let profile = &self.config.profile;
        let queue = &*self.topics[0];
        let trial = &mut measurement.trial;
        // An embedded queue runs on our own threads, so it has no client that could be the limit.
        if !self.config.embedded {
            self.find_client_limits(trial, events);
        }
        if let Some(limit) = super::delivery_limit::effect(queue, jobs, profile) {
            trial.delivery_limit = Some(limit);
        }
        if let Some(jobs) = jobs {
            jobs.describe(trial);
        }
        queue.receivers().describe(trial);
        trial.rejections = measurement.ledger.rejections(errors).into_iter().collect();
        trial.consumer_restarts = errors.consumer_restarts();
        trial.client_errors = errors.most_frequent().map(|error| (errors.count(), error.to_owned()));
    }
}
