//! The figures of each message size, in a phase whose payload has several.

use serde::{Deserialize, Serialize};

use crate::Latency;

/// The messages of one size. Their latencies are right within 1 %.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SizeFigures {
    pub bytes: u64,
    /// Those that were rejected or got no response.
    pub failed: u64,
    /// Of those that were acknowledged.
    pub response_us: Latency,
    /// It has each message once for every group that received it.
    pub end_to_end_us: Latency,
}

impl SizeFigures {
    pub fn sent(&self) -> u64 {
        self.response_us.count + self.failed
    }
}
