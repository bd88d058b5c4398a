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
    /// The rate above which it did. `None` means two messages within the slack, which was the only rule up to 0.1.8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    above_per_s: Option<u64>,
}

impl PacingFacts {
    pub fn new(spins: bool, slack: Duration, above_per_s: Option<u64>) -> Self {
        Self { spins, slack_us: u64::try_from(slack.as_micros()).unwrap_or(u64::MAX), above_per_s }
    }

    pub fn spins(self) -> bool {
        self.spins
    }

    pub fn slack(self) -> Duration {
        Duration::from_micros(self.slack_us)
    }

    /// As it was given to [`Self::new`].
    pub fn above_per_s(self) -> Option<u64> {
        self.above_per_s
    }

    /// The rate of one shard above which its messages wait for each other. Infinite without a slack.
    pub fn waits_above_per_s(self) -> f64 {
        match self.above_per_s {
            Some(per_s) if self.slack_us > 0 => per_s as f64,
            _ => 2e6 / self.slack_us as f64,
        }
    }
}

impl fmt::Display for PacingFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wait = if self.spins { "spinning" } else { "sleeping" };
        match self.slack_us {
            0 => write!(f, "{wait}, with a wake-up for each message"),
            slack_us => {
                write!(
                    f,
                    "{wait}, with sends up to {slack_us} µs late at rates above {:.0}/s",
                    self.waits_above_per_s()
                )
            }
        }
    }
}
