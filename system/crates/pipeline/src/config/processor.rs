//! Settings of the processor.

use std::time::Duration;

use queuebench_queue::address;
use serde::Deserialize;

use super::{ConfigError, Env, KafkaAccess, ProgramSettings, ServerConfig, Settings};

/// The processor: owns the queue and the workers.
#[derive(Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProcessorConfig {
    /// Listen address and limits.
    pub server: ServerConfig,
    /// Workers; at least one.
    pub workers: i64,
    /// Most messages that a worker takes at once.
    pub batch: usize,
    /// Most messages that are delivered and not yet acknowledged.
    pub prefetch: usize,
    /// How often a message is tried before it goes to the dead letters.
    pub max_attempts: u32,
    /// Wait before the second try; doubled before each further one, at most 64 times this.
    pub retry_delay_ms: u64,
    /// How long the queue may take to acknowledge a message, and how long its client keeps retrying. Shorter than the
    /// callers' deadlines.
    pub publish_timeout_ms: u64,
    /// How many dead letters are kept for inspection.
    pub dead_letters: usize,
    /// Queue capacity in messages; memory queue only.
    pub queue_size: i64,
    /// `memory`, `nats`, `kafka` or `composite`.
    pub queue_type: String,
    /// NATS servers, separated by commas, with credentials if needed: `nats://user:password@host:4222`.
    pub nats_url: String,
    /// NATS stream. Its subject is `diplom.messages` for the default name, `<stream>.messages` for another.
    pub nats_stream: String,
    /// `NATS_REPLICAS`: replicas of the stream. With 1, an existing stream keeps its replica count.
    pub nats_replicas: u32,
    /// Brokers of Kafka, separated by commas.
    pub kafka_brokers: String,
    /// Kafka topic.
    pub kafka_topic: String,
    /// Partitions of a newly created topic. An existing topic keeps its partitions, even the single one of a topic that
    /// a broker auto-created.
    pub kafka_partitions: u32,
    /// Kafka consumer group.
    pub kafka_consumer_group: String,
    /// Kafka credentials and TLS settings.
    pub kafka_access: KafkaAccess,
    /// Children of the composite, separated by commas.
    pub composite_providers: String,
    /// `fail-fast` or `best-effort`.
    pub composite_strategy: String,
    /// Serve the result feed at `/internal/v1/results`. Off by default, because it exposes message contents.
    pub result_feed: bool,
    /// On shutdown, delete the stream or topic if this processor created it. Meant for trials.
    pub ephemeral: bool,
}

queuebench_service::redacted_debug!(ProcessorConfig {
    server,
    workers,
    batch,
    prefetch,
    max_attempts,
    retry_delay_ms,
    publish_timeout_ms,
    dead_letters,
    queue_size,
    queue_type,
    nats_url: address::without_login,
    nats_stream,
    nats_replicas,
    kafka_brokers,
    kafka_topic,
    kafka_partitions,
    kafka_consumer_group,
    kafka_access,
    composite_providers,
    composite_strategy,
    result_feed,
    ephemeral
});

impl Default for ProcessorConfig {
    fn default() -> Self {
        Self {
            server: ServerConfig { port: 8082, header_timeout_ms: 5_000, ..ServerConfig::default() },
            workers: 4,
            batch: 64,
            prefetch: 256,
            max_attempts: 3,
            retry_delay_ms: 50,
            publish_timeout_ms: 2_000,
            dead_letters: 1_000,
            queue_size: 1_000,
            queue_type: "memory".into(),
            nats_url: "nats://localhost:4222".into(),
            nats_stream: "DIPLOM_STREAM".into(),
            nats_replicas: 1,
            kafka_brokers: "localhost:9092".into(),
            kafka_topic: "diplom-messages".into(),
            kafka_partitions: 4,
            kafka_consumer_group: "processor-group".into(),
            kafka_access: KafkaAccess::default(),
            composite_providers: "nats,kafka".into(),
            composite_strategy: "fail-fast".into(),
            result_feed: false,
            ephemeral: false,
        }
    }
}

impl ProgramSettings for ProcessorConfig {
    fn from_settings(settings: Settings) -> Self {
        settings.processor
    }

    fn apply(&mut self, env: &Env) -> Result<(), ConfigError> {
        self.server.apply(env, "PROCESSOR_PORT")?;
        env.number("PROCESSOR_WORKERS", &mut self.workers)?;
        env.number("QUEUE_SIZE", &mut self.queue_size)?;
        env.text("QUEUE_TYPE", &mut self.queue_type);
        env.text("NATS_URL", &mut self.nats_url);
        env.text("NATS_STREAM", &mut self.nats_stream);
        env.number("NATS_REPLICAS", &mut self.nats_replicas)?;
        env.text("KAFKA_BROKERS", &mut self.kafka_brokers);
        env.text("KAFKA_TOPIC", &mut self.kafka_topic);
        env.number("KAFKA_PARTITIONS", &mut self.kafka_partitions)?;
        env.text("KAFKA_CONSUMER_GROUP", &mut self.kafka_consumer_group);
        self.kafka_access.apply(env);
        env.text("COMPOSITE_PROVIDERS", &mut self.composite_providers);
        env.text("COMPOSITE_STRATEGY", &mut self.composite_strategy);
        env.flag("PROCESSOR_RESULT_FEED", &mut self.result_feed);
        env.flag("QUEUE_EPHEMERAL", &mut self.ephemeral);
        env.number("PROCESSOR_MAX_ATTEMPTS", &mut self.max_attempts)?;
        env.number("PROCESSOR_RETRY_DELAY_MS", &mut self.retry_delay_ms)?;
        env.number("PROCESSOR_BATCH", &mut self.batch)?;
        env.number("PROCESSOR_PREFETCH", &mut self.prefetch)?;
        self.validate()
    }
}

impl ProcessorConfig {
    /// Checks the ranges of the settings without starting anything.
    ///
    /// # Errors
    /// Names the invalid setting and its valid range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let within = |name, value: i64, range: std::ops::RangeInclusive<i64>, wanted| {
            if range.contains(&value) {
                Ok(())
            } else {
                Err(ConfigError::Value { name, value: value.to_string(), wanted })
            }
        };
        let count = |value: usize| i64::try_from(value).unwrap_or(i64::MAX);
        within("PROCESSOR_WORKERS", self.workers, 1..=1_024, "a number from 1 to 1024")?;
        within("QUEUE_SIZE", self.queue_size, 1..=100_000_000, "a number from 1 to 100000000")?;
        within("PROCESSOR_BATCH", count(self.batch), 1..=10_000, "a number from 1 to 10000")?;
        within("PROCESSOR_PREFETCH", count(self.prefetch), 1..=1_000_000, "a number from 1 to 1000000")?;
        within("PROCESSOR_MAX_ATTEMPTS", i64::from(self.max_attempts), 1..=100, "a number from 1 to 100")?;
        let timeout = i64::try_from(self.publish_timeout_ms).unwrap_or(i64::MAX);
        within("publish_timeout_ms", timeout, 10..=60_000, "a number from 10 to 60000")?;
        Ok(())
    }

    pub(crate) fn publish_timeout(&self) -> Duration {
        Duration::from_millis(self.publish_timeout_ms)
    }

    pub(crate) fn retry_delay(&self) -> Duration {
        Duration::from_millis(self.retry_delay_ms)
    }
}
