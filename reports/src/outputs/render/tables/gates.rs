//! The table of gate results.

use serde::Serialize;

use super::State;
use crate::{
    conclusion::gate::{GateOutcome, GateResult},
    record::Run,
    text::{and, distinct, ratio},
};

/// A failed gate names at most so many figures at the top of the page.
const FIGURES_MAX: usize = 5;

/// Each failed gate, with the figures that broke it.
pub(in crate::outputs::render) fn failed_gates(run: &Run) -> Vec<(String, String)> {
    let failed = || run.gates.iter().filter(|result| !result.holds);
    let figure = |result: &GateResult| {
        let [value, limit] = result.figures();
        let has_phases = run.gates.iter().any(|it| it.gate == result.gate && it.phase != result.phase);
        let phase = if has_phases { format!(" in {}", result.phase) } else { String::new() };
        let limit = if result.baseline.is_some() { format!(" (limit {limit})") } else { String::new() };
        format!("{value} for {}{phase}{limit}", result.subject)
    };
    let line = |gate: &str| {
        let mut figures: Vec<String> = failed().filter(|result| result.gate == gate).map(figure).collect();
        let more = figures.split_off(FIGURES_MAX.min(figures.len())).len();
        figures.extend((more > 0).then(|| format!("{more} more")));
        (gate.to_owned(), and(&figures))
    };
    distinct(failed().map(|result| &result.gate)).into_iter().map(line).collect()
}

/// One row per gate result.
pub(in crate::outputs::render) fn gates(run: &Run) -> Vec<GateRow> {
    let row = |result: &GateResult| {
        let [value, limit] = result.figures();
        GateRow {
            gate: result.gate.clone(),
            subject: result.subject.clone(),
            phase: result.phase.clone(),
            value,
            limit,
            ratio: result.baseline.as_ref().map(|baseline| {
                let interval = baseline.ci95.map(|ci95| format!(" ({})", ratio::between(ci95)));
                format!("{}{}", ratio::against(baseline.ratio), interval.unwrap_or_default())
            }),
            state: match result.outcome() {
                GateOutcome::Holds => State::good("holds"),
                GateOutcome::Broken => State::bad("broken"),
                GateOutcome::NotEnoughData => State::plain("?", "too few trials"),
            },
        }
    };
    run.gates.iter().map(row).collect()
}

#[derive(Debug, Serialize)]
pub(in crate::outputs::render) struct GateRow {
    gate: String,
    subject: String,
    phase: String,
    value: String,
    limit: String,
    /// Ratio to the baseline's figure, if there is a baseline.
    ratio: Option<String>,
    state: State,
}
