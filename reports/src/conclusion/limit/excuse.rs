//! Why a miss may not be the subject's. Every latency includes the delays of harness and machine, so these can cause a miss,
//! but never a pass. They excuse no figure that is missed by more than they may have added.

use queuebench_model::{Metric, Phase, Trial, Unit, Until};

use super::{Judge, Measure, samples::Sample};
use crate::{
    conclusion::{
        statistics::{Vote, peak_per_s},
        table::Doubt,
    },
    run::SubjectKind,
};

const SENT_LATE: &str = "queuebench sent late; run it again on a quiet machine";

impl Judge<'_> {
    /// The excuse for falling behind, with what to do; `None` if there is none.
    pub(crate) fn excuse(&self, phase: &str, doubt: Doubt) -> Option<&'static str> {
        let is_beyond_workers = |_: &Trial, phase: &Phase| {
            phase.offered_per_s.zip(self.worker_limit_per_s).is_some_and(|(offered, limit)| offered > limit)
        };
        if Vote::in_phase(self.subject, phase, is_beyond_workers).is_most() {
            None
        } else if doubt.is_limited {
            Some("queuebench was the bottleneck; lower the load, or give it more cores or shards")
        } else if doubt.is_disturbed && SubjectKind::from_subject(self.subject).sees_its_work {
            // Otherwise that work may be the subject's own.
            Some("the machine was busy with other work; run it again on a quiet one")
        } else {
            doubt.sent_late.then_some(SENT_LATE)
        }
    }

    /// Why a sample that missed a limit might meet it otherwise, with what to do; `None` if nothing explains the miss.
    pub(super) fn excuse_for_miss(
        &self,
        sample: &Sample<'_>,
        measure: Measure,
        limit: f64,
    ) -> Option<&'static str> {
        if let Some(excuse) = self.disturbance_behind(sample, measure, limit) {
            return Some(excuse);
        }
        // We always send a little late. That explains a miss only if the other trials show that we can do better.
        let (Measure::Metric(metric), Some((_, phase))) = (measure, sample.trial()) else { return None };
        Until::for_metric(metric)?;
        let lag_us = Until::lowest_figure(metric, &phase.schedule_lag_us);
        let lags_us = self
            .subject
            .counted(&phase.name)
            .map(|(_, other)| Until::lowest_figure(metric, &other.schedule_lag_us));
        let least_lag_us = lags_us.fold(lag_us, f64::min);
        let is_explained = phase.blocked == 0 && sample.reading.range[0] - (lag_us - least_lag_us) <= limit;
        is_explained.then_some(SENT_LATE)
    }

    /// The disturbance that we measured in a sample's trial, if the figure would meet the limit without it.
    ///
    /// For example, a lag of 7 ms does not excuse a p99 of 2.7 s against a limit of 0.3 s, however busy the machine was.
    /// A count and a cost are never excused.
    pub(super) fn disturbance_behind(
        &self,
        sample: &Sample<'_>,
        measure: Measure,
        limit: f64,
    ) -> Option<&'static str> {
        let [lowest, highest] = sample.reading.range;
        let (trial, phase) = sample.trial()?;
        let name = &phase.name;
        let Measure::Metric(metric) = measure else { return None };
        if sample.reading.has_failed() || measure.is_count() || metric.is_cost() {
            return None;
        }
        let doubt = Doubt::of_trial(self.run, self.subject, trial, name);
        // The workers explain the backlog of a peak that is beyond them.
        let has_too_high_peak =
            self.worker_limit_per_s.is_some_and(|limit| peak_per_s(self.run, name) > limit);
        let delay_us = if has_too_high_peak { doubt.stood_still_us } else { doubt.delay_us };
        let may_meet = match (metric.unit(), phase.offered_per_s) {
            (Unit::Microseconds, _) => (lowest - delay_us).max(doubt.fastest_us.min(lowest)) <= limit,
            (Unit::PerSecond, Some(offered_per_s)) => {
                let copies = if metric == Metric::Received { self.run.profile.consumer_groups } else { 1 };
                let best_per_s = highest * (1.0 + delay_us / 1e6 / phase.length_s());
                best_per_s.min(offered_per_s * copies as f64) >= limit
            }
            // A closed load gets whatever CPU time the others leave.
            (Unit::PerSecond, None) => {
                let taken: f64 = phase.disturbance.iter().flat_map(|found| found.whole.shares()).sum();
                doubt.is_limited || highest >= limit * (1.0 - taken)
            }
            (_, offered_per_s) => lowest - offered_per_s.unwrap_or(0.0) * delay_us / 1e6 <= limit,
        };
        if may_meet { self.excuse(name, doubt) } else { None }
    }
}
