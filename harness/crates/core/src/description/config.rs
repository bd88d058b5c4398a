//! A subject's settings as a trial's process reads them.

use queuebench_queue::kafka::KafkaConfig;
use queuebench_queue::nats::NatsConfig;
use queuebench_queue::{Abilities, CompositeConfig, MemoryConfig, QueueConfig};
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::pipeline::PipelineConfig;

const NULL: &str = "null";
const PIPELINE: &str = "pipeline";

/// A subject's settings, ready to open. In JSON, one object keyed by the backend's name.
///
/// Some backends have their own variant; [`queue`](Self::queue) returns any queue's settings in one form.
#[derive(Clone, Debug, PartialEq)]
pub enum SubjectConfig {
    /// The null subject.
    Null,
    /// The in-process queue.
    Memory(MemoryConfig),
    /// NATS JetStream.
    Nats(Box<NatsConfig>),
    /// Apache Kafka.
    Kafka(Box<KafkaConfig>),
    /// NATS and Kafka at once.
    Composite(CompositeConfig<QueueConfig>),
    /// A queue of any other backend.
    Queue(QueueConfig),
    /// The whole pipeline over a queue.
    Pipeline(PipelineConfig),
}

impl SubjectConfig {
    /// The settings of the queue, if the subject is one.
    pub fn queue(&self) -> Option<QueueConfig> {
        match self.clone() {
            Self::Null | Self::Pipeline(_) => None,
            Self::Memory(config) => Some(QueueConfig::Memory(config)),
            Self::Nats(config) => Some(QueueConfig::Nats(config)),
            Self::Kafka(config) => Some(QueueConfig::Kafka(config)),
            Self::Composite(config) => Some(QueueConfig::Composite(config)),
            Self::Queue(config) => Some(config),
        }
    }

    /// What the subject states of itself.
    pub(super) fn abilities(&self) -> Abilities {
        match self {
            Self::Null => null_abilities(),
            other => other.queue().map(|queue| queue.abilities()).unwrap_or_default(),
        }
    }

    /// Whether the subject deduplicates messages by id.
    pub fn knows_ids(&self) -> bool {
        self.queue().is_some_and(|queue| queue.knows_ids())
    }
}

/// Without redelivery, a consumer that leaves takes its messages with it.
fn null_abilities() -> Abilities {
    let mut abilities = Abilities::default();
    abilities.regroups = false;
    abilities
}

impl From<QueueConfig> for SubjectConfig {
    fn from(queue: QueueConfig) -> Self {
        match queue {
            QueueConfig::Memory(config) => Self::Memory(config),
            QueueConfig::Nats(config) => Self::Nats(config),
            QueueConfig::Kafka(config) => Self::Kafka(config),
            QueueConfig::Composite(config) => Self::Composite(config),
            other => Self::Queue(other),
        }
    }
}

impl Serialize for SubjectConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self, self.queue()) {
            (_, Some(queue)) => queue.serialize(serializer),
            (Self::Pipeline(pipeline), _) => serializer.collect_map([(PIPELINE, pipeline)]),
            (_, None) => serializer.serialize_str(NULL),
        }
    }
}

impl<'de> Deserialize<'de> for SubjectConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let read = match value.get(PIPELINE) {
            _ if value == NULL => return Ok(Self::Null),
            Some(pipeline) => PipelineConfig::deserialize(pipeline).map(Self::Pipeline),
            None => QueueConfig::deserialize(&value).map(Self::from),
        };
        read.map_err(D::Error::custom)
    }
}
