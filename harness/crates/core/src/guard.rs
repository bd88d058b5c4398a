//! Keeps the load of a queue within the limits of servers that the run did not start.
//!
//! The rule is that of `queuebench_queue::guest::limits`. Before a load, [`demand`] says what it asks of a server. During
//! the load, the guard of each shard renews the shard's [`Allowance`] from the server's readings, and ends the load at the
//! first reply that says that the server is full. A server that does not show its room has a budget in place of readings.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use queuebench_queue::guest::budget::{Budget, Storing};
use queuebench_queue::guest::limits::{self, Demand, GaugedServer, Reading, Resource};
use queuebench_queue::{ErrorDetails as _, QueueConfig};
use tokio::time::sleep;

use crate::allowance::{Allowance, OVERHEAD_BYTES};
use crate::description::{ClientSettings, ShardSize};
use crate::profile::Profile;
use crate::trial::{Topic, TrialConfig, subscription};

/// The time between two looks at the clients' replies and at the allowance.
const TICK: Duration = Duration::from_millis(10);
/// A look at the replies of many topics is followed by a pause that is at least this many times as long.
const PAUSES_PER_LOOK: u32 = 20;
/// The time between two readings of a server, unless the load has spent half of its room sooner.
const READING_INTERVAL: Duration = Duration::from_millis(250);
/// A server whose readings lag is read no more often than this.
const LAGGING_INTERVAL: Duration = Duration::from_secs(1);
/// Of a user's service, the load watches the group and the results.
const OBSERVERS: u64 = 2;

/// Returns the queue through which a subject's load reaches its servers, and what the load of `shards` shards asks of each
/// of them. Returns `None` for a subject without a built-in queue client.
///
/// One of several workloads asks as if all were like it. Each is checked, so the largest covers their sum.
pub fn demand<'a>(
    client: &'a ClientSettings,
    profile: &Profile,
    shards: u16,
) -> Option<(&'a QueueConfig, Demand)> {
    let size = ShardSize::from_profile(profile);
    let workloads = u64::from(profile.workloads_at_once());
    let shards = u64::from(shards.max(1)) * workloads;
    let of_clients = Demand {
        open_topics: u64::from(size.topics) * shards,
        producers: u64::from(size.producers) * shards,
        gauges: shards - 1,
        run_bytes: run_bytes(profile).saturating_mul(workloads),
        ..Demand::default()
    };
    match client {
        ClientSettings::Queue(queue) => {
            let consumers = u64::from(size.consumers) * shards;
            let workload = &profile.workload;
            // Each consumer then has a publisher for its dead letters.
            let further_producers = if profile.queues() > workload.topics { consumers } else { 0 };
            let demand = Demand {
                producers: of_clients.producers + further_producers,
                consumers,
                groups: workload.reading_groups().into(),
                new_topics: u64::from(size.topics) * workloads,
                new_groups: u64::from(size.topics) * u64::from(workload.reading_groups()) * workloads,
                sent_bytes: profile.most_kept_bytes(true).saturating_mul(workloads),
                backlog_bytes: profile.most_kept_bytes(false).saturating_mul(workloads),
                fetch_bytes: first_fetch_bytes(profile).saturating_mul(workloads),
                ..of_clients
            };
            Some((queue, demand))
        }
        // The service decides what stays on its broker, so none of the bytes is certain to.
        ClientSettings::Service { queue, .. } => Some((
            queue.as_ref()?,
            Demand { consumers: OBSERVERS * shards, is_consumed_by_others: true, ..of_clients },
        )),
        // Its processors are the broker's clients, and they delete what they have processed.
        ClientSettings::Pipeline { config, broker: Some(broker), .. } => {
            let ClientSettings::Queue(queue) = &broker.client else { return None };
            let processors = u64::from(config.processors);
            let demand = Demand {
                open_topics: processors,
                producers: processors,
                consumers: processors,
                new_topics: 1,
                new_groups: 1,
                ..of_clients
            };
            Some((queue, demand))
        }
        _ => None,
    }
}

/// Returns what the planned messages of all trials take of a budget. It leaves out those whose number or size is unknown.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a number of bytes")]
fn run_bytes(profile: &Profile) -> u64 {
    let mut bytes = 0.0;
    for phase in &profile.phases {
        let size = match profile.workload.message {
            Some(_) => service_message_bytes(profile),
            None => profile.message_bytes(phase).unwrap_or(0),
        };
        bytes += profile.planned_messages(phase).unwrap_or(0.0) * (size + OVERHEAD_BYTES) as f64;
    }
    let trials = if profile.trials == Profile::AUTO_TRIALS { 1 } else { profile.trials };
    (bytes * f64::from(trials)) as u64
}

/// The size of a service's longest message, with its key and headers.
fn service_message_bytes(profile: &Profile) -> u64 {
    profile.message_outline().ok().flatten().map_or(0, |messages| messages.longest_message())
}

/// Returns the most bytes that all consumers fetch at once when they begin to work off a backlog, or 0 if no phase
/// builds a backlog.
pub fn first_fetch_bytes(profile: &Profile) -> u64 {
    let prefetch = match &profile.consumer {
        Some(consumer) => u64::from(consumer.prefetch()),
        // Every subscription has the same default prefetch, so any ids will do.
        None => subscription(0, 0, 0).prefetch as u64,
    };
    let backlog_phases = profile.phases.iter().filter(|phase| !profile.consumes_in(phase));
    let message_bytes = backlog_phases.filter_map(|phase| profile.message_bytes(phase)).max().unwrap_or(0);
    let load = &profile.workload;
    let consumers = u64::from(load.consumers) * u64::from(load.reading_groups()) * u64::from(load.topics);
    (prefetch * message_bytes).saturating_mul(consumers)
}

/// Watches the servers of one shard's load.
#[derive(Debug)]
pub struct Guard {
    allowance: Arc<Allowance>,
    /// The servers that show how near they are to a limit in bytes.
    servers: Vec<Watched>,
    budgets: Vec<Counted>,
    /// The shards of all workloads. Each gets its part of a server's room.
    senders: u64,
    /// Each may get a copy of a message.
    groups: u64,
    fetch_bytes: u64,
}

#[derive(Debug)]
struct Watched {
    server: GaugedServer,
    /// What the load had settled before each recent reading. The first entry is one that the server's figures show.
    settled: VecDeque<(Instant, u64)>,
    read_at: Instant,
    /// What the last reading left the load.
    room: u64,
    ceiling: u64,
    reason_at_ceiling: String,
}

/// This shard's part of a budget.
#[derive(Debug)]
struct Counted {
    budget: Budget,
    share: u64,
    /// The share, and what the server has freed.
    ceiling: u64,
}

impl Guard {
    /// Reads the subject's servers that are of these `backends`, and sets the trial's allowance. A shard that `is_first` to
    /// connect also checks that they still have room for the clients of all shards. If not, this ends the load.
    pub(crate) async fn open(
        client: &ClientSettings,
        backends: &[String],
        spec: &TrialConfig,
        is_first: bool,
    ) -> anyhow::Result<Self> {
        let profile = &spec.profile;
        let mut guard = Self {
            allowance: Arc::clone(&spec.allowance),
            servers: Vec::new(),
            budgets: Vec::new(),
            senders: u64::from(spec.shard.of) * u64::from(profile.workloads_at_once()),
            groups: u64::from(profile.workload.reading_groups().max(1)),
            fetch_bytes: first_fetch_bytes(profile),
        };
        let room = guard.allowance.room();
        let Some((queue, demand)) = demand(client, profile, spec.shard.of) else {
            // The client is the user's, and shows us nothing of its server.
            guard.add_budget(Budget::new(&backends.join(" and "), room, Storing::KEEPS_ALL));
            guard.renew();
            return Ok(guard);
        };
        if let ClientSettings::Service { .. } = client {
            // Its client sends one of the user's messages in place of each planned one.
            guard.allowance.count_at_least(service_message_bytes(profile));
        }
        // The plan of a ramp or of an extended load has bytes that may never be sent.
        let demand = Demand { sent_bytes: 0, backlog_bytes: 0, run_bytes: 0, room, ..demand };
        // A pipeline's processors have connected already, so a reading counts them.
        // So may the clients of another workload.
        let is_first =
            is_first && !matches!(client, ClientSettings::Pipeline { .. }) && profile.among.is_none();
        for server in limits::open(queue, backends).await? {
            let reading = server.read().await?;
            // A reading that lags may still count the clients of the trial before.
            if is_first
                && server.lag().is_zero()
                && let Some(hazard) = server.hazards(&reading, &demand).first()
            {
                guard.allowance.stop_load(format!("{hazard}; --allow-harm runs it anyway"));
            }
            if let Some(budget) = server.budget(&reading, &demand) {
                guard.add_budget(budget);
            }
            let mut watched = Watched {
                server,
                settled: VecDeque::from([(Instant::now(), 0)]),
                read_at: Instant::now(),
                room: u64::MAX,
                ceiling: u64::MAX,
                reason_at_ceiling: String::new(),
            };
            watched.take(&reading, guard.senders * guard.groups, 0);
            if watched.ceiling < u64::MAX {
                guard.servers.push(watched);
            }
        }
        guard.renew();
        Ok(guard)
    }

    fn add_budget(&mut self, budget: Budget) {
        let share = Allowance::share_of(&budget, self.senders);
        self.allowance.note_budget(&budget);
        self.budgets.push(Counted { budget, share, ceiling: share });
    }

    /// Watches the load on these `topics` until it is dropped.
    pub(crate) async fn watch(mut self, topics: Vec<Arc<dyn Topic>>) {
        let allowance = Arc::clone(&self.allowance);
        tokio::join!(self.follow_servers(&topics), follow_replies(&topics, &allowance));
    }

    async fn follow_servers(&mut self, topics: &[Arc<dyn Topic>]) {
        while !self.servers.is_empty() || self.budgets.iter().any(|counted| counted.budget.frees_consumed()) {
            sleep(TICK).await;
            self.give_back_consumed(topics);
            for index in 0..self.servers.len() {
                let spent = self.allowance.spent();
                let watched = &mut self.servers[index];
                if !watched.is_due(spent) {
                    continue;
                }
                watched.note_settled(self.allowance.settled_after(answered(topics)));
                // Without a reading the allowance stays as it is.
                if let Ok(reading) = watched.server.read().await {
                    watched.take(&reading, self.senders * self.groups, self.fetch_bytes.min(spent));
                    self.renew();
                }
            }
        }
    }

    /// Raises the ceiling of each budget that is half spent by what its server has freed. A shard may consume the messages of
    /// others, but the backlog of all stays within the sum of their shares.
    fn give_back_consumed(&mut self, topics: &[Arc<dyn Topic>]) {
        let spent = self.allowance.spent();
        let mut has_changed = false;
        for counted in &mut self.budgets {
            if counted.budget.frees_consumed() && counted.ceiling.saturating_sub(spent) < counted.share / 2 {
                let consumed: u64 = topics.iter().map(|topic| topic.statistics().acked).sum();
                counted.ceiling =
                    counted.share.saturating_add(self.allowance.cost_of(consumed / self.groups));
                has_changed = true;
            }
        }
        if has_changed {
            self.renew();
        }
    }

    /// Gives the allowance the lowest ceiling of the servers and the budgets.
    fn renew(&self) {
        let of_servers =
            self.servers.iter().map(|watched| (watched.ceiling, watched.reason_at_ceiling.clone()));
        let of_budgets = self.budgets.iter().map(|counted| (counted.ceiling, counted.budget.stopped_short()));
        if let Some((ceiling, reason)) = of_servers.chain(of_budgets).min() {
            self.allowance.renew(ceiling, reason);
        }
    }
}

impl Watched {
    fn is_due(&self, spent: u64) -> bool {
        if !self.server.lag().is_zero() {
            return self.read_at.elapsed() >= LAGGING_INTERVAL;
        }
        self.read_at.elapsed() >= READING_INTERVAL || self.ceiling.saturating_sub(spent) < self.room / 2
    }

    /// Notes what the load has `settled` just before a reading, and forgets the entries that are no longer needed.
    fn note_settled(&mut self, settled: u64) {
        self.read_at = Instant::now();
        self.settled.push_back((self.read_at, settled));
        while self.settled.get(1).is_some_and(|(at, _)| at.elapsed() >= self.server.lag()) {
            self.settled.pop_front();
        }
    }

    /// Sets the ceiling from the tightest limit of a reading. `fetch_bytes` of the memory stay free for the replies to
    /// consumers that work off a backlog.
    fn take(&mut self, reading: &Reading, shares: u64, fetch_bytes: u64) {
        let mut rooms = Vec::new();
        for limit in &reading.limits {
            if limit.resource.is_in_bytes() && limit.used.is_some() {
                let kept_free = if limit.resource == Resource::Memory { fetch_bytes } else { 0 };
                rooms.push((limit.room().saturating_sub(kept_free) / limit.copies / shares, limit));
            }
        }
        let Some((room, limit)) = rooms.into_iter().min_by_key(|(room, _)| *room) else { return };
        let shown = self.settled.front().map_or(0, |(_, settled)| *settled);
        self.room = room;
        self.ceiling = shown.saturating_add(room);
        self.reason_at_ceiling = limit.stopped_short(self.server.backend());
    }
}

/// The messages whose outcome is known.
fn answered(topics: &[Arc<dyn Topic>]) -> u64 {
    let mut answered = 0;
    for topic in topics {
        let statistics = topic.statistics();
        answered += statistics.acknowledged + statistics.rejected + statistics.unknown + statistics.refused;
    }
    answered
}

async fn follow_replies(topics: &[Arc<dyn Topic>], allowance: &Allowance) {
    while allowance.reason().is_none() {
        let began = Instant::now();
        check_replies(topics, allowance);
        sleep((began.elapsed() * PAUSES_PER_LOOK).clamp(TICK, READING_INTERVAL)).await;
    }
}

/// Ends the load if a server has told a client of these `topics` that it is full.
pub(crate) fn check_replies(topics: &[Arc<dyn Topic>], allowance: &Allowance) {
    for topic in topics {
        if let Some(reply) = topic.client_errors().server_full() {
            let server = if topic.composite().is_some() { "a server" } else { "the server" };
            return allowance.stop_load(limits::stopped_at_reply(server, reply));
        }
    }
}
