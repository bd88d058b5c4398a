//! The table of gate results.

use serde::Serialize;

use super::State;
use crate::{
    conclusion::{Concluded, gate::GateVerdict},
    text::ratio,
};

/// One row per gate result.
pub(crate) fn gates(run: &Concluded) -> Vec<GateRow> {
    let row = |line: &GateVerdict| {
        let result = &line.result;
        GateRow {
            gate: result.gate.clone(),
            subject: result.subject.clone(),
            phase: result.phase.clone(),
            value: line.figure.clone(),
            note: line.note.as_ref().map(|note| format!("{note}{}", line.consequence())),
            limit: line.limit(),
            ratio: result.baseline.as_ref().map(|baseline| {
                let interval = baseline.ci95.map(|ci95| format!(" ({})", ratio::between(ci95)));
                format!("{}{}", ratio::against(baseline.ratio), interval.unwrap_or_default())
            }),
            state: match (line.is_inconclusive(), result.holds) {
                (false, true) => State::good("passed"),
                (false, false) => State::bad("failed"),
                (true, true) => State::plain("?", "inconclusive"),
                (true, false) => State::bad("inconclusive"),
            },
        }
    };
    run.gates().iter().map(row).collect()
}

#[derive(Debug, Serialize)]
pub(crate) struct GateRow {
    gate: String,
    subject: String,
    phase: String,
    value: String,
    /// Why it ended so, and what to do.
    note: Option<String>,
    limit: String,
    /// Ratio to the baseline's figure, if there is a baseline.
    ratio: Option<String>,
    state: State,
}
