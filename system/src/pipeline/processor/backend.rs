//! Opens the configured queue, with the names and limits that existing deployments use, and a dead-letter queue of the
//! same kind.
//!
//! All names are checked before connecting. A composite of one provider is that provider. Only the durable providers of
//! a composite store dead letters; a memory queue does not.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::dead_letters::DeadLetterQueue;
use super::partials::Reporter;
use super::{Parts, Prefix, StartError};
#[cfg(feature = "kafka")]
use crate::config::KafkaAccess;
use crate::config::{ConfigError, ProcessorConfig};
use queuebench_queue::composite::Strategy;
#[cfg(feature = "kafka")]
use queuebench_queue::kafka::{Compression, KafkaConfig, Sasl, SaslMechanism, Secret, Tls};
use queuebench_queue::message::Message;
#[cfg(feature = "nats")]
use queuebench_queue::nats::{NatsConfig, NatsRetention, take_login};
use queuebench_queue::{AnyQueue, CompositeConfig, MemoryConfig, Producer, Queue, QueueConfig};

/// Most dead letters in flight to their queue.
const DEAD_IN_FLIGHT: usize = 256;
/// How long a queue may take to close when another one could not be opened.
const CLOSE: Duration = Duration::from_secs(5);

/// The stream name of existing deployments. It has special subject and dead-letter names.
const DEFAULT_STREAM: &str = "DIPLOM_STREAM";

/// What this build can open.
const QUEUE_TYPES: &str = match (cfg!(feature = "nats"), cfg!(feature = "kafka")) {
    (true, true) => "memory, nats, kafka or composite",
    (true, false) => "memory, nats or composite (this program was built without kafka)",
    (false, true) => "memory, kafka or composite (this program was built without nats)",
    (false, false) => "memory or composite (this program was built without nats and kafka)",
};

/// What a composite of this build can be made of.
const PROVIDERS: &str = match (cfg!(feature = "nats"), cfg!(feature = "kafka")) {
    (true, true) => "memory, nats and kafka can be listed, separated by commas",
    (true, false) => "memory and nats can be listed (this program was built without kafka)",
    (false, true) => "memory and kafka can be listed (this program was built without nats)",
    (false, false) => "memory can be listed (this program was built without nats and kafka)",
};

/// Settings of the message queue and of the dead-letter queue.
#[derive(Debug)]
struct Queues {
    messages: QueueConfig,
    dead_letters: Option<QueueConfig>,
}

/// Opens what `config` names.
pub(super) async fn open(config: &ProcessorConfig) -> Result<Parts<AnyQueue, Prefix>, StartError> {
    let Queues { messages, dead_letters } = queues(config)?;
    let queue = messages.open().await?;
    if let AnyQueue::Composite(composite) = &queue {
        let children = composite.children().map(str::to_owned).collect();
        composite.report_partials(Arc::new(Reporter::new(children)));
    }
    // An ephemeral processor needs no durable dead-letter queue.
    let Some(dead_letters) = dead_letters.filter(|_| !config.ephemeral) else {
        return Ok(Parts::over(queue));
    };
    match DeadLetterProducer::open(dead_letters).await {
        Ok(dead) => Ok(Parts { dead_letters: Some(Arc::new(dead)), ..Parts::over(queue) }),
        Err(error) => {
            if let Err(close) = queue.close(CLOSE).await {
                tracing::warn!(error = %close, "cannot close the queue after the dead-letter queue failed to open");
            }
            Err(error.into())
        }
    }
}

/// A dead-letter producer that keeps its queue open.
struct DeadLetterProducer {
    producer: Producer<<AnyQueue as Queue>::Publisher>,
    _queue: AnyQueue,
}

impl DeadLetterProducer {
    async fn open(config: QueueConfig) -> Result<Self, queuebench_queue::QueueError> {
        let queue = config.open().await?;
        Ok(Self { producer: Producer::open(&queue, DEAD_IN_FLIGHT).await?, _queue: queue })
    }
}

impl DeadLetterQueue for DeadLetterProducer {
    fn put(&self, letter: Message) -> BoxFuture<'_, Result<(), String>> {
        self.producer.put(letter)
    }
}

/// Derives the settings of both queues without connecting.
fn queues(config: &ProcessorConfig) -> Result<Queues, ConfigError> {
    let wrong = |name, value: &str, wanted| Err(ConfigError::Value { name, value: value.to_owned(), wanted });
    if config.queue_type != "composite" {
        let Some(messages) = single(config, &config.queue_type)? else {
            return wrong("QUEUE_TYPE", &config.queue_type, QUEUE_TYPES);
        };
        return Ok(Queues { dead_letters: dead(&messages), messages });
    }
    let strategy = match config.composite_strategy.trim() {
        "fail-fast" => Strategy::FailFast,
        "best-effort" => Strategy::BestEffort,
        other => return wrong("COMPOSITE_STRATEGY", other, "fail-fast or best-effort"),
    };
    let mut children = Vec::new();
    for provider in config.composite_providers.split(',').map(str::trim) {
        match single(config, provider)? {
            Some(child) => children.push(child),
            None => return wrong("COMPOSITE_PROVIDERS", &config.composite_providers, PROVIDERS),
        }
    }
    let mut dead_letters: Vec<QueueConfig> = Vec::new();
    for child in children.iter().filter_map(dead) {
        // A provider that is listed twice gets one dead-letter queue.
        if !dead_letters.contains(&child) {
            dead_letters.push(child);
        }
    }
    let together = |mut children: Vec<QueueConfig>| match children.len() {
        0 | 1 => children.pop(),
        _ => Some(QueueConfig::Composite(CompositeConfig { strategy, ..CompositeConfig::new(children) })),
    };
    let Some(messages) = together(children) else {
        return wrong("COMPOSITE_PROVIDERS", &config.composite_providers, PROVIDERS);
    };
    Ok(Queues { messages, dead_letters: together(dead_letters) })
}

/// The NATS subject for messages in `stream`.
pub(super) fn subject(stream: &str) -> String {
    if stream == DEFAULT_STREAM { "diplom.messages".to_owned() } else { format!("{stream}.messages") }
}

/// The settings of one kind of queue.
fn single(config: &ProcessorConfig, kind: &str) -> Result<Option<QueueConfig>, ConfigError> {
    Ok(match kind {
        "memory" => {
            let capacity = usize::try_from(config.queue_size).unwrap_or(usize::MAX);
            Some(QueueConfig::Memory(MemoryConfig { capacity, ..MemoryConfig::default() }))
        }
        #[cfg(feature = "nats")]
        "nats" => {
            let (servers, auth) = take_login(&config.nats_url);
            Some(QueueConfig::Nats(Box::new(NatsConfig {
                servers,
                auth,
                stream: config.nats_stream.clone(),
                replicas: config.nats_replicas as usize,
                subject: subject(&config.nats_stream),
                // In existing deployments the stream covers `diplom.*`.
                stream_takes: (config.nats_stream == DEFAULT_STREAM).then(|| "diplom.*".to_owned()),
                // Their streams also drop unread messages and give up after three deliveries, so amend them.
                amend: true,
                consumer: Some("messages-consumer".to_owned()),
                retention: NatsRetention::WorkQueue,
                max_messages: Some(1_000_000),
                max_age_ms: Some(24 * 60 * 60 * 1_000),
                // A message that was reported as not enqueued must not reach the queue later.
                retry_for_ms: config.publish_timeout_ms,
                ..NatsConfig::default()
            })))
        }
        #[cfg(feature = "kafka")]
        "kafka" => {
            let (login, encryption) = config.kafka_access.wanted()?;
            Some(QueueConfig::Kafka(Box::new(KafkaConfig {
                partitions: config.kafka_partitions,
                any_partitions: true,
                // Use the cluster's default replication factor.
                replication: 0,
                compression: Compression::Snappy,
                // Stop retrying at the publish timeout, as with NATS.
                delivery_timeout_ms: u32::try_from(config.publish_timeout_ms).unwrap_or(u32::MAX),
                sasl: if login { Some(sasl(&config.kafka_access)?) } else { None },
                tls: encryption.then(|| tls(&config.kafka_access)),
                ..KafkaConfig::new(config.kafka_brokers.clone(), config.kafka_topic.clone())
            })))
        }
        _ => None,
    })
}

#[cfg(feature = "kafka")]
fn sasl(access: &KafkaAccess) -> Result<Sasl, ConfigError> {
    let mechanism = match access.sasl_mechanism.as_deref() {
        None | Some("PLAIN") => SaslMechanism::Plain,
        Some("SCRAM-SHA-256") => SaslMechanism::ScramSha256,
        Some("SCRAM-SHA-512") => SaslMechanism::ScramSha512,
        Some(other) => {
            let wanted = "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512";
            return Err(ConfigError::Value { name: "KAFKA_SASL_MECHANISM", value: other.to_owned(), wanted });
        }
    };
    let username = access.username.clone().unwrap_or_default();
    Ok(Sasl { mechanism, username, password: Secret::new(access.password.clone().unwrap_or_default()) })
}

#[cfg(feature = "kafka")]
fn tls(access: &KafkaAccess) -> Tls {
    let KafkaAccess { authority, certificate, key, .. } = access.clone();
    Tls { ca: authority, certificate, key, ..Tls::default() }
}

/// The settings of the dead-letter queue for `messages`.
fn dead(messages: &QueueConfig) -> Option<QueueConfig> {
    match messages {
        #[cfg(feature = "nats")]
        QueueConfig::Nats(messages) => Some(QueueConfig::Nats(Box::new(NatsConfig {
            stream: if messages.stream == DEFAULT_STREAM {
                "DIPLOM_DEAD".to_owned()
            } else {
                format!("{}-dead", messages.stream)
            },
            subject: if messages.stream == DEFAULT_STREAM {
                "diplom-dead.messages".to_owned()
            } else {
                format!("{}-dead.messages", messages.stream)
            },
            stream_takes: None,
            consumer: None,
            retention: NatsRetention::Limits,
            max_age_ms: None,
            ..(**messages).clone()
        }))),
        #[cfg(feature = "kafka")]
        QueueConfig::Kafka(messages) => Some(QueueConfig::Kafka(Box::new(KafkaConfig {
            topic: format!("{}-dead-letters", messages.topic),
            partitions: 1,
            ..(**messages).clone()
        }))),
        // A memory queue stores no dead letters, and `single` returns no other kind.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(queue_type: &str, providers: &str, strategy: &str) -> Result<Queues, String> {
        let config = ProcessorConfig {
            queue_type: queue_type.to_owned(),
            composite_providers: providers.to_owned(),
            composite_strategy: strategy.to_owned(),
            ..ProcessorConfig::default()
        };
        queues(&config).map_err(|error| error.to_string())
    }

    #[test]
    fn invalid_values_are_refused_with_the_valid_ones() {
        for (queue_type, providers, strategy, name) in [
            ("rabbit", "memory", "fail-fast", "QUEUE_TYPE is rabbit: memory"),
            (
                "composite",
                "memory,memory",
                "quorum",
                "COMPOSITE_STRATEGY is quorum: fail-fast or best-effort",
            ),
            // Of two mistakes, the strategy is named first.
            ("composite", "rabbit", "", "COMPOSITE_STRATEGY is "),
            ("composite", "memory,rabbit", "best-effort", "COMPOSITE_PROVIDERS is memory,rabbit: memory"),
            (
                "composite",
                "memory,composite",
                "best-effort",
                "COMPOSITE_PROVIDERS is memory,composite: memory",
            ),
            ("composite", "memory,,memory", "best-effort", "COMPOSITE_PROVIDERS is memory,,memory: memory"),
        ] {
            let error = named(queue_type, providers, strategy).unwrap_err();
            assert!(error.starts_with(name), "{error}");
        }
    }

    #[test]
    fn providers_are_trimmed_and_may_repeat() {
        let queues = named("composite", " memory , memory ", " best-effort ").unwrap();
        let QueueConfig::Composite(composite) = &queues.messages else { panic!("{queues:?}") };
        assert_eq!(composite.children.len(), 2);
        assert_eq!(composite.strategy, Strategy::BestEffort);
        assert!(queues.dead_letters.is_none(), "memory is no place for dead letters");
        let one = named("composite", "memory", "fail-fast").unwrap();
        assert_eq!(one.messages.backend(), "memory");
    }

    #[test]
    #[cfg(all(feature = "nats", feature = "kafka"))]
    fn every_queue_type_is_one_that_can_be_opened() {
        for (queue_type, dead) in [("memory", None), ("nats", Some("nats")), ("kafka", Some("kafka"))] {
            let queues = named(queue_type, "", "").unwrap();
            assert_eq!(queues.messages.backend(), queue_type);
            assert_eq!(queues.dead_letters.as_ref().map(QueueConfig::backend), dead);
        }
        let queues = named("composite", "nats, kafka, memory", "fail-fast").unwrap();
        queues.messages.validate().unwrap();
        let Some(QueueConfig::Composite(dead)) = &queues.dead_letters else { panic!("{queues:?}") };
        dead.validate().unwrap();
        let kinds: Vec<_> = dead.children.iter().map(QueueConfig::backend).collect();
        assert_eq!(kinds, ["nats", "kafka"]);
        let repeated = named("composite", "nats,nats", "fail-fast").unwrap();
        assert_eq!(repeated.dead_letters.unwrap().backend(), "nats");
    }

    #[test]
    #[cfg(feature = "kafka")]
    fn kafka_credentials_reach_the_client() {
        let env =
            [("QUEUE_TYPE", "kafka"), ("KAFKA_SASL_USERNAME", "bench"), ("KAFKA_SASL_PASSWORD", "hunter2")];
        let settings = crate::config::Settings::load(None, &crate::config::Env::of(&env)).unwrap();
        let queues = queues(&settings.processor).unwrap();
        assert!(!format!("{queues:?}{settings:?}").contains("hunter2"));
        for queue in [queues.messages, queues.dead_letters.unwrap()] {
            let QueueConfig::Kafka(kafka) = queue else { panic!("{queue:?}") };
            let sasl = kafka.sasl.unwrap();
            assert_eq!((sasl.username.as_str(), sasl.password.reveal()), ("bench", "hunter2"));
        }
    }

    #[test]
    #[cfg(all(feature = "nats", feature = "kafka"))]
    fn no_client_retries_after_the_caller_got_a_failure() {
        let config = ProcessorConfig::default();
        for kind in ["nats", "kafka"] {
            let queue = single(&config, kind).unwrap().unwrap();
            queue.validate().unwrap();
            let sends_for = match &queue {
                QueueConfig::Nats(nats) => nats.retry_for_ms,
                QueueConfig::Kafka(kafka) => kafka.delivery_timeout_ms.into(),
                other => panic!("{other:?}"),
            };
            assert_eq!(sends_for, config.publish_timeout_ms, "{kind}");
        }
    }
}
