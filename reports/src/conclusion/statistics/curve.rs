//! A subject's curve: its steps gathered by rate, and where it ends.

use queuebench_model::{Interval, RateStep, StepLimit, TRIALS_MIN};

use super::median;
use crate::{sort::sort_by, text::bounds};

#[derive(Clone, Debug, Default, PartialEq)]
#[doc(hidden)]
pub struct Curve {
    /// By rising rate.
    pub points: Vec<CurvePoint>,
}

/// All trials of one rate.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
pub struct CurvePoint {
    pub offered_per_s: f64,
    pub trials: usize,
    pub calm_trials: usize,
    /// Those that give its figures: the calm ones if there are enough, or else all. Never empty.
    pub(crate) steps: Vec<RateStep>,
}

#[doc(hidden)]
impl Curve {
    pub fn of(steps: &[RateStep]) -> Self {
        let mut steps = steps.to_vec();
        sort_by(&mut steps, |a, b| a.offered_per_s.total_cmp(&b.offered_per_s));
        let by_rate = steps.chunk_by(|a, b| a.offered_per_s == b.offered_per_s);
        Self { points: by_rate.map(CurvePoint::of).collect() }
    }

    /// Leaves out the rates that were only tried on the way to the end: those beyond it, and those with few trials.
    pub(crate) fn without_tries(mut self) -> Self {
        // A provisional or interrupted run has fewer trials at every rate.
        let enough = self.points.iter().map(|point| point.trials).max().unwrap_or(0).min(TRIALS_MIN);
        self.points.retain(|point| point.trials >= enough);
        if let Some(end_per_s) = self.first_behind().map(|point| point.offered_per_s) {
            self.points.retain(|point| point.offered_per_s <= end_per_s);
        }
        self
    }

    pub fn at(&self, offered_per_s: f64) -> Option<&CurvePoint> {
        self.points.iter().find(|point| point.offered_per_s == offered_per_s)
    }

    /// The highest rate that the subject kept up with. A pause may have set it back at a lower one.
    pub fn last_kept(&self) -> Option<&CurvePoint> {
        self.points.iter().rfind(|point| point.kept_up())
    }

    /// The rate above that. `None` if the subject kept up with the highest one.
    pub fn first_behind(&self) -> Option<&CurvePoint> {
        let kept = self.points.iter().rposition(CurvePoint::kept_up);
        self.points.get(kept.map_or(0, |at| at + 1))
    }

    /// The rates between which it falls behind: one that all trials kept up with, and the first that most did not.
    pub(crate) fn end_per_s(&self) -> Option<[f64; 2]> {
        let always = self.points.iter().rfind(|point| point.kept_share() == 1.0).or(self.last_kept())?;
        Some([always.offered_per_s, self.first_behind()?.offered_per_s])
    }

    /// The rate from which on the machine was full at every point.
    pub(crate) fn fills_machine_from_per_s(&self) -> Option<f64> {
        let full =
            self.points.iter().rev().take_while(|point| point.limited_by() == Some(StepLimit::Machine));
        Some(full.last()?.offered_per_s)
    }
}

impl CurvePoint {
    fn of(all: &[RateStep]) -> Self {
        let calm: Vec<RateStep> = all.iter().copied().filter(|step| !step.disturbed).collect();
        Self {
            offered_per_s: all[0].offered_per_s,
            trials: all.len(),
            calm_trials: calm.len(),
            steps: if calm.len() >= TRIALS_MIN { calm } else { all.to_vec() },
        }
    }

    pub(crate) fn kept_trials(&self) -> usize {
        self.steps.iter().filter(|step| step.kept_up).count()
    }

    pub(crate) fn kept_share(&self) -> f64 {
        self.kept_trials() as f64 / self.steps.len() as f64
    }

    /// Whether most trials did.
    pub fn kept_up(&self) -> bool {
        self.kept_share() > 0.5
    }

    /// Whether disturbed trials decide its medians.
    pub(crate) fn is_disturbed(&self) -> bool {
        self.steps.iter().filter(|step| step.disturbed).count() * 2 > self.steps.len()
    }

    /// The limit of most trials.
    pub(crate) fn limited_by(&self) -> Option<StepLimit> {
        let limits: Vec<StepLimit> = self.steps.iter().filter_map(|step| step.limited_by).collect();
        if limits.len() * 2 <= self.steps.len() {
            return None;
        }
        limits.iter().copied().max_by_key(|limit| limits.iter().filter(|other| *other == limit).count())
    }

    pub(crate) fn median(&self, figure: fn(&RateStep) -> f64) -> f64 {
        median(&Vec::from_iter(self.steps.iter().map(figure))).unwrap_or_default()
    }

    /// With the range of the trials. `None` if no message arrived in most of them.
    pub(crate) fn p95_us(&self) -> Option<Interval> {
        let median = self.median(|step| step.p95_us);
        let (low, high) = bounds(self.steps.iter().map(|step| step.p95_us));
        let ci95 = (self.steps.len() >= TRIALS_MIN).then_some([low, high]);
        (median > 0.0).then(|| Interval {
            median,
            ci95,
            trials: self.steps.len().try_into().unwrap_or(u32::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rate with a letter for each trial: it was `k`ept up with, fell `b`ehind, or did so while `d`isturbed.
    fn curve(rates: &[(f64, &str)]) -> Curve {
        let mut steps = Vec::new();
        for (offered_per_s, trials) in rates {
            steps.extend(trials.chars().map(|trial| RateStep {
                offered_per_s: *offered_per_s,
                kept_up: trial == 'k',
                disturbed: trial == 'd',
                ..RateStep::default()
            }));
        }
        Curve::of(&steps).without_tries()
    }

    #[test]
    fn the_end_is_a_range_from_the_last_rate_that_every_trial_kept_up_with() {
        let unsteady = curve(&[(20.0, "kkk"), (30.0, "kkk"), (40.0, "kbk"), (50.0, "bkb"), (100.0, "b")]);
        assert_eq!(unsteady.last_kept().unwrap().offered_per_s, 40.0);
        assert_eq!(unsteady.end_per_s(), Some([30.0, 50.0]));
        assert_eq!(unsteady.points.len(), 4, "a single try is no point");
    }

    #[test]
    fn a_pause_at_a_low_rate_does_not_end_the_curve() {
        assert_eq!(curve(&[(10.0, "bbk"), (20.0, "kkk"), (30.0, "bbb")]).end_per_s(), Some([20.0, 30.0]));
    }

    #[test]
    fn disturbed_trials_count_only_for_want_of_calm_ones() {
        assert_eq!(curve(&[(10.0, "dkdkk")]).points[0].kept_share(), 1.0);
        assert!(curve(&[(10.0, "dkdkd")]).last_kept().is_none());
    }
}
