//! Gives each consumer of a trial its ledger and its thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use queuebench_model::Route;
use queuebench_queue::ClientErrors;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::clocks::{ConsumerClock, ShardClocks};
use super::consumer::{Consumed, ConsumerResult, ConsumerSpec, ConsumerTask, SharedLedger, SharedRecorder};
use super::failed_consumers::FailedConsumers;
use super::first_receipts::FirstReceipts;
use super::jobs::Jobs;
use super::resubscribe::Resubscriber;
use super::threads::{self, Client, ClientThread, ConnectPermit};
use super::{Topic, TrialConfig, TrialError};
use crate::clock;
use crate::ledger::{ConsumerLedger, PlannedSizes, Slicer};
use crate::plan::Plan;
use crate::profile::Consumers;
use crate::recorder::{LiveFeed, Progress, ReceiveRecorder, WindowClock, Windows};

/// What all consumers of a trial share with its coordinator.
pub(super) struct Signals {
    /// True while consumers must not receive.
    pub(super) paused: watch::Sender<bool>,
    pub(super) stop: CancellationToken,
    pub(super) last_received: Arc<AtomicU64>,
    /// Why subscriptions ended or failed after a fault.
    pub(super) subscription_errors: Arc<Mutex<ClientErrors>>,
    pub(super) failed_consumers: FailedConsumers,
    /// Present if consumers work on their messages.
    pub(super) jobs: Option<Arc<Jobs>>,
}

impl Signals {
    pub(super) fn new(config: &TrialConfig, jobs: Option<Arc<Jobs>>) -> Self {
        Self {
            // Consumers that are paused or absent in the first phase must not fetch messages before it begins.
            paused: watch::Sender::new(consumers_at_first(config) != Consumers::Running),
            stop: CancellationToken::new(),
            last_received: Arc::new(AtomicU64::new(clock::now())),
            subscription_errors: Arc::default(),
            failed_consumers: FailedConsumers::default(),
            jobs,
        }
    }
}

/// Returns whether the consumers are running, paused or absent in the first phase.
fn consumers_at_first(config: &TrialConfig) -> Consumers {
    config.profile.phases.first().map(|first| first.consumers).unwrap_or_default()
}

/// The coordinator's end of a thread with consumers.
pub(super) struct ConsumerThread {
    pub(super) ledgers: Vec<SharedLedger>,
    /// By group.
    pub(super) received: BTreeMap<u16, Arc<Progress>>,
    /// Of the end-to-end latency in the last finished window; 0 before there is one.
    pub(super) recent_p95_ns: Arc<AtomicU64>,
    recorder: SharedRecorder,
    thread: ClientThread<Consumed>,
}

impl ConsumerThread {
    /// Waits for the thread to end, and returns what its consumers recorded. Cancel `Signals::stop` first.
    pub(super) async fn join(self) -> Result<ConsumerResult, TrialError> {
        let each = self.thread.join().await?;
        let recorder =
            Arc::into_inner(self.recorder).ok_or_else(|| TrialError::Panicked("consumer".to_owned()))?;
        Ok(ConsumerResult::new(
            self.ledgers.iter().map(SharedLedger::take).collect(),
            recorder.into_inner(),
            each,
        ))
    }
}

/// One consumer, before it has a thread.
struct Member {
    topic: u16,
    group: u16,
    index: u16,
    /// The producers of its topic in all shards, in rising order.
    senders: Arc<[u16]>,
    first_receipts: Option<Arc<FirstReceipts>>,
}

/// Starts the consumers of a trial.
pub(super) struct ConsumerSetup<'a> {
    pub(super) topics: &'a [Arc<dyn Topic>],
    pub(super) plan: &'a Plan,
    pub(super) config: &'a TrialConfig,
    pub(super) window_clock: &'a WindowClock,
    pub(super) clocks: Option<&'a Arc<ShardClocks>>,
    pub(super) signals: &'a Signals,
}

impl ConsumerSetup<'_> {
    /// Starts the threads of all consumers. Returns them with a `ConnectPermit` for each consumer, which subscribes only when
    /// the caller gives it that permit.
    ///
    /// If there is a queue of dead letters, the last thread reads it.
    pub(super) fn start(&self) -> Result<(Vec<ConsumerThread>, Vec<ConnectPermit>), TrialError> {
        let workload = &self.config.profile.workload;
        let members: Vec<Member> = (0..workload.topics).flat_map(|topic| self.members_of(topic)).collect();
        let thread_count = threads::needed_for(members.len(), &*self.topics[0], self.config);
        // The consumers are dealt to the threads in turn.
        let mut by_thread: Vec<Vec<&Member>> = vec![Vec::new(); thread_count];
        for (place, member) in members.iter().enumerate() {
            by_thread[place % thread_count].push(member);
        }
        let readers_of_dead_letters;
        if self.topics.len() > usize::from(workload.topics) {
            readers_of_dead_letters = self.members_of(workload.topics);
            by_thread.push(readers_of_dead_letters.iter().collect());
        }

        let mut threads = Vec::new();
        let mut permits = Vec::new();
        for members in by_thread {
            let (thread, own_permits) = self.start_thread(&members)?;
            threads.push(thread);
            permits.push(own_permits);
        }
        Ok((threads, threads::interleave(permits)))
    }

    /// Whether `topic` is the queue of dead letters, which comes after all others.
    fn is_dead_letter_queue(&self, topic: u16) -> bool {
        topic == self.config.profile.workload.topics
    }

    /// Lists the consumers of all groups of a topic.
    fn members_of(&self, topic: u16) -> Vec<Member> {
        let workload = &self.config.profile.workload;
        let group_size = self.group_size(topic);
        let senders = self.senders_to(topic);
        // Consumers of a group share a check for messages that reach two of them. An in-process queue goes without: it
        // hands each message to one consumer, and the check would lower its rate.
        let may_repeat = group_size > 1 && !self.config.embedded;
        let all_producers = usize::from(workload.all_producers()) * usize::from(self.config.shard.of);
        let streams = all_producers * usize::from(workload.groups);

        let mut members = Vec::new();
        for group in 0..workload.groups {
            let first_receipts = if may_repeat {
                Some(Arc::new(FirstReceipts::new(Arc::clone(&senders), streams)))
            } else {
                None
            };
            for index in 0..group_size {
                members.push(Member {
                    topic,
                    group,
                    index,
                    senders: Arc::clone(&senders),
                    first_receipts: first_receipts.clone(),
                });
            }
        }
        members
    }

    /// Returns how many consumers each group of a topic has, including those that join later.
    fn group_size(&self, topic: u16) -> u16 {
        if self.is_dead_letter_queue(topic) {
            return 1;
        }
        match &self.signals.jobs {
            Some(jobs) => u16::try_from(jobs.members.len()).expect("validated: at most 10,000 consumers"),
            None => self.config.profile.workload.consumers,
        }
    }

    /// Returns the numbers of the producers in all shards whose messages can reach a topic, in rising order.
    fn senders_to(&self, topic: u16) -> Arc<[u16]> {
        let workload = &self.config.profile.workload;
        let producers_per_shard = workload.all_producers();
        let in_each_shard = if self.is_dead_letter_queue(topic) {
            0..producers_per_shard
        } else {
            topic * workload.producers..(topic + 1) * workload.producers
        };
        let mut senders = Vec::new();
        for shard in 0..self.config.shard.of {
            for index in in_each_shard.clone() {
                senders.push(shard * producers_per_shard + index);
            }
        }
        senders.into()
    }

    /// Starts one thread for these consumers, which share its recorder of latencies. Returns the thread, and for each
    /// consumer the permit that lets it subscribe.
    fn start_thread(&self, members: &[&Member]) -> Result<(ConsumerThread, Vec<ConnectPermit>), TrialError> {
        let Member { topic, group, index, .. } = *members[0];
        let mut windows = Windows::new(self.window_clock.clone());
        let mut slicer = None;
        let mut sizes = None;
        // The feed serves the live dashboard, and the slicer serves the comparison of topics and groups. Dead
        // letters count in neither, nor in the figures of their size.
        if !self.is_dead_letter_queue(topic) {
            windows = windows.with_live_feed(LiveFeed::of_deliveries(&self.config.counters));
            slicer = Slicer::for_profile(&self.config.profile, self.window_clock);
            sizes = PlannedSizes::for_profile(&self.config.profile);
        }
        let recent_p95_ns = windows.recent_p95_ns();
        let recorder = Arc::new(Mutex::new(ReceiveRecorder::new(self.plan.phases.len(), windows)));
        let keyless = self.number_of_no_key();

        let mut received = BTreeMap::<u16, Arc<Progress>>::new();
        let mut ledgers = Vec::new();
        let mut clients = Vec::new();
        let mut permits = Vec::new();
        for member in members {
            let ledger =
                self.new_ledger(member, slicer.clone()).with_sizes(sizes.clone()).with_keyless(keyless);
            let spec = self.new_spec(member, ledger, &recorder);
            ledgers.push(spec.ledger.clone());
            let received = Arc::clone(received.entry(member.group).or_default());
            let queue = Arc::clone(&self.topics[usize::from(member.topic)]);
            let config = self.config.clone();
            let jobs = if self.is_dead_letter_queue(member.topic) { None } else { self.signals.jobs.clone() };
            let (client, permit) = Client::new(move |ready| async move {
                let task = ConsumerTask { config, spec, received, ready };
                queue.receivers().run(&*queue, jobs.as_deref(), task).await
            });
            clients.push(client);
            permits.push(permit);
        }
        let thread = ClientThread::start(format!("consumer-{group}-{index}"), clients)?;
        Ok((ConsumerThread { ledgers, received, recent_p95_ns, recorder, thread }, permits))
    }

    /// Returns the index of the empty key among the plan's keys. A replayed trace has one if only some of its messages
    /// have keys. Returns `None` for any other load.
    fn number_of_no_key(&self) -> Option<usize> {
        if !self.config.profile.workload.has_keys() {
            return None;
        }
        self.plan.keys.iter().position(|key| key.is_empty())
    }

    /// Creates an empty ledger, in which a consumer notes the messages that it receives.
    fn new_ledger(&self, member: &Member, slicer: Option<Slicer>) -> ConsumerLedger {
        let keys = u32::try_from(self.plan.keys.len()).unwrap_or(u32::MAX);
        let producers = self.config.profile.workload.all_producers().saturating_mul(self.config.shard.of);
        ConsumerLedger::of_senders(member.topic, member.group, producers, keys, Arc::clone(&member.senders))
            .with_name(self.name(member))
            .with_slicer(slicer)
    }

    /// Gathers a consumer's parameters, and the state that it shares with its thread and its trial.
    fn new_spec(&self, member: &Member, ledger: ConsumerLedger, recorder: &SharedRecorder) -> ConsumerSpec {
        let Self { config, signals, .. } = *self;
        let Member { topic, group, index, .. } = *member;
        let clocks = if self.is_dead_letter_queue(topic) { None } else { self.clocks };
        ConsumerSpec {
            topic,
            group,
            index,
            ledger: SharedLedger::new(ledger),
            recorder: Arc::clone(recorder),
            route: self.window_clock.route(Route::Delivering { topic: config.first_topic + topic, group }),
            first_receipts: member.first_receipts.clone(),
            clock: clocks.map(|clocks| ConsumerClock::new(clocks, config.profile.workload.all_producers())),
            paused: signals.paused.subscribe(),
            starts_absent: consumers_at_first(config) == Consumers::Absent,
            // Each consumer gets a child token, since thousands of tasks would contend for the lock of a single one.
            stop: signals.stop.child_token(),
            last_received: Arc::clone(&signals.last_received),
            resubscriber: Resubscriber::new(
                &config.profile,
                &signals.subscription_errors,
                &signals.last_received,
            ),
            failed_consumers: signals.failed_consumers.clone(),
        }
    }

    /// Returns the consumer's name for reports on single messages. Consumers and groups count from 1 there.
    fn name(&self, member: &Member) -> String {
        let Member { topic, group, index, .. } = *member;
        if self.is_dead_letter_queue(topic) {
            return "the reader of the dead letters".to_owned();
        }
        let TrialConfig { profile, shard, .. } = self.config;
        let mut name = format!("consumer {}", index + 1);
        if profile.workload.groups > 1 {
            name += &format!(" of group {}", group + 1);
        }
        if shard.of > 1 {
            name += &format!(" in shard {}", shard.index);
        }
        name
    }
}
