//! Opens the phases one after another, watches the counters, drains, and collects what everyone recorded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use queuebench_model::Backlog;
use queuebench_queue::{ClientErrors, Storage};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::assemble::{self, Collected, PhaseMark};
use super::barrier::Barrier;
use super::bottleneck::{self, ThreadTimes};
use super::consumer::PREFETCH;
use super::drain::{self, Drain, QUEUE_POLL_INTERVAL};
use super::holdings::Holdings;
use super::phase::{LEAD_NS, PhaseOrder, with_progress};
use super::usage::OwnUsage;
use super::workers::WorkerPool;
use super::{Measurement, ShardClocks, Topic, TrialConfig, TrialError, assignment};
use crate::clock::{self, Nanos};
use crate::event::{Event, Order, Snapshot};
use crate::ledger::Ledger;
use crate::plan::Plan;
use crate::profile::{BehindWatch, Consumers};
use crate::recorder::WindowClock;
use crate::runtime;

/// Between phases, consumers may catch up this long, so that a backlog does not carry into the next phase.
const CATCH_UP: Duration = Duration::from_secs(10);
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

/// As [`run_topics`](super::run_topics), over queues whose type is erased.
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
    let mut outcome = runtime::block_on(&runtime, async {
        tokio::select! {
            outcome = coordinator.run_phases(Barrier::new(orders), events) => outcome,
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

    async fn run_phases(
        &self,
        mut barrier: Barrier,
        events: &mut dyn FnMut(Event),
    ) -> Result<Measurement, TrialError> {
        let profile = &self.spec.profile;
        let window_ns = profile.window_ns();
        let windows = WindowClock::of(profile);
        let holdings = Holdings::watch(self.topics, self.spec);
        let pool = WorkerPool::spawn(self.topics, self.plan, self.spec, &windows, self.clocks).await?;
        let jobs = pool.jobs.clone();
        let balanced = assignment::until_balanced(self.topics, self.spec, barrier.is_coordinated());
        if self.stop.run_until_cancelled(balanced).await == Some(false) {
            events(Event::Warning {
                text: "the load began before the consumers had even shares of the partitions".to_owned(),
            });
        }

        let ordered_start = barrier.begin(0, || pool.totals(clock::now()), self.stop, events).await;
        let before = OwnUsage::now().with_network();
        let origin = ordered_start.unwrap_or_else(|| clock::now() + LEAD_NS);
        windows.start(origin);
        events(Event::Started { at_ns: origin, planned_s: profile.planned_duration().as_secs_f64() });

        let mut marks = Vec::new();
        let mut unassigned = Vec::new();
        let mut backlog = None;
        let mut failure = None;
        let mut behind = BehindWatch::new(profile);
        for index in 0..profile.phases.len() {
            let start = match index {
                0 => origin,
                _ => {
                    let ordered_start = barrier.begin(index, || pool.totals(origin), self.stop, events).await;
                    ordered_start.unwrap_or_else(|| clock::now() + LEAD_NS)
                }
            };
            if self.stop.is_cancelled() || self.spec.skips_phase(index) {
                break;
            }
            match self.phase(&pool, index, (origin, start), &mut backlog, events).await {
                Ok(mark) => {
                    let planned_end = mark.planned_end;
                    marks.push(mark);
                    unassigned.push(assignment::unassigned(self.topics, self.spec));
                    let phase = &profile.phases[index];
                    let last = index + 1 == profile.phases.len();
                    // With several shards, only their coordinator knows what is outstanding.
                    if phase.consumers == Consumers::Running && !last && !barrier.is_coordinated() {
                        let caught_up = timeout(CATCH_UP, pool.until_received()).await.ok();
                        if behind
                            .ends_trial(phase, caught_up.map(|()| clock::now().saturating_sub(planned_end)))
                        {
                            break;
                        }
                    }
                }
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
        // Drain the backlog, also after an interruption or a failure.
        pool.paused.send_replace(false);
        events(Event::Draining { outstanding: pool.outstanding() });
        let mut drain = Drain::new(self.topics, &pool, profile);
        let phases = profile.phases.len();
        let deadline_passed = match &failure {
            None => {
                let emptied = AtomicBool::new(false);
                let totals = || Snapshot { emptied: emptied.load(Ordering::Relaxed), ..pool.totals(origin) };
                tokio::select! {
                    passed = barrier.end(phases, totals, self.stop, events) => passed,
                    never = drain.watch(&emptied) => never,
                }
            }
            Some(_) => None,
        };
        let deadline = profile.drain_deadline.0;
        let ending = async {
            let begin = Instant::now();
            let passed = match deadline_passed {
                Some(passed) => passed,
                None => !drain.wait(deadline).await,
            };
            let doubt = drain.doubt(passed, profile).await;
            if let Some(holdings) = &holdings {
                holdings.drain(self.topics, deadline.saturating_sub(begin.elapsed())).await;
            }
            (passed && doubt.is_some(), doubt)
        };
        let cut_short = self.stop.child_token();
        if failure.is_some() {
            cut_short.cancel();
        }
        let ended = cut_short.run_until_cancelled(ending).await;
        let (deadline_passed, doubt) = match ended {
            Some(ended) => ended,
            // This shard's counts say nothing about what the others miss.
            None if barrier.is_coordinated() => {
                barrier
                    .linger(BRIEF_DRAIN.min(deadline), self.spec.shard.index == 0 && failure.is_none())
                    .await;
                (true, None)
            }
            None => (!drain.wait(BRIEF_DRAIN.min(deadline)).await, None),
        };
        let errors = [drain::client_errors(self.topics), pool.subscription_errors.lock().clone()];
        let (errors, gone) = (errors.into_iter().sum::<ClientErrors>(), drain.gone());
        let usage = OwnUsage::now().with_network();
        let (producers, consumers) = pool.join().await?;
        if let Some(error) = failure {
            return Err(error);
        }
        let collected = Collected {
            origin,
            marks,
            producers,
            consumers,
            backlog,
            window_ns,
            drain_deadline_passed: deadline_passed,
            partial: self.stop.is_cancelled(),
            before,
            after: usage,
        };
        let groups = profile.workload.groups;
        let promise = Ledger::promise_to(profile.workload.has_keys(), self.topics[0].promise());
        let judge = |ledger: &Ledger, _: &[_]| ledger.judge(promise, groups);
        let mut outcome = assemble::assemble(collected, self.plan, self.spec, groups, &judge, events)?;
        if !self.spec.embedded {
            bottleneck::judge_windows(&mut outcome.trial.phases, self.topics[0].abilities().linger, profile);
        }
        if let Some(limit) = super::delivery_limit::effect(&*self.topics[0], jobs.as_deref(), profile) {
            outcome.trial.delivery_limit = Some(limit);
        }
        if let Some(holdings) = holdings {
            outcome.trial.holdings = holdings.count(self.topics);
        }
        if let Some(jobs) = jobs {
            jobs.describe(&mut outcome.trial);
        }
        if let Some(program) = self.topics[0].program() {
            program.describe(&mut outcome.trial);
        }
        for (phase, counts) in outcome.trial.phases.iter_mut().zip(unassigned) {
            if let Some((idle, all)) = counts {
                phase.unassigned = Some((idle as u64, all as u64));
            }
        }
        outcome.trial.doubt = doubt;
        outcome.trial.queue_gone = gone;
        outcome.trial.rejections = outcome.ledger.rejections(&errors).into_iter().collect();
        outcome.trial.consumer_restarts = errors.consumer_restarts();
        outcome.trial.client_errors = errors.most_frequent().map(|error| (errors.count(), error.to_owned()));
        outcome.ledger.give_verdict(&mut outcome.trial, promise, groups);
        super::evidence::add(&mut outcome, self.plan, self.spec, self.topics[0].program());
        Ok(outcome)
    }

    async fn phase(
        &self,
        pool: &WorkerPool,
        index: usize,
        (origin, start): (Nanos, Nanos),
        backlog: &mut Option<Backlog>,
        events: &mut dyn FnMut(Event),
    ) -> Result<PhaseMark, TrialError> {
        let profile = &self.spec.profile;
        let phase = &profile.phases[index];
        let plan = &self.plan.phases[index];
        events(Event::Phase { name: phase.name.clone(), measured: phase.measured });

        let was_paused = *pool.paused.borrow();
        // Read before the consumers resume: they may drain the whole backlog before the phase starts.
        let received_before = pool.received();
        let resumed = clock::now();
        pool.paused.send_replace(phase.consumers != Consumers::Running);
        let usage = OwnUsage::now();
        let producers = profile.workload.all_producers();
        let order = PhaseOrder::new(index, start, producers, self.plan, self.spec, &pool.halt);
        if let Some(jobs) = &pool.jobs {
            jobs.begin_phase(origin);
        }
        let answers = pool.open(&order).await;
        let (threads, mut saturated_thread) = (ThreadTimes::of_phase(self.spec, index), None);

        let watch_parity = (was_paused && phase.consumers == Consumers::Running).then_some(received_before);
        let live_per_s = phase.rate.as_ref().map_or(0.0, |_| plan.mean_rate_per_s());
        // Wait for parity at most until the drain deadline after the phase.
        let parity_deadline = phase.duration.0 + profile.drain_deadline.0;
        let parity = async {
            let before = watch_parity?;
            timeout(parity_deadline, pool.wait_until_caught_up(before, live_per_s, self.stop)).await.ok()
        };
        let mut sent_by = 0;
        let mut received_while = 0;
        let mut was_full = false;
        let produced = async {
            let mut producing = std::pin::pin!(order.until_done(answers, "producer"));
            let result = tokio::select! {
                result = &mut producing => result,
                () = pool.wait_until_stalled(order.end), if phase.consumers != Consumers::Running => {
                    was_full = true;
                    pool.paused.send_replace(false);
                    let result = producing.await;
                    pool.paused.send_replace(true);
                    result
                }
            };
            sent_by = clock::now();
            received_while = pool.received() - received_before;
            saturated_thread = threads.saturated();
            if let Some(jobs) = &pool.jobs {
                jobs.end_phase();
            }
            result
        };
        let work = async {
            let (produced, parity) = tokio::join!(produced, parity);
            produced.map(|()| parity)
        };
        let parity = with_progress(work, || pool.totals(origin), &pool.halt, self.stop, events).await?;
        if was_full {
            let doubt = if !profile.has_faults() { "" } else { ", unless a fault held the producers up" };
            let name = &phase.name;
            let text = format!(
                "phase {name}: the queue was full and took no more until consumers received again; it needs room for \
                 the whole backlog{doubt}"
            );
            events(Event::Warning { text });
        }
        if phase.consumers != Consumers::Running {
            let build_s = clock::seconds(sent_by.saturating_sub(start));
            *backlog = Some(Backlog { messages: pool.outstanding(), build_s, ..Backlog::default() });
        }
        if phase.consumers == Consumers::Paused && !self.spec.embedded {
            self.warn_of_prefetch(&phase.name, pool.outstanding(), events).await;
        }
        if let (Some((messages, at)), Some(backlog)) = (parity, backlog.as_mut()) {
            backlog.time_to_parity_s = clock::seconds(at.saturating_sub(resumed));
            #[expect(clippy::cast_precision_loss, reason = "a count of messages")]
            let drained = messages as f64;
            backlog.drain_per_s = drained / backlog.time_to_parity_s.max(1e-9);
        }
        Ok(PhaseMark {
            start,
            planned_end: order.planned_end.min(pool.halt.triggered_at()),
            sent_by,
            received_while,
            own_cpu_s: OwnUsage::now().cpu_s - usage.cpu_s,
            saturated_thread,
        })
    }

    /// A paused consumer's client goes on fetching. That part of a backlog drains from memory, not from the server.
    async fn warn_of_prefetch(&self, phase: &str, backlog: u64, events: &mut dyn FnMut(Event)) {
        let workload = &self.spec.profile.workload;
        let backlog = backlog / u64::from(workload.groups);
        let prefetch = self.spec.profile.consumer().map_or(PREFETCH as u64, |it| it.prefetch().into());
        let most = backlog.min(prefetch * u64::from(workload.consumers) * u64::from(workload.topics));
        // A hundredth of the backlog does not change the time to drain it.
        if most * 100 <= backlog {
            return;
        }
        let Some(depth) = self.stop.run_until_cancelled(drain::depth(self.topics)).await else { return };
        let held = match depth.ok().and_then(|depth| depth.unacknowledged) {
            Some(held @ 1..) => format!("had prefetched {}", held.min(backlog)),
            // A log's server does not know what its readers have buffered.
            _ => "may have prefetched some".to_owned(),
        };
        let text = format!(
            "phase {phase}: paused consumers {held} of the {backlog} waiting messages, which shortens the drain; \
             consumers = \"absent\" leaves them all at the server"
        );
        events(Event::Warning { text });
    }
}
