//! Which phases run on one clock.
//!
//! An open phase begins when the one before ends by the plan, and takes over its backlog. Such phases form a *segment*.
//! Between two segments the load waits, because they are separate measurements.

use std::ops::Range;
use std::time::Duration;

use queuebench_model::segments::{self, PhaseKind};

use super::{Model, Profile};

/// How long consumers may catch up between two segments.
/// If a backlog remains after that, the next phase begins anyway, and its messages wait behind the backlog. With
/// `stop_when_behind`, such a backlog can end the trial instead.
pub const CATCH_UP_MAX: Duration = Duration::from_secs(10);

impl Profile {
    /// Makes each phase a separate measurement: every phase but the first waits until the backlog before it is gone.
    pub fn drain_before_each_phase(&mut self) {
        for (index, phase) in self.phases.iter_mut().enumerate() {
            phase.drain_first = index > 0;
        }
    }

    /// Returns when the phase at `index` begins, counted from the start of the load, if the load never waits between
    /// phases.
    pub fn planned_start(&self, index: usize) -> Duration {
        self.phases[..index].iter().map(|phase| phase.duration.0).sum()
    }

    /// Groups the phases into segments, and returns the range of phase indices of each, in time order.
    pub fn segments(&self) -> Vec<Range<usize>> {
        let mut segments: Vec<Range<usize>> = Vec::new();
        for index in 0..self.phases.len() {
            match segments.last_mut() {
                Some(segment) if !self.waits_before(index) => segment.end = index + 1,
                _ => segments.push(index..index + 1),
            }
        }
        segments
    }

    /// Whether the load waits for the consumers before the phase at `index`, so that it inherits no backlog.
    pub(crate) fn waits_before(&self, index: usize) -> bool {
        let mut kinds = Vec::new();
        for phase in &self.phases[..=index] {
            kinds.push(PhaseKind {
                is_open: phase.model == Model::Open,
                is_measured: phase.measured,
                // `stop_when_behind` judges how late each phase finishes, so it must wait after each.
                drains_first: phase.drain_first || self.stop_when_behind,
            });
        }
        segments::waits_before(&kinds, index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: &str = "model = 'open', rate = '10/s'";
    const WARM_UP: &str = "model = 'open', rate = '10/s', measured = false";
    const CLOSED: &str = "model = 'closed', in_flight = 1";
    const DRAINED: &str = "model = 'open', rate = '10/s', drain_first = true";

    fn profile(phases: &[&str]) -> Profile {
        let mut text = "name = 'p'\nworkload.payload = '128B'\nphase = [".to_owned();
        for (index, keys) in phases.iter().enumerate() {
            text += &format!("{{ name = 'p{index}', duration = '1s', {keys} }},");
        }
        Profile::parse(&(text + "]"), "p.toml").unwrap()
    }

    #[test]
    fn the_load_waits_only_between_separate_measurements() {
        assert_eq!(profile(&[OPEN, OPEN, DRAINED, OPEN]).segments(), [0..2, 2..4]);
        assert_eq!(profile(&[OPEN, CLOSED, CLOSED, OPEN, OPEN]).segments(), [0..1, 1..2, 2..3, 3..5]);
        assert_eq!(profile(&[WARM_UP, WARM_UP, OPEN, WARM_UP, OPEN]).segments(), [0..2, 2..5]);
    }

    #[test]
    fn the_key_reaches_a_shard() {
        let written = profile(&[OPEN, DRAINED, OPEN]);
        let json = serde_json::json!(written);
        assert_eq!(
            [&json["phase"][1]["drain_first"], &json["phase"][2]["drain_first"]],
            [&serde_json::Value::Bool(true), &serde_json::Value::Null]
        );
        assert_eq!(serde_json::from_value::<Profile>(json).unwrap().segments(), [0..1, 1..3]);
    }
}
