//! Lets the curve decide a comparison of the rounds, so that a script gets the same verdict as a reader.

use super::Curves;
use crate::{conclusion::statistics::latency_metric, record::ComparisonVerdict, run::Run};

/// Three rounds at one rate seldom prove a difference that the curve proves from all its neighbouring rates. The ratio and
/// its interval stay those of the rounds.
pub(in crate::conclusion) fn decide_by_curve(run: &mut Run) {
    let Some(curves) = Curves::from_run(run) else { return };
    let mut comparisons = std::mem::take(&mut run.comparisons);
    for comparison in
        comparisons.iter_mut().filter(|comparison| comparison.verdict == ComparisonVerdict::Same)
    {
        let phase = &comparison.phase;
        let has_faults = run.trials().any(|trial| !trial.faults.is_empty());
        let is_on_curve = comparison.metric == latency_metric(run, phase).key() && !has_faults;
        let Some(per_s) = run.asked_per_s(phase).filter(|_| is_on_curve) else { continue };
        if comparison.ratio < 1.0 && curves.leads_at(per_s, &comparison.a, &comparison.b) {
            comparison.verdict = ComparisonVerdict::Better;
        } else if comparison.ratio > 1.0 && curves.leads_at(per_s, &comparison.b, &comparison.a) {
            comparison.verdict = ComparisonVerdict::Worse;
        }
    }
    run.comparisons = comparisons;
}

impl Curves {
    /// Whether the answer names `leader` for a range with this rate, and `other` is one of its rivals.
    fn leads_at(&self, per_s: f64, leader: &str, other: &str) -> bool {
        let rankings =
            self.rankings.iter().filter(|ranking| ranking.subjects.iter().any(|name| name == other));
        rankings.flat_map(|ranking| &ranking.ranges).any(|range| {
            range.is_decided && range.best == [leader] && (range.from_per_s..=range.to_per_s).contains(&per_s)
        })
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::RateStep;

    use super::*;
    use crate::{sample, statistics::summarize};

    #[test]
    fn a_lead_on_the_curve_counts_at_the_rates_that_it_covers() {
        let (mut run, _) = sample::raw(3);
        run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
        for (trial, factor) in run.subjects[1].trials.iter_mut().zip([0.1, 1.0, 5.0]) {
            trial.phases.iter_mut().for_each(|phase| phase.end_to_end_us.p95 *= factor);
        }
        let verdicts = |run: &mut crate::record::Run| {
            summarize(run);
            let of_p95 = run.comparisons.iter().filter(|comparison| comparison.metric == "end_to_end_p95_us");
            Vec::from_iter(of_p95.take(2).map(|comparison| comparison.verdict))
        };
        assert_eq!(verdicts(&mut run), [ComparisonVerdict::Same; 2]);

        for (subject, p95_us) in run.subjects.iter_mut().zip([1e3, 4e3]) {
            let step =
                |offered_per_s| RateStep { offered_per_s, p95_us, kept_up: true, ..RateStep::default() };
            subject.edit(|subject| subject.curve.steps = [1e3, 2e3, 5e3].map(step).repeat(3));
        }
        assert_eq!(
            verdicts(&mut run),
            [ComparisonVerdict::Better, ComparisonVerdict::Same],
            "at 2,000 and 10,000/s"
        );
    }
}
