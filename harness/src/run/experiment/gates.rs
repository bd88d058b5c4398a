//! The gates that a finished run must pass. A gate is a condition on the run's figures. It may compare them with those
//! of an earlier run, the baseline.

use queuebench_reports::conclusion::{OpenLimit, open_limits};
use queuebench_reports::gate::{self, Gate, GateError};
use queuebench_reports::record::{self, Environment};
use queuebench_reports::run::Run;

use super::usage::Usage;

/// Conditions, and the earlier run that some of them compare with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gates {
    /// The gates; all must hold.
    pub(crate) gates: Vec<Gate>,
    /// The run that `baseline` refers to in the gates.
    pub(crate) baseline: Option<record::Run>,
}

impl Gates {
    /// Whether there are no gates.
    pub(crate) fn is_empty(&self) -> bool {
        self.gates.is_empty()
    }

    /// Returns the quantiles of the gates' percentiles that a record does not have by itself.
    pub(crate) fn further_quantiles(&self) -> Vec<f64> {
        self.gates.iter().filter_map(|gate| gate.metric()?.further_quantile()).collect()
    }

    /// Returns the first gate that needs a baseline although none was given; `None` if nothing is lacking.
    pub(super) fn lacking_baseline(&self) -> Option<&Gate> {
        self.gates.iter().find(|gate| gate.needs_baseline() && self.baseline.is_none())
    }

    /// Checks that the gates name only these subjects and measured phases, so that a wrong name is found before the
    /// load.
    ///
    /// # Errors
    /// Names the first gate that does not fit.
    pub(crate) fn check_names(&self, subjects: &[&str], phases: &[&str]) -> Result<(), GateError> {
        for gate in &self.gates {
            gate.check_names(subjects, phases)?;
        }
        Ok(())
    }

    /// Checks that the baseline was measured with this load and on this machine. Call it before the load.
    ///
    /// # Errors
    /// Lists the differences.
    pub(crate) fn check_fit(
        &self,
        profile: &serde_json::Value,
        environment: &Environment,
    ) -> Result<(), GateError> {
        let Some(baseline) = self.baseline.as_ref().map(Run::decode) else { return Ok(()) };
        // Stands in for the run that has not happened yet: the baseline, with this load and this machine.
        let to_come = Run {
            profile: profile.clone().into(),
            environment: environment.clone(),
            subjects: Vec::new(),
            ..baseline.clone()
        };
        if self.gates.iter().any(Gate::needs_comparable_baseline) {
            let differences = gate::differences_between(&to_come, &baseline);
            if !differences.is_empty() {
                return Err(GateError::OtherBaseline { differences: differences.join("; ") });
            }
        }
        Ok(())
    }

    /// Refuses a gate that too few trials cannot decide against the baseline. `trials` is the number of trials of each
    /// subject, or `None` if the run adds trials as needed.
    pub(super) fn check_trials(&self, trials: Option<usize>) -> Result<(), Usage> {
        let Some(baseline) = self.baseline.as_ref().map(Run::decode) else { return Ok(()) };
        match self.gates.iter().find_map(|gate| gate.cannot_decide(&baseline, trials)) {
            Some(reason) => Err(Usage::new(format!("the gate {reason}"))),
            None => Ok(()),
        }
    }

    /// Returns a warning for each gate that probably points the wrong way, or that may be inconclusive against the
    /// baseline.
    pub(super) fn warnings(&self) -> Vec<String> {
        let baseline = self.baseline.as_ref().map(Run::decode);
        let mut warnings = Vec::new();
        for gate in &self.gates {
            let warning = gate.wrong_way().or_else(|| gate.may_not_decide(baseline.as_ref()?));
            if let Some(warning) = warning {
                warnings.push(format!("the gate {warning}"));
            }
        }
        warnings
    }

    /// Returns the gates and objectives that further trials of an unfinished run may decide.
    pub(crate) fn open_limits(&self, record: &Run) -> Vec<OpenLimit> {
        if self.is_empty() && record.subjects.iter().all(|subject| subject.objective.is_none()) {
            return Vec::new();
        }
        let mut run = record.clone();
        // No trial helps a gate that does not fit. The end of the run reports it.
        let _ = self.of_workload(record).ask(&mut run);
        open_limits(run)
    }

    /// Leaves out the gates that are for other workloads than that of this run, if it is one of several.
    pub(crate) fn of_workload(&self, run: &Run) -> Self {
        let mut own = self.clone();
        own.gates.retain(|gate| !gate.is_for_other_workloads(run));
        own
    }

    /// Adds the gates to a run, beside those that it has.
    ///
    /// # Errors
    /// When a gate does not apply to this run, for instance because its subject was skipped, or when the baseline does
    /// not match. The run then counts as failed.
    pub(crate) fn ask(&self, run: &mut Run) -> Result<(), GateError> {
        if self.is_empty() {
            return Ok(());
        }
        let baseline = self.baseline.as_ref().map(Run::decode);
        if let Some(baseline) = &baseline {
            // Adds a warning to the run if the baseline was paced in another way.
            run.compare_pacing(baseline);
        }
        gate::ask(run, &self.gates, baseline)
    }
}
