//! What only a load test can ask for, since no flag could carry it.

use std::time::Duration;

use queuebench_harness::user_code::UserCode;

use super::Usage;
use super::resolve::Draft;
use crate::envelope::Stamp;
use crate::profile::{FaultAction, Profile, ScheduledFault};
use crate::units::Span;

#[derive(Debug, Default)]
pub(crate) struct Caller {
    /// Replaces the name that a load gets from its options.
    pub(crate) name: String,
    pub(crate) user_code: UserCode,
    /// The name of each own fault, and its time from the start of the measured load.
    pub(crate) faults: Vec<(String, Span)>,
    pub(crate) stamp: Option<Stamp>,
    pub(crate) max_attempts: Option<u32>,
    pub(crate) backoff: Option<Span>,
    /// The subjects that a bench's filter has chosen; `None` for all.
    pub(crate) chosen: Option<Vec<String>>,
}

impl Caller {
    /// Leaves out the subjects that were not chosen, and the gates that are only about them.
    pub(super) fn choose(&self, draft: &mut Draft) {
        let Some(chosen) = &self.chosen else { return };
        draft.subjects.retain(|subject| chosen.contains(&subject.name));
        let names: Vec<&str> = chosen.iter().map(String::as_str).collect();
        let mut phases: Vec<&str> = draft.profile.phases.iter().map(|phase| phase.name.as_str()).collect();
        // The one phase of a capacity search.
        phases.push("probe");
        draft.gates.gates.retain(|gate| gate.check_names(&names, &phases).is_ok());
    }

    /// Call it after the last key is set: setting a key drops what TOML cannot hold.
    pub(super) fn apply(&self, profile: &mut Profile) -> Result<(), Usage> {
        self.place_faults(profile)?;
        if let Some(handler) = &self.user_code.handler {
            profile.use_handler(handler.allows_dead_letters());
        }
        if let Some(stamp) = self.stamp {
            profile.set_stamp(stamp);
        }
        if self.max_attempts.is_none() && self.backoff.is_none() {
            return Ok(());
        }
        let Some(mut consumer) = profile.consumer().cloned() else {
            return Err(Usage::new(
                ".max_attempts() and .backoff() need jobs that can fail: give .handler()",
            ));
        };
        consumer.max_attempts = self.max_attempts.unwrap_or(consumer.max_attempts);
        consumer.backoff = self.backoff.unwrap_or(consumer.backoff);
        profile.set_consumer(Some(consumer));
        Ok(())
    }

    fn place_faults(&self, profile: &mut Profile) -> Result<(), Usage> {
        let warm_up = profile.phases.iter().take_while(|phase| !phase.measured);
        let start: Duration = warm_up.map(|phase| phase.duration.0).sum();
        let measured = Span(profile.planned_duration() - start);
        let mut timeline = profile.timeline();
        for (name, after) in &self.faults {
            if after.0 >= measured.0 {
                return Err(Usage::new(format!(
                    ".fault_with(): `{name}` is due after {after}, and the measured load lasts {measured}; give a \
                     longer .duration()"
                )));
            }
            timeline.push(ScheduledFault::new(Span(start + after.0), FaultAction::Own(name.clone())));
        }
        profile.set_timeline(timeline);
        Ok(())
    }
}
