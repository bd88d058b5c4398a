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

impl Watched {
    /// Of two shards. No percentile of all messages is below that of both parts, so the lower one is a lower bound too.
    pub(crate) fn merged(self, other: Self) -> Self {
        let (a, b) = (self.earliest_us, other.earliest_us);
        let count = a.count + b.count;
        let earliest_us = match (a.count, b.count) {
            (0, _) => b,
            (_, 0) => a,
            _ => Latency {
                count,
                min: a.min.min(b.min),
                mean: (a.mean * a.count as f64 + b.mean * b.count as f64) / count as f64,
                p50: a.p50.min(b.p50),
                p90: a.p90.min(b.p90),
                p95: a.p95.min(b.p95),
                p99: a.p99.min(b.p99),
                p999: a.p999.min(b.p999),
                p9999: a.p9999.min(b.p9999),
                max: a.max.max(b.max),
            },
        };
        Self { earliest_us, hides_work: self.hides_work || other.hides_work }
    }
}

impl Phase {
    /// Whether some of its acknowledged messages have no latency.
    pub fn lacks_own(&self) -> bool {
        self.end_to_end_us.count < self.acknowledged()
    }

    /// Whether a service may have finished messages of this phase where we could not see it.
    pub(crate) fn lost_sight_of_service(&self, trial: &Trial) -> bool {
        self.lacks_own()
            && trial.service.as_ref().is_some_and(|service| service.has_gap && service.may_be_done)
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
