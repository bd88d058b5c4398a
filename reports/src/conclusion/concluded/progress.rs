//! How far a service has come over one trial, also after the load. A point is a time in seconds and a value.

use queuebench_model::{Moment, Phase, Trial, Window};

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The acknowledged messages that it is not known to be done with.
    pub(crate) lag: Vec<(f64, f64)>,
    /// The part of those whose result never came, at the same times. Empty if none is missing.
    pub(crate) missing: Vec<(f64, f64)>,
    /// What it finished in each window, as long as the trial tells. They have no latency.
    pub(crate) rates: Vec<Moment>,
    /// By due time. There is none for a slice whose slowest messages were still on their way.
    pub(crate) p95_us: Vec<Option<(f64, f64)>>,
    pub(crate) load_end_s: f64,
    pub(crate) end_s: f64,
}

impl Progress {
    pub(super) fn in_trial(trial: &Trial) -> Self {
        let window_s = trial.series.window_s;
        let load_end_s = trial.phases.iter().map(load_end_s).fold(0.0, f64::max);
        let mut windows = &trial.series.windows[..];
        // The wait for results that never come shows nothing.
        while let [earlier @ .., last] = windows
            && last.start_s >= load_end_s
            && last.received == 0
            && !trial.lacks_messages()
        {
            windows = earlier;
        }
        let slices: Vec<Slice> = trial.phases.iter().flat_map(slices).collect();
        let mut lag = vec![(0.0, 0.0)];
        lag.extend(
            windows.iter().filter_map(|window| Some((window.start_s + window_s, window.backlog? as f64))),
        );
        let mut missing = Vec::new();
        if trial.delivery.lost > 0 {
            for (at_s, lag) in &lag {
                let due = slices.iter().filter(|slice| slice.middle_s <= *at_s);
                missing.push((*at_s, lag.min(due.map(|slice| slice.not_done).sum::<u64>() as f64)));
            }
        }
        let p95_us = |slice: &Slice| {
            let is_open = slice.not_done > 0 && trial.lacks_messages();
            (slice.p95_us > 0.0 && !is_open).then_some((slice.middle_s, slice.p95_us))
        };
        // The service runs out of work within its last window or step, so that would understate its pace.
        let busy = match windows {
            [earlier @ .., last] if last.start_s + window_s > load_end_s => earlier,
            all => all,
        };
        let counts = if trial.has_results() { as_seen(busy) } else { spread_over_steps(busy) };
        let rate = |(window, count): (&Window, f64)| Moment {
            start_s: window.start_s,
            end_s: window.start_s + window_s,
            offered_per_s: window.sent as f64 / window_s,
            delivered_per_s: count / window_s,
            p95_us: None,
            backlog: window.backlog.unwrap_or(0),
        };
        Self {
            end_s: lag.iter().map(|(at_s, _)| *at_s).fold(load_end_s, f64::max),
            lag,
            missing,
            rates: windows.iter().zip(counts).map(rate).collect(),
            p95_us: slices.iter().map(p95_us).collect(),
            load_end_s,
        }
    }
}

/// The messages that were due in a part of a phase.
struct Slice {
    middle_s: f64,
    not_done: u64,
    /// Of those that were done; 0 without any.
    p95_us: f64,
}

fn slices(phase: &Phase) -> Vec<Slice> {
    let Some(timeline) = &phase.timeline else { return Vec::new() };
    let Some(deliveries) = &timeline.deliveries else { return Vec::new() };
    let all = timeline.slices.iter().zip(&timeline.responses.slices).zip(&deliveries.slices);
    all.enumerate()
        .map(|(index, ((slice, acknowledged), done))| Slice {
            middle_s: phase.start_s + (timeline.start_s(index) + slice.end_s) / 2.0,
            not_done: acknowledged.count.saturating_sub(done.count),
            p95_us: done.p95_us,
        })
        .collect()
}

fn load_end_s(phase: &Phase) -> f64 {
    phase.timeline.as_ref().map_or(phase.end_s, |timeline| phase.start_s + timeline.length_s())
}

fn as_seen(windows: &[Window]) -> Vec<f64> {
    windows.iter().map(|window| window.received as f64).collect()
}

/// A group may commit only every few seconds, and did that work at some time since its last step. After its last step,
/// the trial does not tell what it did.
fn spread_over_steps(windows: &[Window]) -> Vec<f64> {
    let ends_step = |window: &Window| window.received > 0 || window.backlog == Some(0);
    let mut counts = Vec::new();
    for step in windows.split_inclusive(ends_step) {
        if let Some(last) = step.last().filter(|last| ends_step(last)) {
            counts.extend(std::iter::repeat_n(last.received as f64 / step.len() as f64, step.len()));
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_a_group_counts_since_its_last_one_and_nothing_counts_after_that() {
        let window = |(received, backlog)| Window { received, backlog: Some(backlog), ..Window::default() };
        let windows = [(0, 0), (0, 10), (0, 20), (27, 3), (0, 13), (0, 23)].map(window);
        assert_eq!(spread_over_steps(&windows), [0.0, 9.0, 9.0, 9.0]);
    }
}
