//! How many bytes a load sends, without planning each of its messages.

use super::{Schedule, Shard};
use crate::profile::{Phase, Profile};

impl Profile {
    /// The size of a phase's messages; `None` if a trace sets that of each.
    #[doc(hidden)]
    pub fn message_bytes(&self, phase: &Phase) -> Option<u64> {
        let payload = phase.payload.as_ref().unwrap_or(self.workload.payload());
        payload.size().map(|size| size.0).or_else(|| Some(payload.read_file().ok()??.len() as u64))
    }

    /// The bytes that an open phase sends. Those of a closed one depend on the server.
    #[doc(hidden)]
    pub fn planned_bytes(&self, phase: &Phase) -> Option<f64> {
        Some(self.planned_messages(phase)? * self.message_bytes(phase)? as f64)
    }

    /// The same as a number of messages.
    #[doc(hidden)]
    pub fn planned_messages(&self, phase: &Phase) -> Option<f64> {
        let rate = phase.rate.as_ref()?;
        let trace = self.read_trace(&mut |_| ()).ok()?;
        Some(Schedule::of(rate, phase.duration.0, None, trace.as_ref(), Shard::WHOLE).slots() as f64)
    }
}
