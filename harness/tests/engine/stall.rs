//! A subject that stalls: the percentiles must match the calculated ones.

mod search;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use queuebench_reports::record::LoadVerdict;

use crate::liar::Lie;
use crate::trial::trial;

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

/// A fifth of the messages wait, evenly up to 200 ms: p90 is 100 ms, p95 150 ms, p99 190 ms.
/// The harness itself sends nothing late.
#[test]
#[ignore = "needs a calm machine"]
fn timed_a_stall_gives_the_calculated_percentiles() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let stall = Lie::Stall { period: Duration::from_secs(1), length: Duration::from_millis(200) };
    let mut trials = (0..ATTEMPTS).map(|_| trial(stall, PROFILE).0);
    let outcome = trials
        .find(|outcome| outcome.trial.phases[0].schedule_lag_us.p99 < MAX_LAG_US)
        .expect("the harness keeps its schedule in one of the trials");
    let phase = &outcome.trial.phases[0];
    assert_eq!(phase.response_us.count, 10_000);
    for (actual_us, expected_us) in [
        (phase.response_us.p90, 100_000.0),
        (phase.response_us.p95, 150_000.0),
        (phase.response_us.p99, 190_000.0),
    ] {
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
