//! The verdict of a single trial at a chosen rate.

use queuebench_harness::profile::Profile;
use queuebench_model::{LoadVerdict, Probe, ProbeKind, Trial, Verdict};
use queuebench_reports::gate::Slo;
use queuebench_reports::objective::{Objective, ObjectiveVerdict};
use queuebench_reports::run::Run;

use crate::capacity;
use crate::run::testbed::benchmark::Benchmark;

/// A trial of a search or a soak test, with its verdict.
pub(super) struct JudgedProbe {
    pub(super) assessment: ObjectiveVerdict,
    /// The trial and its verdict as the record has them.
    pub(super) probe: Probe,
    /// The verdict for the user, like `✓ it carried the load`.
    pub(super) line: String,
}

impl JudgedProbe {
    /// What it tells a search.
    pub(super) fn for_search(&self) -> capacity::Verdict {
        let is_missed = self.assessment.verdict == Verdict::Missed;
        if self.probe.holds {
            capacity::Verdict::Held
        } else if is_missed && self.probe.load_verdict != LoadVerdict::GeneratorLimited {
            capacity::Verdict::Broke
        } else {
            // The load generator was the limit, or the probe was unclear. The subject may well carry this rate.
            capacity::Verdict::HarnessLimited
        }
    }
}

/// Judges whether the last phase of a trial at `rate_per_s` met the conditions `slo`, by the same rules as a run with
/// only that trial.
pub(super) fn judge(
    slo: &[Slo],
    benchmark: &Benchmark,
    profile: &Profile,
    rate_per_s: f64,
    kind: ProbeKind,
    trial: &Trial,
    record: &Run,
) -> JudgedProbe {
    // A probe or a soak test has no faults or pauses, so drop the conditions that need one, such as a recovery time.
    let slo: Vec<Slo> = slo.iter().filter(|it| !it.metric().needs_event(false)).cloned().collect();
    let phase_name = profile.phases.last().map(|phase| phase.name.clone()).unwrap_or_default();
    let phase = trial.phases.iter().find(|phase| phase.name == phase_name);
    let objective = Objective {
        conditions: slo.clone(),
        phase: phase_name,
        rate_per_s,
        worker_limit_per_s: profile.worker_limit_per_s(),
    };
    let assessment = objective.judge_trial(run_of_one_trial(benchmark, profile, trial, record));
    let holds = assessment.verdict == Verdict::Met;
    let reason = if holds {
        None
    } else {
        Some([&assessment.reasons[..], &trial.delivery.violations].concat().join("; "))
    };
    let line = match &reason {
        None if slo.is_empty() => "✓ it carried the load".to_owned(),
        None => format!("✓ {}", slo.iter().map(Slo::words).collect::<Vec<_>>().join(", ")),
        Some(reason) if assessment.verdict == Verdict::Missed => format!("✗ {reason}"),
        Some(reason) => format!("? {reason}"),
    };
    let probe = Probe {
        kind,
        offered_per_s: rate_per_s,
        achieved_per_s: phase.map_or(0.0, |it| it.achieved_per_s),
        load_verdict: phase.map_or(LoadVerdict::OfferedRateNotReached, |it| it.load_verdict),
        response_us: phase.map(|it| it.response_us).unwrap_or_default(),
        end_to_end_us: phase.map(|it| it.end_to_end_us).unwrap_or_default(),
        lost: trial.delivery.lost,
        violations: trial.delivery.violations.clone(),
        holds,
        reason,
    };
    JudgedProbe { assessment, probe, line }
}

/// Builds a record that has only the benchmark's subject, with only this trial.
fn run_of_one_trial(benchmark: &Benchmark, profile: &Profile, trial: &Trial, record: &Run) -> Run {
    let subject = record.subjects.iter().filter(|subject| subject.name == benchmark.request.name);
    Run {
        partial: false,
        compared: if benchmark.has_consumers() { "queues" } else { "kv" }.to_owned(),
        profile: serde_json::json!(profile).into(),
        subjects: subject.map(|subject| subject.with_only(trial.clone())).collect(),
        ..Run::default()
    }
}
