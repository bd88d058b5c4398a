//! Counts what became of jobs, beyond the ledger's own counts.

use crate::{
    facts::{Doubt, ProgramFigures},
    record::{Subject, Trial},
};

/// The jobs of a user's program, over its trials.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProgramJobs {
    pub(crate) done_twice: u64,
    /// Neither done nor lost, and the queue is known to hold them.
    pub(crate) held: u64,
    /// Neither done nor lost, and not known to be held.
    pub(crate) unaccounted: u64,
}

impl ProgramJobs {
    /// `None` unless the subject is a program.
    pub(super) fn of(subject: &Subject) -> Option<Self> {
        let mut jobs = Self::default();
        for trial in &subject.trials {
            let figures: ProgramFigures = trial.program()?;
            let is_unsettled = matches!(trial.doubt(), Some(Doubt::Unsettled(_)));
            let held = if is_unsettled { figures.held(trial.not_received()) } else { 0 };
            jobs.done_twice += figures.done_twice.unwrap_or(trial.delivery.duplicated);
            jobs.held += held;
            jobs.unaccounted += trial.not_received() - held;
        }
        Some(jobs)
    }
}

/// The lost jobs that a server's limit on deliveries explains.
pub(super) fn dropped_at_limit(subject: &Subject) -> u64 {
    let dropped = |trial: &Trial| Some(trial.delivery_limit()?.used_up.min(trial.delivery.lost));
    subject.trials.iter().filter_map(dropped).sum()
}
