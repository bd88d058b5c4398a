//! The key `pacing_slack`: how long a message may wait for others, so that one wake-up sends them all.

use std::time::Duration;

use super::Profile;
use crate::clock::Pacing;
use crate::units::Span;

pub(super) const SLACK_MAX: Duration = Duration::from_millis(10);

impl Profile {
    /// How long a message of an open phase may wait after its due time, so that one wake-up sends several. The wait
    /// counts in its latency. The default depends on the cores that this process may use.
    pub fn pacing_slack(&self) -> Duration {
        match (self.pacing_slack, self.pacing) {
            (Some(slack), _) => slack.0,
            (None, Pacing::Spin) => Duration::ZERO,
            (None, Pacing::Sleep) => {
                default_slack(std::thread::available_parallelism().map_or(1, usize::from))
            }
        }
    }

    /// Replaces the default by its value in this process. A shard may get fewer cores than its runner, and another
    /// number for each subject.
    #[doc(hidden)]
    pub fn fix_pacing_slack(&mut self) {
        self.pacing_slack = Some(Span(self.pacing_slack()));
    }

    #[doc(hidden)]
    pub fn pace_like(&mut self, other: &Self) {
        self.pacing = other.pacing;
        self.pacing_slack = other.pacing_slack;
    }
}

/// A longer slack saves more CPU, and adds as much to every p95. Decision 6 has the measurements.
fn default_slack(cores: usize) -> Duration {
    match cores {
        ..4 => Duration::from_micros(250),
        4..8 => Duration::from_micros(100),
        8.. => Duration::ZERO,
    }
}
