//! Recovery after a fault, from the windows of a trial: how long the outage lasted, and when rate and latency were back
//! to normal.
//!
//! The reference is the windows of the same phase that ended before its first fault. Times have the resolution of a
//! window, except the outage, which is computed from the number of missing acknowledgements.

use super::bootstrap::median;
use crate::record::{Fault, Phase, Trial, Window};

/// The rate has recovered at this share of the rate before the fault.
const RATE_BACK: f64 = 0.95;
/// The p95 has recovered when it is within this factor of the highest p95 before the fault.
const P95_BACK: f64 = 1.1;
/// Consecutive windows that must be back to normal.
const RECOVERED_WINDOWS: usize = 2;
/// An effect counts only if it begins within this time after the fault ends.
const EFFECT_WITHIN_S: f64 = 1.0;
/// Minimum number of windows before the fault, to establish what is normal.
const BEFORE_MIN: usize = 2;

/// The outage and recovery times of one fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FaultRecovery {
    /// Total time without acknowledgements.
    pub(crate) unavailable_s: f64,
    /// From the fault until the rate recovered; `None` if it did not within the phase.
    pub(crate) rate_back_s: Option<f64>,
    /// From the fault until the p95 response time recovered; `None` if it did not within the phase.
    pub(crate) p95_back_s: Option<f64>,
}

impl FaultRecovery {
    /// From the fault until both rate and p95 recovered.
    pub(crate) fn recovery_s(self) -> Option<f64> {
        Some(self.rate_back_s?.max(self.p95_back_s?))
    }
}

/// The phase in which a fault began.
pub(crate) fn phase_of<'t>(trial: &'t Trial, fault: &Fault) -> Option<&'t Phase> {
    trial.phases.iter().find(|phase| (phase.start_s..phase.end_s).contains(&fault.start_s))
}

/// `None` if there is too little data before the fault to establish what is normal.
pub(crate) fn recovery_after(trial: &Trial, fault: &Fault) -> Option<FaultRecovery> {
    let phase = phase_of(trial, fault)?;
    let length_s = trial.series.window_s;
    let starts = || trial.faults.iter().map(|other| other.start_s).filter(|at_s| *at_s >= phase.start_s);
    // Windows after an earlier fault would make an outage look normal.
    let first_s = starts().fold(fault.start_s, f64::min);
    let windows = || trial.windows_within(phase);
    let before: Vec<&Window> = windows().filter(|window| window.start_s + length_s <= first_s).collect();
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
    let felt_until_s = fault.end_s.unwrap_or(fault.start_s) + EFFECT_WITHIN_S;
    let back_s = |is_good: &dyn Fn(&Window) -> bool| {
        let felt = after.iter().take_while(|window| window.start_s <= felt_until_s);
        let Some(bad) = felt.clone().position(|window| !is_good(window)) else { return Some(0.0) };
        let lasts = |at: &usize| after[*at..].iter().take(RECOVERED_WINDOWS).all(|window| is_good(window));
        let back = (bad..after.len()).find(lasts)?;
        Some((after[back].start_s - fault.start_s).max(0.0))
    };
    let rate_back_s = back_s(&|window| answered(window) >= RATE_BACK * usual);
    let p95_back_s = back_s(&|window| window.response_p95_us.is_some_and(|p95| p95 <= P95_BACK * slowest_us));
    // An outage that lasts into the next fault counts for that one from then on.
    let next_s =
        starts().filter(|at_s| *at_s > fault.start_s + EFFECT_WITHIN_S).fold(f64::INFINITY, f64::min);
    let until_s = fault.start_s + rate_back_s.unwrap_or(f64::INFINITY);
    let missing =
        after.iter().take_while(|window| window.start_s < until_s && window.start_s + length_s <= next_s);
    let unavailable_s = missing.map(|window| (1.0 - answered(window) / usual).max(0.0) * length_s).sum();
    Some(FaultRecovery { unavailable_s, rate_back_s, p95_back_s })
}

fn answered(window: &Window) -> f64 {
    window.acknowledged as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[expect(clippy::cast_possible_truncation, reason = "a few thousand messages")]
    /// nats answers 2,000 messages/s from 3 s to 11 s; each window of half a second is scaled.
    fn after_a_kill(answered: &[(f64, f64, f64)]) -> Option<FaultRecovery> {
        let (mut run, _) = sample::raw(1);
        let trial = &mut run.subjects[1].trials[0];
        for window in &mut trial.series.windows {
            window.response_p95_us = Some(900.0);
            if let Some((_, share, p95)) = answered.iter().find(|(at, ..)| *at == window.start_s) {
                window.acknowledged = (1_000.0 * share) as u64;
                window.response_p95_us = (*share > 0.0).then_some(*p95);
            }
        }
        recovery_after(trial, &sample::fault("kill", "nats", 5.2, 6.2))
    }

    #[test]
    fn outage_length_follows_from_missing_acknowledgements() {
        let found = after_a_kill(&[
            (5.0, 0.4, 900.0),
            (5.5, 0.0, 0.0),
            (6.0, 0.2, 9e5),
            (6.5, 2.4, 9e5),
            (7.0, 1.0, 5e3),
        ])
        .unwrap();
        assert!((found.unavailable_s - 1.2).abs() < 1e-9, "{found:?}");
        assert!((found.rate_back_s.unwrap() - 1.3).abs() < 1e-9, "{found:?}");
        assert!((found.p95_back_s.unwrap() - 2.3).abs() < 1e-9, "{found:?}");
        assert_eq!(found.recovery_s(), found.p95_back_s);
    }

    #[test]
    fn an_earlier_outage_is_neither_normal_nor_counted_twice() {
        let (mut run, _) = sample::raw(1);
        let trial = &mut run.subjects[1].trials[0];
        for window in &mut trial.series.windows {
            let is_down = (4.0..9.0).contains(&window.start_s);
            (window.acknowledged, window.response_p95_us) =
                if is_down { (0, None) } else { (1_000, Some(900.0)) };
        }
        let kill = |start_s| sample::fault("kill", "nats", start_s, start_s + 1.0);
        trial.faults = vec![kill(4.0), kill(8.0)];
        let found = trial.faults.iter().map(|fault| recovery_after(trial, fault).unwrap());
        let found: Vec<_> = found.map(|after| (after.unavailable_s, after.recovery_s())).collect();
        assert_eq!(found, [(4.0, Some(5.0)), (1.0, Some(1.0))]);
    }

    #[test]
    fn recovery_is_zero_without_an_effect_and_absent_after_a_lasting_one() {
        let unfelt = after_a_kill(&[(10.0, 0.1, 9e5)]).unwrap();
        assert_eq!((unfelt.unavailable_s, unfelt.recovery_s()), (0.0, Some(0.0)));
        let gone: Vec<(f64, f64, f64)> = (11..22).map(|at| (f64::from(at) / 2.0, 0.0, 0.0)).collect();
        let found = after_a_kill(&gone).unwrap();
        assert_eq!((found.rate_back_s, found.recovery_s()), (None, None));
        assert!((found.unavailable_s - 5.5).abs() < 1e-9, "{found:?}");
    }
}
