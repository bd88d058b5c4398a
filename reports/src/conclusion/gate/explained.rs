//! A gate's result with what only its run can tell: that its figure was not measured, and why.

use std::fmt;

use queuebench_model::{Gauge, Metric, Obstacle, Phase, Subject, Trial};

use super::{GateResult, growth};
use crate::{conclusion::statistics::by_round, run::Run};

/// It prints as the gate's line.
#[derive(Clone, Debug, PartialEq)]
pub struct Explained {
    pub(crate) result: GateResult,
    /// Why the run has no such figure, if the gate is on a resource.
    pub(crate) not_measured: Option<&'static str>,
}

impl Explained {
    /// `result` is that of a gate on `run`.
    pub fn of(run: &Run, result: &GateResult) -> Self {
        let subject = run.subject(&result.subject).filter(|_| result.value.is_none());
        Self { result: result.clone(), not_measured: subject.and_then(|subject| why(subject, result)) }
    }

    /// One for each result that the run has stored.
    pub fn all(run: &Run) -> Vec<Self> {
        run.gates.iter().map(|result| Self::of(run, result)).collect()
    }
}

impl fmt::Display for Explained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GateResult { gate, subject, phase, metric, .. } = &self.result;
        match self.not_measured {
            Some(why) => write!(f, "✗ {gate}: {subject}.{phase}.{metric} was not measured, as {why}"),
            None => self.result.fmt(f),
        }
    }
}

fn why(subject: &Subject, result: &GateResult) -> Option<&'static str> {
    match result.metric.parse() {
        Ok(metric) => why_not_measured(subject, &result.phase, metric),
        Err(()) => {
            let gauge = growth::gauge(&result.metric)?;
            let obstacle = |trial: &Trial| {
                let is_out_of_sight = !trial.resources.is_subject_observed();
                trial.not_measured.obstacle(gauge).or(is_out_of_sight.then(|| out_of_sight(subject)))
            };
            subject.trials.iter().find_map(obstacle).map(Obstacle::words)
        }
    }
}

/// Why no trial has this cost; `None` for another metric, and if a trial has it.
pub(in crate::conclusion) fn why_not_measured(
    subject: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<&'static str> {
    let gauge = match metric {
        Metric::CpuPerMessage | Metric::PhaseCpuPerMessage => Gauge::Cpu,
        Metric::RssPeak => Gauge::Memory,
        Metric::DiskPerMessage => Gauge::DiskWrites,
        Metric::NetworkPerMessage => Gauge::NetworkBytes,
        _ => return None,
    };
    let (trial, measured) = subject.counted(phase).next()?;
    by_round(subject, phase, metric).is_empty().then(|| in_trial(subject, trial, measured, gauge))
}

fn in_trial(subject: &Subject, trial: &Trial, phase: &Phase, gauge: Gauge) -> &'static str {
    let obstacle = match gauge {
        // Those of an embedded subject are the harness's.
        Gauge::Cpu if subject.is_embedded() => {
            trial.resources.harness.cpu_s.is_none().then_some(Obstacle::System)
        }
        Gauge::Memory if subject.is_embedded() => Some(Obstacle::System),
        _ if trial.resources.is_subject_observed() => trial.not_measured.obstacle(gauge),
        _ => trial.not_measured.obstacle(gauge).or(Some(out_of_sight(subject))),
    };
    match obstacle {
        Some(obstacle) => obstacle.words(),
        None if phase.acknowledged() == 0 => "no message was acknowledged",
        None if phase.cost.cpu_us.is_none() => "the phase was too short",
        None => "the record of an earlier version lacks it",
    }
}

/// For a trial that does not say why it did not see the subject.
fn out_of_sight(subject: &Subject) -> Obstacle {
    if subject.is_embedded() { Obstacle::Embedded } else { Obstacle::Unseen }
}
