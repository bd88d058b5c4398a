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
    /// Whether some of its acknowledged messages have no latency.
    pub fn lacks_own(&self) -> bool {
        self.end_to_end_us.count < self.acknowledged()
    }

    /// Whether the backlog of a service could have grown without showing.
    pub fn may_hide_backlog(&self, trial: &Trial) -> bool {
        let Some(service) = &trial.service else { return false };
        // Its results are all there, but its lag stays.
        let has_lag =
            !trial.lacks_messages() && service.group.as_ref().is_some_and(|group| group.not_passed > 0);
        service.has_gap
            || service.may_be_done && self.lacks_own()
            || has_lag
            || trial.has_ambiguous_results()
            || self.watched.is_some_and(|watched| watched.hides_work)
            || self.length_needed_s() > self.length_s()
    }

    /// How long the phase of a service must last to show that it keeps up. We do not know how long its work takes.
    pub fn length_needed_s(&self) -> f64 {
        let p99_s = self.end_to_end_us.p99 / 1e6;
        let range_s = self.watched.map_or(0.0, |watched| p99_s - watched.earliest_us.p99 / 1e6);
        p99_s.max(range_s * LENGTH_FACTOR)
    }
}
