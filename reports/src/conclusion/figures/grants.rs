//! The failures that the user allows by limiting them, as `error_share < 5%` allows 3 % of the requests to fail.
//!
//! They follow from the record alone. So they are the same whether a gate came with the run or with a later report.

use std::borrow::Cow;

use queuebench_model::{
    Metric, Phase, Subject, Trial,
    condition::{self, Condition, LedgerCount, Limit, Target, matches_name, matches_pair},
};

use crate::{conclusion::gate::GateVerdicts, run::Run};

/// The limits that apply to one subject.
pub(crate) struct Grants {
    subject: String,
    limits: Vec<Condition>,
}

impl Grants {
    /// `further` are limits that the run does not have yet.
    pub(crate) fn for_subject(run: &Run, subject: &Subject, further: &[String]) -> Self {
        let of_objective = subject.objective.iter().flat_map(|objective| &objective.conditions);
        let of_search = run.capacity.iter().flat_map(|search| &search.slo);
        let texts = of_objective.chain(of_search).chain(&subject.allowances).chain(further);
        let mut limits = Vec::from_iter(texts.filter_map(|text| condition::gate(text).ok()));
        for asked in &run.asked {
            let Ok(gate) = condition::gate(&asked.gate) else { continue };
            let Limit::Baseline(times) = gate.limit else {
                limits.push(gate);
                continue;
            };
            for figure in asked.baseline.iter().filter(|figure| figure.subject == subject.name) {
                limits.push(Condition { limit: Limit::Value(times * figure.value), ..gate.clone() });
            }
            for result in asked.judged_earlier.iter().filter(|result| result.subject == subject.name) {
                limits.extend(
                    result.limit.map(|limit| Condition { limit: Limit::Value(limit), ..gate.clone() }),
                );
            }
        }
        Self { subject: subject.name.clone(), limits }
    }

    fn allow(&self, value: f64, is_meant: impl Fn(&Target) -> bool) -> bool {
        self.limits.iter().any(|Condition { target, operator, limit }| {
            let Limit::Value(limit) = *limit else { return false };
            // A condition like `error_share > 1%` sets no bound, so it allows nothing.
            is_meant(target) && operator.holds(value, limit) && !operator.holds(f64::INFINITY, limit)
        })
    }

    pub(super) fn allow_count(&self, count: LedgerCount, value: u64) -> bool {
        self.allow(value as f64, |target| {
            matches!(target, Target::Delivery(name, own) if *own == count && matches_name(name, &self.subject))
        })
    }

    /// Without a phase, the phase that a limit names does not matter.
    fn allow_figure(&self, metric: Metric, phase: Option<&str>, value: f64) -> bool {
        self.allow(value, |target| {
            let Target::Phase(pattern, own) = target else { return false };
            let phase = phase.or_else(|| Some(pattern.rsplit_once('.')?.1)).unwrap_or_default();
            *own == metric && matches_pair(pattern, &self.subject, phase)
        })
    }

    /// `failed` counts both the rejected and the unanswered requests.
    pub(super) fn allow_error_share(&self, phase: &str, failed: u64, ended: u64) -> bool {
        self.allow_figure(Metric::ErrorShare, Some(phase), failed as f64 / ended.max(1) as f64)
    }

    /// `errors` counts only rejections, so a limit on it allows no request to go without an answer.
    pub(super) fn allow_errors(&self, phase: &str, rejected: u64) -> bool {
        self.allow_figure(Metric::Errors, Some(phase), rejected as f64)
    }

    /// Whether a trial may lack the messages that it lost, as a service with a filter does.
    pub(super) fn allow_loss(&self, run: &Run, trial: &Trial) -> bool {
        let results = trial.service.as_ref().and_then(|service| service.results.as_ref());
        // A service that stops is no filter.
        if results.is_some_and(|results| results.missing_at_end > 0) {
            return false;
        }
        let lost = trial.delivery.lost;
        // A filter drops a message on purpose, but a dead letter has failed. Without results, the share is that of dead letters.
        let letters =
            trial.dead_letters_of_service().map_or(0, |letters| letters.ours + letters.unidentified);
        let has_other_failures =
            trial.has_results() && letters > 0 && !self.allow_count(LedgerCount::DeadLetters, letters);
        let allows = |phase, missing: u64, all: u64| {
            let share = missing as f64 / all.max(1) as f64;
            !has_other_failures && self.allow_figure(Metric::MissingShare, phase, share)
                || trial.sees_failures() && self.allow_figure(Metric::ErrorShare, phase, share)
        };
        // A gate cannot name a warm-up, a probe or a step of a curve. Those have the share of their whole trial.
        let missing_in = |phase: &Phase| trial.missing_in(phase);
        let named = trial
            .phases
            .iter()
            .filter(|phase| phase.measured && run.planned(&phase.name).is_some() && missing_in(phase) > 0);
        let is_allowed_in_named =
            named.clone().all(|phase| allows(Some(&phase.name), missing_in(phase), phase.acknowledged()));
        let is_allowed_elsewhere =
            named.map(missing_in).sum::<u64>() >= lost || allows(None, lost, trial.delivery.acknowledged);
        let are_allowed_as_dead = trial.lost_only_dead_letters()
            && self.allow_count(LedgerCount::DeadLetters, trial.dead_letters());
        self.allow_count(LedgerCount::Lost, lost)
            || are_allowed_as_dead
            || is_allowed_in_named && is_allowed_elsewhere
    }
}

/// Whether the failed calls of a load test's operation are within a limit of the user's, or a gate has failed for them.
///
/// No gate can name a warm-up, so its calls count towards the limit of each measured phase.
pub(crate) fn are_failed_calls_limited(run: &Run, subject: &Subject, gates: &GateVerdicts) -> bool {
    let grants = Grants::for_subject(run, subject, &[]);
    let results = gates.all.iter().map(|verdict| &verdict.result);
    let is_judged = results.filter(|gate| gate.subject == subject.name).any(|gate| {
        gate.metric == LedgerCount::Rejected.key() || !gate.holds && gate.metric.starts_with("error")
    });
    let is_allowed = |trial: &Trial| {
        let measured = || trial.phases.iter().filter(|phase| phase.measured);
        let failed_in = |phase: &Phase| phase.errors + phase.unknown;
        let allows = |phase: &Phase| {
            let with_warm_up = || trial.phases.iter().filter(|other| !other.measured).chain([phase]);
            let failed = with_warm_up().map(failed_in).sum();
            let ended = with_warm_up().map(Phase::ended).sum();
            grants.allow_error_share(&phase.name, failed, ended) || grants.allow_errors(&phase.name, failed)
        };
        measured().any(allows) && measured().all(|phase| failed_in(phase) == 0 || allows(phase))
    };
    is_judged || subject.trials.iter().all(is_allowed)
}

/// The trial with the verdict that the user's limits give it. `run` has its subject.
pub fn judged<'t>(run: &Run, subject: &str, trial: &'t Trial) -> Cow<'t, Trial> {
    let Some(subject) = run.subject(subject).filter(|_| trial.sees_failures() && trial.delivery.lost > 0)
    else {
        return Cow::Borrowed(trial);
    };
    let mut judged = trial.clone();
    judged.allow_missing_results(Grants::for_subject(run, subject, &[]).allow_loss(run, trial));
    // An earlier release keeps its own sentence.
    if judged.is_broken() == trial.is_broken() { Cow::Borrowed(trial) } else { Cow::Owned(judged) }
}

/// Gives every trial that verdict.
pub(in crate::conclusion) fn judge_all(run: &mut Run) {
    let mut changed = Vec::new();
    for (at, subject) in run.subjects.iter().enumerate() {
        for (index, trial) in subject.trials.iter().enumerate() {
            if let Cow::Owned(trial) = judged(run, &subject.name, trial) {
                changed.push((at, index, trial));
            }
        }
    }
    for (at, index, trial) in changed {
        run.subjects[at].trials[index] = trial;
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::{Arrivals, ResultFigures, ServiceFigures};
    use serde_json::json;

    use super::*;

    /// Whether a service may lack half of the results of its last phase, and none of the others.
    fn is_allowed(gate: &str) -> bool {
        is_allowed_with_dead_letters(&[gate], None)
    }

    fn is_allowed_with_dead_letters(gates: &[&str], dead_letters: Option<Arrivals>) -> bool {
        let mut run = Run::decode(&crate::sample::raw(1).0);
        let planned = Vec::from_iter(run.measured_phases().iter().map(|name| json!({ "name": name })));
        run.profile = json!({ "phase": planned }).into();
        let subject = &mut run.subjects[0];
        let trial = &mut subject.trials[0];
        trial.service = Some(ServiceFigures {
            results: Some(ResultFigures::default()),
            dead_letters,
            ..ServiceFigures::default()
        });
        for phase in &mut trial.phases {
            phase.end_to_end_us.count = phase.acknowledged();
        }
        let mut measured = trial.phases.iter_mut().filter(|phase| phase.measured);
        let first = measured.next().unwrap().name.clone();
        let last = measured.last().unwrap();
        let missing = last.acknowledged() / 2;
        last.end_to_end_us.count -= missing;
        subject.allowances =
            gates.iter().map(|gate| gate.replace("FIRST", &first).replace("LAST", &last.name)).collect();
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

    #[test]
    fn a_gate_for_a_filter_allows_no_dead_letters() {
        let filter = "*.*.missing_share <= 51%";
        assert!(is_allowed_with_dead_letters(&[filter], Some(Arrivals::default())));
        for (ours, unidentified) in [(3, 0), (0, 3)] {
            let letters = || Some(Arrivals { ours, unidentified, ..Arrivals::default() });
            assert!(!is_allowed_with_dead_letters(&[filter], letters()));
            assert!(is_allowed_with_dead_letters(&[filter, "dead_letters <= 5"], letters()));
        }
    }

    #[test]
    fn only_an_upper_bound_allows_failures() {
        for gate in ["missing_share >= 0", "error_share > 1%", "error_share != 0", "*.delivery.lost >= 0"] {
            assert!(!is_allowed(gate), "{gate}");
        }
    }
}
