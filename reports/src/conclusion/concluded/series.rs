//! What a chart or a list shows of one trial. It has no ledger.

use queuebench_model::{
    Backlog, Counterexample, Evidence, Fault, Moment, Phase, Series, Trial, UnplannedOutage, Window, moments,
};

use super::Progress;
use crate::{conclusion::statistics::reading_groups, run::Run};

/// A field without a comment is that of [`Trial`].
#[derive(Debug)]
pub(crate) struct TrialSeries {
    pub(crate) index: u32,
    pub(crate) phases: Vec<Phase>,
    pub(crate) series: Series,
    /// All its open phases over time, in order.
    pub(crate) moments: Vec<Moment>,
    /// `None` unless it is a trial of a service.
    pub(crate) progress: Option<Progress>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) outages: Vec<UnplannedOutage>,
    pub(crate) evidence: Option<Evidence>,
    pub(crate) counterexample: Option<Counterexample>,
    pub(crate) backlog: Option<Backlog>,
    /// Whether the load went on until a rolling fault was over.
    pub(crate) is_extended: bool,
}

impl TrialSeries {
    pub(crate) fn from_trial(run: &Run, trial: &Trial) -> Self {
        let of_phase = |phase: &Phase| moments(trial, phase, reading_groups(run, &phase.name));
        Self {
            index: trial.index,
            phases: trial.phases.clone(),
            series: trial.series.clone(),
            moments: trial.phases.iter().flat_map(of_phase).collect(),
            progress: trial.service.is_some().then(|| Progress::in_trial(trial)),
            faults: trial.faults.clone(),
            outages: trial.outages.clone(),
            evidence: trial.evidence.clone(),
            counterexample: trial.counterexample.clone(),
            backlog: trial.backlog,
            is_extended: trial.extension_s.is_some(),
        }
    }

    pub(crate) fn phase(&self, name: &str) -> Option<&Phase> {
        self.phases.iter().find(|phase| phase.name == name)
    }

    /// The windows that lie within a phase.
    pub(crate) fn windows_within(&self, phase: &Phase) -> impl Iterator<Item = &Window> + use<'_> {
        self.series.within(phase.start_s, phase.end_s)
    }
}
