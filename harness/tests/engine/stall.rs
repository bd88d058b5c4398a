//! A subject that stalls: the percentiles must match the calculated ones.

mod search;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use queuebench_reports::record::LoadVerdict;

use crate::liar::{Liar, Lie};
use crate::trial::trial_of;

const PROFILE: &str = r#"
name = "stall"
[workload]
payload = "128B"
keys = { kind = "uniform", count = 1 }
[[phase]]
name = "steady"
model = "open"
rate = "5k/s"
duration = "2s"
"#;

/// Lets one test at a time use the cores.
static ALONE: Mutex<()> = Mutex::new(());

/// Other work on the cores distorts the percentiles and shows as lag. Such a trial is repeated, at most this
/// many times.
const ATTEMPTS: usize = 6;
/// The p99 lag above which a trial is repeated. It is below the 5 % tolerance of the percentiles.
const MAX_LAG_US: f64 = 4_000.0;

/// The time from one message of the profile to the next.
const INTERVAL_NS: u64 = 200_000;

/// The latencies in rising order, by the profile's rate and the liar's own clock. They include any pause of its thread.
fn true_latencies_us(liar: &Liar) -> Vec<f64> {
    let answered = liar.answered.lock().expect("no panic");
    let offsets = (0..).map(|index: u64| index * INTERVAL_NS);
    // No message comes before it is due.
    let starts = answered.iter().zip(offsets.clone()).map(|((came, _), offset)| came - offset);
    let start = starts.min().expect("it had messages");
    let latencies =
        answered.iter().zip(offsets).map(|((_, answer), offset)| (answer - start - offset) as f64 / 1e3);
    let mut latencies = Vec::from_iter(latencies);
    latencies.sort_by(f64::total_cmp);
    latencies
}

/// A fifth of the messages wait, evenly up to 200 ms: p90 is 100 ms, p95 150 ms, p99 190 ms. A pause of the liar
/// can only add to that. The harness itself sends nothing late.
#[test]
#[ignore = "needs a calm machine"]
fn timed_a_stall_gives_the_calculated_percentiles() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let stall = Lie::Stall { period: Duration::from_secs(1), length: Duration::from_millis(200) };
    let mut trials = (0..ATTEMPTS).map(|_| {
        let liar = Arc::new(Liar::new(stall));
        (trial_of(&liar, PROFILE, true), liar)
    });
    let (outcome, liar) = trials
        .find(|(outcome, _)| outcome.trial.phases[0].schedule_lag_us.p99 < MAX_LAG_US)
        .expect("the harness keeps its schedule in one of the trials");
    let phase = &outcome.trial.phases[0];
    assert_eq!(phase.response_us.count, 10_000);
    let truth_us = true_latencies_us(&liar);
    for (actual_us, expected_us, on_paper_us) in [
        (phase.response_us.p90, truth_us[9_000], 100_000.0),
        (phase.response_us.p95, truth_us[9_500], 150_000.0),
        (phase.response_us.p99, truth_us[9_900], 190_000.0),
    ] {
        assert!(actual_us > 0.95 * on_paper_us, "{actual_us} is below {on_paper_us}");
        assert!(
            (actual_us / expected_us - 1.0_f64).abs() < 0.05,
            "{actual_us} is not within 5 % of {expected_us}: lag {:?}",
            phase.schedule_lag_us
        );
    }
    assert!(
        phase.schedule_lag_us.p50 < 1_000.0,
        "the harness kept its schedule: {:?}",
        phase.schedule_lag_us
    );
    assert_eq!(phase.load_verdict, LoadVerdict::Ok);
}
