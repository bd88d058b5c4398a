//! What is known of a latency when only the broker was asked how far a service's group had come.

use serde::{Deserialize, Serialize};

use super::{Latency, Phase};
use crate::Trial;

/// A phase must last so many times as long as its latencies are uncertain, or a growing backlog could hide in that.
const LENGTH_FACTOR: f64 = 3.0;

/// The phase's `end_to_end_us` then ends when the group was first seen beyond a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Watched {
    /// The same latencies, until the group was last known to be short of the message.
    pub earliest_us: Latency,
    /// Whether the broker tells only what it has handed out. The work may then end any time later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_work: bool,
}

impl Phase {
    /// Whether the backlog of a service could have grown without showing. We do not know how long its work takes.
    pub fn may_hide_backlog(&self, trial: &Trial) -> bool {
        let is_too_short = trial.service.is_some() && self.end_to_end_us.p99 / 1e6 > self.length_s();
        is_too_short
            || self.watched.is_some_and(|watched| {
                let range_s = (self.end_to_end_us.p99 - watched.earliest_us.p99) / 1e6;
                watched.hides_work || range_s * LENGTH_FACTOR > self.length_s()
            })
    }
}
