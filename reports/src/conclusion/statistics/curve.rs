//! A subject's curve: its steps gathered by rate, and where it ends.

use queuebench_model::{CurveRecord, Interval, KeptUp, RateStep, StepLimit, TRIALS_MIN};

use super::{Vote, kept_up_in_most, median};
use crate::text::bounds;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Curve {
    /// By rising rate.
    pub points: Vec<CurvePoint>,
    /// Whether the check next above the highest kept rate was not decided, so that the subject may carry more.
    has_open_check: bool,
    /// Whether a search has moved its end off the ladder.
    pub(crate) is_searched: bool,
}

/// All trials of one rate.
#[derive(Clone, Debug, PartialEq)]
pub struct CurvePoint {
    pub offered_per_s: f64,
    pub trials: usize,
    pub calm_trials: usize,
    /// The calm ones if there are enough, or else all. Never empty.
    pub(crate) steps: Vec<RateStep>,
    /// A longer trial at this rate. It alone then gives the verdict and the figures.
    pub check: Option<RateStep>,
}

impl Curve {
    pub fn from_steps(steps: &[RateStep]) -> Self {
        let mut steps = steps.to_vec();
        steps.sort_by(|a, b| a.offered_per_s.total_cmp(&b.offered_per_s));
        let by_rate = steps.chunk_by(|a, b| a.offered_per_s == b.offered_per_s);
        Self { points: by_rate.map(CurvePoint::from_steps).collect(), ..Self::default() }
    }

    /// The curve that a run reports.
    pub fn reported(record: &CurveRecord) -> Self {
        let on_ladder = Self::from_steps(&record.steps).decided().with_checks(&record.checks).without_tries();
        on_ladder.with_search(&record.search)
    }

    /// Adds two rates of a search: the highest that lasted in most of three trials, and the lowest that was missed above all
    /// that ever lasted. The others were only tried on the way.
    fn with_search(mut self, trials: &[RateStep]) -> Self {
        let Some([lasted_per_s, missed_per_s]) = self.lasted_and_missed_per_s() else { return self };
        let mut tried = Self::from_steps(trials).points;
        tried.retain(|point| lasted_per_s < point.offered_per_s && point.offered_per_s < missed_per_s);
        let confirmed = tried.iter().rfind(|point| point.trials >= TRIALS_MIN && point.kept_up());
        let ever_kept = tried.iter().rposition(|point| point.kept_trials() > 0);
        let missed = tried[ever_kept.map_or(0, |at| at + 1)..]
            .iter()
            .find(|point| point.verdict() == KeptUp::No && !point.is_beyond_harness());

        // The ladder's end is the last point.
        let end = self.points.pop();
        self.has_open_check &= missed.is_none();
        self.is_searched = confirmed.or(missed).is_some();
        self.points.extend(confirmed.map(CurvePoint::with_typical_check));
        self.points.extend(missed.map(CurvePoint::with_typical_check).or(end));
        self
    }

    /// The highest rate that lasted in a long trial, and the next one, if the subject itself fell behind there.
    pub fn lasted_and_missed_per_s(&self) -> Option<[f64; 2]> {
        Some([self.lasted()?.offered_per_s, self.own_miss()?.offered_per_s])
    }

    /// A rate that did not last ends the curve, whatever short trials showed above it. Nor do they count between that rate
    /// and the one that lasted.
    ///
    /// A check that is not decided shows neither. If it lies next above the one that lasted, the curve goes on
    /// only with the rates at which short trials fell behind.
    fn with_checks(mut self, checks: &[RateStep]) -> Self {
        for check in checks.iter().filter(|check| !check.undecided) {
            let index = self.points.partition_point(|point| point.offered_per_s < check.offered_per_s);
            if self.at(check.offered_per_s).is_none() {
                self.points.insert(index, CurvePoint::from_steps(&[*check]));
            }
            self.points[index].check = Some(*check);
        }
        if let [.., above, lasted] = checks
            && lasted.kept_up
            && above.offered_per_s > lasted.offered_per_s
            && self.at(above.offered_per_s).is_none_or(|point| point.check.is_none())
        {
            self.points.retain(|point| point.offered_per_s <= lasted.offered_per_s || !point.kept_up());
            self.has_open_check = true;
        }
        let has_failed = |point: &CurvePoint| point.check.is_some_and(|check| !check.kept_up);
        if let Some(end) = self.points.iter().position(has_failed) {
            self.points.truncate(end + 1);
            if let Some(lasted) = checks.iter().rfind(|check| check.kept_up) {
                self.points.retain(|point| {
                    point.check.is_some() || point.offered_per_s < lasted.offered_per_s || !point.kept_up()
                });
            }
        }
        self
    }

    /// Leaves out the rates that were only tried on the way to the end: those beyond it, and those whose few trials
    /// leave them open, unless they lack just one and lie below a rate that is known to be kept.
    fn without_tries(mut self) -> Self {
        // A provisional or interrupted run has fewer trials at every rate.
        let enough = self.points.iter().map(|point| point.trials).max().unwrap_or(0).min(TRIALS_MIN);
        let is_known = |point: &CurvePoint| {
            point.trials >= enough
                || point.check.is_some()
                || point.is_surely_behind()
                || point.is_surely_kept()
        };
        let kept = self.points.iter().rfind(|point| is_known(point) && point.kept_up());
        let kept_per_s = kept.map_or(0.0, |point| point.offered_per_s);
        let lacks_one_trial = |point: &CurvePoint| point.trials + 1 == enough && point.kept_up();
        self.points
            .retain(|point| is_known(point) || lacks_one_trial(point) && point.offered_per_s < kept_per_s);
        if let Some(end_per_s) = self.first_behind().map(|point| point.offered_per_s) {
            self.points.retain(|point| point.offered_per_s <= end_per_s);
        }
        self
    }

    /// The trial in which the highest kept rate lasted. It gives the subject's one throughput.
    pub(crate) fn lasted(&self) -> Option<RateStep> {
        self.last_kept()?.check
    }

    /// Leaves out the rates at which the trials do not show whether the subject keeps up.
    pub fn decided(mut self) -> Self {
        self.points.retain(|point| point.verdict() != KeptUp::NotDecided);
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

    /// The same, unless the harness was the limit there, could hardly send the rate below it, or left a rate between
    /// them open. Without an end of its own, a subject's highest kept rate is only a lower bound.
    pub(crate) fn own_end(&self) -> Option<&CurvePoint> {
        if self.has_open_check { None } else { self.own_miss() }
    }

    /// The same, also if a rate below it was left open. A search can still look between them.
    fn own_miss(&self) -> Option<&CurvePoint> {
        let was_strained = self.lasted().is_some_and(|check| is_mostly_our_delay(&check));
        self.first_behind().filter(|point| !was_strained && !point.is_beyond_harness())
    }

    /// Makes the harness the limit of each step that fell behind on a full machine.
    pub(crate) fn charge_full_machine_to_harness(&mut self) {
        let steps = self.points.iter_mut().flat_map(|point| point.steps.iter_mut().chain(&mut point.check));
        for step in steps.filter(|step| !step.kept_up && step.limited_by == Some(StepLimit::Machine)) {
            step.limited_by = Some(StepLimit::Harness);
        }
    }

    /// The rates between which it falls behind: one that all trials kept up with, and the first that most did not.
    pub(crate) fn end_per_s(&self) -> Option<[f64; 2]> {
        let always = self.points.iter().rfind(|point| point.kept_share() == 1.0).or(self.last_kept())?;
        Some([always.offered_per_s, self.first_behind()?.offered_per_s])
    }
}

impl CurvePoint {
    fn from_steps(all: &[RateStep]) -> Self {
        let calm: Vec<RateStep> = all.iter().copied().filter(|step| !step.disturbed).collect();
        let calm_trials = calm.len();
        let steps = if calm_trials >= TRIALS_MIN { calm } else { all.to_vec() };
        Self { offered_per_s: all[0].offered_per_s, trials: all.len(), calm_trials, steps, check: None }
    }

    /// For a point whose trials are all long. The one with the median p95, of those that agree with its verdict, stands for it.
    fn with_typical_check(&self) -> Self {
        let agrees = |step: &RateStep| step.verdict() == self.verdict();
        let mut agreeing = Vec::from_iter(self.steps.iter().copied().filter(agrees));
        agreeing.sort_by(|a, b| a.p95_us.total_cmp(&b.p95_us));
        Self { check: agreeing.get(agreeing.len() / 2).copied(), ..self.clone() }
    }

    /// The trials that give its verdict and its figures.
    pub(crate) fn judged(&self) -> &[RateStep] {
        if self.check.is_some() { self.check.as_slice() } else { &self.steps }
    }

    /// Whether no further short trial would make it a kept rate: two calm ones fell behind, or a long one did.
    pub fn is_surely_behind(&self) -> bool {
        let is_never_kept = self.judged().iter().all(|step| !step.kept_up && !step.undecided);
        is_never_kept && (self.check.is_some() || self.calm_trials * 2 > TRIALS_MIN)
    }

    /// Whether no further short trial would make it a missed rate: two calm ones kept up, and all others too.
    pub fn is_surely_kept(&self) -> bool {
        self.judged().iter().all(|step| step.kept_up) && self.calm_trials * 2 > TRIALS_MIN
    }

    pub(crate) fn kept_trials(&self) -> usize {
        self.judged().iter().filter(|step| step.kept_up).count()
    }

    pub(crate) fn kept_share(&self) -> f64 {
        self.kept_trials() as f64 / self.decided_trials().max(1) as f64
    }

    fn decided_trials(&self) -> usize {
        self.judged().iter().filter(|step| !step.undecided).count()
    }

    fn verdict(&self) -> KeptUp {
        kept_up_in_most(&Vec::from_iter(self.judged().iter().map(RateStep::verdict)))
    }

    pub fn kept_up(&self) -> bool {
        self.verdict() == KeptUp::Yes
    }

    /// Whether the harness could not do this rate. The point then says nothing about the subject.
    pub(crate) fn is_beyond_harness(&self) -> bool {
        !self.kept_up() && self.limited_by() == Some(StepLimit::Harness)
    }

    /// Whether disturbed trials decide its medians.
    pub(crate) fn is_disturbed(&self) -> bool {
        Vote::among(self.judged(), |step| step.disturbed).is_most()
    }

    /// The limit of most trials.
    pub(crate) fn limited_by(&self) -> Option<StepLimit> {
        let limits: Vec<StepLimit> = self.judged().iter().filter_map(|step| step.limited_by).collect();
        if !Vote::new(limits.len(), self.judged().len()).is_most() {
            return None;
        }
        limits.iter().copied().max_by_key(|limit| limits.iter().filter(|other| *other == limit).count())
    }

    pub(crate) fn median(&self, figure: fn(&RateStep) -> f64) -> f64 {
        median(&Vec::from_iter(self.judged().iter().map(figure))).unwrap_or_default()
    }

    /// With the range of the trials. `None` if it has failed, or no message arrived, in most of them.
    pub(crate) fn p95_us(&self) -> Option<Interval> {
        let median = self.median(|step| step.p95_us);
        let (low, high) = bounds(self.judged().iter().map(|step| step.p95_us));
        let ci95 = (self.judged().len() >= TRIALS_MIN).then_some([low, high]);
        let trials = self.judged().len().try_into().unwrap_or(u32::MAX);
        Interval { median, ci95, trials }.as_number().filter(|_| median > 0.0)
    }
}

/// Whether most of a step's p95 passed before the message was sent, and the subject was not the reason.
pub(crate) fn is_mostly_our_delay(step: &RateStep) -> bool {
    matches!(step.limited_by, Some(StepLimit::Machine | StepLimit::Harness)) && step.is_mostly_lag()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_that_we_could_hardly_send_is_a_lower_bound() {
        let step = |offered_per_s, kept_up| RateStep { offered_per_s, kept_up, ..RateStep::default() };
        let has_own_end = |schedule_lag_p95_us| {
            let limited_by = Some(StepLimit::Machine);
            let checks =
                vec![RateStep { p95_us: 300e3, schedule_lag_p95_us, limited_by, ..step(10.0, true) }];
            let steps = [step(10.0, true), step(15.0, false)].repeat(3);
            Curve::reported(&CurveRecord { steps, checks, ..CurveRecord::default() }).own_end().is_some()
        };
        assert_eq!([1e3, 200e3].map(has_own_end), [true, false]);
    }

    #[test]
    fn the_highest_rate_is_the_one_that_lasted_and_has_the_p95_of_that_trial() {
        let step = |offered_per_s, kept_up, p95_us| RateStep {
            offered_per_s,
            kept_up,
            p95_us,
            ..RateStep::default()
        };
        let short =
            [step(20.0, true, 1.0), step(50.0, true, 2.0), step(70.0, true, 3.0), step(100.0, false, 900.0)];
        let checks = vec![step(70.0, false, 800.0), step(50.0, false, 700.0), step(40.0, true, 60.0)];
        let curve =
            Curve::reported(&CurveRecord { steps: short.repeat(3), checks, ..CurveRecord::default() });
        assert_eq!(curve.end_per_s(), Some([40.0, 50.0]));
        assert_eq!(curve.last_kept().unwrap().p95_us().unwrap().median, 60.0);
        assert_eq!(curve.points.len(), 3);
    }

    #[test]
    fn a_check_that_is_not_decided_is_no_end() {
        let step = |offered_per_s, kept_up| RateStep { offered_per_s, kept_up, ..RateStep::default() };
        let undecided = |offered_per_s| RateStep { undecided: true, ..step(offered_per_s, false) };
        let ends = |checks: &[RateStep]| {
            let steps = [step(10.0, true), step(15.0, true), step(20.0, true), step(30.0, false)].repeat(3);
            let curve =
                Curve::reported(&CurveRecord { steps, checks: checks.to_vec(), ..CurveRecord::default() });
            assert!(curve.first_behind().is_some(), "the chart still shows where it falls behind");
            [curve.last_kept(), curve.own_end()].map(|point| point.map(|point| point.offered_per_s))
        };
        assert_eq!(ends(&[undecided(20.0), undecided(15.0), step(10.0, true)]), [Some(10.0), None]);
        assert_eq!(ends(&[undecided(20.0), step(15.0, false), step(10.0, true)]), [Some(10.0), Some(15.0)]);
        assert_eq!(
            ends(&[undecided(20.0)]),
            [Some(20.0), Some(30.0)],
            "the short trials are all that is known"
        );
    }

    #[test]
    fn a_search_moves_the_end_only_to_a_rate_that_lasted_in_most_of_three_trials() {
        let step = |offered_per_s, kept_up| RateStep { offered_per_s, kept_up, ..RateStep::default() };
        let end = |trials: &[(f64, bool)]| {
            let steps = [step(150.0, true), step(200.0, false)].repeat(3);
            let search = trials.iter().map(|(per_s, kept_up)| step(*per_s, *kept_up)).collect();
            let record =
                CurveRecord { steps, checks: vec![step(150.0, true)], search, ..CurveRecord::default() };
            Curve::reported(&record).lasted_and_missed_per_s().unwrap()
        };
        assert_eq!(end(&[(175.0, false), (168.0, true), (168.0, false), (168.0, true)]), [168.0, 175.0]);
        assert_eq!(end(&[(175.0, false), (168.0, true), (168.0, false), (168.0, false)]), [150.0, 175.0]);
        assert_eq!(
            end(&[(160.0, false), (175.0, true)]),
            [150.0, 200.0],
            "the miss may have been a disturbance"
        );
    }

    #[test]
    fn a_rate_needs_no_third_trial_if_two_agree() {
        let found = curve(&[(20.0, "kkk"), (30.0, "kk"), (50.0, "kkk"), (70.0, "bb")]);
        assert_eq!((found.points.len(), found.end_per_s()), (4, Some([50.0, 70.0])));
        assert_eq!(curve(&[(20.0, "kkk"), (30.0, "kk"), (40.0, "bb")]).end_per_s(), Some([30.0, 40.0]));
        assert_eq!(curve(&[(20.0, "kkk"), (30.0, "k"), (40.0, "bb")]).end_per_s(), Some([20.0, 40.0]));
    }

    /// Each rate with a letter for each trial: it was `k`ept up with, was `u`ndecided, fell `b`ehind, or did so while `d`isturbed.
    fn curve(rates: &[(f64, &str)]) -> Curve {
        let mut steps = Vec::new();
        for (offered_per_s, trials) in rates {
            steps.extend(trials.chars().map(|trial| RateStep {
                offered_per_s: *offered_per_s,
                kept_up: trial == 'k',
                undecided: trial == 'u',
                disturbed: trial == 'd',
                ..RateStep::default()
            }));
        }
        Curve::from_steps(&steps).decided().without_tries()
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
    fn a_rate_counts_only_if_most_of_all_its_trials_agree() {
        let rates = [(10.0, "kuk"), (15.0, "uuk"), (20.0, "uuu"), (25.0, "ubu"), (30.0, "bbu")];
        assert_eq!(curve(&rates).end_per_s(), Some([10.0, 30.0]));
    }

    #[test]
    fn disturbed_trials_count_only_for_want_of_calm_ones() {
        assert_eq!(curve(&[(10.0, "dkdkk")]).points[0].kept_share(), 1.0);
        assert!(curve(&[(10.0, "dkdkd")]).last_kept().is_none());
    }
}
