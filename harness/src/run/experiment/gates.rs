//! The gates that a finished run must pass. A gate is a condition on the run's figures. It may compare them with those
//! of an earlier run, the baseline.

use queuebench_reports::gate::{self, Gate, GateError, GateResult};
use queuebench_reports::record::{self, Environment};
use queuebench_reports::run::Run;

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
        self.check_same(&to_come, Some(&baseline))
    }

    /// Refuses a baseline that was measured under other conditions than `run`, if any gate needs a comparable baseline.
    fn check_same(&self, run: &Run, baseline: Option<&Run>) -> Result<(), GateError> {
        let compares = self.gates.iter().any(Gate::needs_comparable_baseline);
        if compares && let Some(baseline) = baseline {
            let differences = gate::differences_between(run, baseline);
            if !differences.is_empty() {
                return Err(GateError::OtherBaseline { differences: differences.join("; ") });
            }
        }
        Ok(())
    }

    /// Returns a warning for each gate that probably points the wrong way, or that cannot be decided against the
    /// baseline. `trials` is the number of trials of each subject, or `None` if the run adds trials as needed.
    pub(crate) fn warnings(&self, trials: Option<usize>) -> Vec<String> {
        let baseline = self.baseline.as_ref().map(Run::decode);
        let mut warnings = Vec::new();
        for gate in &self.gates {
            let warning = gate.wrong_way().or_else(|| gate.cannot_decide(baseline.as_ref()?, trials));
            if let Some(warning) = warning {
                warnings.push(format!("the gate {warning}"));
            }
        }
        warnings
    }

    /// Returns the results of gates against the baseline that are undecided, and that more trials may decide. The run's
    /// statistics must be filled in.
    pub(crate) fn open_results(&self, run: &Run) -> Vec<GateResult> {
        match &self.baseline {
            Some(baseline) => gate::open_results(&self.gates, run, &Run::decode(baseline)),
            None => Vec::new(),
        }
    }

    /// Evaluates the gates and adds the results to the run's record. Earlier results of other gates stay, and a failed
    /// one keeps the verdict failed. Returns the results of these gates.
    ///
    /// # Errors
    /// When a gate does not apply to this run, for instance because its subject was skipped, or when the baseline does
    /// not match. The run then counts as failed.
    pub(crate) fn judge(&self, run: &mut record::Run) -> Result<Vec<GateResult>, GateError> {
        if self.is_empty() { Ok(Vec::new()) } else { run.judge_with(|run| self.judge_run(run)) }
    }

    /// Evaluates the gates on a decoded run, stores the results and the verdict in it, and returns the results. An
    /// error means that a gate or the baseline does not fit the run, which is then stored as failed.
    pub(crate) fn judge_run(&self, run: &mut Run) -> Result<Vec<GateResult>, GateError> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let baseline = self.baseline.as_ref().map(Run::decode);
        if let Some(baseline) = &baseline {
            // Adds a warning to the run if the baseline was paced in another way.
            run.compare_pacing(baseline);
        }
        let judged = self
            .check_same(run, baseline.as_ref())
            .and_then(|()| gate::results_of_all(&self.gates, run, baseline.as_ref()));
        gate::store(run, &judged);
        judged
    }
}
