//! Gates: conditions on a record that can fail a CI pipeline.
//!
//! `subject.phase.metric OP value`, where subject and phase may be `*`:
//!
//! - `p95 < 500ms` (short for `*.*.p95 < 500ms`)
//! - `kafka.steady.response_p95_us < 5ms`
//! - `*.steady.throughput_per_s >= 2000`
//! - `*.steady.error_share < 1%`
//! - `*.sale.kept_up == 1`
//! - `lag < 100`
//! - `*.delivery.lost == 0` (the ledger over all trials of all stages)
//! - `nats.steady.response_p95_us <= 1.1x baseline` (against another run)
//!
//! A gate that matches nothing is an error; otherwise it would pass forever after a rename. Against a baseline, a gate
//! fails only when the interval of the ratio excludes the bound ([`GateOutcome`]).

use std::{fmt, str::FromStr};

use queuebench_model::{
    Metric,
    condition::{self, Condition, Limit, Operator, Target, matches_name, matches_pair},
};

use crate::{
    conclusion::{
        follow_gates,
        limit::{Judge, LimitOutcome, Measure},
        table::VerdictTable,
    },
    record,
    run::Run,
    text::{distinct, significant},
};

mod advice;
mod baseline;
mod explained;
mod growth;
mod slo;
mod trials;

pub use crate::conclusion::limit::grants::judged;
pub use crate::record::{AgainstBaseline, GateResult};
pub use baseline::differences;
pub use baseline::differences_between;
pub(crate) use baseline::{canonical_load, counterpart};
pub use explained::Explained;
pub(crate) use explained::left_out;
pub use growth::judge_growth;
pub use queuebench_model::condition::ParseGateError;
pub use slo::Slo;
pub use trials::{BrokenInTrials, broken_in_trials};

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

/// The outcome of a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateOutcome {
    /// The gate holds, or the data shows no violation.
    Holds,
    /// The gate is violated, or it is [strict](Gate::with_strict) and not decided.
    Broken,
    /// Too few trials to tell.
    NotEnoughData,
}

impl GateResult {
    /// The gate's outcome.
    pub fn outcome(&self) -> GateOutcome {
        match &self.baseline {
            _ if !self.holds => GateOutcome::Broken,
            Some(baseline) if !baseline.decided => GateOutcome::NotEnoughData,
            _ => GateOutcome::Holds,
        }
    }

    /// Whether the ratio to the baseline may lie on either side of the limit. That fails only a strict gate.
    pub(crate) fn is_open(&self) -> bool {
        let Some(baseline) = &self.baseline else { return false };
        match (self.gate.parse(), baseline.ci95) {
            (Ok(Gate { operator, limit: Limit::Baseline(times), .. }), Some(ci95)) => {
                operator.may_hold(ci95, times) && !operator.must_hold(ci95, times)
            }
            _ => !baseline.decided,
        }
    }
}

impl fmt::Display for GateResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Explained::without_run(self).fmt(f)
    }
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
        matches!(
            self.target,
            Target::Phase(
                _,
                Metric::ResponseP99
                    | Metric::ResponseP999
                    | Metric::ResponseMax
                    | Metric::EndToEndP99
                    | Metric::EndToEndP999
                    | Metric::EndToEndMax
            )
        )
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

    /// Evaluates the gate on a run whose statistics are filled in; one result per matching subject and phase.
    ///
    /// # Errors
    /// When it matches nothing or lacks its baseline.
    pub fn evaluate(
        &self,
        run: &record::Run,
        baseline: Option<&record::Run>,
    ) -> Result<Vec<GateResult>, GateError> {
        results_of_all(std::slice::from_ref(self), &Run::decode(run), baseline.map(Run::decode).as_ref())
    }

    /// Whether it may allow messages to fail.
    pub fn is_allowance(&self) -> bool {
        let is_of_failures =
            |metric| matches!(metric, Metric::Errors | Metric::ErrorShare | Metric::MissingShare);
        matches!(self.target, Target::Delivery(..)) || self.metric().is_some_and(is_of_failures)
    }

    fn measure(&self, judge: &Judge<'_>) -> Measure {
        match self.target {
            Target::Phase(_, metric) => Measure::Metric(judge.meaning(metric)),
            Target::KeptUp(_) => Measure::KeptUp,
            Target::Delivery(_, count) => Measure::Count(count),
        }
    }

    /// `all` are the gates that are judged with it.
    fn results(
        &self,
        all: &[Self],
        run: &Run,
        table: &VerdictTable,
        baseline: Option<&(&Run, VerdictTable)>,
    ) -> Result<Vec<GateResult>, GateError> {
        if self.needs_baseline() && baseline.is_none() {
            return Err(GateError::NoBaseline { gate: self.text.clone() });
        }
        let mut phases = run.measured_phases();
        if phases.is_empty() {
            phases.extend(
                run.profile.phases.iter().filter(|phase| phase.is_measured).map(|phase| phase.name.clone()),
            );
        }
        let names: Vec<&str> = run.subjects.iter().map(|subject| subject.name.as_str()).collect();
        self.check_names(&names, &phases.iter().map(String::as_str).collect::<Vec<_>>())?;
        let limits = Vec::from_iter(all.iter().map(Self::to_string));
        let mut results = Vec::new();
        for subject in &run.subjects {
            let judge = Judge::new(run, table, subject, &limits);
            let before = baseline.and_then(|(baseline, table)| {
                Some(Judge::new(baseline, table, counterpart(run, subject, baseline)?, &limits))
            });
            let named: Vec<&str> = match &self.target {
                Target::Delivery(pattern, _) => {
                    Vec::from_iter(matches_name(pattern, &subject.name).then_some("delivery"))
                }
                Target::Phase(pattern, _) | Target::KeptUp(pattern) => {
                    let is_meant = |phase: &&str| {
                        matches_pair(pattern, &subject.name, phase)
                            && (!pattern.ends_with(".*") || judge.applies(phase, self.measure(&judge)))
                    };
                    phases.iter().map(String::as_str).filter(is_meant).collect()
                }
            };
            results.extend(
                named.into_iter().map(|phase| self.result(&judge, &subject.name, phase, before.as_ref())),
            );
        }
        if results.is_empty() {
            let phases = format!("{}, of which none is open", phases.join(", "));
            return Err(GateError::MatchesNothing {
                gate: self.text.clone(),
                subjects: names.join(", "),
                phases,
            });
        }
        Ok(results)
    }

    fn result(
        &self,
        judge: &Judge<'_>,
        subject: &str,
        phase: &str,
        before: Option<&Judge<'_>>,
    ) -> GateResult {
        let measure = self.measure(judge);
        let (ruling, limit, baseline) = match self.limit {
            Limit::Value(limit) => (judge.rule(phase, measure, self.operator, limit), Some(limit), None),
            Limit::Baseline(times) => judge.rule_against(before, phase, measure, self.operator, times),
        };
        let holds =
            ruling.outcome <= if self.is_strict { LimitOutcome::Passed } else { LimitOutcome::Tolerated };
        // A reader of the record must not find a value that meets the limit of a gate that did not pass.
        let shows_outcome = |value: &f64| match (ruling.outcome, limit) {
            (LimitOutcome::Inconclusive, Some(limit)) => !self.operator.may_hold(ruling.reading.range, limit),
            (LimitOutcome::Failed, Some(limit)) => !self.operator.holds(*value, limit),
            _ => true,
        };
        GateResult {
            gate: self.text.clone(),
            subject: subject.to_owned(),
            phase: phase.to_owned(),
            metric: measure.key().to_owned(),
            value: ruling.reading.value.filter(shows_outcome),
            limit,
            holds,
            baseline,
        }
    }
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

/// Evaluates several gates; returns all results and whether all hold.
#[cfg(test)]
pub(crate) fn evaluate_all(
    gates: &[Gate],
    run: &record::Run,
    baseline: Option<&record::Run>,
) -> Result<(Vec<GateResult>, bool), GateError> {
    let results = results_of_all(gates, &Run::decode(run), baseline.map(Run::decode).as_ref())?;
    let hold = results.iter().all(|result| result.holds);
    Ok((results, hold))
}

/// The results against a baseline that more trials of this run may decide. A gate that does not fit has none.
pub fn open_results(gates: &[Gate], run: &Run, baseline: &Run) -> Vec<GateResult> {
    let table = VerdictTable::from_run(run);
    let baseline = (baseline, VerdictTable::from_run(baseline));
    let results =
        gates.iter().flat_map(|gate| gate.results(gates, run, &table, Some(&baseline)).unwrap_or_default());
    // Without an interval it is the baseline that lacks trials.
    results
        .filter(|result| result.is_open() && result.baseline.as_ref().is_some_and(|it| it.decided))
        .collect()
}

/// The stored gates of a run whose limits come from another baseline than this one. A record does not name its baseline.
pub(crate) fn of_other_baseline<'r>(run: &'r Run, baseline: &Run) -> Vec<&'r str> {
    let table = VerdictTable::from_run(run);
    let baseline = (baseline, VerdictTable::from_run(baseline));
    let has_other_limit = |stored: &&GateResult| {
        let Some(gate) = stored.gate.parse().ok().filter(Gate::needs_baseline) else { return false };
        let results = gate.results(&[], run, &table, Some(&baseline)).unwrap_or_default();
        let again =
            results.iter().find(|result| result.subject == stored.subject && result.phase == stored.phase);
        // JSON may change the last digits of a number.
        let rounded = |result: &GateResult| result.limit.map(|limit| significant(limit, 6));
        again.is_none_or(|again| rounded(again) != rounded(stored))
    };
    distinct(run.gates.iter().filter(has_other_limit).map(|stored| &stored.gate))
}

pub fn results_of_all(
    gates: &[Gate],
    run: &Run,
    baseline: Option<&Run>,
) -> Result<Vec<GateResult>, GateError> {
    let table = VerdictTable::from_run(run);
    let baseline = baseline.map(|baseline| (baseline, VerdictTable::from_run(baseline)));
    let mut results = Vec::new();
    for gate in gates {
        results.extend(gate.results(gates, run, &table, baseline.as_ref())?);
    }
    Ok(results)
}

/// Stores the results of some gates in place of their earlier ones, and gives the run the verdict of all its gates. A gate
/// that does not fit the run fails it.
pub fn store(run: &mut Run, judged: &Result<Vec<GateResult>, GateError>) {
    let Ok(results) = judged else {
        run.verdicts.gate = Some("failed".to_owned());
        return;
    };
    run.gates.retain(|known| !results.iter().any(|result| result.gate == known.gate));
    run.gates.extend(results.iter().cloned());
    follow_gates(run);
}

/// Takes out the results on what a run did not reach. Those gates have neither failed nor passed.
pub fn leave_out_unreached(run: &mut Run, is_interrupted: bool, has_unfit_gate: bool) {
    let is_cut =
        |name: &str| is_interrupted || run.subject(name).is_some_and(|subject| subject.cut_short().is_some());
    let mut all = Explained::all(run);
    all.retain(|one| {
        one.result.value.is_some() || one.outcome == LimitOutcome::Failed || !is_cut(&one.result.subject)
    });
    let has_unreached = all.len() < run.gates.len() || is_interrupted && has_unfit_gate;
    run.gates = all.into_iter().map(|one| one.result).collect();
    if has_unreached && run.gates.iter().all(|result| result.holds) {
        run.verdicts.gate = None;
    }
}

#[cfg(test)]
mod tests;
