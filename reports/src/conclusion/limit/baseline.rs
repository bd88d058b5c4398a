//! A limit that is a multiple of a baseline's figure.
//!
//! Both runs are noisy, so it fails only if the whole interval of their ratio lies beyond it.

use queuebench_model::{Direction, Metric, condition::Operator};

use super::{Judge, LimitOutcome, Measure, Ruling, evidence::Evidence};
use crate::{
    conclusion::table::{Compared, Figure, Pairing},
    record::AgainstBaseline,
};

/// Trials of one system differ by up to this factor between processes. A single trial may be off by as much, and so may
/// the ratio of too few for an interval.
pub(crate) const FEW_TRIALS_FACTOR: f64 = 4.0;

impl Judge<'_> {
    /// Also returns the limit as a figure, and the ratio.
    pub(crate) fn rule_against(
        &self,
        baseline: Option<&Judge<'_>>,
        phase: &str,
        measure: Measure,
        operator: Operator,
        times: f64,
    ) -> (Ruling, Option<f64>, Option<AgainstBaseline>) {
        let figure_of = |evidence: &Evidence<'_>| {
            if measure.is_count() { evidence.largest_or(&evidence.figure) } else { evidence.figure.clone() }
        };
        let evidence = self.evidence(phase, measure);
        let own = figure_of(&evidence);
        let unknown = (Ruling { outcome: LimitOutcome::Inconclusive, reading: own.clone() }, None, None);
        let Some(baseline) = baseline else { return unknown };
        let earlier = baseline.evidence(phase, measure);
        let before = figure_of(&earlier);
        let Some(base) = before.value else { return unknown };
        let limit = times * base;
        let mut ruling = Ruling::from_reading(own.clone(), operator, limit);
        let mut against = None;
        // The interval of a ratio gives the subject the benefit of the doubt, which a mere bound does not deserve.
        let has_ratio =
            !measure.is_count() && !own.is_coarse && !before.is_coarse && own.range[1].is_finite();
        if has_ratio
            && let Measure::Metric(metric) = measure
            && let [now, then] = [self, baseline].map(|judge| judge.rounds_as_figure(phase, metric))
            && let Some(compared) = now.compare(&then, Pairing::AcrossRuns)
        {
            let (outcome, found) =
                judge_ratio(operator, times, compared, now.clock_factors(&then), own.range[1] / base);
            ruling.outcome = outcome;
            against = (outcome != LimitOutcome::Inconclusive).then_some(found);
        } else if ruling.outcome == LimitOutcome::Passed {
            // The baseline's own failures only raise its figure, so they leave a pass as it is.
            let best = before.range[usize::from(measure.better() == Direction::Higher)];
            if best.is_finite() && !operator.must_hold(own.range, times * best) {
                ruling.outcome = LimitOutcome::Tolerated;
                let ratio = own.value.map_or(1.0, |value| value / base);
                against = Some(AgainstBaseline { ratio, ci95: None, decided: false });
            }
        }

        // A trial that stands alone is held against the worst such trial of the baseline.
        let worst = earlier.alone.first().and_then(|sample| sample.reading.value).unwrap_or(base);
        let room = if measure.is_count() || measure == Measure::KeptUp { 1.0 } else { FEW_TRIALS_FACTOR };
        let widest = match measure.better() {
            Direction::Lower => times * base.max(worst) * room,
            Direction::Higher => times * base.min(worst) / room,
        };
        for sample in evidence.alone {
            let alone = Ruling::from_reading(sample.reading, operator, widest);
            let is_grave =
                alone.outcome == LimitOutcome::Failed || alone.reading.harm.is_some() || measure.is_count();
            if measure.is_limited_by(operator, limit) && is_grave && alone.outcome > ruling.outcome {
                return (alone, Some(limit), None);
            }
        }
        (ruling, Some(limit), against)
    }

    /// The table's figure, with the failed messages counted.
    fn rounds_as_figure(&self, phase: &str, metric: Metric) -> Figure {
        let rounds = self.rounds(phase, metric).into_iter();
        let values = rounds.filter_map(|(round, reading)| Some((round, reading.value?)));
        self.table.figure(self.subject, phase, metric).with_rounds(values.collect())
    }
}

/// The shards' clocks may have moved the ratio by any factor between `by_clocks`, which its interval includes. The range
/// of the run's own figure reaches up to `highest` times the baseline's.
fn judge_ratio(
    operator: Operator,
    times: f64,
    Compared { ratio, ci95, .. }: Compared,
    by_clocks: [f64; 2],
    highest: f64,
) -> (LimitOutcome, AgainstBaseline) {
    let interval =
        ci95.unwrap_or([ratio / FEW_TRIALS_FACTOR * by_clocks[0], ratio * FEW_TRIALS_FACTOR * by_clocks[1]]);
    let [low, high] = interval;
    let may_hold = by_clocks.map(|factor| {
        operator.may_hold([low * (factor / by_clocks[0]), high * (factor / by_clocks[1])], times)
    });
    let whole = [low, high.max(highest)];
    let outcome = match may_hold {
        [false, false] => LimitOutcome::Failed,
        [true, true] if operator.must_hold(whole, times) => LimitOutcome::Passed,
        [true, true] => LimitOutcome::Tolerated,
        _ => LimitOutcome::Inconclusive,
    };
    let decided = ci95.is_some() || outcome != LimitOutcome::Tolerated;
    (outcome, AgainstBaseline { ratio, ci95: ci95.and(Some(whole)), decided })
}
