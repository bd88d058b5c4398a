//! Shards without a coordinator start when their scheduler lets them. Their rates add up only while they all run, so
//! they are put on one timeline before they are merged.

use indexmap::IndexMap;
use queuebench_model::{LoadVerdict, Trial};

/// The share of a phase that the shards may start apart.
const APART_SHARE_MAX: f64 = 0.1;

/// When the shards began each phase, in seconds after the start of the shard that was read first.
#[derive(Default)]
pub(super) struct Overlap {
    earliest_and_latest: IndexMap<String, (f64, f64)>,
}

impl Overlap {
    /// Moves a shard's trial, which began `late_s` after the first one's.
    pub(super) fn place(&mut self, trial: &mut Trial, late_s: f64) {
        shift(trial, late_s);
        for phase in &trial.phases {
            let at = phase.start_s;
            let (earliest, latest) = self.earliest_and_latest.entry(phase.name.clone()).or_insert((at, at));
            *earliest = earliest.min(at);
            *latest = latest.max(at);
        }
    }

    /// When the earliest shard began.
    pub(super) fn start_s(&self) -> f64 {
        self.earliest_and_latest.first().map_or(0.0, |(_, (earliest, _))| *earliest)
    }

    /// Lets the merged trial begin at 0. Marks the phases that the shards did not run together, and describes them.
    pub(super) fn finish(&self, trial: &mut Trial) -> Vec<String> {
        shift(trial, -self.start_s());
        let mut warnings = Vec::new();
        for phase in trial.phases.iter_mut().filter(|phase| phase.measured) {
            let apart_s =
                self.earliest_and_latest.get(&phase.name).map_or(0.0, |(earliest, latest)| latest - earliest);
            if apart_s > APART_SHARE_MAX * (phase.end_s - phase.start_s) {
                phase.load_verdict = LoadVerdict::GeneratorLimited;
                // It would show a load that never ran together.
                phase.timeline = None;
                warnings.push(format!(
                    "By their machines' clocks, the shards began phase {} {apart_s:.1} s apart, so the system did not \
                     get the planned load. Rates cover the time from the first start to the last end. With --on, \
                     shards start together.",
                    phase.name
                ));
            }
        }
        warnings
    }
}

/// Moves a trial's phases by so many seconds, and its windows by the nearest whole number of windows.
fn shift(trial: &mut Trial, by_s: f64) {
    for phase in &mut trial.phases {
        phase.start_s += by_s;
        phase.end_s += by_s;
    }
    let window_s = trial.series.window_s;
    for window in &mut trial.series.windows {
        window.start_s += (by_s / window_s).round() * window_s;
    }
}
