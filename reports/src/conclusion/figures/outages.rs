//! Reads how long a subject was unavailable in a phase without a fault.

use queuebench_model::{Doubt, Phase, UnplannedOutage};

use super::{Observed, Reading};
use crate::conclusion::{parts, statistics::fault_cost::LASTING_S};

impl Observed<'_> {
    /// No limit can name a phase that is not measured, so its outages count for the measured one after it.
    pub(in crate::conclusion) fn outages(&self) -> impl Iterator<Item = &UnplannedOutage> {
        let Self { trial, phase, .. } = *self;
        let earlier = trial.phases.iter().rev().filter(|other| other.start_s < phase.start_s);
        let start_s = earlier.take_while(|other| !other.measured).last().unwrap_or(phase).start_s;
        trial.outages.iter().filter(move |outage| outage.start_s < phase.end_s && outage.end_s() > start_s)
    }

    /// The outages that the search is sure of, up to the time in which messages waited and none was completed.
    pub(in crate::conclusion) fn unavailable(&self) -> Reading {
        let Self { run, trial, phase, failures } = *self;
        let found_us = self.outages().fold(0.0, |sum, outage| sum + outage.length_s * 1e6);
        let mut reading = Reading::exact(found_us);
        let is_read = run.consumes_in(&phase.name) && phase.end_to_end_us.count > 0;
        let waits = if is_read { phase.end_to_end_us } else { phase.response_us };
        let longest_wait_s = (waits.max - waits.min) / 1e6;
        let failing_s = failures.share() * phase.length_s();
        // Without a long wait or many failures, nothing was silent for long.
        if longest_wait_s >= LASTING_S || failing_s >= LASTING_S || parts::most_failing(phase).is_some() {
            let silent_s = phase
                .silence
                .map_or_else(|| idle_s(phase, is_read, longest_wait_s), |silence| silence.suspect_s);
            reading.widen(
                silent_s.max(failing_s) * 1e6,
                "messages waited or failed for that long while none was completed, which may hide outages; look at the chart over time, or raise the limit",
            );
        }
        if self.outages().any(|outage| outage.is_lower_bound)
            || matches!(trial.doubt, Some(Doubt::Unreadable(_)))
        {
            reading.widen(f64::INFINITY, "the trial did not see the end of an outage; make the load longer");
        }
        reading
    }
}

/// For a trial that did not record its silence: the most that its timeline may hide.
fn idle_s(phase: &Phase, is_read: bool, longest_wait_s: f64) -> f64 {
    let Some(timeline) = &phase.timeline else { return phase.length_s() };
    let track = match &timeline.deliveries {
        Some(deliveries) if is_read => deliveries,
        _ => &timeline.responses,
    };
    let slice_s = timeline.length_s() / track.slices.len().max(1) as f64;
    let mut total_s = 0.0;
    for idle in track.slices.split(|waits| waits.done > 0 || waits.backlog == 0) {
        // The silence may reach into the slice before, and the one after.
        let longest_s = longest_wait_s.min((idle.len() + 2) as f64 * slice_s);
        if !idle.is_empty() && longest_s >= LASTING_S {
            total_s += longest_s;
        }
    }
    // A shorter silence leaves no slice empty.
    total_s.max(longest_wait_s.min(2.0 * slice_s))
}
