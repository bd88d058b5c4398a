//! Finds the faults that affected a subject in a phase.

use queuebench_model::{
    Fault, Phase, Subject, Trial,
    recovery::{phase_of, recovery_after},
};

/// Faults of one kind that start within this time count as one fault, across servers and trials.
const SAME_WITHIN_S: f64 = 1.0;

/// The faults that affected a subject in a phase, each as its kind and start time in seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultSet(Vec<(String, f64)>);

impl FaultSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, kind: &str, start_s: f64) -> bool {
        self.0.iter().any(|(known, at_s)| known == kind && (at_s - start_s).abs() < SAME_WITHIN_S)
    }
}

impl PartialEq for FaultSet {
    fn eq(&self, other: &Self) -> bool {
        let within = |a: &Self, b: &Self| a.0.iter().all(|(kind, at_s)| b.contains(kind, *at_s));
        within(self, other) && within(other, self)
    }
}

pub(crate) fn fault_set(subject: &Subject, phase: &str) -> FaultSet {
    let mut fault_set = FaultSet::default();
    for trial in &subject.trials {
        let Some(phase) = trial.phase(phase) else { continue };
        for fault in trial.faults.iter().filter(|fault| affects(trial, fault, phase)) {
            // A client is killed as soon as it has messages, so the start time differs between subjects.
            let start_s = if fault.hit_client() { 0.0 } else { fault.start_s };
            if !fault_set.contains(fault.name(), start_s) {
                fault_set.0.push((fault.name().to_owned(), start_s));
            }
        }
    }
    fault_set
}

/// Whether a fault affects a phase. The effect lasts until the fault has ended and the subject has recovered.
fn affects(trial: &Trial, fault: &Fault, phase: &Phase) -> bool {
    let recovered_s = match recovery_after(trial, fault) {
        Some(after) => after.recovery_s().map(|seconds| fault.start_s + seconds),
        None => Some(fault.start_s),
    };
    let until_s = fault.until_s().max(recovered_s.unwrap_or(fault.start_s));
    let overlaps = fault.start_s < phase.end_s && until_s >= phase.start_s;
    // If the subject had not recovered by the end of the fault's phase, the next phase is affected too.
    let is_next = || {
        let home = trial.phases.iter().position(|home| phase_of(trial, fault) == Some(home));
        home.and_then(|home| trial.phases.get(home + 1)) == Some(phase)
    };
    overlaps || recovered_s.is_none() && is_next()
}
