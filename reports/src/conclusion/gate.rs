//! Gates: conditions on a record that can fail a CI pipeline.
//!
//! `subject.phase.metric OP value`, where subject and phase may be `*`:
//!
//! - `p95 < 500ms` (short for `*.*.p95 < 500ms`)
//! - `kafka.steady.response_p95_us < 5ms`
//! - `*.steady.throughput_per_s >= 2000`
//! - `*.steady.error_share < 1%`
//! - `*.sale.kept_up == 1`
//! - `*.*.payments.p99 < 50ms` (of one of several workloads)
//! - `lag < 100`
//! - `*.delivery.lost == 0` (the ledger over all trials of all stages)
//! - `nats.steady.response_p95_us <= 1.1x baseline` (against another run)
//!
//! A gate that matches nothing is an error; otherwise it would pass forever after a rename.
//!
//! [`ask`] adds gates to a run, and the conclusion has their [`GateVerdicts`].

use std::{fmt, str::FromStr};

use queuebench_model::{
    Metric, Subject, Until,
    condition::{self, Condition, LedgerCount, Limit, Operator, Target, matches_name, matches_pair},
};

use crate::{
    conclusion::{
        figures::Figures,
        limit::{Measure, applies},
    },
    record,
    run::{Run, WorkloadPhase},
};

mod advice;
mod ask;
mod baseline;
mod growth;
mod slo;
mod verdict;

pub use crate::conclusion::figures::grants::judged;
pub use crate::record::{AgainstBaseline, GateResult};
pub(crate) use ask::of_other_baseline;
pub use ask::{ask, note_unfinished};
pub use baseline::differences;
pub use baseline::differences_between;
pub(crate) use baseline::{canonical_load, counterpart};
pub use growth::ask_about_growth;
pub use queuebench_model::condition::ParseGateError;
pub use slo::Slo;
pub(crate) use verdict::left_out;
pub use verdict::{GateVerdict, GateVerdicts};

/// A parsed gate.
#[derive(Clone, Debug, PartialEq)]
pub struct Gate {
    text: String,
    target: Target,
    operator: Operator,
    limit: Limit,
    any_baseline: bool,
    is_strict: bool,
}

/// Why a gate could not be evaluated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GateError {
    /// The gate matches no subject and phase of the run.
    #[error("gate \"{gate}\" matches nothing: there are the systems {subjects} and the phases {phases}")]
    MatchesNothing {
        /// The gate as written.
        gate: String,
        /// The run's subjects.
        subjects: String,
        /// The run's measured phases.
        phases: String,
    },
    /// The baseline has a different load, machine or durability class.
    #[error(
        "the baseline is not comparable with this run: {differences}. Pass --any-baseline to compare them anyway"
    )]
    OtherBaseline {
        /// The differences.
        differences: String,
    },
    /// The gate needs a baseline and none was given.
    #[error("gate \"{gate}\" compares with a baseline; give one with --baseline RUN")]
    NoBaseline {
        /// The gate as written.
        gate: String,
    },
}

impl Gate {
    /// Checks, before the run starts, that the gate matches one of these subjects and measured phases.
    ///
    /// # Errors
    /// When it would match nothing.
    pub fn check_names(&self, subjects: &[&str], phases: &[&str]) -> Result<(), GateError> {
        let mut named = subjects.iter();
        let matches = match &self.target {
            Target::Delivery(subject, _) => named.any(|name| matches_name(subject, name)),
            Target::Phase(pair, _) | Target::KeptUp(pair) => {
                named.any(|name| phases.iter().any(|phase| matches_pair(pair, name, phase)))
            }
        };
        if matches {
            return Ok(());
        }
        let (subjects, phases) = (subjects.join(", "), phases.join(", "));
        Err(GateError::MatchesNothing { gate: self.text.clone(), subjects, phases })
    }

    /// Returns the gate as it applies to the workload `own`, which is one of `all`: without that name. Returns `None` if it
    /// names another workload.
    pub fn for_workload(&self, own: &str, all: &[&str]) -> Option<Self> {
        let mut gate = self.clone();
        let (Target::Delivery(pattern, _) | Target::Phase(pattern, _) | Target::KeptUp(pattern)) =
            &mut gate.target;
        if let Some((rest, last)) = pattern.rsplit_once('.')
            && all.contains(&last)
        {
            if last != own {
                return None;
            }
            *pattern = rest.to_owned();
        }
        Some(gate)
    }

    /// Whether it limits something that a workload has. `subjects` are those of the run, and `phases` the workload's
    /// measured ones. The gate must be without the workload's name.
    ///
    /// In a phase without messages, only an earlier backlog can be limited. A time to recover needs a fault, and messages
    /// from then on. A workload that only publishes has no consumers.
    pub fn fits_workload(
        &self,
        subjects: &[&str],
        phases: &[WorkloadPhase<'_>],
        only_publishes: bool,
    ) -> bool {
        let any_sends = |phases: &[WorkloadPhase<'_>]| phases.iter().any(|phase| phase.sends);
        let mut fitting = Vec::new();
        for (index, phase) in phases.iter().enumerate() {
            let fits = match (&self.target, self.metric()) {
                (Target::KeptUp(_), _) | (_, Some(Metric::Lag | Metric::DrainTime)) => {
                    any_sends(&phases[..=index])
                }
                (_, Some(Metric::Recovery)) => phase.has_fault && any_sends(&phases[index..]),
                _ => phase.sends,
            };
            if fits {
                fitting.push(phase.name);
            }
        }
        !(only_publishes && self.needs_consumers()) && self.check_names(subjects, &fitting).is_ok()
    }

    /// Whether it says nothing about this run of one workload, because it names another or does not
    /// [fit](Self::fits_workload) this one.
    pub fn is_for_other_workloads(&self, run: &Run) -> bool {
        let Some(own) = run.profile.workload_name() else { return false };
        let Some(gate) = self.for_workload(own, &run.profile.workload_names()) else { return true };
        // A gate on a subject that was skipped must still fail the run.
        let skipped = run.skipped.iter().map(|skipped| skipped.subject.as_str());
        let subjects =
            Vec::from_iter(run.subjects.iter().map(|subject| subject.name.as_str()).chain(skipped));
        let phases = run.phases_of_workload();
        // A search has only its probes, whatever phases the profile has.
        run.capacity.is_none() && !gate.fits_workload(&subjects, &phases, run.profile.only_publishes)
    }

    /// Whether it compares with a baseline.
    pub fn needs_baseline(&self) -> bool {
        matches!(self.limit, Limit::Baseline(_))
    }

    /// The metric that it limits; `None` for a count of the ledger, and for `kept_up`.
    pub fn metric(&self) -> Option<Metric> {
        match self.target {
            Target::Phase(_, metric) => Some(metric),
            Target::Delivery(..) | Target::KeptUp(_) => None,
        }
    }

    /// Whether it limits a percentile that rare stalls of the subject decide.
    pub fn is_about_tail(&self) -> bool {
        self.metric()
            .is_some_and(|metric| Until::for_metric(metric).is_some() && metric.quantile() >= Some(0.99))
    }

    /// Sets whether the gate accepts a baseline with another load, machine or promise.
    #[must_use]
    pub fn with_any_baseline(self, any_baseline: bool) -> Self {
        Self { any_baseline, ..self }
    }

    /// Sets whether the gate fails if the run does not decide it.
    #[must_use]
    pub fn with_strict(self, is_strict: bool) -> Self {
        Self { is_strict, ..self }
    }

    /// Whether the gate needs a baseline that has no [`differences`] from the run.
    pub fn needs_comparable_baseline(&self) -> bool {
        self.needs_baseline() && !self.any_baseline
    }

    /// Asks this gate alone of a copy of the run. It has one verdict for each matching subject and phase.
    ///
    /// # Errors
    /// When it matches nothing or lacks its baseline.
    pub fn evaluate(
        &self,
        run: &record::Run,
        baseline: Option<&record::Run>,
    ) -> Result<Vec<GateVerdict>, GateError> {
        let mut run = Run::decode(run);
        let gate = self.clone().with_any_baseline(true);
        ask(&mut run, &[gate], baseline.map(Run::decode))?;
        let mut verdicts = super::Conclusion::from_run(run).gates.all;
        verdicts.retain(|verdict| verdict.result.gate == self.text);
        Ok(verdicts)
    }

    /// Whether it counts the messages that came more than once.
    pub fn is_about_repeats(&self) -> bool {
        matches!(self.target, Target::Delivery(_, LedgerCount::Duplicated))
    }

    /// Whether it has this subject's own name, and no `*` in its place.
    pub fn names_subject(&self, name: &str) -> bool {
        match &self.target {
            Target::Delivery(subject, _) => subject == name,
            Target::Phase(pair, _) | Target::KeptUp(pair) => {
                pair.strip_prefix(name).is_some_and(|phase| phase.starts_with('.'))
            }
        }
    }

    /// Whether it asks for a figure of consumers by name. A bare `p95` also fits a load that only publishes.
    pub fn needs_consumers(&self) -> bool {
        self.metric().is_some_and(|metric| names_consumers(&self.text, metric))
    }

    /// Whether it may allow messages to fail.
    pub fn is_allowance(&self) -> bool {
        let is_of_failures =
            |metric| matches!(metric, Metric::Errors | Metric::ErrorShare | Metric::MissingShare);
        matches!(self.target, Target::Delivery(..)) || self.metric().is_some_and(is_of_failures)
    }

    pub(super) fn operator(&self) -> Operator {
        self.operator
    }

    fn measure(&self, figures: &Figures<'_>) -> Measure {
        match self.target {
            Target::Phase(_, metric) if self.needs_consumers() && figures.only_publishes() => {
                Measure::Metric(metric)
            }
            Target::Phase(_, metric) => Measure::Metric(figures.meaning(metric)),
            Target::KeptUp(_) => Measure::KeptUp,
            Target::Delivery(_, count) => Measure::Count(count),
        }
    }

    /// The subjects and phases that it means. A count of the ledger has the phase `delivery`.
    fn places<'r>(&self, run: &'r Run) -> Result<Vec<(&'r Subject, String)>, GateError> {
        let own = run.profile.workload_name();
        let of_workload = own.and_then(|own| self.for_workload(own, &run.profile.workload_names()));
        of_workload.as_ref().unwrap_or(self).places_by_name(run)
    }

    fn places_by_name<'r>(&self, run: &'r Run) -> Result<Vec<(&'r Subject, String)>, GateError> {
        let mut phases = run.measured_phases();
        if phases.is_empty() {
            let planned = run.profile.phases.iter().filter(|phase| phase.is_measured);
            phases.extend(planned.map(|phase| phase.name.clone()));
        }
        let names: Vec<&str> = run.subjects.iter().map(|subject| subject.name.as_str()).collect();
        self.check_names(&names, &phases.iter().map(String::as_str).collect::<Vec<_>>())?;
        let mut places = Vec::new();
        for subject in &run.subjects {
            match &self.target {
                Target::Delivery(pattern, _) if matches_name(pattern, &subject.name) => {
                    places.push((subject, "delivery".to_owned()));
                }
                Target::Delivery(..) => {}
                Target::Phase(pattern, _) | Target::KeptUp(pattern) => {
                    let measure = self.measure(&Figures::new(run, subject));
                    for phase in phases.iter().filter(|phase| matches_pair(pattern, &subject.name, phase)) {
                        if !pattern.ends_with(".*") || applies(run, subject, phase, measure) {
                            places.push((subject, phase.clone()));
                        }
                    }
                }
            }
        }
        if places.is_empty() {
            let phases = format!("{}, of which none has a planned rate", phases.join(", "));
            return Err(GateError::MatchesNothing {
                gate: self.text.clone(),
                subjects: names.join(", "),
                phases,
            });
        }
        Ok(places)
    }
}

/// Whether the `text` of a limit names its metric as one of the consumers.
fn names_consumers(text: &str, metric: Metric) -> bool {
    let text = text.to_lowercase().replace(['-', ' '], "_");
    matches!(metric, Metric::Received | Metric::Lag)
        || metric.is_end_to_end() && (text.contains("end_to_end") || text.contains("e2e"))
}

impl FromStr for Gate {
    type Err = ParseGateError;

    fn from_str(text: &str) -> Result<Self, ParseGateError> {
        let Condition { target, operator, limit } = condition::gate(text)?;
        Ok(Self {
            text: text.trim().to_owned(),
            target,
            operator,
            limit,
            any_baseline: false,
            is_strict: false,
        })
    }
}

impl fmt::Display for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Adds a gate to a record, and leaves the record's statistics as the test made them.
#[cfg(test)]
pub(crate) fn add_gate(run: &mut record::Run, gate: &str, baseline: Option<&record::Run>) {
    let gate = gate.parse::<Gate>().unwrap().with_any_baseline(true);
    run.judge_with(|run| ask(run, &[gate], baseline.map(Run::decode))).unwrap();
}

#[cfg(test)]
mod tests;
