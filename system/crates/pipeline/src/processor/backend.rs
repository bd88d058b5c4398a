//! Plans the configured queue and a dead-letter queue of the same kind. Each kind has a file with the names and limits
//! that existing deployments use, and an entry in [`KINDS`].
//!
//! All names are checked before connecting. A composite of one provider is that provider. Only the durable providers of
//! a composite store dead letters; a memory queue does not.

use std::sync::LazyLock;

use super::StartError;
use super::supervised::{Plan, Replace, Upkeep};
use crate::config::{ConfigError, ProcessorConfig};
use queuebench_queue::composite::Strategy;
use queuebench_queue::{CompositeConfig, QueueConfig};

#[cfg(feature = "kafka")]
mod kafka;
mod memory;
#[cfg(feature = "nats")]
mod nats;

/// What the processor knows about one kind of queue.
#[derive(Clone, Copy)]
struct Kind {
    /// Derives the settings without connecting.
    queues: fn(&ProcessorConfig) -> Result<Queues, ConfigError>,
    /// The subject or topic of the messages.
    destination: Option<fn(&ProcessorConfig) -> String>,
    replace: Replace,
    /// Whether the broker drops a message whose id it has seen.
    drops_repeated_ids: bool,
    upkeep: Option<Upkeep>,
}

/// Every kind of queue that a processor runs over; `None` where this build lacks its client.
const KINDS: &[(&str, Option<Kind>)] = &[
    ("memory", Some(memory::KIND)),
    #[cfg(feature = "nats")]
    ("nats", Some(nats::KIND)),
    #[cfg(not(feature = "nats"))]
    ("nats", None),
    #[cfg(feature = "kafka")]
    ("kafka", Some(kafka::KIND)),
    #[cfg(not(feature = "kafka"))]
    ("kafka", None),
];

/// Most dead letters in flight to their queue.
pub(super) const DEAD_IN_FLIGHT: usize = 256;

/// What this build can open.
static QUEUE_TYPES: LazyLock<String> = LazyLock::new(|| with_kinds(" or composite"));
/// What a composite of this build can be made of.
static PROVIDERS: LazyLock<String> = LazyLock::new(|| with_kinds(" can be listed, separated by commas"));

/// Settings of the message queue and of the dead-letter queue.
#[derive(Debug)]
struct Queues {
    messages: QueueConfig,
    dead_letters: Option<QueueConfig>,
}

/// The queues that a processor supervises.
pub(super) struct Plans {
    /// At least one, in the order in which they own messages.
    pub(super) messages: Vec<Plan>,
    pub(super) dead_letters: Vec<Plan>,
    pub(super) strategy: Strategy,
}

/// Derives and checks the plans without connecting.
pub(super) fn plans(config: &ProcessorConfig) -> Result<Plans, StartError> {
    let Queues { messages, dead_letters } = queues(config)?;
    messages.validate()?;
    let strategy = match &messages {
        QueueConfig::Composite(composite) => composite.strategy,
        _ => Strategy::FailFast,
    };
    // An ephemeral processor needs no durable dead-letter queue.
    let dead_letters = match dead_letters {
        Some(queue) if !config.ephemeral => plans_of(config, queue, " dead letters", None),
        _ => Vec::new(),
    };
    let messages = plans_of(config, messages, "", Some(&config.kafka_consumer_group));
    Ok(Plans { messages, dead_letters, strategy })
}

/// A plan for `queue`, or for each of its children. Brokers come first, because an owner in memory would lose its messages
/// with its processor.
fn plans_of(config: &ProcessorConfig, queue: QueueConfig, suffix: &str, group: Option<&str>) -> Vec<Plan> {
    let mut children = match queue {
        QueueConfig::Composite(composite) => composite.children,
        single => vec![single],
    };
    children.sort_by_key(is_memory);
    let mut plans: Vec<Plan> = Vec::new();
    for child in children {
        let backend = child.backend();
        let before = plans.iter().filter(|plan| plan.config.backend() == backend).count();
        // A broker that is listed twice is one queue.
        if before > 0 && !is_memory(&child) {
            continue;
        }
        let Some(kind) = kind(backend) else { continue };
        let name =
            if before == 0 { format!("{backend}{suffix}") } else { format!("{backend}-{}", before + 1) };
        plans.push(Plan {
            name,
            config: child,
            patience: config.publish_timeout() / 2,
            // A trial must see that its queue is lost, and only the first client would remove the queue.
            replace: if config.ephemeral { Replace::Never } else { kind.replace },
            drops_repeated_ids: kind.drops_repeated_ids,
            group: group.map(str::to_owned),
            // A trial ends before any message is old, and its queue may be somebody else's.
            upkeep: if config.ephemeral { None } else { kind.upkeep },
        });
    }
    plans
}

fn is_memory(queue: &QueueConfig) -> bool {
    matches!(queue, QueueConfig::Memory(_))
}

/// Derives the settings of both queues without connecting.
fn queues(config: &ProcessorConfig) -> Result<Queues, ConfigError> {
    let wrong = |name, value: &str, wanted| Err(ConfigError::Value { name, value: value.to_owned(), wanted });
    if config.queue_type != "composite" {
        return match kind(&config.queue_type) {
            Some(kind) => (kind.queues)(config),
            None => wrong("QUEUE_TYPE", &config.queue_type, QUEUE_TYPES.as_str()),
        };
    }
    let strategy = match config.composite_strategy.trim() {
        "fail-fast" => Strategy::FailFast,
        "best-effort" => Strategy::BestEffort,
        other => return wrong("COMPOSITE_STRATEGY", other, "fail-fast or best-effort"),
    };
    let (mut children, mut dead_letters) = (Vec::new(), Vec::new());
    for provider in config.composite_providers.split(',').map(str::trim) {
        let Some(kind) = kind(provider) else {
            return wrong("COMPOSITE_PROVIDERS", &config.composite_providers, PROVIDERS.as_str());
        };
        let child = (kind.queues)(config)?;
        children.push(child.messages);
        // A provider that is listed twice gets one dead-letter queue.
        if let Some(dead) = child.dead_letters
            && !dead_letters.contains(&dead)
        {
            dead_letters.push(dead);
        }
    }
    let together = |mut children: Vec<QueueConfig>| match children.len() {
        0 | 1 => children.pop(),
        _ => Some(QueueConfig::Composite(CompositeConfig { strategy, ..CompositeConfig::new(children) })),
    };
    let Some(messages) = together(children) else {
        return wrong("COMPOSITE_PROVIDERS", &config.composite_providers, PROVIDERS.as_str());
    };
    Ok(Queues { messages, dead_letters: together(dead_letters) })
}

/// The destination that traces show for messages from `backend`. A queue without subjects or topics shows its kind.
pub(super) fn destination(config: &ProcessorConfig, backend: &str) -> String {
    kind(backend).and_then(|kind| kind.destination).map_or_else(|| backend.to_owned(), |name| name(config))
}

/// Whether the broker of `backend` drops a message whose id it has seen.
pub(super) fn drops_repeated_ids(backend: &str) -> bool {
    kind(backend).is_some_and(|kind| kind.drops_repeated_ids)
}

/// The kind of this name, if this build has it.
fn kind(name: &str) -> Option<Kind> {
    KINDS.iter().find(|(known, _)| *known == name)?.1
}

/// The kinds that this build has, then `suffix`, then the kinds that it lacks.
fn with_kinds(suffix: &str) -> String {
    let (built, missing): (Vec<&str>, Vec<&str>) =
        KINDS.iter().map(|(name, _)| *name).partition(|name| kind(name).is_some());
    let text = built.join(", ") + suffix;
    if missing.is_empty() {
        text
    } else {
        format!("{text} (this program was built without {})", missing.join(" and "))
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
        assert_eq!(*QUEUE_TYPES, "memory, nats, kafka or composite");
        let repeated = named("composite", "nats,nats", "fail-fast").unwrap();
        assert_eq!(repeated.dead_letters.unwrap().backend(), "nats");
    }

    #[test]
    #[cfg(feature = "kafka")]
    fn kafka_credentials_reach_the_client() {
        let env =
            [("QUEUE_TYPE", "kafka"), ("KAFKA_SASL_USERNAME", "bench"), ("KAFKA_SASL_PASSWORD", "hunter2")];
        let settings = crate::config::Settings::load(None, &crate::config::Env::from_pairs(&env)).unwrap();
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
        for name in ["nats", "kafka"] {
            let queue = (kind(name).unwrap().queues)(&config).unwrap().messages;
            queue.validate().unwrap();
            let sends_for = match &queue {
                QueueConfig::Nats(nats) => nats.retry_for_ms,
                QueueConfig::Kafka(kafka) => kafka.delivery_timeout_ms.into(),
                other => panic!("{other:?}"),
            };
            assert_eq!(sends_for, config.publish_timeout_ms, "{name}");
        }
    }
}
