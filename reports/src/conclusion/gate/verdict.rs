//! Answers the gates that a run was asked. Nothing else decides whether a gate has passed.

use std::fmt;

use queuebench_model::{Metric, Subject, Unit, condition::Limit};

use super::{Gate, GateResult, growth};
use crate::{
    conclusion::{
        figures::{number, why_not_measured},
        limit::{Judge, LimitOutcome, Measure, TOO_SHORT},
        table::VerdictTable,
    },
    record::AskedGate,
    run::Run,
    text::{count, ratio},
};

/// What became of all gates of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GateVerdicts {
    pub all: Vec<GateVerdict>,
    /// Why a gate fits neither the run nor its baseline. It fails without a verdict of its own.
    pub(crate) unfit: Vec<String>,
    /// Whether the run ended before it had the figures of some gate. That has neither passed nor failed.
    has_unreached: bool,
}

/// One gate for one subject and phase. It prints as the gate's line.
#[derive(Clone, Debug, PartialEq)]
pub struct GateVerdict {
    /// As a record has it.
    pub result: GateResult,
    pub(crate) outcome: LimitOutcome,
    /// Like `3.01 s in trial 2`.
    pub(crate) figure: String,
    /// What made it fail, why it is inconclusive and what to do, or what it leaves out.
    pub(crate) note: Option<String>,
    /// Why the run has no such figure, if the gate is on a resource.
    pub(crate) not_measured: Option<&'static str>,
    /// Whether it passed without a trial that missed, since another took its place.
    pub has_repeated: bool,
    /// Whether a trial was set aside, and another in its place may decide it.
    pub(crate) wants_repeat: bool,
    /// Whether more trials may narrow its interval against a baseline, which includes the limit.
    pub(crate) is_open: bool,
}

impl GateVerdicts {
    pub(in crate::conclusion) fn from_run(run: &Run, table: &VerdictTable) -> Self {
        let mut verdicts = Self::default();
        for asked in &run.asked {
            match answer(run, table, asked) {
                Ok(found) => verdicts.add(found, asked),
                Err(_) if run.subjects.iter().all(|subject| asked.unfinished.contains(&subject.name)) => {
                    verdicts.has_unreached = true;
                }
                Err(cause) => verdicts.unfit.push(cause),
            }
        }
        verdicts
    }

    fn add(&mut self, found: Vec<GateVerdict>, asked: &AskedGate) {
        for verdict in found {
            let lacks_figure = verdict.result.value.is_none() && verdict.outcome != LimitOutcome::Failed;
            if lacks_figure && asked.unfinished.contains(&verdict.result.subject) {
                self.has_unreached = true;
            } else {
                self.all.push(verdict);
            }
        }
    }

    /// The word of a record. `None` without gates, and if none has failed but some were not reached.
    pub(in crate::conclusion) fn word(&self) -> Option<&'static str> {
        if !self.unfit.is_empty() || self.all.iter().any(|verdict| !verdict.result.holds) {
            Some("failed")
        } else if self.all.is_empty() || self.has_unreached {
            None
        } else {
            Some("passed")
        }
    }
}

/// The error says why the gate does not fit.
fn answer(run: &Run, table: &VerdictTable, asked: &AskedGate) -> Result<Vec<GateVerdict>, String> {
    if let Some(cause) = &asked.unfit {
        return Err(cause.clone());
    }
    if !asked.judged_earlier.is_empty() {
        return Ok(asked.judged_earlier.iter().map(GateVerdict::from_earlier_result).collect());
    }
    if let Some(verdicts) = growth::answer(run, &asked.gate) {
        return Ok(verdicts);
    }
    let gate = asked.gate.parse::<Gate>().map_err(|error| error.to_string())?;
    let mut verdicts = Vec::new();
    for (subject, phase) in gate.places(run).map_err(|error| error.to_string())? {
        verdicts.push(GateVerdict::in_phase(run, table, subject, &phase, &gate, asked));
    }
    Ok(verdicts)
}

impl GateVerdict {
    fn in_phase(
        run: &Run,
        table: &VerdictTable,
        subject: &Subject,
        phase: &str,
        gate: &Gate,
        asked: &AskedGate,
    ) -> Self {
        let judge = Judge::new(run, table, subject, &[]);
        let measure = gate.measure(&judge.figures);
        let (verdict, limit, baseline, is_open) = match gate.limit {
            Limit::Value(limit) => {
                (judge.rule(phase, measure, gate.operator, limit), Some(limit), None, false)
            }
            Limit::Baseline(times) => {
                let before = asked.baseline_figure(&subject.name, phase);
                let found = judge.rule_against(before, phase, measure, gate.operator, times);
                (
                    judge.for_real_time(found.verdict, phase, measure),
                    before.map(|before| times * before.value),
                    found.ratio,
                    found.is_open,
                )
            }
        };
        let worst_that_holds = if asked.strict { LimitOutcome::Passed } else { LimitOutcome::Tolerated };
        // A reader of the record must not find a value that meets the limit of a gate that did not pass.
        let shows_outcome = |value: &f64| match (verdict.outcome, limit) {
            (LimitOutcome::Inconclusive, Some(limit)) => {
                !gate.operator.may_hold(verdict.reading.range, limit)
            }
            (LimitOutcome::Failed, Some(limit)) => !gate.operator.holds(*value, limit),
            _ => true,
        };
        let result = GateResult {
            gate: gate.text.clone(),
            subject: subject.name.clone(),
            phase: phase.to_owned(),
            metric: measure.key(),
            value: verdict.reading.value.filter(shows_outcome),
            limit,
            holds: verdict.outcome <= worst_that_holds,
            baseline,
        };

        let unit = unit_of(&result);
        let mut notes = Vec::from_iter(verdict.reason().map(str::to_owned));
        notes.extend(verdict.set_aside.clone());
        notes.extend(left_out(run, unit, verdict.reading.left_out));
        let not_measured = match measure {
            Measure::Metric(metric) if result.value.is_none() => {
                why_not_measured(run, subject, phase, metric)
            }
            _ => None,
        };
        Self {
            result,
            outcome: verdict.outcome,
            figure: verdict.figure(unit),
            note: if notes.is_empty() { None } else { Some(notes.join("; ")) },
            not_measured,
            has_repeated: verdict.set_aside.is_some(),
            wants_repeat: verdict.wants_repeat,
            is_open,
        }
    }

    /// A verdict whose figure is the result's own value.
    pub(super) fn with_result(result: GateResult, outcome: LimitOutcome, note: Option<String>) -> Self {
        let figure = words(&result, result.value);
        Self {
            result,
            outcome,
            figure,
            note,
            not_measured: None,
            has_repeated: false,
            wants_repeat: false,
            is_open: false,
        }
    }

    /// A record before 0.2.0 lacks the figures of its baseline, so its result stands.
    fn from_earlier_result(result: &GateResult) -> Self {
        let ratio = result.baseline.as_ref();
        let includes_limit = match (result.gate.parse(), ratio.and_then(|ratio| ratio.ci95)) {
            (Ok(Gate { operator, limit: Limit::Baseline(times), .. }), Some(ci95)) => {
                operator.may_hold(ci95, times) && !operator.must_hold(ci95, times)
            }
            _ => false,
        };
        let (outcome, note) = if ratio.is_some_and(|ratio| !ratio.decided) {
            (
                LimitOutcome::Tolerated,
                Some("there are too few trials for an interval; give both runs three or more"),
            )
        } else if includes_limit {
            (
                LimitOutcome::Tolerated,
                Some("the interval includes the limit; more trials in both runs may decide it"),
            )
        } else if result.value.is_some() && result.limit.is_none() {
            (LimitOutcome::Inconclusive, Some("the baseline has no such figure; measure it again"))
        } else if result.value.is_none() && result.holds {
            (LimitOutcome::Tolerated, Some(TOO_SHORT))
        } else if result.value.is_none() {
            (
                LimitOutcome::Inconclusive,
                Some("the run has no proven figure; mend the cause that its summary names"),
            )
        } else if result.holds {
            (LimitOutcome::Passed, None)
        } else {
            (LimitOutcome::Failed, None)
        };
        Self::with_result(result.clone(), outcome, note.map(str::to_owned))
    }

    /// Whether it has failed a limit that the baseline's own figure meets. `p95 <= 0.5x baseline` asks for a gain instead.
    pub(crate) fn shows_regression(&self) -> bool {
        let Ok(Gate { operator, limit: Limit::Baseline(times), .. }) = self.result.gate.parse() else {
            return false;
        };
        let ratio = self.result.baseline.as_ref().map(|against| against.ratio);
        self.outcome == LimitOutcome::Failed
            && operator.holds(1.0, times)
            && ratio.is_some_and(|ratio| !operator.holds(ratio, times))
    }

    pub(crate) fn limit(&self) -> String {
        words(&self.result, self.result.limit)
    }

    pub(crate) fn is_inconclusive(&self) -> bool {
        matches!(self.outcome, LimitOutcome::Tolerated | LimitOutcome::Inconclusive)
    }

    /// What an inconclusive gate does to the run.
    pub(crate) fn consequence(&self) -> &'static str {
        match (self.outcome, self.result.holds) {
            (LimitOutcome::Tolerated, true) => "; only --strict would fail it",
            (LimitOutcome::Tolerated, false) => "; --strict fails it for that",
            (LimitOutcome::Inconclusive, _) => ". Without proof, the gate fails the run",
            _ => "",
        }
    }
}

fn unit_of(result: &GateResult) -> Option<Unit> {
    result.metric.parse().ok().map(Metric::unit)
}

/// A value in the unit of the result's metric.
fn words(result: &GateResult, value: Option<f64>) -> String {
    value.map_or_else(|| "not known".to_owned(), |value| number(unit_of(result), value))
}

impl fmt::Display for GateVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GateResult { gate, subject, phase, metric, holds, baseline, .. } = &self.result;
        let sign = match self.outcome {
            _ if !holds => "✗",
            LimitOutcome::Passed => "✓",
            _ => "?",
        };
        let word = if self.is_inconclusive() { " is inconclusive" } else { "" };
        write!(f, "{sign} {gate}{word}: {subject}.{phase}.{metric} is {}", self.figure)?;
        if let Some(baseline) = baseline {
            write!(f, " ({} the baseline", ratio::compared_to(baseline.ratio))?;
            if let Some(ci95) = baseline.ci95 {
                write!(f, ", interval {}", ratio::between(ci95))?;
            }
            f.write_str(")")?;
        }
        write!(f, ", and the limit is {}", self.limit())?;
        if let Some(note) = &self.note {
            write!(f, "; {note}")?;
        }
        f.write_str(self.consequence())
    }
}

/// Like `it leaves out 12 messages whose failure was planned or allowed`.
pub(crate) fn left_out(run: &Run, unit: Option<Unit>, number: u64) -> Option<String> {
    let things = if number == 1 { run.counted().one() } else { run.counted().many() };
    (number > 0).then(|| match unit {
        Some(Unit::PerSecond) => format!(
            "it counts {} {things} without a result as finished, since a limit allows missing results",
            count(number)
        ),
        _ => format!("it leaves out {} {things} whose failure was planned or allowed", count(number)),
    })
}
