//! Judges the failed calls of a load test's operation. They fail the run, unless they are within a limit of the user's.

use queuebench_model::{Metric, Phase, Subject, Trial};

use super::gate::{Gate, Slo};
use crate::run::Run;

/// Whether a gate or the objective allows the failed calls of every trial, and of every phase in it.
///
/// No gate can name a warm-up, so its calls count towards the limit of each measured phase.
pub(super) fn are_errors_allowed(run: &Run, subject: &Subject) -> bool {
    let gates = || run.gates.iter().filter(|gate| gate.subject == subject.name);
    // This gate counts all calls of the run.
    if gates().any(|gate| gate.metric == "rejected") {
        return true;
    }
    let of_objective = subject.objective.iter().flat_map(|objective| &objective.conditions);
    let conditions = of_objective.chain(run.capacity.iter().flat_map(|search| &search.slo));
    let conditions: Vec<Slo> = conditions
        .filter_map(|text| text.parse().ok())
        .filter(|it: &Slo| is_about_errors(it.metric()))
        .collect();
    let error_gates = || gates().filter(|gate| gate.metric.parse().is_ok_and(is_about_errors));
    let allows = |trial: &Trial, phase: &Phase| {
        let calls = Calls::with_warm_up(trial, phase);
        let of_gates = error_gates().filter(|gate| gate.phase == phase.name).map(|result| {
            let judge = |(gate, limit): (Gate, f64)| Some(gate.allows(calls.figure(gate.metric()?), limit));
            // A gate that has failed says so itself.
            !result.holds || result.gate.parse().ok().zip(result.limit).and_then(judge) == Some(true)
        });
        let of_conditions =
            conditions.iter().map(|condition| condition.holds(calls.figure(condition.metric())));
        let verdicts: Vec<bool> = of_gates.chain(of_conditions).collect();
        if verdicts.is_empty() { phase.errors + phase.unknown == 0 } else { !verdicts.contains(&false) }
    };
    let has_limit = error_gates().next().is_some() || !conditions.is_empty();
    has_limit
        && subject
            .trials
            .iter()
            .all(|trial| trial.phases.iter().filter(|phase| phase.measured).all(|phase| allows(trial, phase)))
}

fn is_about_errors(metric: Metric) -> bool {
    matches!(metric, Metric::Errors | Metric::ErrorShare)
}

struct Calls {
    failed: u64,
    all: u64,
}

impl Calls {
    fn with_warm_up(trial: &Trial, phase: &Phase) -> Self {
        let phases = || trial.phases.iter().filter(|other| !other.measured).chain([phase]);
        let failed = phases().map(|phase| phase.errors + phase.unknown).sum();
        Self { failed, all: phases().map(Phase::ended).sum() }
    }

    fn figure(&self, metric: Metric) -> f64 {
        let divisor = if metric == Metric::ErrorShare { self.all.max(1) } else { 1 };
        self.failed as f64 / divisor as f64
    }
}
