//! One phase of one trial as a step of a curve.

use queuebench_model::{
    Bottleneck, KeptUp, LoadVerdict, Metric, Phase, RateStep, StepLimit, Trial, keeping_up,
};

/// `groups` counts the consumer groups, and is `None` if nothing is consumed. `None` for a closed phase.
pub fn rate_step(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<RateStep> {
    let percentile_us = |metric: Metric| {
        let metric = if groups.is_some() { metric } else { metric.for_operations() };
        percentile_of_all_us(phase, metric, groups.unwrap_or(1)).unwrap_or_default()
    };
    let found = keeping_up(trial, phase, groups)?;
    let mut step = RateStep {
        offered_per_s: phase.offered_per_s?,
        delivered_per_s: found.delivered_per_s,
        length_s: phase.length_s(),
        p50_us: percentile_us(Metric::EndToEndP50),
        p95_us: percentile_us(Metric::EndToEndP95),
        p99_us: percentile_us(Metric::EndToEndP99),
        schedule_lag_p95_us: phase.schedule_lag_us.p95,
        own_wait: phase.own_waits.within(if groups.is_some() {
            Metric::EndToEndP95
        } else {
            Metric::ResponseP95
        }),
        kept_up: found.kept_up == KeptUp::Yes,
        undecided: found.kept_up == KeptUp::NotDecided,
        limited_by: None,
        disturbed: phase.is_disturbed(),
    };
    step.limited_by = limit(phase, &step);
    Some(step)
}

/// A request that failed is slower than all others, for each of the `groups`.
fn percentile_of_all_us(phase: &Phase, metric: Metric, groups: u64) -> Option<f64> {
    let latencies = metric.latencies(phase)?;
    let failed = (phase.errors + phase.unknown) * groups;
    // A request that timed out has a response time too.
    let served =
        latencies.count().saturating_sub(if metric.is_response_time() { phase.timed_out } else { 0 });
    let [lowest_us, _] = latencies.at(metric.quantile()?, served, failed);
    Some(lowest_us)
}

fn limit(phase: &Phase, step: &RateStep) -> Option<StepLimit> {
    match phase.bottleneck {
        Some(Bottleneck::Machine { .. }) => return Some(StepLimit::Machine),
        // More cores would not help a thread that has no time left, or a bound of ours.
        Some(_) if !step.kept_up => return Some(StepLimit::Harness),
        _ if phase.filled_machine() => return Some(StepLimit::Machine),
        _ => {}
    }
    // A few late sends give a phase this verdict too, and change neither its p95 nor its rate.
    let matters = if step.kept_up { step.is_mostly_lag() } else { phase.fell_short() };
    (phase.load_verdict == LoadVerdict::GeneratorLimited && matters).then_some(StepLimit::Harness)
}

#[cfg(test)]
mod tests {
    use queuebench_model::{CoreUse, Disturbance, Metered};

    use super::*;

    #[test]
    fn a_percentile_that_reaches_the_rejected_messages_has_failed_also_in_a_record() {
        let mut trial = crate::sample::raw(1).0.subjects[1].trials[0].decode();
        let healthy = rate_step(&trial, &trial.phases[1], Some(1)).unwrap();
        assert_eq!(healthy.p95_us, trial.phases[1].end_to_end_us.p95);
        trial.phases[1].errors = trial.phases[1].end_to_end_us.count / 10;
        let step = rate_step(&trial, &trial.phases[1], Some(1)).unwrap();
        assert_eq!([step.p50_us, step.p95_us].map(f64::is_finite), [true, false]);
        assert_eq!(serde_json::from_value::<RateStep>(serde_json::json!(step)).unwrap(), step);
    }

    #[test]
    fn a_thread_without_time_is_our_limit_also_on_a_full_machine() {
        let mut phase = crate::sample::raw(1).0.subjects[1].trials[0].decode().phases.swap_remove(1);
        phase.core_use = Some(CoreUse { busy_share: 1.0, harness_share: 0.9 });
        let behind = RateStep::default();
        assert_eq!(limit(&phase, &behind), Some(StepLimit::Machine));
        phase.set_bottleneck(Bottleneck::ProducerThread { busy_share: 0.95 });
        assert_eq!(limit(&phase, &behind), Some(StepLimit::Harness));
    }

    #[test]
    fn a_full_machine_marks_a_step_only_if_the_run_is_known_to_have_filled_it() {
        let mut trial = crate::sample::raw(1).0.subjects[1].trials[0].decode();
        let step = |trial: &Trial| rate_step(trial, &trial.phases[1], Some(1)).unwrap();
        assert_eq!(step(&trial).limited_by, None);
        for (foreign_share, stolen_share, harness_share, wanted) in [
            (Some(0.0), 0.0, 0.4, Some(StepLimit::Machine)),
            (Some(0.4), 0.0, 0.4, None),
            (Some(0.0), 0.4, 0.4, None),
            (None, 0.0, 0.03, None),
            (None, 0.0, 0.85, Some(StepLimit::Machine)),
        ] {
            let whole = Disturbance { foreign_share, stolen_share: Some(stolen_share), hiccup_share: None };
            trial.phases[1].disturbance = Some(Metered { whole, ..Metered::default() });
            trial.phases[1].core_use = Some(CoreUse { busy_share: 0.9, harness_share });
            assert_eq!((step(&trial).kept_up, step(&trial).limited_by), (true, wanted), "{whole:?}");
        }
    }
}
