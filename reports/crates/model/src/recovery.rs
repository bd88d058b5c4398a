//! Recovery after a fault: how long the outage lasted, and when the subject was back to normal.
//!
//! A record has these times as measured from the messages. For one before 0.1.5, they are estimated
//! from its windows.
//!
//! The reference of an estimate is the windows of the same phase that ended before its first fault. If those are too few, it reaches back
//! into the phase before, provided that its load is the same. Times have the resolution of a
//! window, except the outage, whose ends are computed from the number of missing acknowledgements.

use queuebench_numerics::bootstrap::median;

use crate::{Fault, FaultCost, FaultKind, Phase, RecoveryDoubt, Subject, Trial, Upgrade, Victim, Window};

/// The rate has recovered at this share of the rate before the fault.
const RATE_BACK: f64 = 0.95;
/// The p95 has recovered when it is within this factor of the highest p95 before the fault.
const P95_BACK: f64 = 1.1;
/// Consecutive windows that must be back to normal.
const RECOVERED_WINDOWS: usize = 2;
/// Delivery has fallen back when it stays below this share of its rate before the fault, for this many windows.
const RELAPSE: (f64, usize) = (0.75, 4);
/// An effect counts only if it begins within this time after the fault ends.
const EFFECT_WITHIN_S: f64 = 1.0;
/// Minimum number of windows before the fault, to establish what is normal.
const BEFORE_MIN: usize = 2;
/// A restarted server may answer this long before the run has seen it ready.
const RESTART_MARGIN_S: f64 = 0.25;
/// A subject counts as not recovered only if the load went on for this long after the fault's end.
const LOAD_AFTER_MIN_S: f64 = 2.0;

/// The outage and recovery times of one fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FaultRecovery {
    /// The outage.
    pub unavailable_s: f64,
    /// The outage went on when the phase ended, so `unavailable_s` is a lower bound.
    pub outlasts_phase: bool,
    /// A killed server was started again, and the outage had lasted until then.
    pub awaited_restart: bool,
    /// From the fault until the rate recovered; `None` if it did not within the phase.
    pub rate_back_s: Option<f64>,
    /// From the fault until the p95 response time recovered; `None` if it did not within the phase.
    pub p95_back_s: Option<f64>,
    /// From the fault until consumers received at their old rate; `None` if they did not within the phase.
    pub delivery_back_s: Option<f64>,
    /// Why it would prove nothing if the subject was not seen to recover.
    pub doubt: Option<RecoveryDoubt>,
}

impl FaultRecovery {
    /// From the fault until rate, p95 and delivery recovered. It is never shorter than the outage.
    pub fn recovery_s(self) -> Option<f64> {
        Some(self.rate_back_s?.max(self.p95_back_s?).max(self.delivery_back_s?).max(self.unavailable_s))
    }

    /// Whether the subject certainly had not recovered when the load ended.
    pub fn is_unrecovered(self) -> bool {
        self.recovery_s().is_none() && self.doubt.is_none()
    }
}

fn too_little_load(fault_end_s: f64, load_end_s: f64) -> Option<RecoveryDoubt> {
    (load_end_s < fault_end_s + LOAD_AFTER_MIN_S).then_some(RecoveryDoubt::TooLittleLoad)
}

/// The phase in which a fault began.
pub fn phase_of<'t>(trial: &'t Trial, fault: &Fault) -> Option<&'t Phase> {
    trial.phases.iter().find(|phase| (phase.start_s..phase.end_s).contains(&fault.start_s))
}

/// `None` if there is too little data before the fault to establish what is normal.
pub fn recovery_after(trial: &Trial, fault: &Fault) -> Option<FaultRecovery> {
    if !trial.fault_costs.is_empty() {
        return measured(trial, fault);
    }
    let later =
        trial.faults.iter().map(|other| other.start_s).filter(|at_s| *at_s > fault.start_s + EFFECT_WITHIN_S);
    recovery_until(trial, fault, later.fold(f64::INFINITY, f64::min))
}

/// The server answers on while a client is killed, so the slowest message that the fault hit tells the time.
pub fn recovery_after_client_fault(trial: &Trial, fault: &Fault) -> Option<f64> {
    let phase = phase_of(trial, fault)?;
    let cost = cost_of(trial, fault).map(|(cost, _)| cost);
    Some(match cost.and_then(|cost| Some(cost.longest_delay_s?.max(cost.outage_s()))) {
        Some(delay_s) => delay_s.max(phase.slowest_job_us() / 1e6),
        // A record before 0.1.5 does not tell which messages were hit.
        None => phase.slowest_delivery_us() / 1e6,
    })
}

/// The cost that covers one of the trial's faults, and whether that fault is the first that it covers.
fn cost_of<'t>(trial: &'t Trial, fault: &Fault) -> Option<(&'t FaultCost, bool)> {
    let index = trial.faults.iter().position(|known| std::ptr::eq(known, fault))?;
    let cost = trial.fault_costs.iter().find(|cost| cost.faults.contains(&index))?;
    Some((cost, cost.faults.first() == Some(&index)))
}

fn measured(trial: &Trial, fault: &Fault) -> Option<FaultRecovery> {
    let (cost, is_first) = cost_of(trial, fault)?;
    let back_s = cost.recovered_at_s.map(|at_s| (at_s - fault.start_s).max(0.0));
    let was_silent_until = |end_s: f64| {
        cost.outage_between(fault.start_s, end_s)
            >= (end_s - fault.start_s - RESTART_MARGIN_S).max(2.0 * RESTART_MARGIN_S)
    };
    let ends_s = cost.faults.iter().filter_map(|index| trial.faults.get(*index)).map(Fault::until_s);
    let too_little_load = too_little_load(ends_s.fold(0.0, f64::max), trial.phases.last()?.end_s);
    Some(FaultRecovery {
        doubt: cost.recovery_doubt.or(too_little_load),
        // Faults that overlap share their outage, and a sum must have it once.
        unavailable_s: if is_first { cost.outage_s() } else { 0.0 },
        outlasts_phase: cost.outlasts_load,
        awaited_restart: fault.kind == FaultKind::Kill
            && !cost.outlasts_load
            && fault.end_s.is_some_and(was_silent_until),
        rate_back_s: back_s,
        p95_back_s: back_s,
        delivery_back_s: back_s,
    })
}

/// A shorter outage may not show in this trial.
pub fn outage_resolution_s(trial: &Trial) -> f64 {
    trial.fault_costs.iter().map(|cost| cost.resolution_s).reduce(f64::max).unwrap_or(trial.series.window_s)
}

/// Whether an outage that breaks this limit may fall between two messages of the phase.
pub fn may_hide_outage(subject: &Subject, phase: &str, limit_us: f64) -> bool {
    let resolutions_us: Vec<f64> =
        subject.counted(phase).map(|(trial, _)| outage_resolution_s(trial) * 1e6).collect();
    median(&resolutions_us).is_some_and(|resolution_us| limit_us < resolution_us)
}

/// The outage in each step of an upgrade; `None` as for [`recovery_after`].
pub fn outages_of_steps(trial: &Trial, upgrade: &Upgrade) -> Option<Vec<f64>> {
    if !trial.fault_costs.is_empty() {
        let is_begun = |fault: &&Fault| fault.is_upgrade() && fault.start_s <= upgrade.start_s();
        let (cost, _) = cost_of(trial, trial.faults.iter().rfind(is_begun)?)?;
        let ends_s = upgrade.steps.iter().skip(1).map(|next| next.start_s).chain([f64::INFINITY]);
        return Some(
            upgrade
                .steps
                .iter()
                .zip(ends_s)
                .map(|(step, end_s)| {
                    step.outage_s.unwrap_or_else(|| cost.outage_between(step.start_s, end_s))
                })
                .collect(),
        );
    }
    let later_faults = trial.faults.iter().map(|fault| fault.start_s).filter(|at_s| *at_s > upgrade.end_s());
    let next_fault_s = later_faults.fold(f64::INFINITY, f64::min);
    let mut outages_s = Vec::new();
    for (index, step) in upgrade.steps.iter().enumerate() {
        let next_s = upgrade.steps.get(index + 1).map_or(next_fault_s, |next| next.start_s);
        let fault = Fault {
            kind: FaultKind::Upgrade,
            victim: Victim::Servers { names: step.member.clone(), role: None },
            start_s: step.start_s,
            end_s: Some(step.end_s),
        };
        outages_s.push(recovery_until(trial, &fault, next_s)?.unavailable_s);
    }
    Some(outages_s)
}

/// An outage that lasts into the next fault, at `next_s`, counts for that one from then on.
fn recovery_until(trial: &Trial, fault: &Fault, next_s: f64) -> Option<FaultRecovery> {
    let phase = phase_of(trial, fault)?;
    let length_s = trial.series.window_s;
    let starts = || trial.faults.iter().map(|other| other.start_s).filter(|at_s| *at_s >= phase.start_s);
    // Windows after an earlier fault would make an outage look normal.
    let first_s = starts().fold(fault.start_s, f64::min);
    let windows = || trial.windows_within(phase);
    let is_before = |window: &&Window| window.start_s + length_s <= first_s;
    let mut before: Vec<&Window> = windows().filter(is_before).collect();
    if before.len() < BEFORE_MIN
        && let Some(earlier) = same_load_before(trial, phase)
    {
        let all = trial.series.windows.iter().rev().filter(is_before);
        before = all
            .take(BEFORE_MIN)
            .filter(|window| window.start_s + length_s / 2.0 >= earlier.start_s)
            .collect();
    }
    let after: Vec<&Window> = windows().filter(|window| window.start_s + length_s > fault.start_s).collect();
    if before.len() < BEFORE_MIN || after.is_empty() {
        return None;
    }
    let usual = median(&before.iter().copied().map(answered).collect::<Vec<_>>())?;
    let slowest_us = before.iter().filter_map(|window| window.response_p95_us).reduce(f64::max)?;
    if usual <= 0.0 {
        return None;
    }
    // A slowdown that begins long after the fault has another cause.
    let felt_until_s = fault.until_s() + EFFECT_WITHIN_S;
    // A subject that has recovered from one member's restart has not yet recovered from the next one's.
    let is_late_outage =
        |window: &&Window| fault.is_rolling() && window.start_s <= felt_until_s && window.acknowledged == 0;
    let last_outage = after.iter().rposition(is_late_outage).unwrap_or(0);
    let back_s = |not_before: usize, is_good: &dyn Fn(&Window) -> bool| {
        let felt = after.iter().take_while(|window| window.start_s <= felt_until_s);
        let Some(bad) = felt.clone().position(|window| !is_good(window)) else { return Some(0.0) };
        let lasts = |at: &usize| after[*at..].iter().take(RECOVERED_WINDOWS).all(|window| is_good(window));
        let back = (bad.max(not_before).max(last_outage)..after.len()).find(lasts)?;
        Some((after[back].start_s - fault.start_s).max(0.0))
    };
    let rate_back_s = back_s(0, &|window| answered(window) >= RATE_BACK * usual);
    let p95_back_s =
        back_s(0, &|window| window.response_p95_us.is_some_and(|p95| p95 <= P95_BACK * slowest_us));
    let delivered = |window: &Window| window.received as f64;
    let usually_delivered = median(&before.iter().copied().map(delivered).collect::<Vec<_>>())?;
    // The burst after a fail-over looks like a recovery, even if some consumers still get nothing.
    let relapse = after.windows(RELAPSE.1).rposition(|stretch| {
        stretch[0].start_s <= felt_until_s
            && stretch.iter().all(|window| delivered(window) < RELAPSE.0 * usually_delivered)
    });
    let delivery_back_s =
        back_s(relapse.unwrap_or(0), &|window| delivered(window) >= RATE_BACK * usually_delivered);
    let mut until_s = fault.start_s + rate_back_s.unwrap_or(f64::INFINITY);
    if fault.is_rolling() {
        until_s = until_s.max(felt_until_s);
    }
    let missing =
        after.iter().take_while(|window| window.start_s < until_s && window.start_s + length_s <= next_s);
    let shortfalls: Vec<f64> = missing.map(|window| (1.0 - answered(window) / usual).max(0.0)).collect();
    let longest_wait =
        if phase.errors + phase.unknown > 0 { f64::INFINITY } else { phase.response_us.max / 1e6 / length_s };
    let dips = shortfalls.split(|shortfall| *shortfall <= 1.0 - RATE_BACK);
    let unavailable_s = dips.fold(0.0, |sum, dip| sum + silence(dip, longest_wait)) * length_s;
    let outlasts_phase =
        rate_back_s.is_none() && shortfalls.len() == after.len() && shortfalls.last() == Some(&1.0);
    let awaited_restart = fault.kind == FaultKind::Kill
        && rate_back_s.is_some()
        && fault
            .end_s
            .is_some_and(|end_s| unavailable_s >= (end_s - fault.start_s - length_s / 2.0).max(length_s));
    Some(FaultRecovery {
        doubt: too_little_load(fault.until_s(), phase.end_s),
        unavailable_s,
        outlasts_phase,
        awaited_restart,
        rate_back_s,
        p95_back_s,
        delivery_back_s,
    })
}

/// The phase before `phase`, if it offered the same load and no fault had come yet.
fn same_load_before<'t>(trial: &'t Trial, phase: &Phase) -> Option<&'t Phase> {
    let earlier = trial.phases.iter().rfind(|other| other.start_s < phase.start_s)?;
    let is_same = match (earlier.offered_per_s, phase.offered_per_s) {
        (Some(a), Some(b)) => a.min(b) >= RATE_BACK * a.max(b),
        (a, b) => a == b && earlier.in_flight == phase.in_flight,
    };
    (is_same && trial.faults.iter().all(|fault| fault.start_s >= phase.start_s)).then_some(earlier)
}

/// The time without responses in a dip of the rate, in windows. `dip` has the share of acknowledgements that each window
/// lacks. A window with few responses shows a slow server, unless an outage begins or ends in it.
fn silence(dip: &[f64], longest_wait: f64) -> f64 {
    let has_silent = |windows: &[f64]| windows.iter().any(|shortfall| *shortfall >= 1.0);
    if dip.len() <= 2 && !has_silent(dip) {
        // An outage can be too short to fill a window. Some request has then waited for all of it.
        return dip.iter().sum::<f64>().min(longest_wait);
    }
    let is_outage = |at: &usize| has_silent(&dip[at.saturating_sub(1)..dip.len().min(at + 2)]);
    (0..dip.len()).filter(is_outage).map(|at| dip[at]).sum()
}

fn answered(window: &Window) -> f64 {
    window.acknowledged as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_dip_is_no_longer_than_the_longest_wait() {
        assert_eq!([2.0, 0.1].map(|longest_wait| silence(&[0.5, 0.75], longest_wait)), [1.25, 0.1]);
    }
}
