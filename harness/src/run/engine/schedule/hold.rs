//! The soak tests, called *holds*: one long trial for each subject. If a subject fails at a rate, it gets another hold at
//! a lower one.

use std::time::Duration;

use queuebench_harness::profile::{Phase, Profile};
use queuebench_model::{
    Capacity, CapacityLimit, CapacitySearch, HoldResult, Probe, ProbeKind, RateStep, Stage, Trial, Verdict,
};
use queuebench_reports::gate::Slo;
use queuebench_reports::run::Run;

use super::probe::{self, JudgedProbe};
use super::{Decision, Keep, Purpose, Schedule, Step, TrialOrder, curve};
use crate::run::engine::{ENDED_EARLY, INTERRUPTED};
use crate::run::experiment::probe::hold_profile;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};

/// The rates at which one subject is held, until one of them lasts.
pub(crate) struct HoldPlan {
    pub(crate) subject: String,
    /// The length of each hold.
    pub(crate) length: Duration,
    /// Falling. `None` is the phase's own load.
    pub(crate) rates_per_s: Vec<Option<f64>>,
}

pub(crate) struct Holds {
    /// The conditions that a hold must meet. Empty in a comparison, whose holds are measured and not judged.
    slo: Vec<Slo>,
    /// Whether the short trials had faults, which a hold has not.
    has_faults: bool,
    /// The phase that a hold draws out.
    phase: Phase,
    /// Whether the rates are those of a curve, so that a subject must keep up with them.
    checks_curve: bool,
    /// One for each benchmark.
    subjects: Vec<HeldSubject>,
}

struct HeldSubject {
    /// It has only the rates that are still to be tried.
    plan: HoldPlan,
    /// The holds so far that were judged by an objective.
    probes: Vec<Probe>,
}

impl Holds {
    pub(crate) fn new(slo: &[Slo], has_faults: bool, phase: Phase, plans: Vec<HoldPlan>) -> Self {
        let subjects = plans.into_iter().map(|plan| HeldSubject { plan, probes: Vec::new() }).collect();
        Self { slo: slo.to_vec(), has_faults, phase, checks_curve: false, subjects }
    }

    /// Holds that check the end of each subject's curve.
    pub(crate) fn of_curve(phase: Phase, plans: Vec<HoldPlan>) -> Self {
        Self { checks_curve: true, ..Self::new(&[], false, phase, plans) }
    }
}

impl Schedule for Holds {
    fn begin(&mut self, benchmarks: &[Benchmark], _: Duration) {
        // A subject that was skipped has no benchmark.
        self.subjects
            .retain(|held| benchmarks.iter().any(|benchmark| benchmark.request.name == held.plan.subject));
    }

    /// Returns a hold of the first subject that has a rate left to try, at the highest such rate.
    fn next(&mut self, benchmarks: &[Benchmark], _: &[&Run], _: Duration) -> Option<Step> {
        let index = self.subjects.iter().position(|held| !held.plan.rates_per_s.is_empty())?;
        let plan = &self.subjects[index].plan;
        let rate_per_s = plan.rates_per_s[0];
        let mut profile = hold_profile(&benchmarks[index].profile, &self.phase, rate_per_s, plan.length);
        // The benchmark's profile is that of the longest hold, so its time for draining the queue is enough for any
        // hold.
        profile.drain_deadline = benchmarks[index].profile.drain_deadline;
        Some(Step::RunTrial(Box::new(TrialOrder {
            benchmark: index,
            position: index,
            purpose: Purpose::Hold { rate_per_s },
            profile,
            beside: Vec::new(),
            needs_fresh_servers: true,
        })))
    }

    /// Judges a hold and records it. If the subject did not sustain the rate, it keeps its lower rates for another
    /// hold. The figures of each hold replace those of the subject's earlier ones.
    fn take_result(
        &mut self,
        benchmark: &Benchmark,
        order: &TrialOrder,
        result: &TrialResult,
        record: &mut Run,
    ) -> Decision {
        let held = &mut self.subjects[order.benchmark];
        // This hold is the subject's last, unless its verdict puts the lower rates back.
        let mut lower_rates = std::mem::take(&mut held.plan.rates_per_s);
        let rate_per_s = lower_rates.remove(0);
        let trial = match result {
            TrialResult::Whole(finished) | TrialResult::Interrupted(finished) => finished.judged(record),
            TrialResult::Failed(_) => {
                record.subjects[order.benchmark].stages.holds.push(failed_hold(rate_per_s));
                return Decision { keep: Keep::InPlaceOfCandidates, line_for_user: None };
            }
        };
        let trial = &*trial;
        let is_interrupted = matches!(result, TrialResult::Interrupted(_));
        let mut hold = unjudged_hold(rate_per_s, &order.profile, trial, is_interrupted);
        let is_whole = hold.verdict != Some(Verdict::CutShort);

        // The hold of a curve only has to keep up with its rate (first branch). A hold with conditions is judged by
        // those (second branch). Any other hold is only measured.
        let mut line_for_user = None;
        let mut is_overload = false;
        if self.checks_curve
            && is_whole
            && let Some(per_s) = hold.rate_per_s
            && let Some(last_phase) = trial.phases.len().checked_sub(1)
            && let Some(step) = curve::phase_as_step(benchmark, &order.profile, trial, last_phase, per_s)
        {
            is_overload = !step.kept_up;
            // No lower rate mends a broken guarantee.
            if is_overload && trial.delivery.violations.is_empty() {
                held.plan.rates_per_s = lower_rates;
            }
            record.subjects[order.benchmark].curve.holds.push(RateStep { length_s: hold.length_s, ..step });
            line_for_user = Some(curve::describe_steps(&[step]));
        } else if !self.slo.is_empty() && !trial.phases.is_empty() {
            let mut slo = self.slo.clone();
            // A hold has no faults or pauses, so conditions such as a recovery time cannot be measured in it.
            slo.retain(|condition| !condition.metric().needs_event(self.has_faults));
            let per_s = hold.rate_per_s.unwrap_or_default();
            let JudgedProbe { assessment, probe, line } =
                probe::judge(&slo, benchmark, &order.profile, per_s, ProbeKind::Confirmation, trial, record);
            // A miss is an expected overload only while a lower rate is left. At the lowest rate it counts in full.
            is_overload = assessment.verdict != Verdict::Met && !lower_rates.is_empty();
            if is_overload && probe.violations.is_empty() && !is_interrupted {
                held.plan.rates_per_s = lower_rates;
            }
            hold.verdict = Some(assessment.verdict);
            hold.reasons = assessment.reasons;
            hold.missed = assessment.miss.conditions;
            held.probes.push(probe);
            line_for_user = Some(line);
        }

        let subject = &mut record.subjects[order.benchmark];
        subject.count_trial(Stage::Holds, is_overload, trial);
        subject.stages.holds.push(hold);
        // The subject's result rests on its last hold, so record if that hold's delivery could not be verified. This is
        // expected, and not recorded, if the hold fell behind the rate of its curve.
        let is_last = held.plan.rates_per_s.is_empty();
        let fell_behind_curve = self.checks_curve && is_overload;
        if is_last
            && is_whole
            && !fell_behind_curve
            && let Some(doubt) = trial.outcome().cause()
        {
            subject.add_not_verified_elsewhere(&format!("in its soak test, {doubt}"));
        }
        Decision { keep: Keep::InPlaceOfCandidates, line_for_user }
    }

    /// Records the holds that never ran and, if the holds were judged by conditions, the rate that lasted for each
    /// subject.
    fn write_findings(&self, record: &mut Run) {
        let mut capacities = Vec::new();
        let mut rates_per_s = Vec::new();
        for HeldSubject { plan, probes } in &self.subjects {
            rates_per_s.extend(probes.iter().map(|probe| probe.offered_per_s));
            let Some(subject) = record.subjects.iter_mut().find(|it| it.name == plan.subject) else {
                continue;
            };
            if !plan.rates_per_s.is_empty() {
                subject.stages.holds.push(HoldResult::not_run(ENDED_EARLY));
            }
            let (highest_per_s, limited_by) = rate_that_lasted(&subject.stages.holds);
            capacities.push(Capacity {
                subject: subject.name.clone(),
                highest_per_s,
                limit_ci95: None,
                limited_by,
                probes: probes.clone(),
            });
        }
        // Judged holds are recorded as a capacity search. Otherwise the report would rank subjects that were held at
        // different rates as if they had the same load.
        rates_per_s.sort_by(f64::total_cmp);
        record.capacity = match (rates_per_s.first(), rates_per_s.last()) {
            (Some(&lowest), Some(&highest)) => Some(CapacitySearch {
                slo: self.slo.iter().map(ToString::to_string).collect(),
                bounds_per_s: [lowest, highest],
                precision: 0.0,
                confirmations: 1,
                subjects: capacities,
            }),
            _ => None,
        };
    }
}

fn failed_hold(rate_per_s: Option<f64>) -> HoldResult {
    HoldResult {
        rate_per_s,
        verdict: Some(Verdict::NotJudged),
        reasons: vec!["the trial failed".to_owned()],
        ..HoldResult::default()
    }
}

/// Returns a hold's result with its rate and its length. The result has a verdict only if the hold was cut short.
fn unjudged_hold(
    rate_per_s: Option<f64>,
    profile: &Profile,
    trial: &Trial,
    is_interrupted: bool,
) -> HoldResult {
    let mut hold = HoldResult { rate_per_s, ..HoldResult::default() };
    let is_cut_short = trial.cut_short.is_some() || is_interrupted;
    if is_cut_short {
        hold.verdict = Some(Verdict::CutShort);
        // A trial that was interrupted before its first phase carries no cause.
        hold.reasons = vec![trial.cut_short.clone().unwrap_or_else(|| INTERRUPTED.to_owned())];
    }
    if let Some(measured) = trial.phases.iter().rfind(|phase| phase.measured)
        && let Some(planned) = profile.phases.last()
    {
        hold.rate_per_s = rate_per_s.or(measured.offered_per_s);
        hold.length_s =
            if is_cut_short { measured.end_s - measured.start_s } else { planned.duration.0.as_secs_f64() };
    }
    hold
}

/// Returns the rate that lasted through its hold (`None` if no rate did), and what kept it from being higher. `holds`
/// are those of one subject, in the order in which they ran.
pub(crate) fn rate_that_lasted(holds: &[HoldResult]) -> (Option<f64>, CapacityLimit) {
    let highest_per_s = match holds.last() {
        Some(last) if last.verdict == Some(Verdict::Met) => last.rate_per_s,
        _ => None,
    };
    let last_failure = holds.iter().filter_map(|hold| hold.verdict).rfind(|verdict| *verdict != Verdict::Met);
    let limit = match last_failure {
        None => CapacityLimit::UpperBound,
        Some(Verdict::Missed) => CapacityLimit::Slo,
        Some(Verdict::CutShort) if highest_per_s.is_none() => CapacityLimit::Time,
        Some(_) => CapacityLimit::Harness,
    };
    (highest_per_s, limit)
}
