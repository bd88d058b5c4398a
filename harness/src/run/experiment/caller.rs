//! What only a load test (a caller of the library's `LoadTest`) can ask for, since no flag could carry it.

use std::time::Duration;

use queuebench_harness::profile::{FaultAction, Profile, ScheduledFault};
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::Span;
use queuebench_harness::user_code::UserCode;

use super::assignment::{self, Assignment};
use super::gates::Gates;
use super::usage::Usage;

#[derive(Debug, Default)]
pub(crate) struct Caller {
    /// Replaces the name that a load gets from its flags.
    pub(crate) name: String,
    pub(crate) user_code: UserCode,
    /// The name of each own fault, and its time from the start of the measured load.
    pub(crate) faults: Vec<(String, Span)>,
    /// The subjects that a bench's filter has chosen; `None` for all.
    pub(crate) chosen: Option<Vec<String>>,
    /// Whether a subject that cannot start is skipped, as in a built-in list. A bench does that.
    pub(crate) may_skip: bool,
}

impl Caller {
    /// Removes the subjects that a bench's filter did not choose, and the gates that name only such subjects.
    pub(super) fn keep_chosen(
        &self,
        subjects: &mut Vec<SubjectRequest>,
        gates: &mut Gates,
        profile: &Profile,
    ) {
        let Some(chosen) = &self.chosen else { return };
        subjects.retain(|subject| chosen.contains(&subject.name));
        let names: Vec<&str> = chosen.iter().map(String::as_str).collect();
        let mut phases: Vec<&str> = profile.phases.iter().map(|phase| phase.name.as_str()).collect();
        // A gate may also name `probe`, the one measured phase of a capacity search.
        phases.push("probe");
        gates.gates.retain(|gate| gate.check_names(&names, &phases).is_ok());
    }

    /// Adds three things to the profile: the `keys` that only methods of `LoadTest` set, the test's faults, and its handler.
    /// Call it after all other keys are set: setting a key passes the profile through TOML, which drops what TOML cannot hold.
    pub(super) fn apply(&self, keys: &[Assignment], profile: &mut Profile) -> anyhow::Result<()> {
        // Only `.max_attempts()` and `.backoff()` set keys of `[consumer]` here. They need a handler or simulated work.
        let has_jobs = self.user_code.handler.is_some() || profile.consumer.is_some();
        if !has_jobs && keys.iter().any(|assignment| assignment.key.starts_with("consumer.")) {
            let message = ".max_attempts() and .backoff() need jobs that can fail: give .handler()";
            return Err(Usage::new(message).into());
        }
        assignment::apply_keeping_lines(keys, profile, &mut [])?;
        self.place_faults(profile)?;
        if let Some(handler) = &self.user_code.handler {
            profile.use_handler(handler.allows_dead_letters());
        }
        Ok(())
    }

    /// Adds the test's own faults to the profile. The test counts their times from the first measured phase, and the
    /// profile from the start of the trial. Refuses a fault that is due after the load has ended.
    fn place_faults(&self, profile: &mut Profile) -> Result<(), Usage> {
        let warm_up = profile.phases.iter().take_while(|phase| !phase.measured);
        let start: Duration = warm_up.map(|phase| phase.duration.0).sum();
        let measured = Span(profile.planned_duration() - start);
        for (name, after) in &self.faults {
            if after.0 >= measured.0 {
                return Err(Usage::new(format!(
                    ".fault_with(): `{name}` is due after {after}, and the measured load lasts {measured}; give a \
                     longer .duration()"
                )));
            }
            profile.faults.push(ScheduledFault::new(Span(start + after.0), FaultAction::Own(name.clone())));
        }
        Ok(())
    }
}
