//! How much of a phase's latency our producers spent waiting on purpose. `jobs/held.rs` has the same for consumers.

use queuebench_model::{PacingFacts, Phase};
use queuebench_queue::Abilities;

/// Returns how much of the p95 schedule lag the pacer caused on purpose. At a high rate, it holds messages back for up
/// to its *slack* to send them in groups. At a lower rate it does not, and the result is 0.
pub(super) fn for_pacer_us(phase: &Phase, pacing: PacingFacts) -> f64 {
    // The offered rate is a count over a time, and so may lie a little above the planned one.
    let is_grouped = phase.offered_per_s.is_some_and(|per_s| per_s > 1.01 * pacing.waits_above_per_s());
    if is_grouped { phase.schedule_lag_us.p95.min(pacing.slack().as_secs_f64() * 1e6) } else { 0.0 }
}

/// Returns how much of a phase's p95 service time may be the client's *linger*, its wait for a batch to fill.
pub(super) fn for_batch_us(phase: &Phase, client: &Abilities) -> f64 {
    (client.linger.as_secs_f64() * 1e6).min(phase.service_us.p95)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use queuebench_model::Latency;

    use super::*;

    #[test]
    fn a_linger_counts_for_no_more_than_the_service_time() {
        let waited_us = |linger_ms| {
            let mut client = Abilities::default();
            client.linger = Duration::from_millis(linger_ms);
            let service_us = Latency { p95: 1_500.0, ..Latency::default() };
            for_batch_us(&Phase { service_us, ..Phase::default() }, &client)
        };
        assert_eq!([0, 1, 5].map(waited_us), [0.0, 1e3, 1.5e3]);
    }

    #[test]
    fn the_slack_counts_only_above_its_rate() {
        let waited_us = |per_s| {
            let schedule_lag_us = Latency { p95: 900.0, ..Latency::default() };
            let phase = Phase { offered_per_s: Some(per_s), schedule_lag_us, ..Phase::default() };
            for_pacer_us(&phase, PacingFacts::new(false, Duration::from_micros(250), Some(20_000)))
        };
        assert_eq!([20_001.0, 30e3].map(waited_us), [0.0, 250.0]);
    }
}
