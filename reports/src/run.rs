//! A whole run, as the runner builds it and all later steps read it. Its subjects and trials are those of
//! `queuebench-model`.
//!
//! `format` converts these types to and from the stored [`record`](crate::record).

use queuebench_model::{
    CapacitySearch, Metric, Model, PacingFacts, Phase, Subject, Trial,
    condition::{self, Target},
};

use crate::{
    record::{AskedGate, Calibration, Comparison, Environment, Verdicts},
    text::distinct,
};

mod capacity;
mod counted;
mod format;
mod kind;
mod name;
mod pacing;
mod profile;
mod promise;
mod quantiles;
mod tuning;
mod warning;
mod warning_code;

pub(crate) use capacity::{highest_held, is_unfinished};
pub(crate) use counted::Counted;
pub(crate) use kind::{Proof, SubjectKind};
pub(crate) use profile::{PlannedPhase, ShrunkenSeries, WorkTime, mean_of_mixed_sizes, mixed_sizes};
pub(crate) use promise::{AckPromise, durability, provisioner};
pub(crate) use tuning::Tuning;

pub use name::{NameError, parse_name};
pub use profile::{Profile, WorkloadPhase};
pub use warning::Warning;
pub use warning_code::WarningCode;

/// [`record::Run`](crate::record::Run) explains the fields.
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub id: String,
    /// What the user called it.
    pub name: Option<String>,
    pub started_at: String,
    pub finished_at: Option<String>,
    pub partial: bool,
    pub compared: String,
    pub command: String,
    pub seed: u64,
    pub profile: Profile,
    pub environment: Environment,
    pub subjects: Vec<Subject>,
    pub comparisons: Vec<Comparison>,
    pub skipped: Vec<Skipped>,
    pub warnings: Vec<Warning>,
    pub capacity: Option<CapacitySearch>,
    pub asked: Vec<AskedGate>,
    pub calibration: Option<Calibration>,
    pub verdicts: Verdicts,
}

/// A subject that was asked for and did not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    pub subject: String,
    pub reason: String,
    /// Whether it lacks something that the profile asks for. Otherwise it could not be started.
    pub is_unable: bool,
}

impl Run {
    pub fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.name == name)
    }

    /// The trials of all subjects.
    pub fn trials(&self) -> impl Iterator<Item = &Trial> {
        self.subjects.iter().flat_map(|subject| &subject.trials)
    }

    /// The metrics that every run has, and then those that only the subject's limits name.
    pub(crate) fn metrics(&self, subject: &Subject) -> Vec<Metric> {
        let of_objective = subject.objective.iter().flat_map(|objective| &objective.conditions);
        let of_search = self.capacity.iter().flat_map(|search| &search.slo);
        let of_gates = self.asked.iter().map(|asked| &asked.gate);
        let mut all = Vec::from_iter(Metric::all());
        for text in of_objective.chain(of_search).chain(of_gates) {
            let Ok(Target::Phase(_, named)) = condition::gate(text).map(|gate| gate.target) else { continue };
            // Which of these it means depends on the kind of system.
            for metric in [named.for_operations(), named.for_service()] {
                if !all.contains(&metric) {
                    all.push(metric);
                }
            }
        }
        all
    }

    /// The phases of all trials.
    pub(crate) fn phases(&self) -> impl Iterator<Item = &Phase> {
        self.subjects.iter().flat_map(Subject::phases)
    }

    /// The phases of that name, of all trials.
    pub(crate) fn phases_named(&self, name: &str) -> impl Iterator<Item = &Phase> {
        self.phases().filter(move |phase| phase.name == name)
    }

    /// The names of the measured phases, in order of time.
    pub(crate) fn measured_phases(&self) -> Vec<String> {
        let measured = self.phases().filter(|phase| phase.measured);
        distinct(measured.map(|phase| &phase.name)).into_iter().map(str::to_owned).collect()
    }

    /// All open phases of a run are paced alike.
    pub fn pacing(&self) -> Option<PacingFacts> {
        self.phases().find(|phase| phase.model == Model::Open)?.pacing
    }

    pub(crate) fn has_warning(&self, code: WarningCode, subject: &Subject) -> bool {
        self.warnings.iter().any(|warning| warning.is(code) && warning.is_about(subject))
    }
}
