//! Spawns, monitors and joins the threads of a trial's *clients*: its producers and consumers.
//!
//! A message is *outstanding* from its acknowledgement until a consumer group has received it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::arrival::Arrival;
use super::clocks::ShardClocks;
use super::consumer::ConsumerResult;
use super::consumer_threads::{ConsumerSetup, ConsumerThread, Signals};
use super::jobs::Jobs;
use super::phase::{Halt, Orders};
use super::preparation::Preparation;
use super::producer::{ProducerResult, ProducerThread};
use super::threads::{self, ConnectPermit, Connecting};
use super::{STEP_TIMEOUT, Topic, TrialConfig, TrialError};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot, Step};
use crate::ledger::SeqSet;
use crate::plan::Plan;
use crate::recorder::{Progress, WindowClock};

/// The polling interval while waiting for the threads.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Threads and signals of a trial under way.
pub(super) struct ClientPool {
    producers: Vec<ProducerThread>,
    consumers: Vec<ConsumerThread>,
    pub(super) signals: Signals,
    /// Stops the producers.
    pub(super) halt: Halt,
    groups: u16,
    has_faults: bool,
}

/// The end of the wait for a backlog to drain.
pub(super) struct BacklogDrained {
    /// The messages that consumers received during the drain.
    pub(super) received: u64,
    pub(super) at: Nanos,
}

/// Returns the highest of some threads' latencies in microseconds, or `None` while all are 0, which means not measured
/// yet.
#[expect(clippy::cast_precision_loss, reason = "a latency far below 2^53 ns")]
fn highest_us<'a>(latencies_ns: impl Iterator<Item = &'a AtomicU64>) -> Option<f64> {
    let highest_ns = latencies_ns.map(|ns| ns.load(Ordering::Relaxed)).max().unwrap_or(0);
    if highest_ns == 0 { None } else { Some(highest_ns as f64 / 1e3) }
}

/// Deals the producers of this shard to threads, and starts the threads. Returns them with a `ConnectPermit` for each producer,
/// which connects only when the caller gives it that permit.
fn start_producers(
    topics: &[Arc<dyn Topic>],
    plan: &Arc<Plan>,
    config: &TrialConfig,
    window_clock: &WindowClock,
) -> Result<(Vec<ProducerThread>, Vec<ConnectPermit>), TrialError> {
    let producers = config.profile.workload.all_producers();
    let thread_count = threads::needed_for(producers.into(), &*topics[0], config);
    let mut started = Vec::new();
    let mut permits = Vec::new();
    for first in 0..thread_count {
        let indices: Vec<u16> = (0..producers).skip(first).step_by(thread_count).collect();
        let (thread, own_permits) = ProducerThread::start(&indices, topics, plan, config, window_clock)?;
        started.push(thread);
        permits.push(own_permits);
    }
    Ok((started, threads::interleave(permits)))
}

impl ClientPool {
    /// Starts consumers, then producers, and waits until all are connected.
    pub(super) async fn spawn(
        topics: &[Arc<dyn Topic>],
        plan: &Arc<Plan>,
        config: &TrialConfig,
        window_clock: &WindowClock,
        clocks: Option<&Arc<ShardClocks>>,
        stop: &CancellationToken,
        events: &mut dyn FnMut(Event),
    ) -> Result<Self, TrialError> {
        let workload = &config.profile.workload;
        let signals = Signals::new(config, Jobs::prepare(topics, plan, config)?);
        // If a step below fails, dropping this guard stops the consumers that have started.
        let stop_on_error = signals.stop.clone().drop_guard();
        let (consumers, permits) =
            ConsumerSetup { topics, plan, config, window_clock, clocks, signals: &signals }.start()?;
        let clients = permits.len() + usize::from(workload.all_producers());
        let mut preparation = Preparation::new(Step::Connecting, clients);
        let time_limit = STEP_TIMEOUT + topics[0].receivers().start_up();
        let subscribing =
            Connecting { permits, threads: consumers.len(), what: "subscribe", time_limit, stop };
        subscribing.run(|| preparation.advance(events)).await?;
        if let Some(jobs) = &signals.jobs
            && let Some(dead_letters) = topics.get(usize::from(workload.topics))
        {
            jobs.connect(&**dead_letters).await?;
        }

        let (producers, permits) = start_producers(topics, plan, config, window_clock)?;
        let connecting = Connecting {
            permits,
            threads: producers.len(),
            what: "connect its publishers",
            time_limit: STEP_TIMEOUT,
            stop,
        };
        connecting.run(|| preparation.advance(events)).await?;
        stop_on_error.disarm();
        let has_faults = config.profile.has_faults();
        Ok(Self { producers, consumers, signals, halt: Halt::new(), groups: workload.groups, has_faults })
    }

    pub(super) fn producer_orders(&self) -> Vec<&Orders> {
        self.producers.iter().flat_map(|thread| &thread.orders).collect()
    }

    /// Adds up one counter of every producer thread.
    fn sum(&self, counter: impl Fn(&ProducerThread) -> &AtomicU64) -> u64 {
        self.producers.iter().map(|thread| Progress::read(counter(thread))).sum()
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

    /// Returns how many messages were sent, have not failed, and are not yet received, as a mean over the groups. It
    /// can be negative, since a message with an unknown outcome may arrive, and so may one from another shard.
    fn backlog(&self) -> i64 {
        let failed = self.rejected() + self.unknown();
        let owed = self.sent().saturating_sub(failed);
        let received_by_each_group = self.received() / u64::from(self.groups.max(1));
        owed.cast_signed() - received_by_each_group.cast_signed()
    }

    pub(super) fn sent(&self) -> u64 {
        self.sum(|thread| &thread.send_records.progress.done)
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.sum(|thread| &thread.outcomes.progress.done)
    }

    fn unknown(&self) -> u64 {
        self.sum(|thread| &thread.outcomes.progress.unknown)
    }

    fn rejected(&self) -> u64 {
        self.sum(|thread| &thread.outcomes.progress.failed)
    }

    /// How many messages have an outcome.
    fn with_outcome(&self) -> u64 {
        self.acknowledged() + self.unknown() + self.rejected()
    }

    /// The messages that have arrived, summed over the groups.
    pub(super) fn received(&self) -> u64 {
        let all = self.consumers.iter().flat_map(|thread| thread.received.values());
        all.map(|received| Progress::read(&received.done)).sum()
    }

    /// Yields, for each group, how many acknowledged messages it has not yet received.
    fn backlogs(&self) -> impl Iterator<Item = u64> {
        let acknowledged = self.acknowledged();
        (0..self.groups).map(move |group| acknowledged.saturating_sub(self.received_by(group)))
    }

    fn received_by(&self, group: u16) -> u64 {
        let on_each_thread = self.consumers.iter().filter_map(|thread| thread.received.get(&group));
        on_each_thread.map(|received| Progress::read(&received.done)).sum()
    }

    /// Returns how many acknowledged messages are not yet received, summed over the groups.
    pub(super) fn outstanding(&self) -> u64 {
        self.backlogs().sum()
    }

    /// Returns how many acknowledged messages the group that is furthest behind has not yet received.
    pub(super) fn largest_backlog(&self) -> u64 {
        self.backlogs().max().unwrap_or(0)
    }

    /// Whether every group has received every acknowledged message. It compares the ledgers, so a message with an
    /// unknown outcome cannot stand in for a missing one, as it can in [`outstanding`](Self::outstanding).
    pub(super) fn has_received_all_acknowledged(&self) -> bool {
        let received = self.sequences_received();
        let nothing = SeqSet::default();
        for thread in &self.producers {
            let records = thread.outcomes.records.lock();
            for (&producer, ledger) in thread.producer_ids.iter().zip(&records.ledgers) {
                for group in 0..self.groups {
                    let of_group = received.get(&(group, producer)).unwrap_or(&nothing);
                    if ledger.acknowledged().len_without(of_group) > 0 {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Returns the sequence numbers that the consumers have received so far, keyed by group and producer.
    fn sequences_received(&self) -> BTreeMap<(u16, u16), SeqSet> {
        let mut received = BTreeMap::<_, SeqSet>::new();
        for ledger in self.consumers.iter().flat_map(|thread| &thread.ledgers) {
            let ledger = ledger.lock();
            for (producer, seen) in ledger.seen() {
                received.entry((ledger.group(), producer)).or_default().absorb(seen);
            }
        }
        received
    }

    /// Returns how many messages are outstanding by the counts, and for how long none has arrived.
    pub(super) fn arrival(&self) -> Arrival {
        let quiet_ns = clock::now().saturating_sub(self.signals.last_received.load(Ordering::Relaxed));
        Arrival {
            outstanding: self.outstanding(),
            // Duplicates after a fault, and messages with an unknown outcome, can hide missing ones in the counts.
            counts_uncertain: self.has_faults || self.unknown() > 0,
            quiet: Duration::from_nanos(quiet_ns),
        }
    }

    /// Whether every consumer has failed, so that no wait brings another message.
    pub(super) fn have_all_consumers_failed(&self) -> bool {
        let failed = self.signals.failed_consumers.count();
        failed > 0 && failed == self.consumers.iter().map(|thread| thread.ledgers.len()).sum::<usize>()
    }

    /// Waits until nothing is outstanding, or no consumer is left.
    pub(super) async fn until_received(&self) {
        while self.outstanding() > 0 && !self.have_all_consumers_failed() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns how many messages were sent and how many have an outcome, or `None` if no message awaits its outcome.
    /// The same answer twice means that the producers are stuck.
    pub(super) fn progress_of_waiting_producers(&self) -> Option<[u64; 2]> {
        let with_outcome = self.with_outcome();
        let sent = self.sent();
        if with_outcome < sent { Some([sent, with_outcome]) } else { None }
    }

    /// Waits until at most `level` messages are outstanding in each group, or until `stop`.
    ///
    /// `due` returns how many messages had to be sent for the backlog. Those without an outcome count as outstanding
    /// too, since a server that is behind has yet to take them.
    ///
    /// The drain began when consumers had received `received_before` messages. Returns `None` if all consumers have failed.
    pub(super) async fn until_outstanding_falls_to(
        &self,
        level: u64,
        due: impl Fn() -> u64,
        received_before: u64,
        stop: &CancellationToken,
    ) -> Option<BacklogDrained> {
        let begin = std::time::Instant::now();
        while self.without_outcome(due()) + self.largest_backlog() > level && !stop.is_cancelled() {
            if self.have_all_consumers_failed() {
                return None;
            }
            let received = self.received() - received_before;
            let left = self
                .backlogs()
                .map(|backlog| (self.without_outcome(due()) + backlog).saturating_sub(level))
                .sum();
            tokio::time::sleep(pause_in_drain(begin.elapsed(), received, left)).await;
        }
        Some(BacklogDrained { received: self.received() - received_before, at: clock::now() })
    }

    /// How many of the first `due` messages have no outcome yet.
    fn without_outcome(&self, due: u64) -> u64 {
        due.saturating_sub(self.with_outcome())
    }

    /// Ends all threads and collects what they recorded.
    pub(super) async fn join(
        mut self,
        trial_id: u64,
    ) -> Result<(Vec<ProducerResult>, Vec<ConsumerResult>), TrialError> {
        self.halt.trigger();
        self.signals.stop.cancel();
        // Producers finish when their order channel closes.
        for thread in &mut self.producers {
            thread.orders.clear();
        }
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

/// Returns how long to sleep before checking a drain again. It has `received` messages within `elapsed`, and has `left`
/// to go.
///
/// Waking often would show in the CPU per message of a slow drain. So the pause is about a quarter of the time that is
/// left at the rate so far. It is at most a twentieth of the time that has passed, which bounds the error to 5 % if the
/// rate changes.
fn pause_in_drain(elapsed: Duration, received: u64, left: u64) -> Duration {
    let received_for_each_left = received / (left + 1);
    let divisor = u32::try_from(4 * received_for_each_left).unwrap_or(u32::MAX).max(20);
    (elapsed / divisor).max(POLL_INTERVAL)
}
