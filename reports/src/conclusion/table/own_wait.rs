//! The part of a subject's figure that is our own waiting.

use queuebench_model::{
    Fault, FaultKind, Metric, OwnWait, Phase, Subject, Trial, Victim, WaitCause, recovery::phase_of,
};

use crate::{conclusion::statistics::median, run::Run};

/// An outage of at least this share of the time for which a server was down has waited for its restart.
const AWAITED_SHARE: f64 = 0.8;

/// That of the median trial.
pub(super) fn in_median_trial(run: &Run, subject: &Subject, phase: &str, metric: Metric) -> Option<OwnWait> {
    let trials = subject.counted(phase);
    if !matches!(metric, Metric::Unavailable | Metric::Recovery) {
        return typical(trials.map(|(_, phase)| phase.own_waits.within(metric)));
    }
    let kept_down_s = |(trial, phase)| {
        let each_s = down_times_s(run, subject, trial, phase);
        // Outages add up, while the recovery is that of the worst fault.
        if metric == Metric::Unavailable { each_s.sum() } else { each_s.fold(0.0, f64::max) }
    };
    let us = median(&Vec::from_iter(trials.map(kept_down_s)))? * 1e6;
    let outage_us = subject.median(phase, Metric::Unavailable)?;
    (us > 0.0 && outage_us >= AWAITED_SHARE * us)
        .then(|| OwnWait { us: us.min(outage_us), cause: WaitCause::Restart })
}

/// The median of the waits of several trials.
pub(in crate::conclusion) fn typical(waits: impl Iterator<Item = Option<OwnWait>>) -> Option<OwnWait> {
    let us = |wait: &Option<OwnWait>| wait.map_or(0.0, |wait| wait.us);
    let mut waits = Vec::from_iter(waits);
    waits.sort_by(|a, b| us(a).total_cmp(&us(b)));
    *waits.get(waits.len() / 2)?
}

/// How long the profile keeps each server down that a fault of this phase ended. A replica need not wait for another's restart.
fn down_times_s<'t>(
    run: &'t Run,
    subject: &'t Subject,
    trial: &'t Trial,
    phase: &'t Phase,
) -> impl Iterator<Item = f64> + 't {
    let leaves_none = move |fault: &Fault| match &fault.victim {
        Victim::Servers { role, .. } => role.is_none() || subject.replicas <= Some(1),
        Victim::Client => false,
    };
    trial.faults.iter().enumerate().filter_map(move |(index, fault)| {
        let ends_server = (fault.kind == FaultKind::Kill || fault.cut_power()) && leaves_none(fault);
        let earlier = trial.faults[..index].iter().filter(|other| other.kind == fault.kind).count();
        let (_, length_s) = run.profile.faults_of_kind(fault.name()).nth(earlier)?;
        (ends_server && phase_of(trial, fault) == Some(phase)).then_some(length_s)
    })
}
