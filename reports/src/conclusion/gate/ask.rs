//! Adds gates to a run as questions. A question carries all that it needs of a baseline, so the record alone answers it.

use queuebench_model::condition::Limit;

use super::{Gate, GateError, counterpart, differences_between};
use crate::{
    conclusion::{Concluded, limit::Judge},
    record::{AskedGate, BaselineFigure},
    run::Run,
    text::significant,
};

/// Adds the gates to the run, each in place of an earlier one with the same text.
///
/// # Errors
/// For the first gate that fits neither the run nor the baseline. It is added all the same, and fails the run.
pub fn ask(run: &mut Run, gates: &[Gate], baseline: Option<Run>) -> Result<(), GateError> {
    let baseline = baseline.map(Concluded::from_run);
    let mut first_error = None;
    for gate in gates {
        let mut asked = AskedGate { strict: gate.is_strict, ..AskedGate::new(&gate.text) };
        match gate.places(run).and_then(|_| figures_of_baseline(run, gate, gates, baseline.as_ref())) {
            Ok(figures) => asked.baseline = figures,
            Err(error) => {
                asked.unfit = Some(error.to_string());
                first_error.get_or_insert(error);
            }
        }
        run.asked.retain(|known| known.gate != gate.text);
        run.asked.push(asked);
    }
    first_error.map_or(Ok(()), Err)
}

/// Notes in the run's gates which subjects it did not finish. A gate that lacks their figures neither passes nor fails.
pub fn note_unfinished(run: &mut Run, is_interrupted: bool) {
    let mut unfinished = Vec::new();
    for subject in &run.subjects {
        if is_interrupted || subject.cut_short().is_some() {
            unfinished.push(subject.name.clone());
        }
    }
    for asked in &mut run.asked {
        asked.unfinished.clone_from(&unfinished);
    }
}

/// `all` are the gates that are asked with it. What they allow to fail, they allow the baseline too.
fn figures_of_baseline(
    run: &Run,
    gate: &Gate,
    all: &[Gate],
    baseline: Option<&Concluded>,
) -> Result<Vec<BaselineFigure>, GateError> {
    if !gate.needs_baseline() {
        return Ok(Vec::new());
    }
    let baseline = baseline.ok_or_else(|| GateError::NoBaseline { gate: gate.text.clone() })?;
    if gate.needs_comparable_baseline() {
        let differences = differences_between(run, &baseline.run);
        if !differences.is_empty() {
            return Err(GateError::OtherBaseline { differences: differences.join("; ") });
        }
    }
    let limits = Vec::from_iter(all.iter().map(Gate::to_string));
    let mut figures = Vec::new();
    for (subject, phase) in gate.places(run)? {
        if let Some(before) = counterpart(run, subject, &baseline.run) {
            let judge = Judge::new(&baseline.run, &baseline.table, before, &limits);
            figures.extend(judge.as_baseline(&subject.name, &phase, gate.measure(&judge.figures)));
        }
    }
    Ok(figures)
}

/// The gates of a run whose limits come from another baseline than this one. A record does not name its baseline.
pub(crate) fn of_other_baseline<'r>(run: &'r Run, baseline: &Concluded) -> Vec<&'r str> {
    let all = Vec::from_iter(run.asked.iter().filter_map(|asked| asked.gate.parse::<Gate>().ok()));
    let mut found = Vec::new();
    for asked in &run.asked {
        let Ok(gate) = asked.gate.parse::<Gate>() else { continue };
        let Limit::Baseline(times) = gate.limit else { continue };
        let gate = gate.with_any_baseline(true);
        let today = figures_of_baseline(run, &gate, &all, Some(baseline)).unwrap_or_default();
        let mut stored = Vec::from_iter(asked.baseline.iter().map(|figure| times * figure.value));
        stored.extend(asked.judged_earlier.iter().filter_map(|result| result.limit));
        // JSON may change the last digits of a number.
        let stored = stored.into_iter().map(|limit| significant(limit, 6));
        let today = today.iter().map(|figure| significant(times * figure.value, 6));
        if asked.unfit.is_none() && !stored.eq(today) {
            found.push(asked.gate.as_str());
        }
    }
    found
}
