//! Lets the load last until a rolling restart or an upgrade is over, however long the servers take.
//!
//! A plan is fixed before its trial starts. So the runner plans for the longest extension, and then tells the trial when
//! to end.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use queuebench_messages::units::Span;
use queuebench_model::Upgrade;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::{Arrivals, Phase, Profile, RateShape, ScheduledFault};

/// Five replicas of Kafka restart within this time on a busy machine.
const EXTENSION_MAX: Duration = Duration::from_secs(20 * 60);
/// The phase that goes on with the last rate of one whose rate changes. Records have this name.
const EXTENSION_PHASE: &str = "overtime";
/// As the `last_phase` of an order, this lets the last phase run to its planned end.
const CANNOT_BE_EXTENDED: Duration = Duration::MAX;

/// Tells a trial that its faults are over.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EndOrder {
    /// How long the last phase lasts at least. If that is zero and the phase has not begun, it is left out.
    pub last_phase: Duration,
    /// The trial adds its latencies to them.
    pub upgrades: Vec<Upgrade>,
}

/// Carries the [`EndOrder`] to all threads of a trial. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LoadEnd {
    order: Arc<OnceLock<EndOrder>>,
    has_come: CancellationToken,
}

impl LoadEnd {
    /// Tells all threads of the trial that the faults are over, and when the load may end. Later orders are ignored.
    pub fn announce(&self, order: EndOrder) {
        let _ = self.order.set(order);
        self.has_come.cancel();
    }

    /// Returns the order to end the load, or `None` if it has not come yet.
    pub fn order(&self) -> Option<&EndOrder> {
        self.order.get()
    }

    /// Whether the trial should skip its last phase: `extend_load` added that phase as a reserve, and the faults are
    /// over.
    pub fn leaves_out_last_phase(&self) -> bool {
        self.order().is_some_and(|order| order.last_phase.is_zero())
    }

    /// Waits until the faults are over, and returns the least time for which the last phase must run.
    pub async fn last_phase(&self) -> Duration {
        self.has_come.cancelled().await;
        self.order().map_or(Duration::ZERO, |order| order.last_phase)
    }
}

impl Profile {
    /// Whether the profile has a rolling restart or an upgrade, which lasts as long as the servers need, one after the
    /// other.
    pub fn has_rolling_fault(&self) -> bool {
        self.faults.iter().any(ScheduledFault::is_rolling)
    }

    /// Lengthens the load by `EXTENSION_MAX`, so that it can go on until the runner orders its end. Either the last
    /// phase gets longer, or a phase is added after it.
    ///
    /// Returns the least time for which the last phase must run, which the runner puts into its `EndOrder`: the planned
    /// length of a lengthened phase, or zero for an added one. A replayed trace and simulated users cannot go on. The
    /// profile then stays as it is, and the result is `CANNOT_BE_EXTENDED`.
    pub fn extend_load(&mut self) -> Duration {
        if !self.users.is_empty() {
            return CANNOT_BE_EXTENDED;
        }
        let Some(last) = self.phases.last_mut() else { return CANNOT_BE_EXTENDED };
        let last_rate = match &last.rate {
            // Poisson arrivals are drawn in advance, and would fill the memory. So an added phase goes on with even
            // gaps.
            Some(RateShape::Constant(rate)) if last.arrivals == Arrivals::Poisson => Some(*rate),
            // A closed phase, or one with a constant rate and even gaps, can simply last longer.
            None | Some(RateShape::Constant(_)) => {
                let planned = last.duration.0;
                last.duration = Span(planned + EXTENSION_MAX);
                return planned;
            }
            Some(RateShape::Ramp { from, to }) if to.get() == 0.0 => Some(*from),
            Some(RateShape::Ramp { to: rate, .. } | RateShape::Spike { base: rate, .. }) => Some(*rate),
            Some(shape) => {
                shape.steps().and_then(|steps| steps.iter().rfind(|rate| rate.get() > 0.0)).copied()
            }
        };

        // A further phase goes on at the last rate that is not zero. It is left out if the faults end in time.
        let Some(rate) = last_rate else { return CANNOT_BE_EXTENDED };
        let extension = Phase {
            name: EXTENSION_PHASE.to_owned(),
            rate: Some(RateShape::Constant(rate)),
            arrivals: Arrivals::default(),
            duration: Span(EXTENSION_MAX),
            measured: false,
            drain_first: false,
            ..last.clone()
        };
        // Phase names must be unique, and the user has taken this one.
        if self.phases.iter().any(|phase| phase.name == extension.name) {
            return CANNOT_BE_EXTENDED;
        }
        self.phases.push(extension);
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constant_rate_goes_on_and_a_ramp_keeps_its_shape() {
        let mut steady = Profile::load("failover", |_| ()).unwrap();
        assert_eq!(steady.extend_load(), Duration::from_secs(50));
        assert_eq!(steady.phases.len(), 2);
        assert!(steady.phases[1].duration.0 > EXTENSION_MAX);

        let planned = Profile::load("ramp", |_| ()).unwrap();
        let mut ramp = planned.clone();
        let last_phase = ramp.extend_load();
        let added = planned.phases.len();
        assert_eq!(ramp.phases[..added], planned.phases);
        assert!(!ramp.phases[added].measured);
        assert!(!ramp.waits_before(added), "the extension takes over the backlog");
        let load_end = LoadEnd::default();
        assert!(!load_end.leaves_out_last_phase());
        load_end.announce(EndOrder { last_phase, upgrades: Vec::new() });
        assert!(load_end.leaves_out_last_phase());
    }
}
