//! Checks whether a subject's resource use grew under a constant load.
//!
//! This is the detector of drift with stricter limits, and with levels that span a third of the load. Whatever a service
//! fills once (pools, buffers, allocator caches) is full by then. Only the last level counts: what came back is no leak.

use queuebench_model::{Gauge, Obstacle, Subject, Trial, Window};

use super::GateVerdict;
use crate::{
    conclusion::{
        figures::out_of_sight,
        limit::LimitOutcome,
        statistics::{Levels, median, step_ranges},
    },
    record::{AskedGate, GateResult},
    run::Run,
};

/// The relative growth that is allowed.
const FACTOR: f64 = 1.1;
/// The fewest windows in a third that allow a comparison.
const WINDOWS_MIN: usize = 3;

/// A resource that must not grow.
struct Kind {
    gate: &'static str,
    metric: &'static str,
    of: fn(&Window) -> Option<u64>,
    gauge: Option<Gauge>,
    /// The absolute growth that is allowed.
    floor: f64,
}

static KINDS: [Kind; 3] = [
    Kind {
        gate: "memory does not grow",
        metric: "rss_growth_bytes",
        of: |window| window.subject_rss_bytes,
        gauge: Some(Gauge::Memory),
        floor: (8 << 20) as f64,
    },
    Kind {
        gate: "open files do not grow",
        metric: "open_files_growth",
        of: |window| window.subject_open_files,
        // Both are read from every process that we can see.
        gauge: Some(Gauge::Cpu),
        floor: 16.0,
    },
    Kind {
        gate: "tasks do not grow",
        metric: "tasks_growth",
        of: |window| window.subject_tasks,
        // A service counts its tasks itself.
        gauge: None,
        floor: 16.0,
    },
];

/// Adds a gate for each resource.
pub fn ask_about_growth(run: &mut Run) {
    run.asked.extend(KINDS.iter().map(|kind| AskedGate::new(kind.gate)));
}

/// The verdict for each subject; `None` if `gate` is not about growth.
pub(super) fn answer(run: &Run, gate: &str) -> Option<Vec<GateVerdict>> {
    let kind = KINDS.iter().find(|kind| kind.gate == gate)?;
    Some(run.subjects.iter().map(|subject| verdict(subject, kind)).collect())
}

/// A resource that could not be observed fails its gate.
fn verdict(subject: &Subject, kind: &Kind) -> GateVerdict {
    let growths: Option<Vec<_>> = subject.trials.iter().map(|trial| growth(trial, kind)).collect();
    let worst = growths.unwrap_or_default().into_iter().max_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
    // A part of the load can show growth, but not that there is none.
    let worst = worst.filter(|(grown, allowed)| grown > allowed || subject.cut_round().is_none());
    let outcome = match worst {
        Some((grown, allowed)) if grown <= allowed => LimitOutcome::Passed,
        Some(_) => LimitOutcome::Failed,
        None => LimitOutcome::Inconclusive,
    };
    let result = GateResult {
        gate: kind.gate.to_owned(),
        subject: subject.name.clone(),
        phase: "trial".to_owned(),
        metric: kind.metric.to_owned(),
        value: worst.map(|(grown, _)| grown),
        limit: worst.map(|(_, allowed)| allowed),
        holds: outcome == LimitOutcome::Passed,
        baseline: None,
    };
    if worst.is_some() {
        return GateVerdict::with_result(result, outcome, None);
    }
    let not_measured = kind.gauge.and_then(|gauge| why_not_measured(subject, gauge));
    let note = match not_measured {
        Some(why) => format!("it was not measured, as {why}; change that, or drop the limit"),
        None => "the run has no proven figure; mend the cause that its summary names".to_owned(),
    };
    GateVerdict { not_measured, ..GateVerdict::with_result(result, outcome, Some(note)) }
}

fn why_not_measured(subject: &Subject, gauge: Gauge) -> Option<&'static str> {
    for trial in &subject.trials {
        if let Some(obstacle) = trial.not_measured.obstacle(gauge) {
            return Some(Obstacle::words(obstacle));
        }
        if !trial.resources.is_subject_observed() {
            return Some(out_of_sight(subject).words());
        }
    }
    None
}

/// The observed and the allowed growth; `None` if the resource was not observed long enough.
fn growth(trial: &Trial, kind: &Kind) -> Option<(f64, f64)> {
    let windows =
        trial.phases.iter().filter(|phase| phase.measured).flat_map(|phase| trial.windows_within(phase));
    let values: Vec<f64> = windows.filter_map(kind.of).map(|value| value as f64).collect();
    let steps: Vec<f64> = step_ranges(values.len()).filter_map(|range| median(&values[range])).collect();
    let third = Some(steps.len() / 3).filter(|third| *third >= WINDOWS_MIN)?;
    let smooth = Levels::from_steps(&steps, third, (FACTOR, kind.floor))?;
    Some((smooth.levels.last()? - smooth.levels[0], smooth.tolerance(smooth.levels[0])))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a phase of a hundred seconds.
    fn holds(rss_bytes: impl Fn(u64) -> Option<u64>) -> Option<bool> {
        let mut trial =
            Run::decode(&crate::conclusion::statistics::drift::tests::long_run(100, |_| [1.0; 3]))
                .subjects
                .remove(0)
                .trials
                .remove(0);
        trial
            .series
            .windows
            .iter_mut()
            .zip(0..)
            .for_each(|(it, at)| it.subject_rss_bytes = rss_bytes(at / 2));
        growth(&trial, &KINDS[0]).map(|(grown, allowed)| grown <= allowed)
    }

    #[test]
    fn a_leak_is_found_and_a_plateau_or_peak_is_not_a_leak() {
        const MIB: u64 = 1 << 20;
        assert_eq!(holds(|_| Some(50 * MIB)), Some(true));
        // A mebibyte in four seconds.
        assert_eq!(holds(|second| Some(50 * MIB + second * MIB / 4)), Some(false));
        // It fills within the first tenth and stays.
        assert_eq!(holds(|second| Some((10 + second.min(10) * 4) * MIB)), Some(true));
        assert_eq!(holds(|second| Some(if second == 95 { 500 } else { 50 } * MIB)), Some(true));
        // Never watched.
        assert_eq!(holds(|_| None), None);
    }
}
