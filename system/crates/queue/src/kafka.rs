//! Apache Kafka as a queue: one topic, an idempotent producer, consumer groups.
//!
//! - Publishing waits for all in-sync replicas, keeps the order of a key, and creates no duplicates within
//!   the life of one publisher. See [`KafkaPublisher`] for what it costs and bounds.
//! - Receiving is at least once, with offsets committed after processing. See [`KafkaSubscriber`].
//! - A [`Message`](crate::message::Message)'s key is the record's key; its id travels as header
//!   `message_id`, other headers as they are.
//! - With [`KafkaConfig::transactions`] messages become visible when their transaction commits, and this crate's
//!   subscribers read only committed messages. That is exactly once from `publish` to the log, and from the log to a
//!   consumer that acknowledges its deliveries: retries, broker restarts, lost connections and aborted transactions
//!   neither lose nor duplicate an acknowledged message. It does not cover a consumer that crashes, is evicted from its
//!   group or nacks after it has acted. Those messages are redelivered, because the consumer's side effects are not
//!   part of the transaction.
//!
//! [`GroupType::Share`] uses librdkafka's preview of share groups. Subscribing gives the broker their settings.
//!
//! A share consumer sends its acceptances with the next fetch, or after `commit_interval_ms`. The broker assigns each
//! partition to only some members, so a hot key leaves the others idle. It rounds `prefetch` up to whole batches.
//!
//! Each topic, shard and producer adds to the `transactional_id`. A refused batch may also abort the next transaction
//! on its partition, whose messages then count as rejected.
//!
//! Blocking calls run on threads of their own; no runtime is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

mod admin;
mod arena;
mod blocking;
mod bounds;
mod client;
mod config;
mod counters;
mod defaults;
mod flusher;
mod identity;
mod in_flight_limit;
mod linger;
mod membership;
#[cfg(test)]
mod mock;
#[expect(unsafe_code, reason = "the few librdkafka calls without a safe wrapper; see the module's header")]
mod native;
mod poller;
mod producers;
mod publisher;
mod reports;
mod share;
mod spread;
mod stats;
mod stock;
mod subscriber;
#[allow(missing_docs, reason = "internal")]
pub mod token;
mod topic_limit;
mod tracker;
mod transaction;

pub use super::secret::Secret;
pub use admin::{Retention, keep_unprocessed};
pub use config::{Acks, Compression, GroupType, KafkaConfig, Sasl, SaslMechanism, Tls, Transactions};
pub use publisher::KafkaPublisher;
pub use stock::StockKafka;
pub use subscriber::{KafkaDelivery, KafkaSubscriber};

use self::admin::Admin;
use self::config::ShareGroups;
use self::counters::Counters;
use self::membership::{Membership, Phase};
use self::native::Change;
use self::producers::Layout;
use self::publisher::{Core, Registry};
use self::share::{Accepted, ShareState};
use self::spread::Spread;
use self::stats::ClientStatus;
use crate::error::close_result;
use crate::{
    Acknowledge, Bound, Completions, Count, DeliveryPromise, Depth, DepthError, Promise, Queue, QueueError,
    Statistics, SubscribeOptions,
};

const BACKEND: &str = "kafka";

/// How often `close` checks for unacknowledged deliveries.
const DRAIN_STEP: Duration = Duration::from_millis(5);

/// One topic, created or checked.
#[derive(Debug)]
pub struct Kafka(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    config: KafkaConfig,
    admin: Admin,
    spread: Spread,
    adapts_linger: bool,
    counters: Arc<Counters>,
    publishers: Arc<Registry>,
    opened: AtomicUsize,
    subscribers: Mutex<Vec<Arc<Membership>>>,
    groups: Mutex<BTreeSet<String>>,
    /// `Some` if the groups are share groups.
    share: Option<ShareGroups>,
    /// For each share group whose settings the broker has.
    accepted: Mutex<BTreeMap<String, Arc<Mutex<Accepted>>>>,
    closed: AtomicBool,
}

impl Kafka {
    /// Connects, and creates the topic or compares it with the settings.
    ///
    /// # Errors
    /// [`QueueError::Setting`] before connecting, [`QueueError::Unreachable`] with librdkafka's last errors,
    /// [`QueueError::Clash`] naming every setting of an existing topic that differs.
    pub fn open(config: KafkaConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        Self::open_by(config, Admin::open)
    }

    /// `find` connects, and makes sure of the topic.
    fn open_by(
        config: KafkaConfig,
        find: fn(KafkaConfig, Arc<ClientStatus>) -> Result<Admin, QueueError>,
    ) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(async move {
            config.validate()?;
            let share = ShareGroups::from_config(&config)?;
            config.client.expect_tuned(BACKEND)?;
            let counters = Arc::new(Counters::default());
            let status = Arc::new(ClientStatus::new(Arc::clone(&counters)));
            let settings = config.clone();
            let connections = config.connections.map(Count::get);
            let adapts_linger = config.adapts_linger();
            let open = move || {
                let admin = find(settings, status)?;
                let spread = Spread::choose(admin.config(), connections, admin.is_further_than(spread::FAR));
                Ok::<_, QueueError>((admin, spread))
            };
            let (admin, spread) = blocking::run("open", open).await??;
            tracing::info!(topic = config.topic, created = admin.created(), "topic open");
            Ok(Self(Arc::new(Inner {
                config: KafkaConfig { partitions: config.partitions, ..admin.config().clone() },
                admin,
                spread,
                adapts_linger,
                counters,
                publishers: Arc::default(),
                opened: AtomicUsize::new(0),
                subscribers: Mutex::default(),
                groups: Mutex::default(),
                share,
                accepted: Mutex::default(),
                closed: AtomicBool::new(false),
            })))
        })
    }

    /// The settings it was opened with, but with the size limit and the durability class that the topic has.
    pub fn config(&self) -> &KafkaConfig {
        &self.0.config
    }

    /// Gives a share group its settings before its first member joins. `None` for a consumer group.
    async fn prepare_share(&self, options: &SubscribeOptions) -> Result<Option<ShareState>, QueueError> {
        let Some(share) = &self.0.share else { return Ok(None) };
        if options.acknowledge == Acknowledge::OnReceive {
            return Err(invalid("acknowledge", "a share group needs explicit acknowledgements"));
        }
        if !self.0.accepted.lock().contains_key(&options.group) {
            let inner = Arc::clone(&self.0);
            let group = options.group.clone();
            let share = share.clone();
            inner.groups.lock().insert(group.clone());
            blocking::run("group", move || inner.admin.alter_group(&group, &share, Change::Set)).await??;
        }
        let accepted = Arc::clone(self.0.accepted.lock().entry(options.group.clone()).or_default());
        Ok(Some(ShareState::new(share.lock, accepted)))
    }

    /// A share group has no offsets to commit, and reads the old messages too.
    async fn place_group(&self, group: &str) -> Result<(), QueueError> {
        if self.0.share.is_some() || !crate::guest::skips_old_messages(&self.0.config.topic, group) {
            return Ok(());
        }
        self.0.groups.lock().insert(group.to_owned());
        let inner = Arc::clone(&self.0);
        let group = group.to_owned();
        blocking::run("group", move || inner.admin.skip_old_messages(&group)).await?
    }

    fn check_open(&self) -> Result<(), QueueError> {
        if self.0.closed.load(SeqCst) { Err(QueueError::Closed(BACKEND)) } else { Ok(()) }
    }

    /// See [`AnyQueue::pin_identity`](crate::AnyQueue::pin_identity).
    pub async fn pin_identity(&self) -> Result<(), QueueError> {
        let inner = Arc::clone(&self.0);
        blocking::run("identity", move || inner.admin.pin_identity()).await?
    }
}

impl Queue for Kafka {
    type Publisher = KafkaPublisher;
    type Subscriber = KafkaSubscriber;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    fn carries_headers(&self) -> bool {
        true
    }

    fn promise(&self) -> Promise {
        let config = &self.0.config;
        let is_ordered = self.0.share.is_none() && !config.is_leader_only();
        Promise {
            delivery: match config.transactions {
                Some(_) => DeliveryPromise::ExactlyOnce,
                None => DeliveryPromise::AtLeastOnce,
            },
            ordered_per_key: is_ordered,
            ordered_among_consumers: is_ordered,
            durability: config.durability,
        }
    }

    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<KafkaPublisher, QueueError>> + Send {
        crate::compiled_here(async move {
            self.check_open()?;
            let inner = Arc::clone(&self.0);
            let core = blocking::run("publisher", move || {
                let number = inner.opened.fetch_add(1, SeqCst);
                let layout = Layout { spread: inner.spread, adapts_linger: inner.adapts_linger, number };
                Core::open(&inner.config, layout, &completions, &inner.counters)
            })
            .await??;
            let publisher = KafkaPublisher::new(core, Arc::clone(&self.0.publishers));
            // If the queue was closed meanwhile, dropping the publisher drains it.
            self.check_open()?;
            Ok(publisher)
        })
    }

    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<KafkaSubscriber, QueueError>> + Send {
        crate::compiled_here(async move {
            self.check_open()?;
            if options.group.is_empty() {
                return Err(invalid("group", "want a name"));
            }
            if options.prefetch == 0 {
                return Err(invalid("prefetch", "want 1 or more"));
            }
            let inner = &self.0;
            let mut shared = Membership::new(
                inner.config.topic.clone(),
                options.group.clone(),
                options.prefetch,
                options.acknowledge == Acknowledge::OnReceive,
                inner.config.transactions.is_some(),
                Arc::clone(&inner.counters),
            );
            shared.topic_id = inner.admin.pinned().cloned();
            shared.share = self.prepare_share(&options).await?;
            self.place_group(&options.group).await?;
            let shared = Arc::new(shared);
            // Create the subscriber before waiting, so that cancelling the wait drops it and stops the thread.
            let subscriber = KafkaSubscriber::new(Arc::clone(&shared));
            let (joined, result) = oneshot::channel();
            match inner.share {
                Some(_) => share::start(&inner.config, options.prefetch, Arc::clone(&shared), joined)?,
                None => poller::start(&inner.config, Arc::clone(&shared), joined)?,
            }
            inner.remember(shared);
            inner.groups.lock().insert(options.group);
            self.check_open()?;
            match result.await {
                Ok(result) => result.map(|()| subscriber),
                Err(_) => Err(QueueError::Closed(BACKEND)),
            }
        })
    }

    /// The consumer lag on the broker: log end offsets minus committed offsets. With several groups this is the largest
    /// lag; with none it is all messages. Messages held by members in other processes count as ready, and so do
    /// transaction markers until a local member has passed them. In a share group, all counts that no local member has
    /// accepted.
    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        self.check_open()?;
        let inner = Arc::clone(&self.0);
        blocking::run("depth", move || inner.depth()).await?
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.0.counters.errors.read().with_fatal(token::lapse())
    }

    fn assignments(&self) -> Vec<crate::Assignment> {
        let subscribers = self.0.subscribers.lock().clone();
        let mut groups: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for member in
            subscribers.iter().filter(|member| member.share.is_none() && member.phase() == Phase::Running)
        {
            groups.entry(&member.group).or_default().push(member.tracker.lock().assigned());
        }
        let partitions = self.0.admin.config().partitions as usize;
        groups.into_values().map(|members| crate::Assignment { partitions, members }).collect()
    }

    async fn assignments_at_server(&self, group: &str) -> Vec<crate::Assignment> {
        if self.0.share.is_some() {
            return Vec::new();
        }
        let inner = Arc::clone(&self.0);
        let group = group.to_owned();
        let answer = blocking::run("group", move || inner.admin.assignment(&group)).await;
        answer.ok().flatten().into_iter().collect()
    }

    fn bounds(&self) -> Vec<Bound> {
        let Inner { config, spread, share, .. } = &*self.0;
        let of_consumers = match share {
            Some(_) => vec![Bound::Prefetch],
            None => bounds::of_group(config, spread.partitions),
        };
        [bounds::of_publisher(config, *spread), of_consumers].concat()
    }

    fn statistics(&self) -> Statistics {
        self.0.counters.snapshot()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let inner = Arc::clone(&self.0);
        let mut evidence = blocking::run("settings", move || inner.admin.evidence()).await??;
        let of_groups = self.0.share.iter().flat_map(|share| &share.settings);
        evidence.extend(of_groups.map(|(name, value)| (format!("group.{name}"), value.clone())));
        if self.0.spread.connections > 1 {
            evidence.insert("connections_per_producer".to_owned(), self.0.spread.connections.to_string());
        }
        if self.0.adapts_linger {
            evidence.insert("linger_only_if_slow".to_owned(), true.to_string());
        }
        let requests = self.0.spread.requests_in_flight(&self.0.config);
        if requests != self.0.config.requests_in_flight() {
            evidence.insert("requests_in_flight_per_connection".to_owned(), requests.to_string());
        }
        Ok(evidence)
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let inner = Arc::clone(&self.0);
        let until = Instant::now() + deadline;
        blocking::run("close", move || inner.close(until)).await?
    }

    async fn remove(&self) -> Result<(), QueueError> {
        let groups: Vec<String> = self.0.groups.lock().iter().cloned().collect();
        let inner = Arc::clone(&self.0);
        blocking::run("remove", move || inner.admin.remove_with(&groups, inner.share.as_ref())).await?
    }
}

impl Inner {
    fn remember(&self, subscriber: Arc<Membership>) {
        let mut subscribers = self.subscribers.lock();
        subscribers.retain(|other| !other.has_ended());
        subscribers.push(subscriber);
    }

    fn depth(&self) -> Result<Depth, DepthError> {
        self.admin.check_not_gone()?;
        let depth = self.count()?;
        if self.admin.pinned().is_some() {
            // It must not be the count of a new topic.
            self.admin.check_not_gone()?;
        }
        Ok(depth)
    }

    fn count(&self) -> Result<Depth, QueueError> {
        let groups: Vec<String> = self.groups.lock().iter().cloned().collect();
        if groups.is_empty() {
            let ready = self.admin.lag(None)?.iter().map(|lag| lag.end - lag.begin).sum::<i64>();
            return Ok(Depth { ready: u64::try_from(ready).ok(), unacknowledged: None });
        }
        let mut largest = 0;
        for group in groups {
            if self.share.is_some() {
                largest = largest.max(self.not_accepted(&group)?);
                continue;
            }
            let lags = self.admin.lag(Some(&group))?;
            let mut waiting: Vec<i64> = lags
                .iter()
                .map(|lag| (lag.end - lag.committed.unwrap_or(lag.begin).max(lag.begin)).max(0))
                .collect();
            // Prefer the local members' positions: commits lag processing by up to a second.
            let members: Vec<_> =
                self.subscribers.lock().iter().filter(|member| member.group == group).cloned().collect();
            for member in members {
                for (partition, position, open) in member.tracker.lock().progress() {
                    if let (Some(waiting), Some(lag)) =
                        (waiting.get_mut(partition as usize), lags.get(partition as usize))
                    {
                        *waiting = i64::try_from(open).unwrap_or(i64::MAX) + (lag.end - position).max(0);
                    }
                }
            }
            largest = largest.max(waiting.iter().sum());
        }
        let in_hand = self.counters.in_hand();
        let waiting = u64::try_from(largest).unwrap_or(0);
        Ok(Depth { ready: Some(waiting.saturating_sub(in_hand)), unacknowledged: Some(in_hand) })
    }

    fn not_accepted(&self, group: &str) -> Result<i64, QueueError> {
        let logs = self.admin.lag(None)?;
        let accepted = self.accepted.lock().get(group).cloned().unwrap_or_default();
        Ok((0..)
            .zip(logs)
            .map(|(partition, log)| accepted.lock().missing(partition, log.begin..log.end))
            .sum())
    }

    fn close(&self, until: Instant) -> Result<(), QueueError> {
        let first = !self.closed.swap(true, SeqCst);
        let publishers = std::mem::take(&mut *self.publishers.lock());
        let subscribers = std::mem::take(&mut *self.subscribers.lock());
        if !first && publishers.is_empty() && subscribers.is_empty() {
            return Ok(());
        }
        for publisher in &publishers {
            publisher.stop_accepting();
        }
        for subscriber in &subscribers {
            subscriber.advance(Phase::Draining);
        }
        let mut outstanding = 0;
        for publisher in &publishers {
            outstanding += publisher.finish(until) as u64;
        }
        while self.counters.in_hand() > 0 && Instant::now() < until {
            std::thread::sleep(DRAIN_STEP);
        }
        outstanding += self.counters.in_hand();
        for subscriber in &subscribers {
            subscriber.advance(Phase::Stopping);
        }
        for subscriber in &subscribers {
            if !subscriber.await_end(until) {
                tracing::warn!(group = subscriber.group, "a consumer is still leaving its group");
            }
        }
        close_result(BACKEND, outstanding)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        for subscriber in &*self.subscribers.lock() {
            subscriber.advance(Phase::Stopping);
        }
    }
}

fn failed(reason: String) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason }
}

fn invalid(setting: &'static str, reason: &str) -> QueueError {
    QueueError::Setting { backend: BACKEND, setting, reason: reason.to_owned() }
}
