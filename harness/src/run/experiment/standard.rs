//! Fits the default profile to the command: its short trials suit neither every baseline nor every number of subjects.
//!
//! The trials become long with faults, with a baseline that had long trials, and with a gate on a p99 or p99.9 that has
//! no baseline. The budget grows with the subjects that have servers, up to that of the profile `long`.

use std::time::Duration;

use queuebench_harness::profile::{Profile, ProfileError};
use queuebench_harness::units::Span;
use queuebench_model::TRIALS_MIN;

use super::gates::Gates;

/// Time for one broker's start, warm-up and about a dozen trials.
const BUDGET_PER_BROKER: Duration = Duration::from_secs(95);

/// Fits the warm-up, the time budget and the trials' length of the profile `standard` to the run, and leaves any other
/// profile alone. `brokers` counts the subjects with servers, and `budget` is the value of `--budget`.
///
/// With a `reason` for long trials, the profile gets the phases of `long`, and the result is a note for the user.
/// Otherwise the result is `None`.
pub(super) fn fit(
    profile: &mut Profile,
    brokers: usize,
    budget: Option<Span>,
    reason: Option<&str>,
) -> Result<Option<String>, ProfileError> {
    let standard = Profile::load("standard", |_| {})?;
    let long = Profile::load("long", |_| {})?;
    if profile.name != standard.name || profile.phases != standard.phases || profile.has_faults() {
        return Ok(None);
    }
    // A server needs its warm-up however short the trials are.
    if profile.trials != Profile::AUTO_TRIALS && profile.trials as usize >= TRIALS_MIN {
        profile.warm_up.get_or_insert(Span(long.warm_up_limit()));
    }
    if budget.is_none() && profile.budget == standard.budget {
        let needed = BUDGET_PER_BROKER.saturating_mul(u32::try_from(brokers).unwrap_or(u32::MAX));
        profile.budget =
            if reason.is_some() { long.budget } else { Span(needed.clamp(standard.budget.0, long.budget.0)) };
    }
    let Some(reason) = reason else { return Ok(None) };
    profile.phases = long.phases;
    profile.description = long.description;
    Ok(Some(format!(
        "trials last {}, as in the profile long, because {reason}",
        Span(profile.planned_duration())
    )))
}

/// Returns why the run needs longer trials than `standard` has, as a clause to follow "because". Returns `None` if the
/// short trials will do.
pub(super) fn reason_for_long_trials(gates: &Gates, has_faults: bool) -> Option<&'static str> {
    if has_faults {
        return Some("a fault and the recovery need time");
    }
    match gates.baseline.as_ref().map(queuebench_reports::run::Run::decode) {
        // Memory, CPU per message and the highest percentiles depend on the length.
        Some(baseline) if baseline.has_long_default_trials() => Some("those of the baseline did"),
        None if gates.gates.iter().any(|gate| gate.is_about_tail()) => Some("a gate is on a p99 or p99.9"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use queuebench_reports::record::{Environment, Run};

    use super::*;

    /// From the record of a default run of 0.1.1.
    const RELEASED: &str = include_str!("../../../tests/standard-0.1.1.json");

    fn load(name: &str) -> Profile {
        Profile::load(name, |_| {}).unwrap()
    }

    fn gates(gate: &str, baseline: Option<&str>) -> Gates {
        let run = |json| Run {
            profile: serde_json::from_str(json).unwrap(),
            ..queuebench_reports::run::Run::default().into()
        };
        Gates { gates: vec![gate.parse().unwrap()], baseline: baseline.map(run) }
    }

    /// The seconds of a trial and of the budget.
    fn fitted(brokers: usize, budget: Option<Span>, gates: &Gates) -> [u64; 2] {
        let mut profile = load("standard");
        fit(&mut profile, brokers, budget, reason_for_long_trials(gates, false)).unwrap();
        [profile.planned_duration().as_secs(), profile.budget.0.as_secs()]
    }

    #[test]
    fn the_budget_grows_with_the_brokers_unless_it_is_given() {
        assert_eq!([3, 5, 16].map(|brokers| fitted(brokers, None, &Gates::default())[1]), [300, 475, 600]);
        assert_eq!(fitted(5, Some(load("standard").budget), &Gates::default())[1], 300);
    }

    #[test]
    fn a_released_default_run_is_a_baseline_and_gets_trials_of_its_length() {
        let gates = gates("*.steady-2k.response_p95_us < 2x baseline", Some(RELEASED));
        assert_eq!(fitted(3, None, &gates), [20, 600]);
        let fits = |it: &Profile| gates.check_fit(&serde_json::json!(it), &Environment::default()).is_ok();
        let mut other = load("standard");
        assert!(fits(&other) && fits(&load("long")));
        other.phases[1].duration.0 *= 2;
        assert!(!fits(&other));
    }

    #[test]
    fn a_gate_on_the_tail_gets_long_trials() {
        assert_eq!(fitted(3, None, &gates("*.steady-2k.response_p99_us < 5ms", None))[0], 20);
        assert_eq!(fitted(3, None, &gates("*.steady-2k.response_p95_us < 5ms", None))[0], 3);
    }
}
