//! The processor's in-process queue. It is not durable, so it has no dead-letter queue.

use queuebench_queue::{MemoryConfig, QueueConfig};

use super::{Kind, Queues, Replace};
use crate::config::{ConfigError, ProcessorConfig};

pub(super) const KIND: Kind =
    Kind { queues, destination: None, replace: Replace::Never, drops_repeated_ids: false, upkeep: None };

fn queues(config: &ProcessorConfig) -> Result<Queues, ConfigError> {
    let capacity = usize::try_from(config.queue_size).unwrap_or(usize::MAX);
    let messages = QueueConfig::Memory(MemoryConfig { capacity, ..MemoryConfig::default() });
    Ok(Queues { messages, dead_letters: None })
}
