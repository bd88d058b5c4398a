//! How a figure changed from one subject to another under the same load, and how far the trials show that.

use queuebench_model::Metric;

use super::{
    Concluded, Subject,
    gate::counterpart,
    statistics::{Compared, Figure, Pairing, Proves, compare, fault_set, is_decided},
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
        let figures = [from, to].map(|subject| Figure::of(subject, phase, metric));
        Some(Self::new(&figures, Compared { ratio: found.ratio, ci95: found.ci95, verdict: found.verdict }))
    }

    /// Rounds of two runs share no disturbances, so they are not paired.
    pub(crate) fn across_runs(pair: [&Subject; 2], phase: &str, metric: Metric) -> Option<Self> {
        let figures = pair.map(|subject| Figure::of(subject.measured(), phase, metric));
        Some(Self::new(&figures, figures[1].compare(&figures[0], Pairing::AcrossRuns)?))
    }

    fn new(figures: &[Figure; 2], Compared { ratio, ci95, verdict }: Compared) -> Self {
        let is_partial = figures.iter().any(|figure| figure.omission.is_some());
        let are_bounds =
            figures.each_ref().map(|figure| !is_partial && figure.proves() == Proves::AtLeastAsGood);
        let differs = matches!(verdict, ComparisonVerdict::Better | ComparisonVerdict::Worse);
        let shown = match (ci95, are_bounds.contains(&true)) {
            _ if is_partial => Shown::PartialLoad,
            (None, _) => Shown::TooFewTrials,
            (Some([low, high]), true) if differs => Shown::AtLeast(if ratio > 1.0 { low } else { high }),
            (Some(_), true) => Shown::HarnessLimited,
            (Some(ci95), false) if differs => Shown::Change(ci95),
            (Some([low, high]), false) if is_decided(ci95, verdict) => {
                Shown::Same((high - 1.0).max(1.0 - low))
            }
            (Some(ci95), false) => Shown::Open(ci95),
        };
        Self { ratio, ci95, shown, are_bounds }
    }
}
