//! What the faults cost a subject over all its trials, and whether it recovered.

use std::collections::BTreeMap;

use queuebench_model::{
    Fault, FaultCost, FaultKind, MessagesHit, Metric, Outage, PartKind, RecoveryDoubt, Subject, Trial,
    recovery::{FaultRecovery, phase_of, recovery_after, recovery_after_client_fault},
};
use serde::Serialize;

use crate::{
    conclusion::statistics::{Vote, drained_s, fault_cost::LASTING_S, median, p95s, recovered_s, windows},
    run::Run,
};

mod slowdown;

pub(crate) use slowdown::Slowdown;

/// A shorter gap is no outage where none was expected, or where only windows show it.
const OUTAGE_MIN_S: f64 = 0.05;
/// A part with this share of the load, or a side with this share of the outage, stands for the whole.
const WHOLE_SHARE: f64 = 0.9;

/// What one fault cost, or several that overlap. The figures are medians over the trials.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct FaultResult {
    /// As the profile writes them.
    pub(crate) kinds: Vec<String>,
    /// Those of the first trial.
    #[serde(skip)]
    pub(crate) faults: Vec<Fault>,
    pub(crate) start_s: f64,
    /// The longer of the next two.
    pub(crate) outage_s: f64,
    /// `None` in a record of 0.1.5, which knows only outages of the whole load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publishing: Option<Outage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delivering: Option<Outage>,
    /// In at least half of the trials, a part of the load was never served again.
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
    /// Why there is no `recovery_s`, unless the subject certainly had not recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovery_doubt: Option<RecoveryDoubt>,
    /// From the fault until a member of a store said that it was the new leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) new_leader_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout_s: Option<f64>,
    /// Whether `outage_s` is a time in which the subject was unavailable. Slowness and a killed client leave gaps too.
    pub(crate) is_outage: bool,
    /// Present if the faults only slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slowdown: Option<Slowdown>,
}

impl FaultResult {
    /// Whether the subject was slow, and went on answering.
    pub(crate) fn is_only_slow(&self) -> bool {
        self.slowdown.is_some() && !self.is_outage
    }

    /// The worst part, and the share of the load that was hit; `None` if the whole load was.
    pub(crate) fn worst_part(&self) -> Option<(PartKind, f64)> {
        let sides = self.delivering.into_iter().chain(self.publishing);
        let worst = sides.max_by(|a, b| a.length_s.total_cmp(&b.length_s))?;
        if worst.load_share < WHOLE_SHARE { Some((worst.part?, worst.load_share)) } else { None }
    }
}

/// The outage in publishing and that in delivering over these faults, for a side that was back clearly sooner than the other.
pub(crate) fn shorter_sides_s(results: &[&FaultResult]) -> [Option<f64>; 2] {
    let outage_s: f64 = results.iter().map(|result| result.outage_s).sum();
    let if_shorter = |of_side: fn(&FaultResult) -> Option<Outage>| {
        let total_s: Option<f64> = results.iter().map(|result| Some(of_side(result)?.length_s)).sum();
        total_s.filter(|total_s| *total_s < WHOLE_SHARE * outage_s)
    };
    [if_shorter(|result| result.publishing), if_shorter(|result| result.delivering)]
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
        median_of_most(&values, trials.len())
    };
    let in_half = |holds: fn(&Trial, &FaultCost) -> bool| {
        Vote::among(trials, |(trial, cost)| holds(trial, cost)).is_half()
    };
    #[expect(clippy::cast_possible_truncation, reason = "a median of counts")]
    let hit = |count: fn(MessagesHit) -> u64| {
        in_most(&|_, cost| Some(count(cost.hit) as f64)).map_or(0, |median| median.ceil() as u64)
    };
    // The part and its share belong to one length, so all three come from the median trial.
    let outage = |of_side: fn(&FaultCost) -> Option<Outage>| {
        let mut all: Vec<Outage> = trials.iter().filter_map(|(_, cost)| of_side(cost)).collect();
        all.sort_by(|a, b| a.length_s.total_cmp(&b.length_s));
        let length_s = median(&Vec::from_iter(all.iter().map(|outage| outage.length_s)))?;
        Some(Outage { length_s, ..all[all.len() / 2] })
    };
    let of_trial = |(trial, cost): &(&Trial, &FaultCost)| Some(vec![first_recovery(trial, cost)?]);
    let recoveries: Vec<_> = trials.iter().filter_map(of_trial).collect();
    let recovery_s = in_most(&recovery_s);
    let (trial, cost) = trials.first()?;
    let faults: Vec<Fault> =
        cost.faults.iter().filter_map(|index| trial.faults.get(*index)).cloned().collect();
    let outage_s = in_most(&|_, cost| Some(cost.outage_s()))?;
    let slowdown = faults.iter().all(Fault::only_slows).then(|| Slowdown::across_trials(trials));
    let is_outage = if slowdown.is_some() {
        in_half(slowdown::stopped)
    } else {
        outage_s >= OUTAGE_MIN_S || !faults.iter().all(Fault::hit_client)
    };
    Some(FaultResult {
        is_outage,
        slowdown,
        kinds: faults.iter().map(|fault| fault.name().to_owned()).collect(),
        faults,
        start_s: in_most(&start_s)?,
        outage_s,
        publishing: outage(|cost| cost.publishing),
        delivering: outage(|cost| cost.delivering),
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
        recovery_s,
        recovery_doubt: doubt(&recoveries).filter(|_| recovery_s.is_none()),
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
    first_recovery(trial, cost)?.recovery_s()
}

fn first_recovery(trial: &Trial, cost: &FaultCost) -> Option<FaultRecovery> {
    recovery_after(trial, trial.faults.get(*cost.faults.first()?)?)
}

/// Why the trials show neither that the subject recovered, nor that it did not.
fn doubt(trials: &[Vec<FaultRecovery>]) -> Option<RecoveryDoubt> {
    let is_open = in_half(trials, |after| after.recovery_s().is_none())
        && !in_half(trials, |after| after.is_unrecovered());
    let mut unseen = trials.iter().flatten().filter(|after| after.recovery_s().is_none());
    unseen.find_map(|after| after.doubt).filter(|_| is_open)
}

/// How a subject had not recovered when its load ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Unrecovered {
    pub(crate) lacks: Lack,
    /// Over all its faults.
    pub(crate) outage_s: f64,
    /// Whether it was unavailable for that time, and not only slow.
    pub(crate) is_outage: bool,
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
    if subject.faults().all(|fault| fault.hit_client()) || !in_half(&trials, |after| after.is_unrecovered()) {
        return None;
    }
    let outages: Vec<f64> =
        trials.iter().map(|all| all.iter().map(|after| after.unavailable_s).sum()).collect();
    let outage_s = median(&outages)?;
    if in_half(&trials, |after| after.outlasts_phase) {
        return Some(Unrecovered { lacks: Lack::Answers, outage_s, is_outage: true });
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
    Some(Unrecovered { lacks, outage_s, is_outage: is_outage(subject, outage_s) })
}

/// Whether the gaps of all a subject's faults, which add up to `gaps_s`, show that it was unavailable.
fn is_outage(subject: &Subject, gaps_s: f64) -> bool {
    if subject.has_fault_costs() {
        gaps_s >= OUTAGE_MIN_S && results(subject).iter().any(|result| result.is_outage)
    } else if subject.faults().all(Fault::only_slows) {
        gaps_s >= LASTING_S
    } else {
        gaps_s >= OUTAGE_MIN_S
    }
}

/// The recovery from one fault in a record before 0.1.5, with medians over trials. A figure is `None` unless most trials
/// have it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultEstimate {
    pub(crate) unavailable_s: Option<f64>,
    pub(crate) outlasts_phase: bool,
    pub(crate) rate_back_s: Option<f64>,
    pub(crate) p95_back_s: Option<f64>,
    pub(crate) p95_before_us: Option<f64>,
    pub(crate) worst_p95_us: Option<f64>,
    pub(crate) p95_after_us: Option<f64>,
    pub(crate) peak_backlog: Option<f64>,
    pub(crate) delivery_back_s: Option<f64>,
    pub(crate) drained_s: Option<f64>,
}

impl super::Subject {
    /// For how long it was unavailable in all measured phases; `None` if it was not.
    pub(crate) fn unavailable_s(&self) -> Option<f64> {
        let phases = self.summary.values().filter_map(|figures| figures.get(&*Metric::Unavailable.key()));
        let gaps_s = phases.map(|figure| figure.median).sum::<f64>() / 1e6;
        is_outage(self.measured(), gaps_s).then_some(gaps_s)
    }

    /// Whether the killed replica was back before another one answered, so that the outage is not that of a fail-over.
    /// Nobody expects a single server to answer while it is dead.
    pub(crate) fn awaited_restart(&self) -> bool {
        self.tuning.replicas > Some(1) && in_half(&recoveries(self.measured()), |after| after.awaited_restart)
    }

    /// Why its recovery is not decided. That from a killed client needs no load after it, and no time to compare with.
    pub(crate) fn recovery_doubt(&self) -> Option<RecoveryDoubt> {
        doubt(&recoveries(self.measured())).filter(|_| !self.faults().all(|fault| fault.hit_client()))
    }

    pub(crate) fn has_fault_costs(&self) -> bool {
        self.measured().has_fault_costs()
    }

    pub(crate) fn outage_outlasts_phase(&self) -> bool {
        in_half(&recoveries(self.measured()), |after| after.outlasts_phase)
    }

    /// Whether its outage outlasted the load, although it still had its servers and its queue.
    pub(crate) fn needs_longer_load(&self) -> bool {
        self.outage_outlasts_phase() && !self.hit_trials().any(Trial::lost_server_or_queue)
    }

    /// How long its killed servers usually were away.
    pub(crate) fn killed_for_s(&self) -> Option<f64> {
        let kills = self.faults().filter(|fault| fault.kind == FaultKind::Kill);
        median(&kills.filter_map(|fault| Some(fault.end_s? - fault.start_s)).collect::<Vec<_>>())
    }

    pub(crate) fn hit_trials(&self) -> impl Iterator<Item = &Trial> {
        self.measured().trials.iter().filter(|trial| !trial.faults.is_empty())
    }

    /// False if too little load came before the fault.
    pub(crate) fn has_recovery_estimate(&self) -> bool {
        !recoveries(self.measured()).is_empty()
    }

    /// Of the fault at this index in each trial.
    pub(crate) fn estimate_of_fault(&self, index: usize) -> FaultEstimate {
        let trials = &self.measured().trials;
        let hit = || trials.iter().filter_map(|trial| Some((trial, trial.faults.get(index)?)));
        let in_most = |figure: fn(&Trial, &Fault) -> Option<f64>| {
            let values: Vec<f64> = hit().filter_map(|(trial, fault)| figure(trial, fault)).collect();
            median_of_most(&values, trials.len())
        };
        let outlasting = hit()
            .filter_map(|(trial, fault)| recovery_after(trial, fault))
            .filter(|after| after.outlasts_phase);
        FaultEstimate {
            unavailable_s: in_most(|trial, fault| Some(recovery_after(trial, fault)?.unavailable_s)),
            outlasts_phase: Vote::new(outlasting.count(), trials.len()).is_half(),
            rate_back_s: in_most(|trial, fault| recovery_after(trial, fault)?.rate_back_s),
            p95_back_s: in_most(|trial, fault| recovery_after(trial, fault)?.p95_back_s),
            p95_before_us: in_most(|trial, fault| {
                median(&p95s(trial, fault, 0.0, fault.start_s - trial.series.window_s))
            }),
            worst_p95_us: in_most(|trial, fault| {
                p95s(trial, fault, fault.start_s, f64::MAX).into_iter().reduce(f64::max)
            }),
            p95_after_us: in_most(|trial, fault| {
                median(&p95s(trial, fault, recovered_s(trial, fault)?, f64::MAX))
            }),
            peak_backlog: in_most(|trial, fault| {
                Some(
                    windows(trial, fault, fault.start_s, f64::MAX)
                        .filter_map(|window| window.backlog)
                        .max()? as f64,
                )
            }),
            delivery_back_s: in_most(|trial, fault| recovery_after(trial, fault)?.delivery_back_s),
            drained_s: in_most(drained_s),
        }
    }
}

/// Whether a condition holds for some fault in at least half of the trials.
fn in_half(trials: &[Vec<FaultRecovery>], holds: fn(&FaultRecovery) -> bool) -> bool {
    Vote::among(trials, |found| found.iter().any(holds)).is_half()
}

/// `None` unless most of the trials have a value.
fn median_of_most(values: &[f64], trials: usize) -> Option<f64> {
    median(values).filter(|_| Vote::new(values.len(), trials).is_most())
}

/// The recovery from each fault, for each trial in which it could be measured.
fn recoveries(subject: &Subject) -> Vec<Vec<FaultRecovery>> {
    let of_trial = |trial: &Trial| {
        // A fault that had to wait for its servers may have come after the load.
        let under_load = trial.faults.iter().filter(|fault| phase_of(trial, fault).is_some());
        under_load.map(|fault| recovery_after(trial, fault)).collect()
    };
    subject.trials.iter().filter_map(of_trial).filter(|after: &Vec<_>| !after.is_empty()).collect()
}
