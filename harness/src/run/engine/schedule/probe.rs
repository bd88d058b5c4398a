//! The verdict of a single trial at a chosen rate.

use queuebench_model::{LoadVerdict, Probe, ProbeKind, Trial, Verdict};
use queuebench_reports::gate::Slo;
use queuebench_reports::objective::{Assessment, Objective};
use queuebench_reports::run::Run;

use crate::profile::Profile;
use crate::run::testbed::benchmark::Benchmark;

/// A probe or a hold, judged.
pub(super) struct Judged {
    pub(super) finding: Assessment,
    pub(super) probe: Probe,
    /// The same for the user.
    pub(super) line: String,
}

/// Judges the trial as a run of that one trial would be judged, by the conditions that it can measure.
pub(super) fn judge(
    slo: &[Slo],
    benchmark: &Benchmark,
    profile: &Profile,
    (rate_per_s, kind): (f64, ProbeKind),
    trial: &Trial,
    record: &Run,
) -> Judged {
    let slo: Vec<Slo> = slo.iter().filter(|it| !it.metric().needs_event(false)).cloned().collect();
    let name = profile.phases.last().map(|phase| phase.name.clone()).unwrap_or_default();
    let phase = trial.phases.iter().find(|phase| phase.name == name);
    let subject = record.subjects.iter().filter(|subject| subject.name == benchmark.request.name);
    let run = Run {
        partial: false,
        compared: if benchmark.has_consumers() { "queues" } else { "kv" }.to_owned(),
        profile: serde_json::json!(profile).into(),
        subjects: subject.map(|subject| subject.with_only(trial.clone())).collect(),
        ..Run::default()
    };
    let worker_limit_per_s = profile.worker_limit_per_s();
    let finding =
        Objective { conditions: slo.clone(), phase: name, rate_per_s, worker_limit_per_s }.judge_trial(run);
    let holds = finding.verdict == Verdict::Met;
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
        reason: (!holds).then(|| [&finding.reasons[..], &trial.delivery.violations].concat().join("; ")),
    };
    let line = match &probe.reason {
        None if slo.is_empty() => "✓ it carried the load".to_owned(),
        None => format!("✓ {}", slo.iter().map(Slo::words).collect::<Vec<_>>().join(", ")),
        Some(reason) if finding.verdict == Verdict::Missed => format!("✗ {reason}"),
        Some(reason) => format!("? {reason}"),
    };
    Judged { finding, probe, line }
}
