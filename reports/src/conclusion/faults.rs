//! What the faults cost a subject over all its trials, and whether it recovered.

use std::collections::BTreeMap;

use queuebench_model::{
    Fault, FaultCost, MessagesHit, Subject, Trial,
    recovery::{FaultRecovery, phase_of, recovery_after, recovery_after_client_fault},
};
use serde::Serialize;

use crate::{
    run::{Run, Tuning},
    statistics::median,
};

/// What one fault cost, or several that overlap. The figures are medians over the trials.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct FaultResult {
    /// As the profile writes them.
    pub(crate) kinds: Vec<String>,
    /// Those of the first trial.
    #[serde(skip)]
    pub(crate) faults: Vec<Fault>,
    pub(crate) start_s: f64,
    pub(crate) outage_s: f64,
    /// In at least half of the trials, no acknowledgement came until the load ended.
    pub(crate) outage_is_lower_bound: bool,
    /// A shorter outage may not show.
    pub(crate) resolution_s: f64,
    pub(crate) hit: MessagesHit,
    pub(crate) delayed_after_s: f64,
    pub(crate) longest_delay_s: Option<f64>,
    /// In at least half of the trials, acknowledged messages had not arrived at the end.
    pub(crate) longest_delay_is_lower_bound: bool,
    /// `None` unless the subject recovered in most trials.
    pub(crate) recovery_s: Option<f64>,
    /// From the fault until a member of a store said that it was the new leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) new_leader_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout_s: Option<f64>,
}

/// In order of time. Empty for a record before 0.1.5.
pub(super) fn results(subject: &Subject) -> Vec<FaultResult> {
    let mut by_first_fault = BTreeMap::<_, Vec<(&Trial, &FaultCost)>>::new();
    for trial in &subject.trials {
        for cost in &trial.fault_costs {
            by_first_fault.entry(cost.faults.first()).or_default().push((trial, cost));
        }
    }
    by_first_fault.values().filter_map(|trials| result(trials)).collect()
}

fn result(trials: &[(&Trial, &FaultCost)]) -> Option<FaultResult> {
    let in_most = |figure: &dyn Fn(&Trial, &FaultCost) -> Option<f64>| {
        let values: Vec<f64> = trials.iter().filter_map(|(trial, cost)| figure(trial, cost)).collect();
        median(&values).filter(|_| values.len() * 2 > trials.len())
    };
    let in_half = |holds: fn(&Trial, &FaultCost) -> bool| {
        trials.iter().filter(|(trial, cost)| holds(trial, cost)).count() * 2 >= trials.len()
    };
    #[expect(clippy::cast_possible_truncation, reason = "a median of counts")]
    let hit = |count: fn(MessagesHit) -> u64| {
        in_most(&|_, cost| Some(count(cost.hit) as f64)).map_or(0, |median| median.ceil() as u64)
    };
    let (trial, cost) = trials.first()?;
    let faults: Vec<Fault> =
        cost.faults.iter().filter_map(|index| trial.faults.get(*index)).cloned().collect();
    Some(FaultResult {
        kinds: faults.iter().map(|fault| fault.name().to_owned()).collect(),
        faults,
        start_s: in_most(&start_s)?,
        outage_s: in_most(&|_, cost| Some(cost.outage_s()))?,
        outage_is_lower_bound: in_half(|_, cost| cost.outlasts_load),
        resolution_s: in_most(&|_, cost| Some(cost.resolution_s))?,
        hit: MessagesHit {
            rejected: hit(|hit| hit.rejected),
            unknown: hit(|hit| hit.unknown),
            delayed: hit(|hit| hit.delayed),
            unsent: hit(|hit| hit.unsent),
        },
        delayed_after_s: in_most(&|_, cost| Some(cost.delayed_after_s))?,
        longest_delay_s: in_most(&|_, cost| cost.longest_delay_s),
        longest_delay_is_lower_bound: in_half(|trial, _| trial.lacks_messages()),
        recovery_s: in_most(&recovery_s),
        election_timeout_s: cost.election_timeout_s,
        new_leader_s: in_most(&|trial, cost| Some(cost.new_leader_at_s? - start_s(trial, cost)?)),
    })
}

fn start_s(trial: &Trial, cost: &FaultCost) -> Option<f64> {
    Some(trial.faults.get(*cost.faults.first()?)?.start_s)
}

/// By the same rules as the metric `recovery_us`.
fn recovery_s(trial: &Trial, cost: &FaultCost) -> Option<f64> {
    if trial.lacks_messages() {
        return None;
    }
    if trial.faults.iter().all(|fault| fault.hit_client()) {
        return recovery_after_client_fault(trial, trial.faults.get(*cost.faults.first()?)?);
    }
    Some(cost.recovered_at_s? - start_s(trial, cost)?)
}

/// How a subject had not recovered when its load ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Unrecovered {
    pub(crate) lacks: Lack,
    /// Over all its faults.
    pub(crate) outage_s: f64,
}

/// What was not back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// So the outage is a lower bound.
    Answers,
    /// Messages were not served as before.
    Service,
    /// The estimates of an earlier record tell these four apart.
    Rate,
    DeliveredRate,
    P95,
    RateOrP95,
}

pub(super) fn unrecovered(run: &Run, subject: &Subject) -> Option<Unrecovered> {
    let trials = recoveries(subject);
    if subject.faults().all(|fault| fault.hit_client())
        || !in_half(&trials, |after| after.recovery_s().is_none())
    {
        return None;
    }
    let outages: Vec<f64> =
        trials.iter().map(|all| all.iter().map(|after| after.unavailable_s).sum()).collect();
    let outage_s = median(&outages)?;
    if in_half(&trials, |after| after.outlasts_phase) {
        return Some(Unrecovered { lacks: Lack::Answers, outage_s });
    }
    // Under a changing load, the old figures need not come back.
    let phases =
        subject.trials.iter().flat_map(|trial| trial.faults.iter().map(|fault| phase_of(trial, fault)));
    if phases.flatten().any(|phase| run.rate_varies(&phase.name)) {
        return None;
    }
    let lacks = if subject.has_fault_costs() {
        Lack::Service
    } else if in_half(&trials, |after| after.rate_back_s.is_none()) {
        Lack::Rate
    } else if in_half(&trials, |after| after.delivery_back_s.is_none()) {
        Lack::DeliveredRate
    } else if in_half(&trials, |after| after.p95_back_s.is_none()) {
        Lack::P95
    } else {
        Lack::RateOrP95
    };
    Some(Unrecovered { lacks, outage_s })
}

/// Whether the killed replica was back before another one answered, so that the outage is not that of a fail-over.
/// Nobody expects a single server to answer while it is dead.
pub(crate) fn awaited_restart(subject: &Subject) -> bool {
    Tuning::of(subject).replicas > Some(1) && in_half(&recoveries(subject), |after| after.awaited_restart)
}

/// Whether a condition holds for some fault in at least half of the trials.
pub(crate) fn in_half(trials: &[Vec<FaultRecovery>], holds: fn(&FaultRecovery) -> bool) -> bool {
    trials.iter().filter(|found| found.iter().any(holds)).count() * 2 >= trials.len().max(1)
}

/// The recovery from each fault, for each trial in which it could be measured.
pub(crate) fn recoveries(subject: &Subject) -> Vec<Vec<FaultRecovery>> {
    let of_trial = |trial: &Trial| {
        // A fault that had to wait for its servers may have come after the load.
        let under_load = trial.faults.iter().filter(|fault| phase_of(trial, fault).is_some());
        under_load.map(|fault| recovery_after(trial, fault)).collect()
    };
    subject.trials.iter().filter_map(of_trial).filter(|after: &Vec<_>| !after.is_empty()).collect()
}
