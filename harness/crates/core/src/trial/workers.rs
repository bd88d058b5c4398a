//! Spawns, monitors and joins the threads of a trial.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::arrival::Arrival;
use super::clocks::ShardClocks;
use super::consumer::{ConsumerResult, SharedLedger};
use super::consumer_threads::{ConsumerThread, Setup, Signals};
use super::jobs::Jobs;
use super::phase::{Halt, Orders};
use super::preparation::Preparation;
use super::producer::{ProducerResult, ProducerThread};
use super::threads::{self, Connecting};
use super::{SETTLE_DEADLINE, Topic, TrialConfig, TrialError};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot, Step};
use crate::ledger::SeqSet;
use crate::plan::Plan;
use crate::recorder::{Progress, WindowClock};

/// The polling interval while waiting for the threads.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Threads and signals of a trial under way.
pub(super) struct WorkerPool {
    producers: Vec<ProducerThread>,
    consumers: Vec<ConsumerThread>,
    pub(super) signals: Signals,
    /// Stops the producers.
    pub(super) halt: Halt,
    groups: u16,
    has_faults: bool,
}

/// `None` while all are 0.
#[expect(clippy::cast_precision_loss, reason = "a latency far below 2^53 ns")]
fn highest_us<'a>(latencies_ns: impl Iterator<Item = &'a AtomicU64>) -> Option<f64> {
    let highest = latencies_ns.map(|ns| ns.load(Ordering::Relaxed)).max().filter(|ns| *ns > 0);
    highest.map(|ns| ns as f64 / 1e3)
}

impl WorkerPool {
    /// Starts consumers, then producers, and waits until all are connected.
    pub(super) async fn spawn(
        topics: &[Arc<dyn Topic>],
        plan: &Arc<Plan>,
        trial: &TrialConfig,
        windows: &WindowClock,
        clocks: Option<&Arc<ShardClocks>>,
        stop: &CancellationToken,
        events: &mut dyn FnMut(Event),
    ) -> Result<Self, TrialError> {
        let workload = &trial.profile.workload;
        let signals = Signals::new(trial, Jobs::prepare(topics, plan, trial)?);
        let stop_on_error = signals.stop.clone().drop_guard();
        let (consumers, turns) = Setup { topics, plan, trial, windows, clocks, signals: &signals }.start()?;
        let clients = turns.len() + usize::from(workload.all_producers());
        let mut preparation = Preparation::new(Step::Connecting, clients);
        let patience = SETTLE_DEADLINE + topics[0].receivers().start_up();
        let subscribing = Connecting { turns, threads: consumers.len(), what: "subscribe", patience, stop };
        subscribing.run(|| preparation.advance(events)).await?;
        if let (Some(jobs), Some(dead_letters)) = (&signals.jobs, topics.get(usize::from(workload.topics))) {
            jobs.connect(&**dead_letters).await?;
        }

        let here = workload.all_producers();
        let count = threads::count(here.into(), &*topics[0], trial);
        let (mut producers, mut turns) = (Vec::new(), Vec::new());
        for first in 0..count {
            let indices = Vec::from_iter((0..here).skip(first).step_by(count));
            let (thread, own_turns) = ProducerThread::start(&indices, topics, plan, trial, windows)?;
            producers.push(thread);
            turns.push(own_turns);
        }
        let (turns, what) = (threads::in_rotation(turns), "connect its publishers");
        let connecting = Connecting { turns, threads: count, what, patience: SETTLE_DEADLINE, stop };
        connecting.run(|| preparation.advance(events)).await?;
        stop_on_error.disarm();
        let has_faults = trial.profile.has_faults();
        Ok(Self { producers, consumers, signals, halt: Halt::new(), groups: workload.groups, has_faults })
    }

    pub(super) fn producer_orders(&self) -> Vec<&Orders> {
        self.producers.iter().flat_map(|thread| &thread.orders).collect()
    }

    fn sum(&self, of: impl Fn(&ProducerThread) -> &AtomicU64) -> u64 {
        self.producers.iter().map(|p| Progress::read(of(p))).sum()
    }

    /// The trial's current totals; the caller computes the rate.
    pub(super) fn totals(&self, origin: Nanos) -> Snapshot {
        Snapshot {
            elapsed_s: clock::seconds(clock::now().saturating_sub(origin)),
            sent: self.sent(),
            acknowledged: self.acknowledged(),
            received: self.received(),
            unknown: self.unknown(),
            emptied: false,
            rate_per_s: 0.0,
            p95_us: highest_us(self.consumers.iter().map(|consumer| &*consumer.recent_p95_ns)),
            backlog: self.backlog(),
            preparing: None,
        }
    }

    /// What was sent, has not failed, and is not yet received, as a mean of the groups.
    fn backlog(&self) -> i64 {
        let failed = self.sum(|p| &p.outcomes.progress.failed) + self.unknown();
        let owed = self.sent().saturating_sub(failed);
        let received_by_each_group = self.received() / u64::from(self.groups.max(1));
        owed.cast_signed() - received_by_each_group.cast_signed()
    }

    pub(super) fn sent(&self) -> u64 {
        self.sum(|p| &p.sending.progress.done)
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.sum(|p| &p.outcomes.progress.done)
    }

    fn unknown(&self) -> u64 {
        self.sum(|p| &p.outcomes.progress.unknown)
    }

    /// How many messages have an outcome.
    fn settled(&self) -> u64 {
        self.acknowledged() + self.unknown() + self.sum(|p| &p.outcomes.progress.failed)
    }

    pub(super) fn received(&self) -> u64 {
        let all = self.consumers.iter().flat_map(|thread| thread.received.values());
        all.map(|received| Progress::read(&received.done)).sum()
    }

    /// Acknowledged and not yet received, for each group.
    fn backlogs(&self) -> impl Iterator<Item = u64> {
        let acknowledged = self.acknowledged();
        (0..self.groups).map(move |group| {
            let of_group = self.consumers.iter().filter_map(|thread| thread.received.get(&group));
            acknowledged.saturating_sub(of_group.map(|received| Progress::read(&received.done)).sum())
        })
    }

    /// Acknowledged and not yet received, over all groups.
    pub(super) fn outstanding(&self) -> u64 {
        self.backlogs().sum()
    }

    /// The same for the group that is furthest behind.
    pub(super) fn largest_backlog(&self) -> u64 {
        self.backlogs().max().unwrap_or(0)
    }

    /// Whether every group has received every acknowledged message. It compares the ledgers, so a message with an unknown
    /// outcome cannot stand in for a missing one, as it can in [`outstanding`](Self::outstanding).
    pub(super) fn has_received_all_acknowledged(&self) -> bool {
        let mut received = BTreeMap::<(u16, u16), SeqSet>::new();
        for ledger in self.consumers.iter().flat_map(|thread| &thread.ledgers).map(SharedLedger::lock) {
            for (producer, seen) in ledger.seen() {
                received.entry((ledger.group(), producer)).or_default().absorb(seen);
            }
        }
        let nothing = SeqSet::default();
        self.producers.iter().all(|thread| {
            thread.members.iter().zip(&thread.outcomes.records.lock().ledgers).all(|(id, ledger)| {
                let of_group = |group| received.get(&(group, *id)).unwrap_or(&nothing);
                (0..self.groups).all(|group| ledger.acknowledged().len_without(of_group(group)) == 0)
            })
        })
    }

    pub(super) fn arrival(&self) -> Arrival {
        let quiet_ns = clock::now().saturating_sub(self.signals.last_received.load(Ordering::Relaxed));
        Arrival {
            outstanding: self.outstanding(),
            counts_uncertain: self.has_faults || self.unknown() > 0,
            quiet: Duration::from_nanos(quiet_ns),
        }
    }

    /// Whether every consumer has failed, so that no wait brings another message.
    pub(super) fn has_no_reader(&self) -> bool {
        let failed = self.signals.failed.count();
        failed > 0 && failed == self.consumers.iter().map(|thread| thread.ledgers.len()).sum::<usize>()
    }

    pub(super) async fn until_received(&self) {
        while self.outstanding() > 0 && !self.has_no_reader() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// How many messages were sent and how many have an outcome; `None` if all have.
    pub(super) fn progress_of_waiting_producers(&self) -> Option<[u64; 2]> {
        let settled = self.settled();
        let sent = self.sent();
        (settled < sent).then_some([sent, settled])
    }

    /// Waits until at most `level` messages are outstanding in each group. Of the first `due()` messages, those without
    /// an outcome count too: a server that is behind with the publishes has that part of a backlog still to take.
    /// Returns how many were received since the count `before`, and when that was; `None` if no consumer is left.
    pub(super) async fn wait_until_outstanding(
        &self,
        level: u64,
        due: impl Fn() -> u64,
        before: u64,
        stop: &CancellationToken,
    ) -> Option<(u64, Nanos)> {
        let begin = std::time::Instant::now();
        let not_taken = || due().saturating_sub(self.settled());
        while not_taken() + self.largest_backlog() > level && !stop.is_cancelled() {
            if self.has_no_reader() {
                return None;
            }
            // Waking often would show in the CPU per message of a slow drain, so the pauses are long while the end is
            // far: a quarter of what is left at the rate so far. If that rate changes, the error is at most 5 %.
            let left = self.backlogs().map(|backlog| (not_taken() + backlog).saturating_sub(level));
            let parts = (self.received() - before) / (left.sum::<u64>() + 1);
            let pause = begin.elapsed() / u32::try_from(4 * parts).unwrap_or(u32::MAX).max(20);
            tokio::time::sleep(POLL_INTERVAL.max(pause)).await;
        }
        Some((self.received() - before, clock::now()))
    }

    /// Ends all threads and collects what they recorded.
    pub(super) async fn join(
        mut self,
        trial_id: u64,
    ) -> Result<(Vec<ProducerResult>, Vec<ConsumerResult>), TrialError> {
        self.halt.trigger();
        self.signals.stop.cancel();
        // Producers finish when their order channel closes.
        self.producers.iter_mut().for_each(|thread| thread.orders.clear());
        let mut producers = Vec::new();
        let mut consumers = Vec::new();
        for thread in self.producers {
            producers.push(thread.join(trial_id).await?);
        }
        for thread in self.consumers {
            consumers.push(thread.join().await?);
        }
        if let Some(jobs) = self.signals.jobs {
            jobs.count_dead_letters(&mut consumers);
        }
        Ok((producers, consumers))
    }
}
