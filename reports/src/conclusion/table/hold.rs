//! Whether what the short trials show of a subject lasted through its hold.

use queuebench_model::{Metric, Quantity, Shortfall, Stage, Subject};

use crate::{
    conclusion::{
        figures::Figures,
        statistics::{drift::has_worsened, latency_metric, rate_metric},
    },
    run::Run,
};

/// How a subject did worse in its hold than in its short trials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lapse {
    FellBehind,
    /// Too many requests failed.
    Failed,
    /// It carried the load, but the figure that ranks it became much worse.
    SlowedDown,
}

impl Lapse {
    /// `None` unless the hold prolonged `phase` under the same load. The hold of an objective, a search or a curve has
    /// a rate and a verdict of its own.
    pub(super) fn in_hold(run: &Run, subject: &Subject, phase: &str) -> Option<Self> {
        let hold = subject.hold.as_ref().filter(|hold| hold.trend.phase == phase)?;
        let has_own_verdict = subject.objective.is_some()
            || subject.stages.figures_from != Stage::Rounds
            || !subject.curve.steps.is_empty();
        if has_own_verdict {
            return None;
        }
        match hold.shortfall {
            Some(Shortfall::Producers | Shortfall::Consumers) => return Some(Self::FellBehind),
            Some(Shortfall::Failures) => return Some(Self::Failed),
            None => {}
        }
        // The latency of a closed load grows with any backlog of its consumers, so there the rate decides.
        let (quantity, metric): (Quantity, Metric) = match hold.offered_per_s {
            Some(_) => (Quantity::Latency, latency_metric(run, phase)),
            None => (Quantity::Rate, rate_metric(run, phase)),
        };
        let drifts = hold.trend.drifts().iter().any(|drift| drift.quantity == quantity && drift.is_worse());
        // A hold that is slow from its start has no drift.
        let short = Figures::new(run, subject).numbers_by_round(phase, metric);
        let is_worse_than_all =
            |held| !short.is_empty() && short.values().all(|figure| has_worsened(quantity, *figure, held));
        (drifts || hold.figure(metric).is_some_and(is_worse_than_all)).then_some(Self::SlowedDown)
    }
}
