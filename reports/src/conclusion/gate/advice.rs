//! What a run says about its limits before it sends anything.

use queuebench_model::{
    TRIALS_MIN,
    condition::{Limit, Operator, Target},
};

use super::Gate;
use crate::{
    conclusion::limit::{FEW_TRIALS_FACTOR, Measure},
    run::Run,
    text::{plural, significant},
};

/// Why a limit that only a bad figure meets is probably a slip.
pub(super) fn wrong_way(text: &str, measure: Measure, operator: Operator, limit: f64) -> Option<String> {
    let [best, worst] = measure.extremes();
    if operator.holds(best, limit) || !operator.holds(worst, limit) {
        return None;
    }
    let sign = match measure {
        Measure::KeptUp => "== 1",
        _ if best < worst => "<",
        _ => ">=",
    };
    Some(format!(
        "`{text}` points the wrong way: it passes only if the figure is bad. A limit says what must be true, so you may mean {sign}"
    ))
}

impl Gate {
    /// A warning if it points the wrong way. A count of the ledger gets none, since a test may well expect dead letters.
    pub fn wrong_way(&self) -> Option<String> {
        let measure = match self.target {
            Target::Phase(_, metric) => Measure::Metric(metric),
            Target::KeptUp(_) => Measure::KeptUp,
            Target::Delivery(..) => return None,
        };
        let (Limit::Value(limit) | Limit::Baseline(limit)) = self.limit;
        wrong_way(&self.text, measure, self.operator, limit)
    }

    /// A warning if it cannot decide against this baseline. `trials` are those of the run, and `None` if it adds trials as
    /// needed.
    pub fn cannot_decide(&self, baseline: &Run, trials: Option<usize>) -> Option<String> {
        let (Limit::Baseline(times), Some(metric)) = (self.limit, self.metric()) else { return None };
        let text = &self.text;
        let measured = || baseline.subjects.iter().filter(|subject| !subject.trials.is_empty());
        let Some(of_baseline) = measured().map(|subject| subject.trials.len()).min() else {
            return Some(format!(
                "`{text}` will be inconclusive, as the baseline measured nothing; measure it again"
            ));
        };
        if baseline.phases().any(|phase| metric.earliest(phase).is_some()) {
            return Some(format!(
                "`{text}` may be inconclusive, as the baseline's latency is known from the service's broker alone; give --results in both runs"
            ));
        }
        let few = match trials {
            _ if self.is_allowance() => return None,
            Some(own) if own < TRIALS_MIN => format!("this run has {}", plural(own, "trial")),
            _ if of_baseline < TRIALS_MIN => format!("the baseline has {}", plural(of_baseline, "trial")),
            _ => return None,
        };
        let [low, high] =
            [times / FEW_TRIALS_FACTOR, times * FEW_TRIALS_FACTOR].map(|factor| significant(factor, 2));
        Some(format!(
            "`{text}` will be inconclusive for any figure from {low} to {high} times the baseline's, as {few}; give both runs --trials {TRIALS_MIN} or more"
        ))
    }
}
