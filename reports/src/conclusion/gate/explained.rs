//! A gate's stored result, with what only its run can tell: why it ended so, and what to do.

use std::fmt;

use queuebench_model::{Metric, Obstacle, Subject, Trial, Unit, condition::Limit};

use super::{Gate, GateResult, growth};
use crate::{
    conclusion::{
        limit::{Judge, LimitOutcome, TOO_SHORT, number, out_of_sight, why_not_measured},
        table::VerdictTable,
    },
    run::Run,
    text::{count, ratio},
};

/// It prints as the gate's line.
#[derive(Clone, Debug, PartialEq)]
pub struct Explained {
    pub(crate) result: GateResult,
    pub(crate) outcome: LimitOutcome,
    /// Like `3.01 s in trial 2`.
    pub(crate) figure: String,
    /// What made it fail, why it is inconclusive and what to do, or what it leaves out.
    pub(crate) note: Option<String>,
    /// Why the run has no such figure, if the gate is on a resource.
    pub(crate) not_measured: Option<&'static str>,
}

impl Explained {
    /// One for each result that the run has stored.
    pub fn all(run: &Run) -> Vec<Self> {
        if run.gates.is_empty() { Vec::new() } else { Self::with_table(run, &VerdictTable::from_run(run)) }
    }

    pub(crate) fn with_table(run: &Run, table: &VerdictTable) -> Vec<Self> {
        run.gates.iter().map(|result| Self::from_result(run, table, result)).collect()
    }

    /// Whether it is the line of this result.
    pub fn is_of(&self, result: &GateResult) -> bool {
        self.result == *result
    }

    /// What the result alone tells.
    pub(super) fn without_run(result: &GateResult) -> Self {
        let (outcome, note) = match &result.baseline {
            Some(baseline) if !baseline.decided => (
                LimitOutcome::Tolerated,
                "there are too few trials for an interval; give both runs three or more",
            ),
            Some(_) if result.is_open() => (
                LimitOutcome::Tolerated,
                "the interval includes the limit; more trials in both runs may decide it",
            ),
            _ if result.value.is_some() && result.limit.is_none() => {
                (LimitOutcome::Inconclusive, "the baseline has no such figure; measure it again")
            }
            _ if result.value.is_none() && result.holds => (LimitOutcome::Tolerated, TOO_SHORT),
            _ if result.value.is_none() => (
                LimitOutcome::Inconclusive,
                "the run has no proven figure; mend the cause that its summary names",
            ),
            _ if result.holds => (LimitOutcome::Passed, ""),
            _ => (LimitOutcome::Failed, ""),
        };
        let note = Some(note.to_owned()).filter(|note| !note.is_empty());
        Self {
            result: result.clone(),
            outcome,
            figure: Self::number(result, result.value),
            note,
            not_measured: None,
        }
    }

    fn from_result(run: &Run, table: &VerdictTable, result: &GateResult) -> Self {
        let mut line = Self::without_run(result);
        let Some(subject) = run.subject(&result.subject) else { return line };
        line.not_measured = result.value.map_or_else(|| why_no_figure(subject, result), |_| None);
        let Ok(gate) = result.gate.parse::<Gate>() else {
            line.note = line
                .not_measured
                .map(|why| format!("it was not measured, as {why}; change that, or drop the limit"))
                .or(line.note);
            return line;
        };
        let judge = Judge::new(run, table, subject, &[]);
        let limit = result.limit.unwrap_or(f64::MAX);
        let mut ruling = judge.rule(&result.phase, gate.measure(&judge), gate.operator, limit);
        let reading = &ruling.reading;
        let left_out = left_out(run, Self::unit(result), reading.left_out);
        // The record does not have the baseline, so the stored ratio decides.
        let has_ratio = result.baseline.is_some() || result.limit.is_none() && result.value.is_some();
        if has_ratio || matches!(gate.limit, Limit::Baseline(_)) && result.holds {
            if reading.is_coarse && result.is_open() {
                line.figure = reading.words(Self::unit(result));
                line.note.clone_from(&reading.doubt);
            }
            line.note = line.note.or(left_out);
            return line;
        }
        if result.value.is_some() && !reading.is_known() {
            return line;
        }
        if gate.needs_baseline() && result.value.is_some() {
            ruling.outcome = LimitOutcome::Failed;
        }
        // Another release has judged it, or the run had other gates then.
        if ruling.outcome != LimitOutcome::Tolerated
            && result.holds != (ruling.outcome == LimitOutcome::Passed)
        {
            if !gate.needs_baseline() {
                line.note = Some("it would end otherwise today; `report --gate` judges it again".to_owned());
            }
            return line;
        }
        let notes = ruling.reason().map(str::to_owned).into_iter().chain(left_out);
        let note = notes.reduce(|first, second| format!("{first}; {second}"));
        Self { outcome: ruling.outcome, figure: ruling.figure(Self::unit(result)), note, ..line }
    }

    fn unit(result: &GateResult) -> Option<Unit> {
        result.metric.parse().ok().map(Metric::unit)
    }

    fn number(result: &GateResult, value: Option<f64>) -> String {
        value.map_or_else(|| "not known".to_owned(), |value| number(Self::unit(result), value))
    }

    pub(crate) fn limit(&self) -> String {
        Self::number(&self.result, self.result.limit)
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

impl fmt::Display for Explained {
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
        self.note.iter().try_for_each(|note| write!(f, "; {note}"))?;
        f.write_str(self.consequence())
    }
}

/// Like `it leaves out 12 messages whose failure was planned or allowed`.
pub(crate) fn left_out(run: &Run, unit: Option<Unit>, number: u64) -> Option<String> {
    let things = if number == 1 { run.counted().one() } else { run.counted().many() };
    (number > 0).then(|| match unit {
        Some(Unit::PerSecond) => format!(
            "it takes {} {things} without a result as finished, since a limit allows that",
            count(number)
        ),
        _ => format!("it leaves out {} {things} whose failure was planned or allowed", count(number)),
    })
}

fn why_no_figure(subject: &Subject, result: &GateResult) -> Option<&'static str> {
    if let Ok(metric) = result.metric.parse() {
        return why_not_measured(subject, &result.phase, metric);
    }
    let gauge = growth::gauge(&result.metric)?;
    let obstacle = |trial: &Trial| {
        let is_out_of_sight = !trial.resources.is_subject_observed();
        trial.not_measured.obstacle(gauge).or(is_out_of_sight.then(|| out_of_sight(subject)))
    };
    subject.trials.iter().find_map(obstacle).map(Obstacle::words)
}
