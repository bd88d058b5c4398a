//! How the time limits between members follow the election timeout.
//!
//! An operator raises the election timeout for members that are far apart. No fixed limit may then end what that
//! timeout allows.

use std::time::Duration;

/// The default election timeout. The constants for limits between members hold for it.
pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);

/// A member's election timeout, and the limits that follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The election timeout.
    pub election: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self { election: ELECTION_TIMEOUT }
    }
}

impl Timing {
    /// Stretches a limit in proportion to the election timeout. A short timeout shortens nothing, because a busy machine
    /// is as slow as before.
    #[must_use]
    pub fn scaled(self, limit: Duration) -> Duration {
        limit.mul_f64(self.election.div_duration_f64(ELECTION_TIMEOUT).max(1.0))
    }
}
