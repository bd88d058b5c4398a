//! A limit that is a multiple of a baseline's figure.
//!
//! Both runs are noisy, so the interval of their ratio decides. If it includes the limit, noise is what the baseline's own
//! trials show: the limit fails when two trials, and a third of all, miss it by more than that.

use queuebench_model::{Direction, Metric, TRIALS_MIN, condition::Operator};

use super::{
    Judge, LimitOutcome, LimitVerdict, Measure,
    every_trial::may_be_set_aside,
    samples::{Sample, Source, is_worse},
};
use crate::{
    conclusion::{
        figures::Reading,
        table::{ClockDoubt, Compared, Figure, Pairing},
    },
    record::{AgainstBaseline, BaselineFigure},
    text::bounds,
};

/// Trials of one system differ by up to this factor between processes. A single trial may be off by as much, and so may
/// the ratio of too few for an interval.
pub(crate) const FEW_TRIALS_FACTOR: f64 = 4.0;
const TOO_FEW: &str = "there are too few trials for an interval; give both runs three or more";
const OPEN: &str = "the interval includes the limit; more trials in both runs may decide it";
const NO_FIGURE: &str = "the baseline has no such figure; measure it again";
const HAS_FAILED: &str = "too many of the baseline's messages failed for it to have this figure; fix that, and measure the baseline again";

/// A verdict against a baseline.
pub(crate) struct BaselineVerdict {
    pub(crate) verdict: LimitVerdict,
    pub(crate) ratio: Option<AgainstBaseline>,
    /// Whether the interval includes the limit, so that more trials may decide it.
    pub(crate) is_open: bool,
}

/// What is held against the baseline.
#[derive(Clone, Copy)]
struct Bound<'b> {
    before: &'b BaselineFigure,
    phase: &'b str,
    measure: Measure,
    operator: Operator,
    times: f64,
}

impl Bound<'_> {
    fn limit(self) -> f64 {
        self.times * self.before.value
    }

    /// Moves a limit towards worse figures by a factor.
    fn widened(self, limit: f64, factor: f64) -> f64 {
        match self.measure.better() {
            Direction::Lower => limit * factor,
            Direction::Higher => limit / factor,
        }
    }

    fn is_missed_by(self, sample: &Sample<'_>, limit: f64) -> bool {
        LimitVerdict::from_reading(sample.reading.clone(), self.operator, limit).outcome
            == LimitOutcome::Failed
    }
}

impl Judge<'_> {
    /// What a later run must know of this one, to take it as its baseline. `subject` is the name in that run.
    pub(crate) fn as_baseline(&self, subject: &str, phase: &str, measure: Measure) -> Option<BaselineFigure> {
        let samples = self.samples(phase, measure);
        let figure = self.compared_figure(phase, measure, &samples);
        let value = figure.value?;
        let mut worst = Reading::exact(value);
        for sample in samples.iter().filter(|sample| stands_alone(sample, measure)) {
            if sample.reading.value.is_some() && is_worse(&sample.reading, &worst, measure.better()) {
                worst = sample.reading.clone();
            }
        }
        let best = figure.range[usize::from(measure.better() == Direction::Higher)];
        Some(BaselineFigure {
            subject: subject.to_owned(),
            phase: phase.to_owned(),
            value,
            best: best.is_finite().then_some(best),
            worst: worst.value?,
            trials: values_of_rounds(&samples),
            is_coarse: figure.is_coarse,
            clock_factors: self.clock_factors(phase, measure),
        })
    }

    pub(crate) fn rule_against(
        &self,
        before: Option<&BaselineFigure>,
        phase: &str,
        measure: Measure,
        operator: Operator,
        times: f64,
    ) -> BaselineVerdict {
        let mut samples = self.samples(phase, measure);
        let Some(before) = before else {
            let own = self.compared_figure(phase, measure, &samples);
            let is_known = own.is_known();
            let mut verdict = LimitVerdict::new(LimitOutcome::Inconclusive, own);
            if is_known {
                verdict = verdict.in_doubt(LimitOutcome::Inconclusive, NO_FIGURE);
            }
            return BaselineVerdict { verdict, ratio: None, is_open: false };
        };
        let bound = Bound { before, phase, measure, operator, times };
        let mut with_all = self.compare(&samples, bound);
        // Such a baseline has only the figure of its served messages. To beat that is a pass, but to miss it proves nothing.
        let outcome = with_all.verdict.outcome;
        if before.best.is_none() && outcome != LimitOutcome::Passed && !with_all.verdict.reading.has_failed()
        {
            let verdict = with_all.verdict.in_doubt(LimitOutcome::Inconclusive, HAS_FAILED);
            return BaselineVerdict { verdict, ratio: None, is_open: false };
        }
        if outcome != LimitOutcome::Failed {
            return with_all;
        }

        // It has failed, unless the trials that we disturbed are the reason.
        let wanted = self.wanted_trials(&samples);
        let may_repeat = self.may_repeat(&samples);
        let mut excuse = None;
        samples.retain(|sample| {
            let found = self.excuse_against_baseline(sample, bound);
            excuse = excuse.or(found);
            found.is_none()
        });
        let Some(excuse) = excuse else { return with_all };
        let left = samples.iter().filter(|sample| sample.is_round()).count();
        if left > 0 {
            let without = self.compare(&samples, bound);
            if without.verdict.outcome == LimitOutcome::Failed || left >= wanted {
                return without;
            }
        }
        with_all.verdict = with_all.verdict.in_doubt(LimitOutcome::Inconclusive, excuse);
        with_all.verdict.wants_repeat = may_repeat;
        with_all
    }

    fn excuse_against_baseline(&self, sample: &Sample<'_>, bound: Bound<'_>) -> Option<&'static str> {
        let (_, phase) = sample.trial()?;
        // We are the usual limit of a closed load, and were that in the baseline too.
        let is_usual = phase.offered_per_s.is_none() && !phase.is_disturbed();
        if is_usual || !may_be_set_aside(sample, bound.measure) || !bound.is_missed_by(sample, bound.limit())
        {
            return None;
        }
        self.disturbance_behind(sample, bound.measure, bound.limit())
    }

    fn compare(&self, samples: &[Sample<'_>], bound: Bound<'_>) -> BaselineVerdict {
        let mut found = self.compare_typical(samples, bound);
        if !bound.measure.is_limited_by(bound.operator, bound.limit()) {
            return found;
        }
        if found.verdict.outcome == LimitOutcome::Tolerated {
            let beyond_noise =
                bound.widened(bound.limit(), noise(&bound.before.trials, bound.measure.better()));
            let rounds = Vec::from_iter(samples.iter().filter(|sample| sample.is_round()));
            let missed = rounds.iter().filter(|sample| bound.is_missed_by(sample, beyond_noise)).count();
            if missed >= fewest_beyond_noise(rounds.len()) {
                found.verdict.outcome = LimitOutcome::Failed;
                found.verdict.reading.harm = Some(format!(
                    "{missed} of {} trials miss the limit by more than the noise of the baseline's trials",
                    rounds.len()
                ));
            }
        }

        // A trial that stands alone is held against the worst such trial of the baseline.
        let is_exact = bound.measure.is_count() || bound.measure == Measure::KeptUp;
        let room = if is_exact { 1.0 } else { FEW_TRIALS_FACTOR };
        let widest = bound.widened(bound.times * bound.before.worst, room);
        for sample in samples.iter().filter(|sample| stands_alone(sample, bound.measure)) {
            let alone = LimitVerdict::from_reading(sample.reading.clone(), bound.operator, widest);
            let is_grave = alone.outcome == LimitOutcome::Failed
                || alone.reading.harm.is_some()
                || bound.measure.is_count();
            if is_grave && alone.outcome > found.verdict.outcome {
                found = BaselineVerdict { verdict: alone, ratio: None, is_open: false };
            }
        }
        found
    }

    fn compare_typical(&self, samples: &[Sample<'_>], bound: Bound<'_>) -> BaselineVerdict {
        let Bound { before, phase, measure, operator, times } = bound;
        let own = self.compared_figure(phase, measure, samples);
        let mut verdict = LimitVerdict::from_reading(own.clone(), operator, bound.limit());
        // The interval of a ratio gives the subject the benefit of the doubt, which a mere bound does not deserve.
        let has_ratio =
            !measure.is_count() && !own.is_coarse && !before.is_coarse && own.range[1].is_finite();
        if has_ratio
            && let Measure::Metric(metric) = measure
            && let Some(compared) = ratio_of_rounds(metric, samples, before)
        {
            let [own_low, own_high] = self.clock_factors(phase, measure);
            let by_clocks = [own_low / before.clock_factors[1], own_high / before.clock_factors[0]];
            let (outcome, ratio) =
                judge_ratio(operator, times, compared, by_clocks, own.range[1] / before.value);
            verdict.outcome = outcome;
            let is_open = outcome == LimitOutcome::Tolerated && ratio.ci95.is_some();
            if is_open {
                verdict = verdict.in_doubt(outcome, OPEN);
            } else if outcome == LimitOutcome::Tolerated {
                verdict = verdict.in_doubt(LimitOutcome::Inconclusive, TOO_FEW);
            }
            let ratio = if outcome == LimitOutcome::Inconclusive { None } else { Some(ratio) };
            return BaselineVerdict { verdict, ratio, is_open };
        }
        // The baseline's own failures only raise its figure, so they leave a pass as it is.
        let is_within_doubt = before.best.is_some_and(|best| !operator.must_hold(own.range, times * best));
        if verdict.outcome == LimitOutcome::Passed && is_within_doubt {
            verdict.outcome = LimitOutcome::Tolerated;
            verdict.reading.doubt.get_or_insert_with(|| {
                "the baseline's figure is known only as a range; measure it again".to_owned()
            });
            let ratio = own.value.map_or(1.0, |value| value / before.value);
            let ratio = Some(AgainstBaseline { ratio, ci95: None, decided: false });
            return BaselineVerdict { verdict, ratio, is_open: false };
        }
        BaselineVerdict { verdict, ratio: None, is_open: false }
    }

    /// Two runs are compared by their medians, and by their largest counts.
    fn compared_figure(&self, phase: &str, measure: Measure, samples: &[Sample<'_>]) -> Reading {
        match measure {
            Measure::Metric(metric) if !measure.is_count() => {
                let rounds =
                    samples.iter().filter(|it| matches!(it.source, Source::Round(..) | Source::Missing));
                Reading::median(&Vec::from_iter(rounds.map(|sample| sample.reading.clone())), metric.better())
            }
            _ => self.typical(phase, measure, samples),
        }
    }

    /// The least and the most by which the error of the shards' clocks may multiply the figure.
    fn clock_factors(&self, phase: &str, measure: Measure) -> [f64; 2] {
        let doubt = self.table.row(self.subject, phase).clock_doubt(measure.metric());
        doubt.map_or([1.0; 2], ClockDoubt::factors)
    }
}

/// Whether no median may hide it: a trial with failed messages or an outage, the soak test, and any count or extreme.
fn stands_alone(sample: &Sample<'_>, measure: Measure) -> bool {
    match sample.source {
        Source::Hold(_) | Source::Run => true,
        _ => sample.reading.harm.is_some() || sample.counts() && measure.is_largest(),
    }
}

fn values_of_rounds(samples: &[Sample<'_>]) -> Vec<f64> {
    samples.iter().filter(|sample| sample.is_round()).filter_map(|sample| sample.reading.value).collect()
}

fn ratio_of_rounds(metric: Metric, samples: &[Sample<'_>], before: &BaselineFigure) -> Option<Compared> {
    let now = Figure::of_values(metric, values_of_rounds(samples).into_iter());
    now.compare(&Figure::of_values(metric, before.trials.iter().copied()), Pairing::AcrossRuns)
}

/// So many of a run's trials must miss a limit beyond noise to fail it. Among dozens, two always do by chance.
pub(in crate::conclusion) fn fewest_beyond_noise(trials: usize) -> usize {
    trials.div_ceil(3).max(2)
}

/// The baseline's slowest trial divided by its fastest, without a cold start.
pub(in crate::conclusion) fn noise(trials: &[f64], better: Direction) -> f64 {
    if trials.len() < TRIALS_MIN {
        return FEW_TRIALS_FACTOR;
    }
    let first = trials[0];
    let (lowest, highest) = bounds(trials[1..].iter().copied());
    let of_later = highest / lowest;
    // A cold start is further from the later trials than those are from each other.
    let is_cold_start = match better {
        Direction::Lower => first > highest * of_later,
        Direction::Higher => first < lowest / of_later,
    };
    let noise = if is_cold_start { of_later } else { highest.max(first) / lowest.min(first) };
    // Trials with a figure of zero have no ratio.
    if noise.is_finite() { noise } else { FEW_TRIALS_FACTOR }
}

/// The shards' clocks may have moved the ratio by any factor between `by_clocks`. The range of the run's own figure reaches
/// up to `highest` times the baseline's.
fn judge_ratio(
    operator: Operator,
    times: f64,
    Compared { ratio, ci95, .. }: Compared,
    by_clocks: [f64; 2],
    highest: f64,
) -> (LimitOutcome, AgainstBaseline) {
    let [low, high] = ci95.unwrap_or([ratio / FEW_TRIALS_FACTOR, ratio * FEW_TRIALS_FACTOR]);
    let may_hold = by_clocks.map(|factor| operator.may_hold([low * factor, high * factor], times));
    let whole = [low * by_clocks[0], f64::max(high * by_clocks[1], highest)];
    let outcome = match may_hold {
        [false, false] => LimitOutcome::Failed,
        [true, true] if operator.must_hold(whole, times) => LimitOutcome::Passed,
        [true, true] => LimitOutcome::Tolerated,
        _ => LimitOutcome::Inconclusive,
    };
    let decided = ci95.is_some() || outcome != LimitOutcome::Tolerated;
    (outcome, AgainstBaseline { ratio, ci95: ci95.and(Some(whole)), decided })
}
