//! Finds the times of a trial in which a percentile has failed.

use std::ops::Range;

use queuebench_model::{Metric, Phase, Trial};

use super::Figures;

/// The messages of a short time.
struct Stretch {
    time_s: Range<f64>,
    due: u64,
    failed: u64,
}

impl Figures<'_> {
    /// In order of time. Failures that the user planned or allowed leave a percentile as it is.
    pub(in crate::conclusion) fn failed_periods(&self, trial: &Trial, metric: Metric) -> Vec<Range<f64>> {
        let share_max = 1.0 - metric.quantile().unwrap_or(1.0);
        let mut periods = Vec::new();
        for phase in &trial.phases {
            if self.failed_count(trial, phase, metric) == 0 {
                continue;
            }
            for stretch in stretches(trial, phase, metric.is_end_to_end() && self.has_deliveries()) {
                if stretch.failed as f64 > share_max * stretch.due as f64 {
                    periods.push(stretch.time_s);
                }
            }
        }
        periods
    }
}

/// A phase without a timeline tells only when its requests were rejected.
fn stretches(trial: &Trial, phase: &Phase, ends_at_consumers: bool) -> Vec<Stretch> {
    let mut all = Vec::new();
    let Some(timeline) = &phase.timeline else {
        for window in trial.windows_within(phase) {
            let time_s = window.start_s..window.start_s + trial.series.window_s;
            all.push(Stretch { time_s, due: window.acknowledged + window.errors, failed: window.errors });
        }
        return all;
    };
    let track = match &timeline.deliveries {
        Some(deliveries) if ends_at_consumers => deliveries,
        _ => &timeline.responses,
    };
    for (index, (slice, served)) in timeline.slices.iter().zip(&track.slices).enumerate() {
        let time_s = phase.start_s + timeline.start_s(index)..phase.start_s + slice.end_s;
        let due = slice.due.saturating_mul(track.copies);
        all.push(Stretch { time_s, due, failed: due.saturating_sub(served.count) });
    }
    all
}
