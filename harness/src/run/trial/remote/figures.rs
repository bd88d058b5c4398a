//! What other machines add to a record: their CPU use, their CPU limits, and the uncertainty of their clocks.

use std::time::Duration;

use queuebench_model::histograms::{Histograms, Key, Kind, new_histogram};
use queuebench_model::{Latency, LoadVerdict, Phase, Subject, Trial};
use queuebench_reports::run::{Warning, WarningCode};

use super::protocol::CpuUse;
use crate::clock::{self, Nanos};
use crate::run::trial::shards::Finished;

/// Without `--clock-tolerance`, the uncertainty may be this share of the median latency.
const TOLERATED_SHARE: f64 = 0.1;
/// Of n shards' messages, about one in n returns to its sender. At least this share of that number must do so.
const OWN_SHARE_MIN: f64 = 0.1;
/// A shard that stands still for more than this share of a phase moves its p99.
const THROTTLED_SHARE_MAX: f64 = 0.01;

/// Adds the CPU use of one machine. Returns a warning for each measured phase in which it was throttled.
pub(super) fn add_cpu(trial: &mut Trial, cpu: &CpuUse, machine: &str) -> Vec<String> {
    for (window, cores) in trial.series.windows.iter_mut().zip(&cpu.cores) {
        *window.harness_cpu_cores.get_or_insert(0.0) += cores;
    }
    let mut warnings = Vec::new();
    for (phase, throttled_s) in trial.phases.iter_mut().zip(&cpu.throttled_s) {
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

/// Notes each phase's uncertainty. Where it is too large, the latencies in `own` replace those of all messages.
pub(super) fn add_clocks(
    finished: &mut Finished,
    uncertainties: impl Iterator<Item = Nanos>,
    own: &Histograms,
    shards: usize,
    tolerance: Option<Duration>,
) -> anyhow::Result<()> {
    let Trial { index, phases, series, .. } = &mut finished.result.trial;
    // A phase's messages arrive until the next phase begins.
    let ends: Vec<f64> = phases.iter().skip(1).map(|next| next.start_s).chain([f64::INFINITY]).collect();
    let (none, mut replaced) = (new_histogram(), Vec::new());
    for ((phase, uncertainty), end_s) in phases.iter_mut().zip(uncertainties).zip(ends) {
        let key = Key::new(&finished.result.subject, *index, &phase.name, Kind::EndToEnd);
        let own = Latency::from_nanoseconds(own.get(&key).unwrap_or(&none));
        choose_latency(phase, uncertainty, tolerance, own, shards);
        if !phase.clocks.has_own_latencies_only {
            continue;
        }
        replaced.push(key);
        for window in &mut series.windows {
            if window.start_s + series.window_s > phase.start_s && window.start_s < end_s {
                window.end_to_end_p95_us = None;
            }
        }
    }
    for (key, span, all) in std::mem::take(&mut finished.histograms).iter() {
        let kept = if replaced.contains(key) { own.get(key).unwrap_or(&none) } else { all };
        finished.histograms.add(key.clone(), span, kept)?;
    }
    Ok(())
}

/// Keeps a phase's corrected latency or takes `own`, and notes why.
fn choose_latency(
    phase: &mut Phase,
    uncertainty: Nanos,
    tolerance: Option<Duration>,
    own: Latency,
    shards: usize,
) {
    phase.clocks.uncertainty_us = Some(uncertainty.div_ceil(1_000));
    let tolerated_s =
        tolerance.map_or(TOLERATED_SHARE * phase.end_to_end_us.p50 / 1e6, |it| it.as_secs_f64());
    if clock::seconds(uncertainty) <= tolerated_s {
        return;
    }
    // Shards send in turns. A server that also serves its consumers in turns can give every message to another shard.
    if own.count as f64 * (shards as f64) < OWN_SHARE_MIN * phase.end_to_end_us.count as f64 {
        phase.clocks.has_too_few_own_latencies = true;
    } else {
        phase.end_to_end_us = own;
        phase.clocks.has_own_latencies_only = true;
    }
}

/// Says how the subject's end-to-end latencies were timed, if several clocks took part.
pub(crate) fn clock_warnings(subject: &Subject) -> Vec<Warning> {
    let measured = subject.trials.iter().flat_map(|trial| &trial.phases).filter(|phase| phase.measured);
    let (own, all): (Vec<_>, Vec<_>) = measured.partition(|phase| phase.clocks.has_own_latencies_only);
    let (too_few, all): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|phase| phase.clocks.has_too_few_own_latencies);
    let warning = |phases: &[&Phase], code: WarningCode, effect: &str| {
        let uncertainty = phases.iter().filter_map(|phase| phase.clocks.uncertainty_us).max()?;
        let names: indexmap::IndexSet<&str> = phases.iter().map(|phase| phase.name.as_str()).collect();
        let (name, phases) = (&subject.name, Vec::from_iter(names).join(", "));
        let text = format!(
            "{name} in {phases}: the offsets between the shards' clocks are known within ±{uncertainty} µs. {effect}"
        );
        Some(Warning::new(code, Some(name), text))
    };
    let corrected = "End-to-end latencies are corrected by the offsets, and are as uncertain.";
    let sampled = "That is above the --clock-tolerance, so end-to-end latency covers only the messages that a shard \
                   both sent and received. The ledger covers all messages.";
    let rough = format!(
        "That is above the --clock-tolerance, but too few messages returned to their sender to time only those. \
         {corrected}"
    );
    let warnings = [
        warning(&all, WarningCode::ClockUncertainty, corrected),
        warning(&own, WarningCode::OwnMessagesTimed, sampled),
        warning(&too_few, WarningCode::ClockToleranceExceeded, &rough),
    ];
    warnings.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_messages_are_timed_only_if_the_clocks_are_too_uncertain_and_enough_returned() {
        let record = include_str!("../../../../../reports/tests/data/queuebench.run-1/result.json");
        let run: queuebench_reports::record::Run = serde_json::from_str(record).unwrap();
        for (uncertainty, own, shards, timed, code) in [
            (90_000, 200, 2, 400, "clock-uncertainty"),
            (110_000, 200, 2, 200, "own-messages-timed"),
            (110_000, 6, 64, 6, "own-messages-timed"),
            (110_000, 6, 2, 400, "clock-tolerance-exceeded"),
            (110_000, 0, 2, 400, "clock-tolerance-exceeded"),
        ] {
            let mut subject = run.subjects[0].decode();
            let phase = &mut subject.trials[0].phases[1];
            (phase.end_to_end_us.count, phase.end_to_end_us.p50) = (400, 1_000.0);
            let own = Latency { count: own, ..phase.end_to_end_us };
            choose_latency(phase, uncertainty, None, own, shards);
            assert_eq!(phase.end_to_end_us.count, timed);
            let [warning] = &clock_warnings(&subject)[..] else { panic!("{code}") };
            assert!(warning.is(code.parse().unwrap()), "{code}: {warning:?}");
        }
    }
}
