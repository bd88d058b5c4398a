//! Consumers that work on their messages, for a profile with `[consumer]`.
//!
//! A consumer is one task, and each of its busy workers is an entry in a map of deadlines. A retry may reach another
//! consumer, so all share one [`Tally`]. A message enters the ledger only when it is done, or when it was read back
//! from the dead-letter queue. So a retry or a dead letter that the server drops is lost. Several shards have a tally
//! each, so their jobs must not fail.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use queuebench_model::{ConsumerFigures, Latency, Trial};
use queuebench_queue::message::Message;
use queuebench_queue::{Abilities, QueueError};
use tokio::time::sleep;

use super::consumer::{ConsumerResult, RETRY_PAUSE};
use super::phase::PhaseOrder;
use super::{Topic, TrialConfig};
use crate::clock;
use crate::plan::Plan;
use crate::plan_clock::PlanClock;
use crate::profile::{Consumer, EventKind, Member, Model};

pub(super) mod client;
mod held;
mod ongoing;
mod overrun;
pub(super) mod program;
mod restarts;
mod tally;
pub(super) mod worker;

use crate::handler::Handler;
use client::Sink;
use tally::{PhaseTally, Tally};

/// What the working consumers of a trial share.
pub(crate) struct Jobs {
    settings: Consumer,
    handler: Option<Handler>,
    /// The consumers of each group.
    pub(super) members: Vec<Member>,
    abilities: Abilities,
    /// By their number in the envelope. Not every backend carries a key.
    keys: Vec<Bytes>,
    tally: Mutex<Tally>,
    server_moves_dead_letters: bool,
    dead_letters: OnceLock<Box<dyn Sink>>,
    /// Tells when consumers join, leave, slow down and are killed.
    plan_clock: PlanClock,
    /// When each phase begins by the plan.
    planned_starts: Vec<Duration>,
    phases_begun: AtomicUsize,
    phases_ended: AtomicUsize,
    is_closed: Vec<bool>,
}

impl Jobs {
    /// Sets the queues up for jobs, and creates the state that the consumers share. Call it before the queues have
    /// clients.
    ///
    /// Returns `None` if there are no jobs: the profile has no `[consumer]`, and no user's program receives. Fails if
    /// the jobs cannot run in several shards, or if the queue cannot delay messages as asked.
    pub(super) fn prepare(
        queues: &[Arc<dyn Topic>],
        plan: &Plan,
        config: &TrialConfig,
    ) -> Result<Option<Arc<Self>>, QueueError> {
        let profile = &config.profile;
        let without_work = Consumer::default();
        let settings = match &profile.consumer {
            Some(settings) => settings,
            None if queues[0].receivers().always_have_jobs() => &without_work,
            None => return Ok(None),
        };
        if config.shard.of > 1
            && let Some(reason) = why_one_shard(settings, config)
        {
            let reason = format!("must be 1 with {reason}");
            return Err(QueueError::Setting { backend: queues[0].backend(), setting: "shards", reason });
        }
        let (topics, dead_letters) = queues.split_at(profile.workload.topics.into());
        // With faults, our consumers publish the dead letters themselves. After a fault, RabbitMQ may hold one for
        // minutes where no depth shows it, and it would count as lost.
        let server_moves_dead_letters =
            !profile.has_faults() && let_server_move_dead_letters(topics, dead_letters.first());
        for topic in topics {
            topic.set_concurrency(settings.concurrency as usize);
            if !settings.delay.0.is_zero() {
                topic.delay_messages(settings.delay.0)?;
            }
        }
        let abilities = queues[0].abilities();
        let members = settings.members(profile.workload.consumers);
        let tally = Tally::new(settings, members.len(), abilities.delivery_limit, plan, config);
        Ok(Some(Arc::new(Self {
            plan_clock: tally.plan_clock.clone(),
            tally: Mutex::new(tally),
            settings: settings.clone(),
            members,
            abilities,
            handler: config.user_code.handler.clone(),
            keys: if config.user_code.handler.is_some() { plan.keys.clone() } else { Vec::new() },
            server_moves_dead_letters,
            dead_letters: OnceLock::new(),
            planned_starts: (0..profile.phases.len()).map(|index| profile.planned_start(index)).collect(),
            phases_begun: AtomicUsize::new(0),
            phases_ended: AtomicUsize::new(0),
            is_closed: profile.phases.iter().map(|phase| phase.model == Model::Closed).collect(),
        })))
    }

    /// Connects the publisher of dead letters. It runs on the caller's runtime.
    pub(super) async fn connect(&self, dead_letters: &dyn Topic) -> Result<(), QueueError> {
        let sink = dead_letters.sink().await?;
        self.dead_letters.get_or_init(|| sink);
        Ok(())
    }

    /// Tells the tally and the clock of the plan that a phase has begun.
    pub(super) fn begin_phase(&self, order: &PhaseOrder) {
        self.tally.lock().begin_phase(clock::now());
        self.phases_begun.fetch_add(1, Relaxed);
        self.plan_clock.begin(order.index.into(), order.start);
    }

    /// Tells the tally that the current phase has ended.
    pub(super) fn end_phase(&self) {
        let mut tally = self.tally.lock();
        let phase = self.phases_ended.fetch_add(1, Relaxed);
        tally.end_phase(phase, clock::now());
    }

    /// Whether a prefetched message can wait in one consumer although another is free to take it. False with
    /// partitions: they tie a message to its consumer, whatever the prefetch.
    fn can_hold_back(&self, topic: &dyn Topic) -> bool {
        self.members.len() > 1
            && self.settings.prefetch() > self.settings.concurrency
            && topic.assignments().is_empty()
    }

    /// Returns the index of the phase under way, or `None` if no phase is.
    fn current_phase(&self) -> Option<usize> {
        let ended = self.phases_ended.load(Relaxed);
        if ended < self.phases_begun.load(Relaxed) { Some(ended) } else { None }
    }

    /// Whether messages of `phase` are *cleared*: finished without their work. That holds once a closed phase has
    /// ended, because one second of it can leave minutes of work.
    fn is_clearing(&self, phase: usize) -> bool {
        phase < self.phases_ended.load(Relaxed) && self.is_closed[phase]
    }

    /// Whether the trial's last phase was a closed one and has ended, so that its remaining messages get no work.
    fn is_only_clearing(&self) -> bool {
        self.is_clearing(self.is_closed.len() - 1)
    }

    /// Publishes a message to the dead-letter queue, and tries again until that succeeds. Only the end of the trial
    /// stops the attempts.
    async fn publish_dead_letter(&self, message: &Message) {
        let sink = self.dead_letters.get().expect("consumers that fail have a dead-letter queue");
        while !sink.publish(message.clone()).await {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Holds a snapshot open on the server during each `long-transaction` event of the profile.
    async fn run_long_transactions(&self, topic: &dyn Topic) -> Result<(), QueueError> {
        let mut transactions = Vec::new();
        for (event, period) in self.settings.events.iter().zip(self.settings.periods()) {
            if event.kind == EventKind::LongTransaction {
                transactions.push(async move {
                    self.plan_clock.until(period.start).await;
                    topic.hold_snapshot(period.end - period.start).await
                });
            }
        }
        try_join_all(transactions).await?;
        Ok(())
    }

    /// Moves what the reader of the dead-letter queue received into each phase's figures of dead letters. Dead letters
    /// then count neither as reordered nor in the end-to-end latency.
    pub(super) fn count_dead_letters(&self, consumers: &mut [ConsumerResult]) {
        if !self.settings.fails() {
            return;
        }
        // The last thread is the one that reads the dead letters.
        let Some(reader) = consumers.last_mut() else { return };
        for ledger in &mut reader.ledgers {
            ledger.forget_order();
        }
        for (phase, received) in self.tally.lock().phases.iter_mut().zip(&mut reader.recorder.end_to_end) {
            phase.figures.dead_lettered = received.len();
            phase.figures.slowest_dead_letter_us = clock::seconds(received.max()) * 1e6;
            received.reset();
        }
    }

    /// Returns how many jobs became dead letters through the server's delivery limit, although they had attempts left.
    pub(super) fn early_dead_letters(&self) -> u64 {
        self.tally.lock().early_dead_letters
    }

    /// Returns how many jobs still wait for a retry after at least this number of `deliveries`.
    pub(super) fn unfinished_after(&self, deliveries: u32) -> u64 {
        self.tally.lock().unfinished_after(deliveries)
    }

    /// Adds the consumers' figures to the record.
    pub(super) fn describe(&self, trial: &mut Trial) {
        let tally = self.tally.lock();
        for ((phase, counted), start) in trial.phases.iter_mut().zip(&tally.phases).zip(&self.planned_starts)
        {
            let period = *start..*start + Duration::try_from_secs_f64(phase.length_s()).unwrap_or_default();
            let figures = self.figures(counted, &period, tally.shards);
            // Time in the prefetch buffer is our own doing only if the workers could keep up without a prefetch. The
            // fastest publish stands for the round trip.
            if !held::needs_prefetch(&figures, phase.service_us.min / 1e6) {
                phase.own_waits.prefetch_us = counted.prefetch_waits_us();
            }
            phase.consumers = Some(figures);
        }
        trial.consumer_periods = tally.periods();
    }

    /// Builds the consumers' figures of one phase from what was `counted` in its `period` of the plan, and adds the
    /// settings and limits that explain them.
    fn figures(&self, counted: &PhaseTally, period: &Range<Duration>, shards: u16) -> ConsumerFigures {
        let mut figures = counted.figures();
        figures.busy = self.busy_shares(counted, period);
        // Percentiles cannot be merged, so each shard also passes on the counts behind them.
        if shards > 1 {
            figures.waiting_counts = counted.waiting_counts();
        }
        figures.least_time_s = (self.settings.delay.0 + self.settings.work.mean()).as_secs_f64();
        // The profile does not say how long a user's handler works, so add its measured mean.
        if self.handler.is_some() {
            figures.least_time_s += figures.work_s / (figures.deliveries - figures.cleared).max(1) as f64;
        }
        figures.concurrency = self.settings.concurrency;
        figures.prefetch = self.settings.prefetch();
        let has_handler_failed = self.handler.is_some() && figures.retries > 0;
        if self.settings.fails() || has_handler_failed {
            figures.retry_method = self.abilities.retry.map(str::to_owned);
        }
        figures.server_moved_dead_letters = self.server_moves_dead_letters;
        if let Some(limit) = self.abilities.unacknowledged_limit {
            // Each group of each topic has the limit to itself, and each shard has its part of a group.
            let groups = (counted.busy_s.len() / self.members.len()) as u64;
            if counted.most_held >= u64::from(limit.most) * groups / u64::from(shards) {
                figures.reached_limit = Some(limit.to_string());
            }
        }
        if let Some(wait) = self.abilities.strands_on_leave
            && self.settings.has_event(EventKind::Leave)
        {
            figures.stranded_s = stranded_s(wait, &figures.waiting_us);
        }
        figures
    }

    /// Returns, for each consumer, the share of its workers' time in `period` in which they were busy. A consumer that
    /// was away for the whole period has `None`.
    fn busy_shares(&self, counted: &PhaseTally, period: &Range<Duration>) -> Vec<Option<f64>> {
        let mut shares = Vec::new();
        // Every group of every topic has the same members.
        for (busy_s, member) in counted.busy_s.iter().zip(self.members.iter().cycle()) {
            let available_s = member.presence(period).as_secs_f64() * f64::from(self.settings.concurrency);
            shares.push(if available_s > 0.0 { Some((busy_s / available_s).min(1.0)) } else { None });
        }
        shares
    }
}

/// Returns why these jobs cannot run in several shards, as words for an error message, or `None` if they can.
fn why_one_shard(settings: &Consumer, config: &TrialConfig) -> Option<&'static str> {
    if let Some(reason) = settings.needs_one_shard() {
        return Some(reason);
    }
    let has_own_code = config.profile.consumer.is_none() || config.user_code.handler.is_some();
    if has_own_code { Some("your own workers: one process counts a message's attempts") } else { None }
}

/// Asks every topic to have its server move rejected messages to `dead_letters`. Returns whether all of them will.
fn let_server_move_dead_letters(topics: &[Arc<dyn Topic>], dead_letters: Option<&Arc<dyn Topic>>) -> bool {
    let Some(address) = dead_letters.and_then(|queue| queue.dead_letter_address()) else { return false };
    topics.iter().all(|topic| topic.send_dead_letters_to(address))
}

/// Returns `wait` in seconds if messages seem to have been stranded, and `None` otherwise.
///
/// `wait` is how long the server holds messages that were on their way to a consumer that left. It is to blame if the
/// slowest message waited that long and the median far less. If many waited, a backlog explains it as well.
fn stranded_s(wait: Duration, waiting_us: &Latency) -> Option<f64> {
    let wait_s = wait.as_secs_f64();
    let wait_us = wait_s * 1e6;
    let have_few_waited_so_long = waiting_us.p50 * 10.0 <= wait_us && wait_us <= waiting_us.max;
    if have_few_waited_so_long { Some(wait_s) } else { None }
}

#[cfg(test)]
mod tests;
