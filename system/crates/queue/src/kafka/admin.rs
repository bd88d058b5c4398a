//! Admin operations: connecting, creating or checking the topic, reading depth and settings, deleting the topic.
//!
//! Every call here blocks, up to the configured timeout, and runs on its own thread.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::Offset;
use rdkafka::admin::{NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::config::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaErrorCode;

use super::config::builtin_features;
use super::identity::TopicId;
use super::stats::{ClientStatus, NoStatistics};
use super::token;
use super::{BACKEND, KafkaConfig};
use crate::QueueError;
use crate::guest::RUN_PREFIX;

mod assignment;
mod examine;
mod offsets;
mod pinned;
mod requests;
mod retention;
mod service;
mod share_groups;

pub(super) use requests::max_message_bytes;
use requests::{describe, request};
pub use retention::{Retention, keep_unprocessed};

/// The polling interval while waiting for the cluster.
const STEP: Duration = Duration::from_millis(20);

/// How long a broker gets to show that it is near. One that has just started is slow at first.
const DISTANCE_PROBE: Duration = Duration::from_millis(500);

/// The topic settings that decide durability and limits, recorded as evidence.
const TOPIC_EVIDENCE: &[&str] = &[
    "cleanup.policy",
    "compression.type",
    "flush.messages",
    "flush.ms",
    "max.message.bytes",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
    "unclean.leader.election.enable",
];

/// The broker settings that are recorded as evidence.
const BROKER_EVIDENCE: &[&str] = &[
    "broker.id",
    "default.replication.factor",
    "log.dirs",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "node.id",
    "num.io.threads",
    "num.network.threads",
    "offsets.topic.replication.factor",
    "process.roles",
    "transaction.state.log.min.isr",
];

/// The context of a client that only queries metadata and offsets.
pub(super) struct Probe(Arc<ClientStatus>);

impl ClientContext for Probe {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, line: &str) {
        self.0.log(level, facility, line);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.0.error(&error, reason);
    }

    fn stats_raw(&self, _: &[u8]) {}
}

impl ConsumerContext for Probe {}

impl Probe {
    fn client(
        mut settings: ClientConfig,
        status: &Arc<ClientStatus>,
    ) -> Result<Arc<BaseConsumer<Self>>, KafkaError> {
        // Otherwise a log seems to end at its first open transaction, and a queue with a backlog seems empty.
        settings.set("isolation.level", "read_uncommitted");
        // It also asks for topics that need not exist, whatever the user's properties say.
        settings.set("allow.auto.create.topics", "false");
        token::create(&settings, Self(Arc::clone(status)))
    }
}

/// The topic and the client that queries it.
pub(super) struct Admin {
    config: KafkaConfig,
    probe: Arc<BaseConsumer<Probe>>,
    status: Arc<ClientStatus>,
    created: bool,
    /// The end of each partition when the topic was opened.
    first_ends: Vec<Offset>,
    pinned: OnceLock<TopicId>,
    /// One client per group to read its committed offsets. These clients do not join the group.
    readers: Mutex<HashMap<String, Arc<BaseConsumer<NoStatistics>>>>,
}

/// What the metadata says of a topic whose partitions all have a leader.
#[derive(Clone, Copy)]
struct FoundTopic {
    partitions: usize,
    replicas: usize,
    /// The broker that leads the first partition.
    first_leader: i32,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").field("created", &self.created).finish_non_exhaustive()
    }
}

fn failed(what: &str, error: &dyn std::fmt::Display) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: format!("{what}: {error}") }
}

impl Admin {
    /// Connects, and creates the topic or checks it.
    pub(super) fn open(config: KafkaConfig, status: Arc<ClientStatus>) -> Result<Self, QueueError> {
        let until = Instant::now() + config.connect_timeout();
        let mut admin = Self::connect(config, status)?;
        if admin.find_topic(until)?.is_none() {
            admin.created = admin.create_topic(until, false)?;
        }
        let error = match admin.check_topic(until).and_then(|()| admin.await_partitions()) {
            Ok(ends) => {
                admin.first_ends = ends.elements().iter().map(|end| end.offset()).collect();
                return Ok(admin);
            }
            Err(error) => error,
        };
        // Processes that take any topic share it, and another one may have published to ours already.
        if !admin.config.any_partitions || matches!(error, QueueError::Clash { .. }) {
            // The refusal says more than a failure to clean up.
            drop(admin.remove(&[]));
        }
        Err(error)
    }

    fn connect(config: KafkaConfig, status: Arc<ClientStatus>) -> Result<Self, QueueError> {
        let probe = Probe::client(config.observer(), &status).map_err(|error| failed("client", &error))?;
        Ok(Self {
            config,
            probe,
            status,
            created: false,
            first_ends: Vec::new(),
            pinned: OnceLock::new(),
            readers: Mutex::default(),
        })
    }

    /// The settings, with the size limit and the durability class that the topic has.
    pub(super) fn config(&self) -> &KafkaConfig {
        &self.config
    }

    /// Whether `open` created the topic.
    pub(super) fn created(&self) -> bool {
        self.created
    }

    /// Whether every answer of the brokers takes longer than `round_trip`. One fast answer proves them near, however busy
    /// they are.
    pub(super) fn is_further_than(&self, round_trip: Duration) -> bool {
        let until = Instant::now() + DISTANCE_PROBE;
        loop {
            let asked = Instant::now();
            let answer = self.probe.fetch_metadata(Some(&self.config.topic), self.config.connect_timeout());
            if answer.is_err() || asked.elapsed() < round_trip {
                return false;
            }
            if Instant::now() >= until {
                return true;
            }
        }
    }

    /// Events wait on the probe's queue until it is polled. Log lines go ahead of errors, and a poll without a timeout
    /// ends at the first one.
    fn serve_events(&self) {
        while self.probe.poll(Duration::from_millis(2)).is_some() {}
    }

    fn unreachable(&self) -> QueueError {
        self.serve_events();
        QueueError::Unreachable {
            backend: BACKEND,
            address: self.config.brokers.clone(),
            waited: self.config.connect_timeout(),
            reason: self.status.recent_errors(),
        }
    }

    /// `None` if the topic does not exist. Retries until a broker responds.
    fn find_topic(&self, until: Instant) -> Result<Option<FoundTopic>, QueueError> {
        loop {
            let left = until.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            let answer =
                self.probe.fetch_metadata(Some(&self.config.topic), left.min(Duration::from_secs(1)));
            self.serve_events();
            match answer {
                Ok(metadata) => {
                    let Some(topic) = metadata.topics().first() else { return Ok(None) };
                    match topic.error().map(RDKafkaErrorCode::from) {
                        None => {
                            let ready = topic.partitions().iter().all(|partition| partition.leader() >= 0);
                            if ready && let Some(first) = topic.partitions().first() {
                                return Ok(Some(FoundTopic {
                                    partitions: topic.partitions().len(),
                                    replicas: first.replicas().len(),
                                    first_leader: first.leader(),
                                }));
                            }
                        }
                        Some(RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic) => {
                            return Ok(None);
                        }
                        Some(RDKafkaErrorCode::LeaderNotAvailable) => {}
                        Some(error) => return Err(failed(&format!("topic `{}`", self.config.topic), &error)),
                    }
                }
                Err(_) => {
                    if let Some(refusal) = self.status.refusal() {
                        return Err(failed(refusal, &self.status.recent_errors()));
                    }
                }
            }
            if Instant::now() >= until {
                return Err(self.unreachable());
            }
            std::thread::sleep(STEP);
        }
    }

    /// Creates the topic, or only asks whether it could. Returns `false` if another client created it first.
    fn create_topic(&self, until: Instant, only_asks: bool) -> Result<bool, QueueError> {
        let config = &self.config;
        let record_bytes = config.max_record_bytes().to_string();
        let wanted = config.wanted_topic_settings();
        let partitions = i32::try_from(config.partitions).unwrap_or(i32::MAX);
        // Kafka takes -1 for its own default.
        let replication = if config.replication == 0 { -1 } else { i32::from(config.replication) };
        let mut topic = NewTopic::new(&config.topic, partitions, TopicReplication::Fixed(replication));
        topic = topic.set("max.message.bytes", &record_bytes);
        for (name, value) in &wanted {
            topic = topic.set(name, value);
        }
        let results = request(&self.config, until, async |client, options| {
            client.create_topics([&topic], &options.validate_only(only_asks)).await
        })
        .map_err(|error| match error {
            KafkaError::AdminOp(RDKafkaErrorCode::UnsupportedFeature) => {
                failed("the brokers are too old", &"want Kafka 0.11 or later, and 2.4 for `replication = 0`")
            }
            error => failed("creating the topic", &error),
        })?;
        match results.into_iter().next() {
            Some(Err((_, RDKafkaErrorCode::TopicAlreadyExists))) => Ok(false),
            Some(Err((name, error))) => {
                let why = match error {
                    RDKafkaErrorCode::InvalidReplicationFactor => {
                        format!("{error}: {replication} replicas wanted of {} brokers", self.brokers())
                    }
                    RDKafkaErrorCode::InvalidConfig => format!("{error}: {wanted:?}"),
                    _ => error.to_string(),
                };
                Err(failed(&format!("creating topic `{name}`"), &why))
            }
            Some(Ok(_)) | None => Ok(true),
        }
    }

    fn brokers(&self) -> usize {
        let metadata = self.probe.fetch_metadata(Some(&self.config.topic), Duration::from_secs(1));
        metadata.map_or(0, |metadata| metadata.brokers().len())
    }

    /// Compares the topic with the settings. For a topic that we created, this proves that the broker applied them.
    fn check_topic(&mut self, until: Instant) -> Result<(), QueueError> {
        let FoundTopic { partitions, replicas, .. } = loop {
            match self.find_topic(until)? {
                Some(found) => break found,
                None if Instant::now() >= until => return Err(self.unreachable()),
                None => std::thread::sleep(STEP),
            }
        };
        if self.config.any_partitions {
            if partitions < self.config.partitions as usize {
                tracing::warn!(
                    topic = self.config.topic,
                    partitions,
                    wanted = self.config.partitions,
                    "the topic exists with fewer partitions than wanted; only as many consumers get work"
                );
            }
            self.config.partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        }
        let mut there = self.describe_topic(until)?;
        // A broker that has not yet heard of a new topic answers without any settings.
        while there.is_empty() && Instant::now() + Duration::from_secs(1) < until {
            std::thread::sleep(STEP);
            there = self.describe_topic(until)?;
        }
        let config = &mut self.config;
        let mut differences = Vec::new();
        if partitions != config.partitions as usize {
            differences.push(format!("partitions: {partitions} there, {} wanted", config.partitions));
        }
        if config.replication != 0 && replicas != usize::from(config.replication) {
            differences.push(format!("replication: {replicas} there, {} wanted", config.replication));
        }
        let record_bytes = config.max_record_bytes();
        let limit = there.get("max.message.bytes").and_then(|limit| limit.parse::<usize>().ok());
        if limit.is_some_and(|limit| limit < record_bytes)
            && !config.topic_settings.contains_key("max.message.bytes")
        {
            let limit = limit.unwrap_or_default();
            if config.max_payload_bytes > KafkaConfig::default().max_payload_bytes {
                differences.push(format!("max.message.bytes: {limit} there, {record_bytes} or more wanted"));
            }
            // Batches then stay below the limit.
            config.topic_settings.insert("max.message.bytes".to_owned(), limit.to_string());
        }
        for (name, wanted) in config.wanted_topic_settings() {
            match there.get(&name) {
                Some(there) if *there == wanted => {}
                Some(there) => differences.push(format!("{name}: {there} there, {wanted} wanted")),
                None if examine::is_only_for_class(config, &name) => {}
                None => differences.push(format!("{name}: unknown to the broker, {wanted} wanted")),
            }
        }
        if differences.is_empty() {
            config.durability = examine::proof(config, &there, replicas).class().unwrap_or(config.durability);
            return Ok(());
        }
        Err(QueueError::Clash {
            backend: BACKEND,
            name: config.topic.clone(),
            differences: differences.join(", "),
        })
    }

    fn describe_topic(&self, until: Instant) -> Result<BTreeMap<String, String>, QueueError> {
        describe(&self.config, until, ResourceSpecifier::Topic(&self.config.topic))
    }

    /// The settings that the cluster reports for the topic and for one broker.
    pub(super) fn evidence(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let until = Instant::now() + self.config.connect_timeout();
        let metadata = self
            .probe
            .fetch_metadata(Some(&self.config.topic), self.config.connect_timeout())
            .map_err(|_| self.unreachable())?;
        let mut evidence = BTreeMap::new();
        evidence.insert("cluster.brokers".to_owned(), metadata.brokers().len().to_string());
        if let Some(topic) = metadata.topics().first() {
            evidence.insert("topic.partitions".to_owned(), topic.partitions().len().to_string());
            if let Some(partition) = topic.partitions().first() {
                evidence.insert("topic.replicas".to_owned(), partition.replicas().len().to_string());
                evidence.insert("topic.in_sync_replicas".to_owned(), partition.isr().len().to_string());
            }
        }
        let mut quote = |prefix: &str, names: &[&str], settings: &BTreeMap<String, String>| {
            for name in names {
                if let Some(value) = settings.get(*name) {
                    evidence.insert(format!("{prefix}.{name}"), value.clone());
                }
            }
        };
        quote("topic", TOPIC_EVIDENCE, &self.describe_topic(until)?);
        if let Some(broker) = metadata.brokers().first() {
            quote(
                "broker",
                BROKER_EVIDENCE,
                &describe(&self.config, until, ResourceSpecifier::Broker(broker.id()))?,
            );
        }
        evidence.insert("client.librdkafka".to_owned(), rdkafka::util::get_rdkafka_version().1);
        evidence.insert("client.features".to_owned(), builtin_features());
        Ok(evidence)
    }

    /// Deletes the topic if `open` created it, and those of `groups` that belong to a run. Other groups stay, because
    /// they may hold offsets of other topics.
    pub(super) fn remove(&self, groups: &[String]) -> Result<(), QueueError> {
        let groups: Vec<_> =
            groups.iter().map(String::as_str).filter(|group| group.starts_with(RUN_PREFIX)).collect();
        if self.created {
            self.remove_topic()?;
        }
        if !groups.is_empty() && !self.is_too_old_to_delete_groups() {
            // A group stays while another shard is a member. The broker expires those that nobody deletes.
            drop(request(&self.config, Instant::now(), async |client, options| {
                client.delete_groups(&groups, &options).await
            }));
        }
        Ok(())
    }

    /// Brokers before 1.1 cannot delete a group, and librdkafka aborts the process that asks them. They report no
    /// version, but delegation tokens came with the same release.
    fn is_too_old_to_delete_groups(&self) -> bool {
        let metadata = self.probe.fetch_metadata(None, Duration::from_secs(1)).ok();
        let broker = metadata.and_then(|it| Some(ResourceSpecifier::Broker(it.brokers().first()?.id())));
        broker.and_then(|broker| describe(&self.config, Instant::now(), broker).ok()).is_some_and(
            |settings| {
                settings.contains_key("zookeeper.connect")
                    && !settings.contains_key("delegation.token.max.lifetime.ms")
            },
        )
    }

    fn remove_topic(&self) -> Result<(), QueueError> {
        let until = Instant::now() + self.config.connect_timeout();
        let topic = self.config.topic.as_str();
        let results = request(&self.config, until, async |client, options| {
            client.delete_topics(&[topic], &options).await
        })
        .map_err(|error| failed("deleting the topic", &error))?;
        match results.into_iter().next() {
            Some(Err((_, RDKafkaErrorCode::UnknownTopicOrPartition))) | Some(Ok(_)) | None => {}
            Some(Err((name, error))) => return Err(failed(&format!("deleting topic `{name}`"), &error)),
        }
        // The controller answers before the brokers know. Until then, `open` would take the old topic for its own.
        while matches!(self.find_topic(until), Ok(Some(_))) && Instant::now() < until {
            std::thread::sleep(STEP);
        }
        Ok(())
    }
}
