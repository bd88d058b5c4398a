//! Reads how long a subject was unavailable in a phase without a fault.

use queuebench_model::{Doubt, Phase, Trial, UnplannedOutage, Waits, recovery::may_hide_outage};

use super::{Judge, Reading, evidence::Evidence, of_trial::Observed};
use crate::conclusion::statistics::fault_cost::LASTING_S;

pub(crate) const TOO_SHORT: &str = "this load cannot show so short an outage; raise the rate or the limit";

impl Observed<'_> {
    pub(super) fn outages(&self) -> impl Iterator<Item = &UnplannedOutage> {
        let all = self.trial.outages.iter();
        all.filter(|outage| outage.start_s < self.phase.end_s && outage.end_s() > self.phase.start_s)
    }

    /// The outages that the search is sure of, up to the time in which messages waited or failed.
    pub(super) fn unavailable(&self) -> Reading {
        let Self { run, trial, phase, failures } = *self;
        let found_us = self.outages().fold(0.0, |sum, outage| sum + outage.length_s * 1e6);
        let mut reading = Reading { is_as_measured: false, ..Reading::exact(found_us) };
        let is_read = run.consumes_in(&phase.name) && phase.end_to_end_us.count > 0;
        let waits = if is_read { phase.end_to_end_us } else { phase.response_us };
        let longest_s = f64::max((waits.max - waits.min) / 1e6, failures.share() * phase.length_s());
        if longest_s >= LASTING_S {
            let silent_s = phase
                .silence
                .map_or_else(|| waiting_s(phase, is_read, waits.min), |silence| silence.suspect_s);
            reading.widen(
                longest_s.max(silent_s) * 1e6,
                "messages waited or failed for that long, which may hide outages; look at the chart over time, or raise the limit",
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

impl Judge<'_> {
    /// Why outages that break a limit may fall between two messages, or between two of the subject's own steps.
    pub(super) fn why_outages_may_hide(
        &self,
        name: &str,
        evidence: &Evidence<'_>,
        limit_us: f64,
    ) -> Option<&'static str> {
        if self.subject.faults().next().is_some() {
            return may_hide_outage(self.subject, name, limit_us).then_some(TOO_SHORT);
        }
        let limit_s = limit_us / 1e6;
        evidence.alone.iter().filter_map(|sample| sample.source).find_map(|(_, phase): (&Trial, &Phase)| {
            if phase.offered_per_s.is_some_and(|per_s| per_s.recip() > LASTING_S.max(limit_s)) {
                return Some(TOO_SHORT);
            }
            (phase.silence?.with_steps_s > limit_s).then_some(
                "it finishes its messages in steps, and the waits for those may hide outages; \
                 give results that come at once, or limit the latency instead",
            )
        })
    }
}

/// For a trial that did not record its silence: the most that its spells of long waits may hide.
fn waiting_s(phase: &Phase, is_read: bool, fastest_us: f64) -> f64 {
    let Some(timeline) = &phase.timeline else { return phase.length_s() };
    let track = timeline.deliveries.as_ref().filter(|_| is_read).unwrap_or(&timeline.responses);
    let slice_s = timeline.length_s() / track.slices.len().max(1) as f64;
    let spells = track.slices.split(|waits| waits.p95_us - fastest_us < LASTING_S * 1e6);
    let length_s = |spell: &[Waits]| {
        let longest_s = spell.iter().map(|waits| (waits.p95_us - fastest_us) / 1e6).fold(0.0, f64::max);
        // After one outage the waits only fall. Any other spell may have been silent throughout.
        let is_one = spell.is_sorted_by(|earlier, later| earlier.p95_us >= later.p95_us);
        if is_one { longest_s } else { spell.len() as f64 * slice_s + LASTING_S }
    };
    spells.map(length_s).sum()
}
