//! The settings of the in-process queue in a comparison.

use super::{BACKEND, FullPolicy, Memory, MemoryConfig};
use crate::client::{Client, QueueSpec};
use crate::message::Message;
use crate::names::Meaning;
use crate::{Abilities, QueueError};

/// The minimum capacity: at 10,000/s, enough for consumers to stall for a second.
const CAPACITY: usize = 10_000;

impl Memory<Message> {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] = &[("in-memory", Meaning::Same)];
}

impl Client for Memory<Message> {
    const NAME: &'static str = BACKEND;
    type Config = MemoryConfig;

    async fn connect(config: MemoryConfig) -> Result<Self, QueueError> {
        Self::open(config)
    }

    fn check(config: &MemoryConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(_: &MemoryConfig) -> Abilities {
        Abilities {
            description: Some("A queue inside queuebench. It shows how much delay queuebench itself adds."),
            ..Abilities::retrying_by("a nack with the backoff as its delay")
        }
    }

    fn fresh(spec: &QueueSpec<'_>) -> MemoryConfig {
        MemoryConfig {
            capacity: CAPACITY.max(spec.in_flight),
            full: FullPolicy::Wait,
            ..MemoryConfig::default()
        }
    }

    /// Queues in this process have no name to share.
    fn among(_: &mut MemoryConfig, _: u16) {}

    fn longest_payload(config: &MemoryConfig) -> Option<usize> {
        config.max_payload_bytes
    }
}
