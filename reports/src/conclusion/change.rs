//! How a figure changed from one subject to another under the same load, and how far the trials show that.

use queuebench_model::{Metric, NOISE_THRESHOLD};

use super::{
    Concluded, Subject,
    gate::counterpart,
    statistics::{compare, fault_set, is_decided, ratio_across, verdict},
};
use crate::record::ComparisonVerdict;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    /// The later figure divided by the earlier one.
    pub(crate) ratio: f64,
    pub(crate) ci95: Option<[f64; 2]>,
    pub(crate) shown: Shown,
    /// Whether the earlier and the later figure are only bounds, because the harness was the limit.
    pub(crate) are_bounds: [bool; 2],
}

/// What the trials show of a difference.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shown {
    /// A part of the load was rejected or never sent.
    PartialLoad,
    TooFewTrials,
    /// A change, with its interval.
    Change([f64; 2]),
    /// The better one may be better still, so only this end of the interval holds.
    AtLeast(f64),
    HarnessLimited,
    /// Both are the same within this share.
    Same(f64),
    /// More trials may decide it.
    Open([f64; 2]),
}

impl Concluded {
    /// The subject of `baseline` that one of this run is compared with.
    pub(crate) fn counterpart<'b>(&self, subject: &Subject, baseline: &'b Self) -> Option<&'b Subject> {
        baseline.subject(&counterpart(&self.run, subject.measured(), &baseline.run)?.name)
    }
}

impl Difference {
    /// Between subjects that took turns in the same rounds. `None` if they went through different faults.
    pub(crate) fn in_rounds(
        run: &Concluded,
        pair: [&Subject; 2],
        phase: &str,
        metric: Metric,
    ) -> Option<Self> {
        let [from, to] = pair.map(Subject::measured);
        let found = compare(run.rule, to, from, phase, metric)
            .filter(|_| fault_set(from, phase) == fault_set(to, phase))?;
        Some(Self::judge(pair, phase, metric, (found.ratio, found.ci95), found.verdict))
    }

    /// Rounds of two runs share no disturbances, so they are not paired.
    pub(crate) fn across_runs(pair: [&Subject; 2], phase: &str, metric: Metric) -> Option<Self> {
        let [from, to] = pair.map(Subject::measured);
        let (ratio, ci95) = ratio_across(from, to, phase, metric)?;
        let found = ci95
            .map_or(ComparisonVerdict::NotEnoughData, |ci95| verdict(ci95, metric.better(), NOISE_THRESHOLD));
        Some(Self::judge(pair, phase, metric, (ratio, ci95), found))
    }

    fn judge(
        pair: [&Subject; 2],
        phase: &str,
        metric: Metric,
        (ratio, ci95): (f64, Option<[f64; 2]>),
        verdict: ComparisonVerdict,
    ) -> Self {
        let limited = pair.map(|subject| subject.is_limited(phase));
        let is_partial = matches!(metric, Metric::EndToEndP95 | Metric::ResponseP95)
            && pair
                .iter()
                .any(|subject| subject.has_high_error_share(phase) || subject.unsent_share(phase).is_some());
        let shown = match (ci95, verdict, limited) {
            _ if is_partial => Shown::PartialLoad,
            (None, ..) => Shown::TooFewTrials,
            (Some(ci95), ComparisonVerdict::Better | ComparisonVerdict::Worse, [false, false]) => {
                Shown::Change(ci95)
            }
            (Some([low, high]), ComparisonVerdict::Better, [false, true])
            | (Some([low, high]), ComparisonVerdict::Worse, [true, false]) => {
                Shown::AtLeast(if ratio > 1.0 { low } else { high })
            }
            (_, _, [true, _] | [_, true]) => Shown::HarnessLimited,
            (Some([low, high]), ..) if is_decided(ci95, verdict) => Shown::Same((high - 1.0).max(1.0 - low)),
            (Some(ci95), ..) => Shown::Open(ci95),
        };
        Self { ratio, ci95, shown, are_bounds: limited.map(|is_limited| is_limited && !is_partial) }
    }
}
