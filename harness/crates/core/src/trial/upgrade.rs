//! The p95 before, during and after each upgrade. Only the trial's own process has the windows' histograms.
//!
//! The windows here go by due time, so a message counts in the period in which it was due, however late it arrived.

use std::ops::Range;

use queuebench_model::{Phase, Trial, Upgrade, UpgradeLatency};

use crate::recorder::{WindowSeries, quantile_us};

/// Clients find the last member a little after the run does.
const RECONNECT_S: f64 = 1.0;

/// Records the upgrades in `trial`, with their latencies.
pub(super) fn add(
    trial: &mut Trial,
    upgrades: &[Upgrade],
    responses: &WindowSeries,
    deliveries: &WindowSeries,
) {
    let mut measured = upgrades.to_vec();
    for (index, upgrade) in measured.iter_mut().enumerate() {
        let periods = periods(upgrades, index, &trial.phases, trial.series.window_s);
        upgrade.response_p95_us = latency(responses, &periods);
        upgrade.end_to_end_p95_us = latency(deliveries, &periods);
    }
    trial.upgrades = measured;
}

/// Returns the numbers of the time windows before, during and after the upgrade at `index`.
///
/// The periods before and after each stay within one phase, since another phase has another load, and clear of other
/// upgrades. The time in which the run has the servers rewrite their files belongs to no period.
fn periods(upgrades: &[Upgrade], index: usize, phases: &[Phase], window_s: f64) -> [Range<u64>; 3] {
    let upgrade = &upgrades[index];
    let prepared_s = upgrade.calm_until_s();
    let end_s = upgrade.end_s() + RECONNECT_S;

    let mut calm_from_s = phase_at(phases, prepared_s).map_or(0.0, |phase| phase.start_s);
    for earlier in &upgrades[..index] {
        calm_from_s = calm_from_s.max(earlier.end_s() + RECONNECT_S);
    }
    let mut calm_until_s = phase_at(phases, end_s).map_or(0.0, |phase| phase.end_s);
    for later in &upgrades[index + 1..] {
        calm_until_s = calm_until_s.min(later.calm_until_s());
    }
    [
        windows_within(calm_from_s..prepared_s, window_s),
        windows_touching(upgrade.start_s()..end_s, window_s),
        windows_within(end_s..calm_until_s, window_s),
    ]
}

/// The last phase that has begun by `at_s`.
fn phase_at(phases: &[Phase], at_s: f64) -> Option<&Phase> {
    phases.iter().rfind(|phase| phase.start_s <= at_s)
}

/// Returns the numbers of the windows that lie wholly within `time_s`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a trial has few windows")]
fn windows_within(time_s: Range<f64>, window_s: f64) -> Range<u64> {
    (time_s.start / window_s).ceil() as u64..(time_s.end / window_s).floor() as u64
}

/// Returns the numbers of the windows that overlap `time_s`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a trial has few windows")]
fn windows_touching(time_s: Range<f64>, window_s: f64) -> Range<u64> {
    (time_s.start / window_s).floor() as u64..(time_s.end / window_s).ceil() as u64
}

fn latency(series: &WindowSeries, [before, during, after]: &[Range<u64>; 3]) -> UpgradeLatency {
    UpgradeLatency {
        before: p95_us(series, before),
        during: p95_us(series, during),
        after: p95_us(series, after),
    }
}

/// Returns the p95 latency of these windows together, or `None` if they have no message.
fn p95_us(series: &WindowSeries, windows: &Range<u64>) -> Option<f64> {
    quantile_us(&series.latency(windows.clone()), 0.95)
}

#[cfg(test)]
mod tests {
    use queuebench_model::UpgradeStep;

    use super::*;
    use crate::recorder::{WindowClock, Windows};

    #[test]
    fn the_forced_rewrite_is_not_before_an_upgrade() {
        let step = UpgradeStep { start_s: 8.0, end_s: 9.0, ..UpgradeStep::default() };
        let upgrade = Upgrade { prepared_from_s: Some(5.0), steps: vec![step], ..Upgrade::default() };
        let [before, during, _] = periods(&[upgrade], 0, &[], 0.5);
        assert_eq!([before, during], [0..10, 16..20]);
    }

    #[test]
    fn the_p95_of_a_period_weighs_each_window_by_its_messages() {
        let mut windows = Windows::new(WindowClock::new(100));
        for _ in 0..99 {
            windows.record(50, 1_000_000);
        }
        windows.record(150, 900_000_000);
        let mut series = WindowSeries::default();
        windows.merge_into(&mut series);
        let found = latency(&series, &[0..2, 1..2, 2..9]);
        assert!(found.before.is_some_and(|us| (1e3..1.02e3).contains(&us)), "{found:?}");
        assert!(found.during.is_some_and(|us| (9e5..9.2e5).contains(&us)), "{found:?}");
        assert_eq!(found.after, None);
    }
}
