//! How many bytes a load sends, without planning each of its messages.

use super::{Schedule, Shard};
use crate::profile::{Phase, Profile};

impl Profile {
    /// The size of a phase's messages; `None` if a trace sets that of each, or their file cannot be read.
    pub fn message_bytes(&self, phase: &Phase) -> Option<u64> {
        let payload = phase.payload.as_ref().unwrap_or(self.workload.payload());
        if let Some(size) = payload.size() {
            return Some(size.0);
        }
        match payload.read_file() {
            Ok(Some(content)) => Some(content.len() as u64),
            Ok(None) | Err(_) => None,
        }
    }

    /// The bytes that an open phase sends. Those of a closed one depend on the server.
    pub fn planned_bytes(&self, phase: &Phase) -> Option<f64> {
        Some(self.planned_messages(phase)? * self.message_bytes(phase)? as f64)
    }

    /// How many messages an open phase sends; `None` for a closed one, or if its trace cannot be read.
    pub fn planned_messages(&self, phase: &Phase) -> Option<f64> {
        let rate = phase.rate.as_ref()?;
        let trace = self.read_trace(&mut |_| ()).ok()?;
        let schedule = Schedule::new(rate, phase.duration.0, None, trace.as_ref(), Shard::WHOLE);
        Some(schedule.slots() as f64)
    }
}
