//! What other machines add to a record: their CPU use, their CPU limits, and the uncertainty of their clocks.

use std::time::Duration;

use queuebench_harness::clock;
use queuebench_model::{Clocks, Gauge, LoadVerdict, Obstacle, Phase, Subject, Trial};
use queuebench_reports::run::{Warning, WarningCode};

use super::clock::Uncertainty;
use super::protocol::CpuUse;

/// Without `--clock-tolerance`, the uncertainty may be this share of the median latency.
const TOLERATED_SHARE: f64 = 0.1;
/// A shard that stands still for more than this share of a phase moves its p99.
const THROTTLED_SHARE_MAX: f64 = 0.01;

/// Adds the CPU use of one machine to the harness's in each window of the trial. Blames the load generator for each
/// measured phase in which the machine was throttled, and returns a warning for each.
pub(super) fn add_cpu(trial: &mut Trial, cpu: &CpuUse, machine: &str) -> Vec<String> {
    // No figures mean that the system hides them, except in a load of one window, which may end before that window
    // does.
    if cpu.cores.is_empty() && trial.series.windows.len() > 1 {
        trial.not_measured.add(Gauge::HarnessCpuSeries, Obstacle::System);
    }
    if trial.not_measured.has(Gauge::HarnessCpuSeries) {
        // One machine's figures are missing, and the sum of the other machines would pass for the whole.
        for window in &mut trial.series.windows {
            window.harness_cpu_cores = None;
        }
    } else {
        for (window, cores) in trial.series.windows.iter_mut().zip(&cpu.cores) {
            *window.harness_cpu_cores.get_or_insert(0.0) += cores;
        }
    }
    add_throttling(trial, &cpu.throttled_s, machine)
}

/// Blames the load generator for each measured phase in which a CPU limit held the machine up for long, and returns the
/// warnings. `throttled_s` has that time for each phase.
pub(super) fn add_throttling(trial: &mut Trial, throttled_s: &[f64], machine: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    for (phase, throttled_s) in trial.phases.iter_mut().zip(throttled_s) {
        if phase.measured && *throttled_s > THROTTLED_SHARE_MAX * (phase.end_s - phase.start_s) {
            phase.load_verdict = LoadVerdict::GeneratorLimited;
            warnings.push(format!(
                "phase {}: {machine} was throttled by its CPU limit, so the load generator was the limit; raise \
                 that limit or add shards",
                phase.name
            ));
        }
    }
    warnings
}

/// Records how uncertain the clocks make the end-to-end latencies. Every phase gets the uncertainty of the whole trial,
/// since its messages may arrive in any later one.
pub(super) fn add_clocks(trial: &mut Trial, uncertainty: Uncertainty, tolerance: Option<Duration>) {
    for phase in trial.phases.iter_mut().filter(|phase| phase.end_to_end_us.count > 0) {
        let tolerated_s =
            tolerance.map_or(TOLERATED_SHARE * phase.end_to_end_us.p50 / 1e6, |it| it.as_secs_f64());
        phase.clocks = Clocks {
            uncertainty_us: Some(uncertainty.ns.div_ceil(1_000)),
            is_above_tolerance: clock::seconds(uncertainty.ns) > tolerated_s,
            is_through_runner: uncertainty.is_through_runner,
            ..Clocks::default()
        };
    }
}

/// Returns the warnings that say how uncertain the subject's end-to-end latencies are, if several clocks timed them:
/// one for the phases within the tolerance, and one for those above it.
pub(crate) fn clock_warnings(subject: &Subject) -> Vec<Warning> {
    let (above, within): (Vec<_>, Vec<_>) =
        subject.phases().filter(|phase| phase.measured).partition(|phase| phase.clocks.is_above_tolerance);
    let name = &subject.name;
    let mut warnings = Vec::new();
    if let Some(text) = describe_uncertainty(name, &within) {
        warnings.push(Warning::new(WarningCode::ClockUncertainty, Some(name), text));
    }
    if let Some(text) = describe_uncertainty(name, &above) {
        let advice = if above.iter().any(|phase| phase.clocks.is_through_runner) {
            "Let the shards reach each other over UDP, or start the run closer to them."
        } else {
            "Place the shards closer to each other, or use one shard."
        };
        let text = format!("{text} That is above the --clock-tolerance. {advice}");
        warnings.push(Warning::new(WarningCode::ClockToleranceExceeded, Some(name), text));
    }
    warnings
}

/// The highest uncertainty of these phases, in words; `None` if none of them has one.
fn describe_uncertainty(subject: &str, phases: &[&Phase]) -> Option<String> {
    let uncertainty = phases.iter().filter_map(|phase| phase.clocks.uncertainty_us).max()?;
    let names: indexmap::IndexSet<&str> = phases.iter().map(|phase| phase.name.as_str()).collect();
    let names = Vec::from_iter(names).join(", ");
    Some(format!(
        "{subject} in {names}: the offsets between the shards' clocks are known within ±{uncertainty} µs. \
         End-to-end latencies are corrected by the offsets, and are as uncertain."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tolerance_chooses_the_warning_and_the_way_of_the_pings_its_advice() {
        let record = include_str!("../../../../../reports/tests/data/queuebench.run-1/result.json");
        let run: queuebench_reports::record::Run = serde_json::from_str(record).unwrap();
        for (ns, tolerance, is_through_runner, code, words) in [
            (90_000, None, true, "clock-uncertainty", "±90 µs"),
            (110_000, Some(Duration::from_millis(1)), true, "clock-uncertainty", "±110 µs"),
            (110_000, None, true, "clock-tolerance-exceeded", "over UDP"),
            (110_000, None, false, "clock-tolerance-exceeded", "closer to each other"),
        ] {
            let mut subject = run.subjects[0].decode();
            subject.trials[0].phases.iter_mut().for_each(|phase| phase.end_to_end_us.p50 = 1_000.0);
            add_clocks(&mut subject.trials[0], Uncertainty { ns, is_through_runner }, tolerance);
            let [warning] = &clock_warnings(&subject)[..] else { panic!("{code}") };
            assert!(warning.is(code.parse().unwrap()) && warning.text.contains(words), "{warning:?}");
        }
    }
}
