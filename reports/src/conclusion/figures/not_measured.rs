//! Says why a trial lacks a figure, and what to do about that.

use queuebench_model::{
    Gauge, Metric, Obstacle, Phase, Subject, Trial,
    recovery::{phase_of, recovery_after},
};

use super::{Figures, Reading};
use crate::run::Run;

pub(super) fn not_measured(subject: &Subject, trial: &Trial, phase: &Phase, metric: Metric) -> Reading {
    let mut faults = trial.faults.iter().filter(|fault| phase_of(trial, fault) == Some(phase));
    if let Some(gauge) = gauge(metric) {
        let why = why_no_cost(subject, trial, phase, gauge);
        return Reading::unknown(&format!("it was not measured, as {why}; change that, or drop the limit"));
    }
    Reading::unknown(match metric {
        _ if phase.acknowledged() == 0 || trial.lacks_messages() => {
            "messages are missing; mend the cause that the summary names"
        }
        Metric::Recovery
            if faults
                .clone()
                .any(|fault| recovery_after(trial, fault).is_some_and(|after| after.is_unrecovered())) =>
        {
            "it had not recovered when the load ended; make the load longer"
        }
        Metric::Recovery | Metric::Unavailable if faults.next().is_some() => {
            "too little normal load came before or after the fault; make the load longer"
        }
        Metric::Recovery | Metric::FaultP95 => {
            "no fault in this phase gives that figure; name the phase of the fault"
        }
        Metric::MissingShare => {
            "only a service with --results or --dead-letters has that figure; give one, or limit *.delivery.lost"
        }
        _ => "this phase has no such figure; name one that has it, or limit another metric",
    })
}

fn gauge(metric: Metric) -> Option<Gauge> {
    match metric {
        Metric::CpuPerMessage | Metric::PhaseCpuPerMessage => Some(Gauge::Cpu),
        Metric::RssPeak => Some(Gauge::Memory),
        Metric::DiskPerMessage => Some(Gauge::DiskWrites),
        Metric::NetworkPerMessage => Some(Gauge::NetworkBytes),
        _ => None,
    }
}

/// Why no trial has this cost; `None` for another metric, and if a trial has it.
pub(crate) fn why_not_measured(
    run: &Run,
    subject: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<&'static str> {
    let gauge = gauge(metric)?;
    if !Figures::new(run, subject).by_round(phase, metric).is_empty() {
        return None;
    }
    let (trial, measured) = subject.counted(phase).next()?;
    Some(why_no_cost(subject, trial, measured, gauge))
}

fn why_no_cost(subject: &Subject, trial: &Trial, phase: &Phase, gauge: Gauge) -> &'static str {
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
pub(crate) fn out_of_sight(subject: &Subject) -> Obstacle {
    if subject.is_embedded() { Obstacle::Embedded } else { Obstacle::Unseen }
}
