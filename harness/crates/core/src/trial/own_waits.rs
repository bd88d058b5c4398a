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

/// Returns how much of a phase's p95 service time may be the client's *linger*, its wait for a batch to fill. Some
/// clients linger only while a publisher has many messages in flight; the result is 0 if it had fewer.
pub(super) fn for_batch_us(phase: &Phase, client: &Abilities, publishers: u32) -> f64 {
    let service = &phase.service_us;
    let linger_us = client.linger.as_secs_f64() * 1e6;
    if client.lingers_from_in_flight == 0 {
        return linger_us.min(service.p95);
    }
    // Little's law gives the messages that one publisher had in flight, here at the p95 of the service time.
    let in_flight = phase.achieved_per_s / f64::from(publishers.max(1)) * service.p95 / 1e6;
    let lingers = in_flight >= client.lingers_from_in_flight as f64;
    if lingers { linger_us.min(service.p95 - service.min) } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use queuebench_model::Latency;

    use super::*;

    #[test]
    fn a_linger_counts_only_where_messages_waited_for_it() {
        let waited_us = |achieved_per_s, lingers_from_in_flight, publishers| {
            let service_us = Latency { min: 200.0, p95: 1_500.0, ..Latency::default() };
            let mut client = Abilities::default();
            (client.linger, client.lingers_from_in_flight) =
                (Duration::from_millis(1), lingers_from_in_flight);
            for_batch_us(&Phase { achieved_per_s, service_us, ..Phase::default() }, &client, publishers)
        };
        assert_eq!([waited_us(500.0, 0, 1), waited_us(20e3, 8, 1)], [1e3; 2]);
        assert_eq!([waited_us(500.0, 8, 1), waited_us(20e3, 8, 16)], [0.0; 2]);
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
