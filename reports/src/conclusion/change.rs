//! How a figure changed from one subject to another under the same load, and how far the trials show that.

use queuebench_model::{Metric, TRIALS_MIN};

use super::{
    Concluded, Subject,
    comparisons::are_comparable,
    gate::counterpart,
    statistics::is_decided,
    table::{Compared, Pairing, Proves},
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
    /// One of them fell behind.
    Backlog,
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

    /// The first of the `earlier` runs that has a counterpart of the subject: its index, and that counterpart.
    pub(crate) fn first_counterpart<'b>(
        &self,
        subject: &Subject,
        earlier: &[&'b Self],
    ) -> Option<(usize, &'b Subject)> {
        earlier.iter().enumerate().find_map(|(index, run)| Some((index, self.counterpart(subject, run)?)))
    }
}

impl Difference {
    /// Between subjects that took turns in the same rounds. `None` in a first look, if they went through different faults,
    /// or if the figure of either did not last through its hold.
    pub(crate) fn in_rounds(
        run: &Concluded,
        pair: [&Subject; 2],
        phase: &str,
        metric: Metric,
    ) -> Option<Self> {
        let [from, to] = pair;
        let has_same_faults = from.row(phase).conditions.faults == to.row(phase).conditions.faults;
        let has_lapse = pair.iter().any(|subject| subject.row(phase).lapse_in_hold.is_some());
        let is_first_look = from.trials.len().min(to.trials.len()) < TRIALS_MIN;
        if is_first_look
            || !has_same_faults
            || has_lapse
            || !are_comparable(from.measured(), to.measured(), metric)
        {
            return None;
        }
        Self::new(pair, phase, metric, Pairing::InRounds(run.rule))
    }

    /// The subject whose figure has failed, so that the two have no ratio. `None` in a first look, which compares nothing.
    pub(crate) fn failed_side<'s>(
        pair: [&'s Subject; 2],
        phase: &str,
        metric: Metric,
    ) -> Option<&'s Subject> {
        if pair.iter().any(|subject| subject.trials.len() < TRIALS_MIN) {
            return None;
        }
        pair.into_iter().rfind(|subject| subject.has_failed(phase, metric))
    }

    /// Rounds of two runs share no disturbances, so they are not paired.
    pub(crate) fn across_runs(pair: [&Subject; 2], phase: &str, metric: Metric) -> Option<Self> {
        Self::new(pair, phase, metric, Pairing::AcrossRuns)
    }

    fn new(pair: [&Subject; 2], phase: &str, metric: Metric, pairing: Pairing) -> Option<Self> {
        let [from, to] = pair.map(|subject| subject.judged(phase, metric));
        let Compared { ratio, ci95, verdict } = to.compare(&from, pairing)?;
        let is_partial = !from.proves.can_win() || !to.proves.can_win();
        let are_bounds = [from, to].map(|figure| !is_partial && figure.proves == Proves::AtLeastAsGood);
        let differs = matches!(verdict, ComparisonVerdict::Better | ComparisonVerdict::Worse);
        let shown = match (ci95, are_bounds.contains(&true)) {
            _ if is_partial => Shown::PartialLoad,
            _ if pair.iter().any(|subject| subject.row(phase).grows_with_load(metric)) => Shown::Backlog,
            (None, _) => Shown::TooFewTrials,
            (Some([low, high]), true) if differs => Shown::AtLeast(if ratio > 1.0 { low } else { high }),
            (Some(_), true) => Shown::HarnessLimited,
            (Some(ci95), false) if differs => Shown::Change(ci95),
            (Some([low, high]), false) if is_decided(ci95, verdict) => {
                Shown::Same((high - 1.0).max(1.0 - low))
            }
            (Some(ci95), false) => Shown::Open(ci95),
        };
        Some(Self { ratio, ci95, shown, are_bounds })
    }
}
