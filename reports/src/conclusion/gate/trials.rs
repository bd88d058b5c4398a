//! Finds the single trials that break a gate whose median holds.

use std::fmt;

use queuebench_model::Metric;

use super::{Gate, GateResult};
use crate::{
    conclusion::{limit::Judge, table::VerdictTable},
    record,
    run::Run,
    text::Scale,
};

/// A gate that holds, although some trials are beyond its limit. It prints as a sentence.
#[derive(Clone, Debug)]
pub struct BrokenInTrials {
    result: GateResult,
    metric: Metric,
    broken: usize,
    trials: usize,
    worst: f64,
}

/// One for each such gate, subject and phase of a run whose gates are evaluated.
pub fn broken_in_trials(run: &record::Run) -> Vec<BrokenInTrials> {
    let run = Run::decode(run);
    let table = VerdictTable::from_run(&run);
    let of_result = |result: &GateResult| {
        let gate: Gate = result.gate.parse().ok()?;
        let metric: Metric = gate.metric().and(result.metric.parse().ok())?;
        let limit = result.limit?;
        let values =
            Judge::new(&run, &table, run.subject(&result.subject)?, &[]).rounds(&result.phase, metric);
        let figures = values.iter().filter_map(|(_, reading)| reading.value);
        let broken: Vec<f64> = figures.filter(|value| !gate.operator.holds(*value, limit)).collect();
        let worst = broken.iter().copied().max_by(|a, b| (a - limit).abs().total_cmp(&(b - limit).abs()))?;
        Some(BrokenInTrials {
            result: result.clone(),
            metric,
            broken: broken.len(),
            trials: values.len(),
            worst,
        })
    };
    run.gates.iter().filter(|result| result.holds).filter_map(of_result).collect()
}

impl fmt::Display for BrokenInTrials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { result: GateResult { gate, subject, phase, .. }, broken, trials, .. } = self;
        let worst = Scale::alone(self.metric.unit(), self.worst);
        write!(
            f,
            "{broken} of {trials} trials of {subject} broke the gate {gate}, at worst with {worst} in {phase}. It \
             passes, since the median of the trials meets it."
        )
    }
}
