//! Allows a service the missing results that the user expects, as from a filter.
//!
//! The verdict follows from the record's counts and conditions alone. So it is the same whether a gate came with the run or
//! with a later report.

use std::borrow::Cow;

use queuebench_model::condition::{LedgerCount, Limit, Target};
use queuebench_model::{Metric, Phase, Subject, Trial};

use super::{Gate, Slo, matches_name, matches_pair};
use crate::run::Run;

impl Gate {
    /// Whether it may allow a service missing results.
    #[doc(hidden)]
    pub fn is_allowance(&self) -> bool {
        matches!(self.target, Target::Delivery(_, LedgerCount::Lost) | Target::Phase(_, Metric::MissingShare))
    }
}

impl Slo {
    /// The same condition as a gate on every phase; `None` unless it may allow a service missing results.
    #[doc(hidden)]
    pub fn as_allowance(&self) -> Option<String> {
        (self.metric() == Metric::MissingShare).then(|| format!("*.*.{self}"))
    }
}

/// The trial with the verdict that the conclusion gives it. `run` has its subject.
#[doc(hidden)]
pub fn judged<'t>(run: &Run, subject: &str, trial: &'t Trial) -> Cow<'t, Trial> {
    let Some(subject) = run.subject(subject).filter(|_| trial.has_results() && trial.delivery.lost > 0)
    else {
        return Cow::Borrowed(trial);
    };
    let mut judged = trial.clone();
    judged.allow_missing_results(are_allowed(run, subject, trial));
    // An earlier release keeps its own sentence.
    if judged.is_broken() == trial.is_broken() { Cow::Borrowed(trial) } else { Cow::Owned(judged) }
}

/// Gives every trial that verdict. Returns whether any has changed.
pub(in crate::conclusion) fn judge_all(run: &mut Run) -> bool {
    let mut changed = Vec::new();
    for (at, subject) in run.subjects.iter().enumerate() {
        for (index, trial) in subject.trials.iter().enumerate() {
            if let Cow::Owned(trial) = judged(run, &subject.name, trial) {
                changed.push((at, index, trial));
            }
        }
    }
    let has_changed = !changed.is_empty();
    for (at, index, trial) in changed {
        run.subjects[at].trials[index] = trial;
    }
    has_changed
}

fn gates(run: &Run, subject: &Subject) -> Vec<Gate> {
    let of_objective = subject.objective.iter().flat_map(|objective| &objective.conditions);
    let conditions = of_objective.chain(run.capacity.iter().flat_map(|search| &search.slo));
    let of_conditions = conditions.filter_map(|text| text.parse::<Slo>().ok()?.as_allowance());
    let texts = subject.allowances.iter().chain(run.gates.iter().map(|result| &result.gate)).cloned();
    texts.chain(of_conditions).filter_map(|text| text.parse().ok()).collect()
}

fn are_allowed(run: &Run, subject: &Subject, trial: &Trial) -> bool {
    let results = trial.service.as_ref().and_then(|service| service.results.as_ref());
    // A service that stops is no filter.
    if results.is_some_and(|results| results.missing_at_end > 0) {
        return false;
    }
    let gates = gates(run, subject);
    let holds =
        |gate: &Gate, value: f64| matches!(gate.limit, Limit::Value(limit) if gate.allows(value, limit));
    let lost = trial.delivery.lost;
    let allows_count = |gate: &Gate| match &gate.target {
        Target::Delivery(pattern, LedgerCount::Lost) => {
            matches_name(pattern, &subject.name) && holds(gate, lost as f64)
        }
        _ => false,
    };
    // Without a phase, the phase that a gate names does not matter.
    let allows_share = |phase: Option<&str>, share: f64| {
        gates.iter().any(|gate| {
            let Target::Phase(pattern, Metric::MissingShare) = &gate.target else { return false };
            let phase = phase.or_else(|| Some(pattern.rsplit_once('.')?.1)).unwrap_or_default();
            matches_pair(pattern, &subject.name, phase) && holds(gate, share)
        })
    };
    // A gate cannot name a warm-up, a probe or a step of a curve. Those have the share of their whole trial.
    let can_be_named = |phase: &&Phase| {
        phase.measured && run.profile.phases.iter().any(|planned| planned.name == phase.name)
    };
    let missing_in = |phase: &Phase| phase.acknowledged().saturating_sub(phase.end_to_end_us.count);
    let named = || trial.phases.iter().filter(can_be_named).filter(|phase| missing_in(phase) > 0);
    let is_allowed_in_named = named()
        .all(|phase| allows_share(Some(&phase.name), missing_in(phase) as f64 / phase.acknowledged() as f64));
    let is_allowed_elsewhere = named().map(missing_in).sum::<u64>() >= lost
        || allows_share(None, lost as f64 / trial.delivery.acknowledged.max(1) as f64);
    gates.iter().any(allows_count) || is_allowed_in_named && is_allowed_elsewhere
}

#[cfg(test)]
mod tests {
    use queuebench_model::{ResultFigures, ServiceFigures};
    use serde_json::json;

    use super::*;

    /// Whether a service may lack half of the results of its last phase, and none of the others.
    fn is_allowed(gate: &str) -> bool {
        let mut run = Run::decode(&crate::sample::raw(1).0);
        let planned = Vec::from_iter(run.measured_phases().iter().map(|name| json!({ "name": name })));
        run.profile = json!({ "phase": planned }).into();
        let subject = &mut run.subjects[0];
        let trial = &mut subject.trials[0];
        trial.service =
            Some(ServiceFigures { results: Some(ResultFigures::default()), ..ServiceFigures::default() });
        for phase in &mut trial.phases {
            phase.end_to_end_us.count = phase.acknowledged();
        }
        let mut measured = trial.phases.iter_mut().filter(|phase| phase.measured);
        let first = measured.next().unwrap().name.clone();
        let last = measured.last().unwrap();
        let missing = last.acknowledged() / 2;
        last.end_to_end_us.count -= missing;
        subject.allowances = vec![gate.replace("FIRST", &first).replace("LAST", &last.name)];
        trial.delivery.lost = missing;
        judge_all(&mut run);
        !run.subjects[0].trials[0].is_broken()
    }

    #[test]
    fn a_gate_allows_missing_results_only_in_the_phases_that_it_names() {
        assert!(is_allowed("*.LAST.missing_share <= 51%"));
        assert!(is_allowed("*.*.missing_share <= 51%"));
        assert!(!is_allowed("*.FIRST.missing_share <= 51%"));
        assert!(!is_allowed("*.*.missing_share <= 49%"));
        assert!(!is_allowed("other.*.missing_share <= 51%"));
    }
}
