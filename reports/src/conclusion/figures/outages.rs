//! Reads how long a subject was unavailable in a phase without a fault.

use queuebench_model::{Doubt, Fate, Phase, UnplannedOutage};

use super::{Observed, Reading};
use crate::conclusion::{parts, statistics::fault_cost::LASTING_S};

/// The number of messages that were due is an estimate, so a few may seem to be served during an outage.
const SERVED_SHARE_MAX: f64 = 0.1;
/// Fewer waiting messages may all be slow by themselves.
const WAITING_MIN: u64 = 10;
/// A silence must exceed a service's own steps by this factor.
const STEP_FACTOR: f64 = 2.0;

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
        let failing_s = (failures.share() * phase.length_s()).max(self.missing_in_a_row_s());
        // Without a long wait or many failures, nothing was silent for long. But a service's shortest wait may still be that
        // of a backlog.
        let has_waited = longest_wait_s >= LASTING_S || trial.service.is_some() && phase.silence.is_some();
        if has_waited || failing_s >= LASTING_S || parts::most_failing(phase).is_some() {
            let silent_s = phase
                .silence
                .map_or_else(|| idle_s(phase, is_read, longest_wait_s), |silence| silence.suspect_s);
            reading.widen(
                silent_s.max(failing_s) * 1e6,
                "for that long no message was completed while others waited or failed, which may hide outages; look at the chart over time, or raise the limit",
            );
        }
        let after_load_s = self.silence_after_load_s();
        if after_load_s >= LASTING_S {
            reading.widen(
                reading.range[1] + after_load_s * 1e6,
                "after the load, messages waited for that long while none was completed; make the load longer, or raise the limit",
            );
        }
        if self.outages().any(|outage| outage.is_lower_bound)
            || matches!(trial.doubt, Some(Doubt::Unreadable(_)))
        {
            reading.widen(f64::INFINITY, "the trial did not see the end of an outage; make the load longer");
        }
        reading
    }

    /// For how long a service finished none of its backlog after the load, and then went on. The search for outages has only those
    /// that begin within the load. A service that has paused as long before only works in steps.
    fn silence_after_load_s(&self) -> f64 {
        let Self { trial, phase, .. } = *self;
        if trial.service.is_none() || trial.phases.iter().any(|later| later.start_s > phase.start_s) {
            return 0.0;
        }
        let load_end_s =
            phase.timeline.as_ref().map_or(phase.end_s, |timeline| phase.start_s + timeline.length_s());
        let mut step_s = 0.0_f64;
        let mut total_s = 0.0;
        for step in trial.series.windows.split_inclusive(|window| window.received > 0) {
            let [silent @ .., last] = step else { continue };
            let silent_s = silent.len() as f64 * trial.series.window_s;
            let Some(first) = silent.first().filter(|_| last.received > 0) else { continue };
            if first.start_s < load_end_s {
                step_s = step_s.max(silent_s);
            } else if first.backlog >= Some(WAITING_MIN)
                && silent_s >= LASTING_S
                && silent_s > STEP_FACTOR * step_s
                && self.outages().all(|outage| outage.end_s() <= first.start_s)
            {
                total_s += silent_s;
            }
        }
        total_s
    }

    /// For how long nearly every message went missing. A limit may allow their number, but not that they come in a row.
    fn missing_in_a_row_s(&self) -> f64 {
        let Self { trial, phase, .. } = *self;
        let mut missing = Vec::new();
        for stretch in trial.evidence.iter().flat_map(|evidence| evidence.stretches_with(Fate::Lost)) {
            if let Some([from_s, to_s]) = stretch.time_s
                && (phase.start_s..phase.end_s).contains(&from_s)
            {
                missing.push(Missing { from_s, to_s, count: stretch.count as f64 });
            }
        }
        missing.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));

        let mut total_s = 0.0;
        let mut rest = &missing[..];
        while let Some(first) = rest.first() {
            match (1..=rest.len()).rev().find(|length| is_in_a_row(phase, &rest[..*length])) {
                Some(length) => {
                    total_s += rest[length - 1].to_s - first.from_s;
                    rest = &rest[length..];
                }
                None => rest = &rest[1..],
            }
        }
        total_s
    }
}

/// Missing messages that lie close together.
struct Missing {
    from_s: f64,
    to_s: f64,
    count: f64,
}

/// Whether hardly a message was served between the first of these and the last, and those few were far apart.
fn is_in_a_row(phase: &Phase, missing: &[Missing]) -> bool {
    let (from_s, to_s) = (missing[0].from_s, missing[missing.len() - 1].to_s);
    let count: f64 = missing.iter().map(|some| some.count).sum();
    let served = (due_between(phase, from_s, to_s) - count).max(0.0);
    served <= SERVED_SHARE_MAX * count && (to_s - from_s) / (served + 1.0) >= LASTING_S
}

/// About how many messages were due between two times of the trial.
fn due_between(phase: &Phase, from_s: f64, to_s: f64) -> f64 {
    let Some(timeline) = &phase.timeline else { return phase.achieved_per_s * (to_s - from_s) };
    let mut due = 0.0;
    let mut start_s = phase.start_s;
    for slice in &timeline.slices {
        let end_s = phase.start_s + slice.end_s;
        let overlap_s = end_s.min(to_s) - start_s.max(from_s);
        if overlap_s > 0.0 {
            due += slice.due as f64 * overlap_s / (end_s - start_s);
        }
        start_s = end_s;
    }
    due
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
