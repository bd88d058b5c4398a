//! The latencies of one of OMB's periods, as far as its windows tell them. They include all that its charts show.
//!
//! Percentiles cannot be merged. That of a period is at most the highest of its windows, so a period gets that one.

use hdrhistogram::Histogram;
use queuebench_model::Window;
use queuebench_outputs::export::omb::Latencies;
use serde_json::{Value, json};

use crate::histograms::{HIGHEST_NS, value_at_quantile};

type Figure = fn(&Window) -> Option<f64>;

/// Returns each latency under its key, in OMB's unit. It leaves out one that failed messages reach in the phase, since windows
/// do not have those.
pub(super) fn latencies(windows: &[&Window], of_phase: &Latencies) -> Vec<(&'static str, Value)> {
    let Latencies { service, schedule_lag, end_to_end } = of_phase;
    // A window has the response time, which also includes the lag of a send.
    let in_milliseconds: [(&str, Figure, &Histogram<u64>, f64); 4] = [
        ("publishLatency50pct", |window| window.response_p50_us, service, 0.5),
        ("publishLatency95pct", |window| window.response_p95_us, service, 0.95),
        ("publishLatency99pct", |window| window.response_p99_us, service, 0.99),
        ("endToEndLatency95pct", |window| window.end_to_end_p95_us, end_to_end, 0.95),
    ];
    let mut known = Vec::new();
    for (key, figure, histogram, quantile) in in_milliseconds {
        if let Some(highest_us) = highest(windows, figure)
            && !has_failed(histogram, quantile)
        {
            known.push((key, json!(highest_us / 1e3)));
        }
    }
    if let Some(highest_us) = highest(windows, |window| window.schedule_lag_p99_us)
        && !has_failed(schedule_lag, 0.99)
    {
        #[expect(clippy::cast_possible_truncation, reason = "OMB has whole microseconds here")]
        known.push(("publishDelayLatency99pct", json!(highest_us as i64)));
    }
    if let Some(mean_us) = mean_end_to_end_us(windows)
        && !has_failed(end_to_end, 1.0)
    {
        known.push(("endToEndLatencyAvg", json!(mean_us / 1e3)));
    }
    known
}

fn highest(windows: &[&Window], figure: Figure) -> Option<f64> {
    windows.iter().copied().filter_map(figure).reduce(f64::max)
}

fn has_failed(histogram: &Histogram<u64>, quantile: f64) -> bool {
    value_at_quantile(histogram, quantile) >= HIGHEST_NS
}

/// `None` if nothing was received, and in a record before 0.2.0.
fn mean_end_to_end_us(windows: &[&Window]) -> Option<f64> {
    let mut sum_us = 0.0;
    let mut count = 0;
    for window in windows {
        if let Some(mean_us) = window.end_to_end_mean_us {
            sum_us += mean_us * window.received as f64;
            count += window.received;
        }
    }
    if count > 0 { Some(sum_us / count as f64) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histograms::new_histogram;

    #[test]
    fn a_period_has_its_own_latencies_unless_they_have_failed() {
        let window = |received, latency_us| Window {
            received,
            end_to_end_p95_us: Some(latency_us),
            end_to_end_mean_us: Some(latency_us),
            ..Window::default()
        };
        let windows = [&window(3, 1_000.0), &window(1, 5_000.0), &Window::default()];
        let mut of_phase = Latencies {
            service: new_histogram(),
            schedule_lag: new_histogram(),
            end_to_end: new_histogram(),
        };
        assert_eq!(
            latencies(&windows, &of_phase),
            [("endToEndLatency95pct", json!(5.0)), ("endToEndLatencyAvg", json!(2.0))]
        );
        of_phase.end_to_end.saturating_record(HIGHEST_NS);
        assert_eq!(latencies(&windows, &of_phase), []);
    }
}
