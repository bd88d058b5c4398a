//! Tells when a load is too coarse to show the outages that a limit forbids.

use queuebench_model::recovery::may_hide_outage;

use super::{Judge, samples::Sample};
use crate::conclusion::statistics::fault_cost::LASTING_S;

pub(crate) const TOO_SHORT: &str =
    "the rate is too low to show an outage as short as the limit; raise the rate or the limit";
const IN_STEPS: &str = "it finishes its messages in batches, and the gaps between those may hide outages; have it publish each result without delay, or set the gate on the latency";

impl Judge<'_> {
    /// Why outages that break a limit may fall between two messages, or between two of the subject's own steps.
    pub(super) fn why_outages_may_hide(
        &self,
        name: &str,
        samples: &[Sample<'_>],
        limit_us: f64,
    ) -> Option<&'static str> {
        if self.subject.faults().next().is_some() {
            return may_hide_outage(self.subject, name, limit_us).then_some(TOO_SHORT);
        }
        let limit_s = limit_us / 1e6;
        for (_, phase) in samples.iter().filter(|sample| sample.counts()).filter_map(Sample::trial) {
            if phase.offered_per_s.is_some_and(|per_s| per_s.recip() > LASTING_S.max(limit_s)) {
                return Some(TOO_SHORT);
            }
            if phase.silence.is_some_and(|silence| silence.with_steps_s > limit_s) {
                return Some(IN_STEPS);
            }
        }
        None
    }
}
