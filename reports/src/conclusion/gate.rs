//! Gates: conditions on a record that can fail a CI pipeline.
//!
//! `subject.phase.metric OP value`, where subject and phase may be `*`:
//!
//! - `p95 < 500ms` (short for `*.*.p95 < 500ms`)
//! - `kafka.steady.response_p95_us < 5ms`
//! - `*.steady.throughput_per_s >= 2000`
//! - `*.steady.error_share < 1%`
//! - `*.sale.kept_up == 1`
//! - `*.delivery.lost == 0` (the ledger over all trials of all stages)
//! - `nats.steady.response_p95_us <= 1.1x baseline` (against another run)
//!
//! A gate that matches nothing is an error; otherwise it would pass forever after a rename. Against a baseline, a gate
//! fails only when the interval of the ratio excludes the bound ([`GateOutcome`]).

use std::{fmt, str::FromStr};

use queuebench_model::{
    Holding, Metric, Subject,
    condition::{self, Condition, KEPT_UP, LedgerCount, Limit, Operator, Target},
    recovery::may_hide_outage,
};

use crate::{
    conclusion::table::{Pairing, Table},
    record,
    run::{Run, SubjectKind},
    text::{Scale, distinct, ratio, significant, whole},
};
use reading::Reading;

pub(super) mod allowance;
mod baseline;
pub(super) mod explained;
mod growth;
mod reading;
mod slo;
mod trials;

pub use crate::record::{AgainstBaseline, GateResult};
#[doc(hidden)]
pub use allowance::judged;
pub use baseline::differences;
#[doc(hidden)]
pub use baseline::differences_between;
pub(crate) use baseline::{canonical_load, counterpart};
#[doc(hidden)]
pub use explained::Explained;
#[doc(hidden)]
pub use growth::judge_growth;
#[doc(inline)]
pub use queuebench_model::condition::ParseGateError;
pub use slo::Slo;
#[doc(hidden)]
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

/// A subject with the table of its run.
#[derive(Clone, Copy)]
struct Judged<'r> {
    subject: &'r Subject,
    table: &'r Table,
}

/// Whether the pattern is `*` or equals the name.
fn matches_name(pattern: &str, name: &str) -> bool {
    pattern == "*" || pattern == name
}

/// Whether `SUBJECT.PHASE` matches this pair. Names may contain dots, so the pattern cannot be split in advance.
fn matches_pair(pattern: &str, subject: &str, phase: &str) -> bool {
    ["*", subject].into_iter().any(|name| {
        let rest = pattern.strip_prefix(name).and_then(|rest| rest.strip_prefix('.'));
        rest.is_some_and(|rest| matches_name(rest, phase))
    })
}

/// Sums one count over all stages of a subject.
fn total(subject: &Subject, count: LedgerCount) -> u64 {
    match count {
        LedgerCount::Lost => subject.total(|all| all.lost) + subject.in_witness(|all| all.lost),
        LedgerCount::Duplicated => subject.total(|all| all.duplicated),
        LedgerCount::Reordered => subject.total(|all| all.reordered),
        LedgerCount::Corrupted => subject.total(|all| all.corrupted),
        LedgerCount::Stray => subject.total(|all| all.stray),
        LedgerCount::Unknown => subject.total(|all| all.unknown),
        LedgerCount::Rejected => subject.total(|all| all.rejected),
        LedgerCount::ConsumerRestarts => subject.ledgers().iter().map(|stage| stage.consumer_restarts).sum(),
        LedgerCount::DeadLetters => subject.ledgers().iter().map(|stage| stage.dead_letters).sum(),
        LedgerCount::ChildLacks => {
            subject.trials.iter().map(|trial| Holding::lacking_copies(&trial.holdings)).sum()
        }
    }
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

    /// Whether the gate holds only because its limit is finer than the measurement.
    pub(crate) fn is_too_fine(&self) -> bool {
        self.holds && self.value.is_none()
    }

    /// Whether the gate holds only for that reason, or because the ratio to the baseline is too uncertain to break it.
    pub(crate) fn is_undecided(&self) -> bool {
        self.is_too_fine() || self.holds && self.is_open()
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

    /// Formats the value and the limit, each in its own unit.
    pub(crate) fn figures(&self) -> [String; 2] {
        let metric: Option<Metric> = self.metric.parse().ok();
        [self.value, self.limit].map(|value| match (value, metric) {
            (None, _) => "not known".to_owned(),
            (Some(value), Some(metric)) => Scale::alone(metric.unit(), value),
            (Some(value), None) if value.fract() == 0.0 => whole(value),
            (Some(value), None) => significant(value, 6),
        })
    }
}

impl fmt::Display for GateResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.outcome() {
            GateOutcome::Holds if self.is_undecided() => "?",
            GateOutcome::Holds => "✓",
            GateOutcome::Broken => "✗",
            GateOutcome::NotEnoughData => "?",
        };
        let [value, limit] = self.figures();
        let Self { gate, subject, phase, metric, .. } = self;
        if self.is_too_fine() {
            return write!(
                f,
                "? {gate}: not decided for {subject}.{phase}, as the run cannot show an outage of {limit}"
            );
        }
        write!(f, "{sign} {gate}: {subject}.{phase}.{metric} is {value}")?;
        if let Some(baseline) = &self.baseline {
            write!(f, " ({} the baseline", ratio::compared_to(baseline.ratio))?;
            if let Some(ci95) = baseline.ci95 {
                write!(f, ", interval {}", ratio::between(ci95))?;
            }
            f.write_str(")")?;
        }
        write!(f, ", and the limit is {limit}")?;
        match &self.baseline {
            Some(baseline) if !baseline.decided => {
                f.write_str("; not enough data: both runs need three trials")?
            }
            _ if self.is_open() => f.write_str("; not decided: the interval includes the limit")?,
            _ => return Ok(()),
        }
        if self.holds { Ok(()) } else { f.write_str(", and --strict fails it for that") }
    }
}

/// Why a gate could not be evaluated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GateError {
    /// The gate matches no subject and phase of the run.
    #[error("gate \"{gate}\" matches nothing: there are the subjects {subjects} and the phases {phases}")]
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
    #[doc(hidden)]
    pub fn metric(&self) -> Option<Metric> {
        match self.target {
            Target::Phase(_, metric) => Some(metric),
            Target::Delivery(..) | Target::KeptUp(_) => None,
        }
    }

    pub(super) fn allows(&self, value: f64, limit: f64) -> bool {
        self.operator.holds(value, limit)
    }

    /// Whether it limits a percentile that rare stalls of the subject decide.
    #[doc(hidden)]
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

    fn results(
        &self,
        run: &Run,
        table: &Table,
        baseline: Option<&(&Run, Table)>,
    ) -> Result<Vec<GateResult>, GateError> {
        if self.needs_baseline() && baseline.is_none() {
            return Err(GateError::NoBaseline { gate: self.text.clone() });
        }
        let phases = run.measured_phases();
        let names: Vec<&str> = run.subjects.iter().map(|subject| subject.name.as_str()).collect();
        self.check_names(&names, &phases.iter().map(String::as_str).collect::<Vec<_>>())?;
        let mut results = Vec::new();
        for subject in &run.subjects {
            let now = Judged { subject, table };
            let before = baseline.and_then(|(baseline, table)| {
                Some(Judged { subject: counterpart(run, subject, baseline)?, table })
            });
            match &self.target {
                Target::Delivery(pattern, count) if matches_name(pattern, &subject.name) => {
                    let read = |one: Judged<'_>| Reading::of_ledger(one.subject, *count);
                    results.push(self.judge(now, "delivery", count.key(), before, read));
                }
                Target::Delivery(..) => {}
                Target::KeptUp(pattern) => {
                    for phase in phases.iter().filter(|phase| matches_pair(pattern, &subject.name, phase)) {
                        // `*` means the phases that have a rate to keep up with.
                        if pattern.ends_with(".*")
                            && run.phases_named(phase).any(|phase| phase.offered_per_s.is_none())
                        {
                            continue;
                        }
                        let read =
                            |one: Judged<'_>| Reading::of_keeping_up(one.table.row(one.subject, phase));
                        results.push(self.judge(now, phase, KEPT_UP, before, read));
                    }
                }
                Target::Phase(pattern, metric) => {
                    let named = phases.iter().filter(|phase| matches_pair(pattern, &subject.name, phase));
                    results.extend(named.map(|phase| self.judge_phase(now, phase, *metric, before)));
                }
            }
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

    fn judge_phase(
        &self,
        now: Judged<'_>,
        phase: &str,
        metric: Metric,
        before: Option<Judged<'_>>,
    ) -> GateResult {
        let Judged { subject, table } = now;
        let metric = if SubjectKind::of(subject).has_consumers { metric } else { metric.for_operations() };
        let is_error_metric = matches!(metric, Metric::Errors | Metric::ErrorShare);
        let read = |Judged { subject, table }: Judged<'_>| {
            if is_error_metric {
                Reading::of_errors(subject, phase, metric)
            } else {
                Reading::of_phase(subject, table.row(subject, phase), phase, metric)
            }
        };
        let mut result = self.judge(now, phase, metric.key(), before, read);
        // The interval of a ratio gives the subject the benefit of the doubt, which a mere bound does not deserve.
        let has_ratio = read(now).is_some() && reading::has_ratio(table.row(subject, phase), metric);
        if let (Limit::Baseline(times), Some(other), false) = (self.limit, before, is_error_metric)
            && has_ratio
            && let [own, other] = [now, other].map(|one| one.table.figure(one.subject, phase, metric))
            && let Some(compared) = own.compare(&other, Pairing::AcrossRuns)
        {
            let by_clocks = own.clock_factors(&other);
            let judged = AgainstBaseline::judge_despite_clocks(self.operator, times, compared, by_clocks);
            result.value = judged.as_ref().and(read(now)).map(|reading| reading.value);
            (result.holds, result.baseline) =
                judged.map_or((false, None), |(holds, found)| (holds, Some(found)));
        }
        if metric == Metric::Unavailable && result.holds && result.baseline.is_none() {
            let is_too_fine = result.limit.is_some_and(|limit| may_hide_outage(subject, phase, limit));
            result.value = result.value.filter(|_| !is_too_fine);
        }
        if self.is_strict && result.is_undecided() {
            result.holds = false;
        }
        result
    }

    fn judge(
        &self,
        now: Judged<'_>,
        phase: &str,
        metric: &str,
        before: Option<Judged<'_>>,
        figure: impl Fn(Judged<'_>) -> Option<Reading>,
    ) -> GateResult {
        let limit = match self.limit {
            Limit::Value(limit) => Some(limit),
            Limit::Baseline(times) => before.and_then(&figure).map(|figure| figure.value * times),
        };
        // A bound is a value only if all of its range gives the same result.
        let decides = |range: [f64; 2], limit: f64| {
            self.operator.must_hold(range, limit) || !self.operator.may_hold(range, limit)
        };
        let reading = figure(now).filter(|reading| {
            reading.range.is_none_or(|range| limit.is_some_and(|limit| decides(range, limit)))
        });
        let value = reading.map(|it| it.value);
        let holds = value.zip(limit).is_some_and(|(value, limit)| self.operator.holds(value, limit));
        GateResult {
            gate: self.text.clone(),
            subject: now.subject.name.clone(),
            phase: phase.to_owned(),
            metric: metric.to_owned(),
            value,
            limit,
            holds,
            baseline: None,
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
///
/// # Errors
/// The error of the first gate that cannot be evaluated.
pub fn evaluate_all(
    gates: &[Gate],
    run: &record::Run,
    baseline: Option<&record::Run>,
) -> Result<(Vec<GateResult>, bool), GateError> {
    let results = results_of_all(gates, &Run::decode(run), baseline.map(Run::decode).as_ref())?;
    let hold = results.iter().all(|result| result.holds);
    Ok((results, hold))
}

/// The results against a baseline that more trials of this run may decide. A gate that does not fit has none.
#[doc(hidden)]
pub fn open_results(gates: &[Gate], run: &Run, baseline: &Run) -> Vec<GateResult> {
    let table = Table::of(run);
    let baseline = (baseline, Table::of(baseline));
    let results =
        gates.iter().flat_map(|gate| gate.results(run, &table, Some(&baseline)).unwrap_or_default());
    // Without an interval it is the baseline that lacks trials.
    results
        .filter(|result| result.is_open() && result.baseline.as_ref().is_some_and(|it| it.decided))
        .collect()
}

/// The stored gates of a run whose limits come from another baseline than this one. A record does not name its baseline.
pub(crate) fn of_other_baseline<'r>(run: &'r Run, baseline: &Run) -> Vec<&'r str> {
    let table = Table::of(run);
    let baseline = (baseline, Table::of(baseline));
    let has_other_limit = |stored: &&GateResult| {
        let Some(gate) = stored.gate.parse().ok().filter(Gate::needs_baseline) else { return false };
        let results = gate.results(run, &table, Some(&baseline)).unwrap_or_default();
        let again =
            results.iter().find(|result| result.subject == stored.subject && result.phase == stored.phase);
        // JSON may change the last digits of a number.
        let rounded = |result: &GateResult| result.limit.map(|limit| significant(limit, 6));
        again.is_none_or(|again| rounded(again) != rounded(stored))
    };
    distinct(run.gates.iter().filter(has_other_limit).map(|stored| &stored.gate))
}

#[doc(hidden)]
pub fn results_of_all(
    gates: &[Gate],
    run: &Run,
    baseline: Option<&Run>,
) -> Result<Vec<GateResult>, GateError> {
    let table = Table::of(run);
    let baseline = baseline.map(|baseline| (baseline, Table::of(baseline)));
    let mut results = Vec::new();
    for gate in gates {
        results.extend(gate.results(run, &table, baseline.as_ref())?);
    }
    Ok(results)
}

#[cfg(test)]
mod tests;
