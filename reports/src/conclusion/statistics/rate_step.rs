//! One phase of one trial as a step of a curve.

use queuebench_model::{Bottleneck, KeptUp, LoadVerdict, Phase, RateStep, StepLimit, Trial, keeping_up};

/// `groups` counts the consumer groups, and is `None` if nothing is consumed. `None` for a closed phase.
pub fn rate_step(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<RateStep> {
    let latency = if groups.is_some() { phase.end_to_end_us } else { phase.response_us };
    let found = keeping_up(trial, phase, groups)?;
    let mut step = RateStep {
        offered_per_s: phase.offered_per_s?,
        delivered_per_s: found.delivered_per_s,
        length_s: phase.length_s(),
        p50_us: latency.p50,
        p95_us: latency.p95,
        p99_us: latency.p99,
        schedule_lag_p95_us: phase.schedule_lag_us.p95,
        kept_up: found.kept_up == KeptUp::Yes,
        undecided: found.kept_up == KeptUp::NotDecided,
        limited_by: None,
        disturbed: phase.is_disturbed(),
    };
    step.limited_by = limit(phase, &step);
    Some(step)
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
    use queuebench_model::CoreUse;

    use super::*;

    #[test]
    fn a_full_machine_marks_a_step_that_was_kept_up_with() {
        let mut trial = crate::sample::raw(1).0.subjects[1].trials[0].decode();
        let step = |trial: &Trial| rate_step(trial, &trial.phases[1], Some(1)).unwrap();
        assert_eq!(step(&trial).limited_by, None);
        trial.phases[1].core_use = Some(CoreUse { busy_share: 0.9, harness_share: 0.4 });
        assert_eq!((step(&trial).kept_up, step(&trial).limited_by), (true, Some(StepLimit::Machine)));
    }
}
