//! The runner's side of a load that lasts until a rolling restart or an upgrade is over.

use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_model::Trial;

use super::shards::Finished;
use crate::run::experiment::time_limit;

/// The load goes on after the last member is back, so that its recovery shows: for a quarter of its planned length,
/// within these bounds.
const CALM_MIN: Duration = Duration::from_secs(3);
const CALM_MAX: Duration = Duration::from_secs(10);
/// A shorter extension is not recorded, since any phase may end this much later than planned.
const NOTICEABLE_S: f64 = 1.0;

#[derive(Clone, Copy)]
pub(crate) struct LoadExtension {
    /// The planned length of the phase that goes on.
    pub(super) last_phase: Duration,
    /// The number of phases, with any that was added.
    phases: usize,
    /// How long the load goes on after the last member is back.
    pub(crate) calm: Duration,
    /// How long the trial may still take once its faults are over.
    pub(super) time_limit: Duration,
}

impl LoadExtension {
    /// Changes `profile` so that its load goes on until the runner orders its end. Returns `None`, and changes nothing,
    /// if the profile has no rolling restart or upgrade, which are the faults that may outlast the load.
    pub(crate) fn add_to(profile: &mut Profile) -> Option<Self> {
        if !profile.has_rolling_fault() {
            return None;
        }
        let calm = (profile.planned_duration() / 4).clamp(CALM_MIN, CALM_MAX);
        let time_limit = time_limit(profile);
        let last_phase = profile.extend_load();
        Some(Self { last_phase, phases: profile.phases.len(), calm, time_limit })
    }

    /// Records how much longer than planned the load ran. Adds a warning if the load still ended before a fault did.
    pub(crate) fn add_to_record(self, finished: &mut Finished) {
        let trial = &mut finished.result.trial;
        trial.extension_s = self.length_s(trial).filter(|length_s| *length_s >= NOTICEABLE_S);
        let load_end_s = trial.phases.last().map_or(0.0, |phase| phase.end_s);
        let is_outlasted =
            trial.faults.iter().any(|fault| fault.end_s.is_some_and(|end_s| end_s > load_end_s));
        if is_outlasted && !finished.result.partial {
            let text = "the load ended before the last member was back: a trace and simulated users cannot go on, and \
                        other loads go on for at most 20 minutes";
            finished.warnings.push(text.to_owned());
        }
    }

    /// Returns by how many seconds the last phase was longer than planned; `None` if the trial did not get to that
    /// phase.
    fn length_s(self, trial: &Trial) -> Option<f64> {
        let last = trial.phases.get(self.phases.checked_sub(1)?)?;
        Some(last.end_s - last.start_s - self.last_phase.as_secs_f64())
    }
}
