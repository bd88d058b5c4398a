//! The recovery after a fault, on the sample run.

use queuebench_model::{Fault, Trial, Upgrade, UpgradeStep, recovery::*};

use crate::{run::Run, sample};

/// The first trial of nats.
fn trial() -> Trial {
    Run::decode(&sample::raw(1).0).subjects.remove(1).trials.remove(0)
}

fn fault(kind: &str, start_s: f64, end_s: f64) -> Fault {
    Fault::from(sample::fault(kind, "nats", start_s, end_s))
}

#[expect(clippy::cast_possible_truncation, reason = "a few thousand messages")]
/// nats answers 2,000 messages/s from 3 s to 11 s; each window of half a second is scaled.
fn after_a_kill(answered: &[(f64, f64, f64)]) -> Option<FaultRecovery> {
    let trial = &mut trial();
    for window in &mut trial.series.windows {
        window.response_p95_us = Some(900.0);
        if let Some((_, share, p95)) = answered.iter().find(|(at, ..)| *at == window.start_s) {
            window.acknowledged = (1_000.0 * share) as u64;
            window.response_p95_us = (*share > 0.0).then_some(*p95);
        }
    }
    recovery_after(trial, &fault("kill", 5.2, 6.2))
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
fn an_early_fault_is_measured_against_a_warm_up_with_the_same_load() {
    let trial = &trial();
    let is_measured = |at_s| recovery_after(trial, &fault("kill", at_s, at_s + 1.0)).is_some();
    assert_eq!([3.7, 11.7].map(is_measured), [true, false]);
}

#[test]
fn every_outage_of_a_rolling_fault_counts_and_belongs_to_its_step() {
    let trial = &mut trial();
    for window in &mut trial.series.windows {
        let is_down = window.start_s == 4.5 || (8.0..9.5).contains(&window.start_s);
        window.acknowledged = if is_down { 0 } else { 1_000 };
        window.response_p95_us = (!is_down).then_some(900.0);
    }
    trial.faults = vec![fault("upgrade", 4.5, 9.6)];
    let whole = recovery_after(trial, &trial.faults[0]).unwrap();
    assert_eq!((whole.unavailable_s, whole.rate_back_s), (2.0, Some(5.0)));
    let step = |(start_s, end_s)| UpgradeStep { member: String::new(), start_s, end_s, outage_s: None };
    let upgrade =
        Upgrade { steps: [(4.5, 6.0), (6.0, 8.0), (8.0, 9.6)].map(step).into(), ..Upgrade::default() };
    assert_eq!(outages_of_steps(trial, &upgrade), Some(vec![0.5, 0.0, 1.5]));
}

#[test]
fn a_slow_server_is_not_unavailable() {
    let slow: Vec<_> = (10..18).map(|at| (f64::from(at) / 2.0, 0.01, 6e4)).collect();
    let found = after_a_kill(&slow).unwrap();
    assert_eq!((found.unavailable_s, found.rate_back_s), (0.0, Some(3.8)));
}

#[test]
fn recovery_lasts_until_consumers_receive_again() {
    let trial = &mut trial();
    for window in &mut trial.series.windows {
        window.response_p95_us = Some(900.0);
        window.received = match window.start_s {
            5.0..5.5 => 0,
            6.5..9.0 => 500,
            _ => 1_000,
        };
    }
    let found = recovery_after(trial, &fault("pause", 5.0, 9.0)).unwrap();
    assert_eq!((found.rate_back_s, found.recovery_s()), (Some(0.0), Some(4.0)));
}

#[test]
fn an_earlier_outage_is_neither_normal_nor_counted_twice() {
    let trial = &mut trial();
    for window in &mut trial.series.windows {
        let is_down = (4.0..9.0).contains(&window.start_s);
        (window.acknowledged, window.response_p95_us) =
            if is_down { (0, None) } else { (1_000, Some(900.0)) };
    }
    let kill = |start_s| fault("kill", start_s, start_s + 1.0);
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
