//! What a run says about its limits before it sends anything.

use queuebench_model::{
    TRIALS_MIN,
    condition::{Limit, Operator, Target},
};

use super::Gate;
use crate::{
    conclusion::limit::{FEW_TRIALS_FACTOR, Measure},
    run::Run,
    text::plural,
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

    /// A warning if the baseline knows its figure only as a range.
    pub fn may_not_decide(&self, baseline: &Run) -> Option<String> {
        let metric = self.metric().filter(|_| self.needs_baseline())?;
        if baseline.phases().all(|phase| metric.earliest(phase).is_none()) {
            return None;
        }
        Some(format!(
            "`{self}` may be inconclusive, as the baseline's latency is known from the service's broker alone; give --results in both runs"
        ))
    }

    /// Why it would be inconclusive even for an unchanged system, against this baseline. `trials` are those of the run, and `None` if it
    /// adds trials as needed.
    pub fn cannot_decide(&self, baseline: &Run, trials: Option<usize>) -> Option<String> {
        let (Limit::Baseline(times), Target::Phase(..)) = (self.limit, &self.target) else { return None };
        let measured = baseline.subjects.iter().filter(|subject| !subject.trials.is_empty());
        let Some(of_baseline) = measured.map(|subject| subject.trials.len()).min() else {
            return Some(format!(
                "`{self}` cannot be decided, as the baseline measured nothing; measure it again"
            ));
        };
        let unchanged = [1.0 / FEW_TRIALS_FACTOR, FEW_TRIALS_FACTOR];
        let is_decided =
            self.operator.must_hold(unchanged, times) || !self.operator.may_hold(unchanged, times);
        if self.is_allowance() || is_decided {
            return None;
        }
        let few = match trials {
            Some(own) if own < TRIALS_MIN => format!("this run has {}", plural(own, "trial")),
            _ if of_baseline < TRIALS_MIN => format!("the baseline has {}", plural(of_baseline, "trial")),
            _ => return None,
        };
        Some(format!(
            "`{self}` cannot be decided, as {few}, and so few may be off by a factor of {FEW_TRIALS_FACTOR}; give both runs --trials {TRIALS_MIN} or more"
        ))
    }
}
