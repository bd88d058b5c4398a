//! How an open phase was paced.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// Records of 0.1.3 and earlier do not have these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacingFacts {
    /// Whether the pacers spun before a due time.
    spins: bool,
    /// How long a message could wait for others at a high rate.
    slack_us: u64,
}

impl PacingFacts {
    pub fn new(spins: bool, slack: Duration) -> Self {
        Self { spins, slack_us: u64::try_from(slack.as_micros()).unwrap_or(u64::MAX) }
    }
}

impl fmt::Display for PacingFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wait = if self.spins { "spinning" } else { "sleeping" };
        match self.slack_us {
            0 => write!(f, "{wait}, with a wake-up for each message"),
            slack_us => write!(f, "{wait}, with a slack of {slack_us} µs at high rates"),
        }
    }
}
