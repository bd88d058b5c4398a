//! The settings of the whole pipeline as a subject.

use serde::{Deserialize, Serialize};

use super::{Backend, UNDER_PIPELINE};

pub mod witness;

/// The largest payload that fits the gateway's limit after base64 adds a third and JSON wraps it.
pub const MAX_PAYLOAD_BYTES: usize = 700 << 10;

/// A pipeline's settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PipelineConfig {
    /// The queue that it runs over.
    pub queue: Backend,
    /// Processors that share the work.
    pub processors: u16,
    /// Workers of each processor.
    pub workers: u16,
    /// Capacity of a processor's in-process queue, in messages.
    pub queue_size: u32,
    /// Connections to the gateway, per producer; each carries one request at a time.
    pub connections: u32,
    /// The response timeout, after which a request's outcome counts as unknown.
    pub timeout_ms: u64,
    /// The gateway's address, without a scheme. Filled in once the gateway listens.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gateway: String,
    /// The processors' addresses. Filled in once they listen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feeds: Vec<String>,
}

impl PipelineConfig {
    /// The defaults over `queue`.
    pub fn over(queue: Backend) -> Self {
        Self {
            queue,
            processors: 1,
            workers: 4,
            queue_size: 10_000,
            connections: 64,
            // Longer than the gateway's own deadline, so that its response still arrives.
            timeout_ms: 5_000,
            gateway: String::new(),
            feeds: Vec::new(),
        }
    }

    /// Checks the settings.
    ///
    /// # Errors
    /// Names the invalid setting and its valid values.
    pub fn validate(&self) -> Result<(), String> {
        for (name, value, most) in [
            ("processors", u64::from(self.processors), 64),
            ("workers", u64::from(self.workers), 1_024),
            ("queue_size", u64::from(self.queue_size), 100_000_000),
            ("connections", u64::from(self.connections), 4_096),
            ("timeout_ms", self.timeout_ms, 600_000),
        ] {
            if !(1..=most).contains(&value) {
                return Err(format!("`{name}` is {value}: a number from 1 to {most}"));
            }
        }
        if self.queue.under_pipeline().is_none() {
            let [others @ .., last] = UNDER_PIPELINE.map(|(queue, _)| queue.name());
            return Err(format!("`queue` is {}: {} or {last}", self.queue, others.join(", ")));
        }
        Ok(())
    }

    pub fn name(&self) -> &'static str {
        self.queue.under_pipeline().unwrap_or(self.queue).name()
    }
}
