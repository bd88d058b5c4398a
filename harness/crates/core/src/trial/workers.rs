//! Spawns, monitors and joins the threads of a trial.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_model::Route;
use queuebench_queue::ClientErrors;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::arrival::Arrival;
use super::clocks::{ConsumerClock, ShardClocks};
use super::consumer::{self, ConsumerHandle, ConsumerResult, ConsumerSpec, SharedLedger};
use super::failed_consumers::FailedConsumers;
use super::first_receipts::FirstReceipts;
use super::jobs::Jobs;
use super::phase::{Halt, Orders, ReplyReceiver, all_answered};
use super::producer::{self, ProducerHandle, ProducerResult, ProducerSpec};
use super::resubscribe::Resubscriber;
use super::{SETTLE_DEADLINE, Topic, TrialConfig, TrialError};
use crate::clock::{self, Nanos};
use crate::event::{Live, Snapshot};
use crate::ledger::{ConsumerLedger, SeqSet};
use crate::plan::Plan;
use crate::profile::Consumers;
use crate::recorder::{Handover, Progress, ReceiveRecorder, WindowClock, Windows};

/// The polling interval while waiting for the threads.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Threads and signals of a trial under way.
pub(super) struct WorkerPool {
    producers: Vec<ProducerHandle>,
    consumers: Vec<ConsumerHandle>,
    /// True while consumers must not receive.
    pub(super) paused: watch::Sender<bool>,
    consumer_stop: CancellationToken,
    /// Stops the producers.
    pub(super) halt: Halt,
    last_received: Arc<AtomicU64>,
    /// Why subscriptions ended or failed after a fault.
    pub(super) subscription_errors: Arc<Mutex<ClientErrors>>,
    pub(super) failed_consumers: FailedConsumers,
    groups: u64,
    has_faults: bool,
    /// Present if consumers work on their messages.
    pub(super) jobs: Option<Arc<Jobs>>,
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
    ) -> Result<Self, TrialError> {
        let workload = &trial.profile.workload;
        let phases = plan.phases.len();
        let keys = u32::try_from(plan.keys.len()).unwrap_or(u32::MAX);
        let keyless = plan.keys.iter().position(|key| key.is_empty()).filter(|_| workload.has_keys());
        let shard = trial.shard;
        let here = workload.all_producers();
        let all_producers = here.saturating_mul(shard.of);
        // Consumers that are paused or absent in the first phase must not fetch messages before it begins.
        let at_first = trial.profile.phases.first().map(|first| first.consumers).unwrap_or_default();
        let (paused, _) = watch::channel(at_first != Consumers::Running);
        let mut pool = Self {
            producers: Vec::new(),
            consumers: Vec::new(),
            paused,
            consumer_stop: CancellationToken::new(),
            halt: Halt::new(),
            last_received: Arc::new(AtomicU64::new(clock::now())),
            subscription_errors: Arc::default(),
            failed_consumers: FailedConsumers::default(),
            groups: u64::from(workload.groups),
            has_faults: trial.profile.has_faults(),
            jobs: Jobs::prepare(topics, plan, trial)?,
        };
        let mut ready = Vec::new();
        for (topic, queue) in (0_u16..).zip(topics) {
            // One plain consumer reads the dead-letter queue.
            let has_dead_letters = topic == workload.topics;
            let jobs = pool.jobs.as_ref().filter(|_| !has_dead_letters);
            let group_size = match jobs {
                Some(jobs) => u16::try_from(jobs.members.len()).expect("validated: at most 512 consumers"),
                None if has_dead_letters => 1,
                None => workload.consumers,
            };
            // An in-process queue hands a message to one consumer, and the check would show in its rate.
            let may_repeat = group_size > 1 && !trial.embedded;
            let first_receipts: Vec<_> = (0..workload.groups)
                .map(|_| may_repeat.then(|| Arc::new(FirstReceipts::new(all_producers))))
                .collect();
            for number in 0..workload.groups * group_size {
                let (group, index) = (number / group_size, number % group_size);
                let (answer, answered) = oneshot::channel();
                let sends = |producer: u16| has_dead_letters || producer % here / workload.producers == topic;
                let ledger = ConsumerLedger::of_topic(topic, group, all_producers, keys, sends)
                    .with_keyless(keyless)
                    .with_name(consumer_name(trial, topic, group, index));
                let mut own_windows = Windows::new(windows.clone());
                if !has_dead_letters {
                    own_windows = own_windows.with_handover(Handover::of_deliveries(&trial.counters));
                }
                let spec = ConsumerSpec {
                    topic,
                    group,
                    index,
                    ledger: SharedLedger::new(ledger),
                    recorder: ReceiveRecorder::new(phases, own_windows),
                    route: windows.route(Route::Delivering { topic: trial.first_topic + topic, group }),
                    first_receipts: first_receipts[usize::from(group)].clone(),
                    clock: clocks
                        .filter(|_| !has_dead_letters)
                        .map(|clocks| ConsumerClock::new(clocks, here)),
                    paused: pool.paused.subscribe(),
                    absent: at_first == Consumers::Absent,
                    stop: pool.consumer_stop.clone(),
                    last_received: Arc::clone(&pool.last_received),
                    resubscriber: Resubscriber::new(
                        &trial.profile,
                        &pool.subscription_errors,
                        &pool.last_received,
                    ),
                    failed: pool.failed_consumers.clone(),
                };
                pool.consumers.push(consumer::start(
                    Arc::clone(queue),
                    trial.clone(),
                    spec,
                    jobs.cloned(),
                    answer,
                )?);
                ready.push(answered);
            }
        }
        let start_up = topics[0].receivers().start_up();
        pool.await_ready(std::mem::take(&mut ready), "subscribe", SETTLE_DEADLINE + start_up).await?;
        if let (Some(jobs), Some(dead_letters)) = (&pool.jobs, topics.get(usize::from(workload.topics))) {
            jobs.connect(&**dead_letters).await.inspect_err(|_| pool.consumer_stop.cancel())?;
        }
        let capacity = plan.phases.iter().map(|phase| phase.in_flight_each(here)).max().unwrap_or(1);
        for index in 0..here {
            let (answer, answered) = oneshot::channel();
            let spec = ProducerSpec {
                id: shard.index * here + index,
                index,
                of: here,
                capacity,
                windows: windows.clone(),
            };
            let queue = Arc::clone(&topics[usize::from(index / workload.producers)]);
            pool.producers.push(producer::start(queue, Arc::clone(plan), trial.clone(), spec, answer)?);
            ready.push(answered);
        }
        pool.await_ready(ready, "connect its publishers", SETTLE_DEADLINE).await?;
        Ok(pool)
    }

    async fn await_ready(
        &self,
        ready: Vec<ReplyReceiver>,
        what: &str,
        limit: Duration,
    ) -> Result<(), TrialError> {
        let result = match timeout(limit, all_answered(ready, "client")).await {
            Ok(result) => result,
            Err(_) => Err(TrialError::NotReady { what: what.to_owned(), waited: limit }),
        };
        if result.is_err() {
            self.consumer_stop.cancel();
        }
        result
    }

    pub(super) fn producer_orders(&self) -> Vec<&Orders> {
        self.producers.iter().map(|producer| &producer.orders).collect()
    }

    fn sum(&self, of: impl Fn(&ProducerHandle) -> &AtomicU64) -> u64 {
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
            p95_us: self.recent_p95_us(),
        }
    }

    pub(super) fn live(&self) -> Live {
        let failed = self.sum(|p| &p.settlement.progress.failed) + self.unknown();
        let open = self.sent().saturating_sub(failed).cast_signed();
        if self.consumers.is_empty() {
            return Live { p95_us: self.recent_p95_us(), backlog: open - self.acknowledged().cast_signed() };
        }
        let p95_us = highest_us(self.consumers.iter().map(|consumer| &*consumer.recent_p95_ns));
        Live { p95_us, backlog: open - (self.received() / self.groups.max(1)).cast_signed() }
    }

    fn sent(&self) -> u64 {
        self.sum(|p| &p.sent.done)
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.sum(|p| &p.settlement.progress.done)
    }

    fn unknown(&self) -> u64 {
        self.sum(|p| &p.settlement.progress.unknown)
    }

    pub(super) fn received(&self) -> u64 {
        self.consumers.iter().map(|c| Progress::read(&c.received.done)).sum()
    }

    /// Acknowledged and not yet received, over all groups.
    pub(super) fn outstanding(&self) -> u64 {
        let acknowledged = self.acknowledged();
        (0..self.groups)
            .map(|group| {
                let of_group = self.consumers.iter().filter(|c| u64::from(c.group) == group);
                let received: u64 = of_group.map(|c| Progress::read(&c.received.done)).sum();
                acknowledged.saturating_sub(received)
            })
            .sum()
    }

    /// Whether every group has received every acknowledged message. It compares the ledgers, so a message with an unknown
    /// outcome cannot stand in for a missing one, as it can in [`outstanding`](Self::outstanding).
    pub(super) fn has_received_all_acknowledged(&self) -> bool {
        self.producers.iter().all(|producer| {
            (0..self.groups).all(|group| {
                let mut received = SeqSet::default();
                for consumer in self.consumers.iter().filter(|consumer| u64::from(consumer.group) == group) {
                    if let Some(seen) = consumer.ledger.lock().seen_of(producer.id) {
                        received.absorb(seen);
                    }
                }
                producer.settlement.records.lock().ledger.acknowledged().len_without(&received) == 0
            })
        })
    }

    fn recent_p95_us(&self) -> Option<f64> {
        highest_us(self.producers.iter().map(|producer| &*producer.settlement.recent_p95_ns))
    }

    pub(super) fn arrival(&self) -> Arrival {
        let quiet_ns = clock::now().saturating_sub(self.last_received.load(Ordering::Relaxed));
        Arrival {
            outstanding: self.outstanding(),
            counts_uncertain: self.has_faults || self.unknown() > 0,
            quiet: Duration::from_nanos(quiet_ns),
        }
    }

    /// Whether every consumer has failed, so that no wait brings another message.
    pub(super) fn has_no_reader(&self) -> bool {
        let failed = self.failed_consumers.count();
        failed > 0 && failed == self.consumers.len()
    }

    pub(super) async fn until_received(&self) {
        while self.outstanding() > 0 && !self.has_no_reader() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// How many messages were sent and how many have an outcome; `None` if all have.
    pub(super) fn progress_of_waiting_producers(&self) -> Option<[u64; 2]> {
        let settled = self.acknowledged() + self.unknown() + self.sum(|p| &p.settlement.progress.failed);
        let sent = self.sent();
        (settled < sent).then_some([sent, settled])
    }

    /// Waits until at most `level` messages are outstanding.
    /// Returns how many were received since the count `before`, and when that was; `None` if no consumer is left.
    pub(super) async fn wait_until_outstanding(
        &self,
        level: u64,
        before: u64,
        stop: &CancellationToken,
    ) -> Option<(u64, Nanos)> {
        let begin = std::time::Instant::now();
        while self.outstanding() > level && !stop.is_cancelled() {
            if self.has_no_reader() {
                return None;
            }
            // Waking often would show in the CPU per message of a slow drain, so the pauses are long while the end is
            // far: a quarter of what is left at the rate so far. If that rate changes, the error is at most 5 %.
            let parts = (self.received() - before) / (self.outstanding().saturating_sub(level) + 1);
            let pause = begin.elapsed() / u32::try_from(4 * parts).unwrap_or(u32::MAX).max(20);
            tokio::time::sleep(POLL_INTERVAL.max(pause)).await;
        }
        Some((self.received() - before, clock::now()))
    }

    /// Ends all threads and collects what they recorded.
    pub(super) async fn join(self) -> Result<(Vec<ProducerResult>, Vec<ConsumerResult>), TrialError> {
        self.halt.trigger();
        self.consumer_stop.cancel();
        let mut producers = Vec::new();
        let mut consumers = Vec::new();
        let (producer_threads, orders): (Vec<_>, Vec<_>) =
            self.producers.into_iter().map(|p| (p.thread, p.orders)).unzip();
        // Producers finish when their order channel closes.
        drop(orders);
        for thread in producer_threads {
            producers.push(join(thread).await??);
        }
        for consumer in self.consumers {
            consumers.push(join(consumer.thread).await??);
        }
        if let Some(jobs) = self.jobs {
            jobs.count_dead_letters(&mut consumers);
        }
        Ok((producers, consumers))
    }
}

/// What the evidence calls a consumer. It counts from 1.
fn consumer_name(trial: &TrialConfig, topic: u16, group: u16, index: u16) -> String {
    let workload = &trial.profile.workload;
    if topic == workload.topics {
        return "the reader of the dead letters".to_owned();
    }
    let mut name = format!("consumer {}", index + 1);
    name.extend((workload.groups > 1).then(|| format!(" of group {}", group + 1)));
    name.extend((trial.shard.of > 1).then(|| format!(" in shard {}", trial.shard.index)));
    name
}

async fn join<T: Send + 'static>(thread: JoinHandle<T>) -> Result<T, TrialError> {
    let name = thread.thread().name().unwrap_or("unnamed").to_owned();
    let deadline = Instant::now() + SETTLE_DEADLINE;
    while !thread.is_finished() {
        if Instant::now() >= deadline {
            return Err(TrialError::NotReady {
                what: format!("end the {name} thread, on which `messages` or a call of the client hangs,"),
                waited: SETTLE_DEADLINE,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    thread.join().map_err(|_| TrialError::Panicked(name))
}
