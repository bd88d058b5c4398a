//! How many bytes a load sends, without planning each of its messages.

use super::{Schedule, Shard};
use crate::profile::{Phase, Profile};

impl Profile {
    /// Returns the size in bytes of each message of a phase: the stated size, or else the length of the payload file.
    /// Returns `None` if a trace gives each message its own size, or the payload file cannot be read.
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

    /// Returns how many bytes an open phase sends in all. Returns `None` for a closed phase, whose volume depends on
    /// the server's speed, and if the number or size of the messages is unknown.
    pub fn planned_bytes(&self, phase: &Phase) -> Option<f64> {
        Some(self.planned_messages(phase)? * self.message_bytes(phase)? as f64)
    }

    /// Returns how many messages an open phase sends. Returns `None` for a closed phase, or if the trace cannot be
    /// read.
    pub fn planned_messages(&self, phase: &Phase) -> Option<f64> {
        let rate = phase.rate.as_ref()?;
        let trace = self.read_trace(&mut |_| ()).ok()?;
        // Even gaps give the expected count of Poisson arrivals too, without drawing them.
        let schedule = Schedule::new(rate, phase.duration.0, None, trace.as_ref(), Shard::WHOLE);
        Some(schedule.slots() as f64)
    }
}
