//! Decides whether a subject kept up with one constant rate in one trial.
//!
//! A step is too short to tell by its rate alone: a subject that is 3 % too slow and one that pauses for 30 ms at the end
//! deliver the same. But only the first has a latency that rises all the time.

use queuebench_model::{
    Bottleneck, LoadVerdict, NOISE_THRESHOLD, Phase, RateStep, StepLimit, Trial, Window, growth_of_backlog,
};

/// The share of the requests that may be rejected or unknown.
const FAILED_SHARE_MAX: f64 = 0.01;
/// A latency rises if it gains this share of the time that passes. A subject that is so much too slow does that.
const RISE_SHARE: f64 = 0.01;
/// It must also grow by this factor, so that work of varying length does not pass for a rise.
const RISE_FACTOR: f64 = 2.0;

/// `groups` counts the consumer groups, and is `None` if nothing is consumed. `None` for a closed phase.
pub fn rate_step(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<RateStep> {
    let latency = if groups.is_some() { phase.end_to_end_us } else { phase.response_us };
    let delivered_per_s = match groups {
        Some(groups) => (phase.received_per_s / groups.max(1) as f64).min(phase.achieved_per_s),
        None => phase.achieved_per_s,
    };
    let kept_up = latency.count > 0 && has_its_rate(trial, phase, groups)? && !rises(trial, phase, groups);
    let mut step = RateStep {
        offered_per_s: phase.offered_per_s?,
        delivered_per_s,
        length_s: phase.length_s(),
        p50_us: latency.p50,
        p95_us: latency.p95,
        p99_us: latency.p99,
        schedule_lag_p95_us: phase.schedule_lag_us.p95,
        kept_up,
        limited_by: None,
        disturbed: phase.is_disturbed(),
    };
    step.limited_by = limit(phase, &step);
    Some(step)
}

/// Whether producers and consumers carried nearly all of the offered rate.
fn has_its_rate(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<bool> {
    let offered_per_s = phase.offered_per_s?;
    let failed = (phase.errors + phase.unknown) as f64;
    let has_failures = failed > FAILED_SHARE_MAX * (failed + phase.response_us.count as f64);
    let growth_per_s = groups.and_then(|groups| growth_of_backlog(trial, phase, groups)).unwrap_or(0.0);
    let shortfall_per_s = offered_per_s - phase.achieved_per_s + growth_per_s;
    Some(phase.unsent == 0 && !has_failures && shortfall_per_s <= NOISE_THRESHOLD * offered_per_s)
}

/// Whether the latency rose from each third of the phase to the next. A pause leaves the best window of a third as it was.
fn rises(trial: &Trial, phase: &Phase, groups: Option<u64>) -> bool {
    let p95_us =
        |window: &Window| if groups.is_some() { window.end_to_end_p95_us } else { window.response_p95_us };
    let latencies: Vec<f64> = trial.windows_within(phase).filter_map(p95_us).collect();
    let third = latencies.len() / 3;
    if third < 2 {
        return false;
    }
    let best = |from: usize| latencies[from..from + third].iter().copied().fold(f64::INFINITY, f64::min);
    let [first, second, last] = [0, third, latencies.len() - third].map(best);
    let least_us = RISE_SHARE * third as f64 * trial.series.window_s * 1e6;
    second > first + least_us && last > second + least_us && last > RISE_FACTOR * first
}

fn limit(phase: &Phase, step: &RateStep) -> Option<StepLimit> {
    if phase.filled_machine() || matches!(phase.bottleneck, Some(Bottleneck::Machine { .. })) {
        return Some(StepLimit::Machine);
    }
    // A few late sends give a phase this verdict too, and change neither its p95 nor its rate.
    let matters = if step.kept_up {
        step.schedule_lag_p95_us * 2.0 > step.p95_us
    } else {
        phase.bottleneck.is_some() || phase.fell_short()
    };
    (phase.load_verdict == LoadVerdict::GeneratorLimited && matters).then_some(StepLimit::Harness)
}

#[cfg(test)]
mod tests {
    use queuebench_model::{CoreUse, Series};

    use super::*;
    use crate::record;

    /// A second at 10,000/s. `waiting` gives the backlog at the end of each tenth, and the latency follows from it.
    fn trial(waiting: impl Fn(u64) -> u64) -> record::Trial {
        let mut trial = crate::sample::raw(1).0.subjects.remove(1).trials.remove(0);
        trial.phases = vec![record::Phase {
            start_s: 0.0,
            end_s: 1.0,
            offered_per_s: Some(1e4),
            achieved_per_s: 1e4,
            received_per_s: 1e4 - waiting(10) as f64,
            load_verdict: LoadVerdict::Ok,
            ..trial.phases.remove(1)
        }];
        let window = |tenth: u64| Window {
            start_s: (tenth - 1) as f64 / 10.0,
            backlog: Some(waiting(tenth)),
            end_to_end_p95_us: Some(1_000.0 + waiting(tenth) as f64 * 100.0),
            ..Window::default()
        };
        trial.series = Series { window_s: 0.1, windows: (1..=10).map(window).collect() };
        trial
    }

    fn step(trial: &record::Trial) -> RateStep {
        let trial = trial.decode();
        rate_step(&trial, &trial.phases[0], Some(1)).unwrap()
    }

    #[test]
    fn a_subject_that_is_a_little_too_slow_is_told_from_one_that_pauses() {
        let too_slow = step(&trial(|tenth| tenth * 30));
        let pauses = step(&trial(|tenth| if tenth == 10 { 300 } else { 0 }));
        assert_eq!([too_slow.delivered_per_s, pauses.delivered_per_s], [9_700.0; 2]);
        assert_eq!([too_slow.kept_up, pauses.kept_up], [false, true]);
    }

    #[test]
    fn a_constant_delay_is_kept_up_with_and_a_long_stall_is_not() {
        assert!(step(&trial(|_| 1_000)).kept_up);
        assert!(!step(&trial(|tenth| tenth.saturating_sub(8) * 1_000)).kept_up);
    }

    #[test]
    fn a_subject_does_not_keep_up_by_rejecting_or_by_holding_the_sender_back() {
        let mut rejects = trial(|_| 0);
        rejects.phases[0].errors = rejects.phases[0].response_us.count / 50;
        let mut holds_back = trial(|_| 0);
        holds_back.phases[0].extra.insert("unsent".to_owned(), 1.into());
        assert_eq!(
            [&trial(|_| 0), &rejects, &holds_back].map(|trial| step(trial).kept_up),
            [true, false, false]
        );
    }

    #[test]
    fn a_full_machine_marks_a_step_that_was_kept_up_with() {
        let mut full = trial(|_| 0);
        assert_eq!(step(&full).limited_by, None);
        full.phases[0].edit(|phase| phase.core_use = Some(CoreUse { busy_share: 0.9, harness_share: 0.4 }));
        assert_eq!((step(&full).kept_up, step(&full).limited_by), (true, Some(StepLimit::Machine)));
    }
}
