//! The table of gate results.

use serde::Serialize;

use super::State;
use crate::{
    conclusion::{
        Concluded,
        gate::{Explained, GateOutcome},
    },
    text::ratio,
};

/// One row per gate result.
pub(crate) fn gates(run: &Concluded) -> Vec<GateRow> {
    let row = |Explained { result, not_measured }: &Explained| {
        let [value, limit] = result.figures();
        GateRow {
            gate: result.gate.clone(),
            subject: result.subject.clone(),
            phase: result.phase.clone(),
            value,
            not_measured: *not_measured,
            limit,
            ratio: result.baseline.as_ref().map(|baseline| {
                let interval = baseline.ci95.map(|ci95| format!(" ({})", ratio::between(ci95)));
                format!("{}{}", ratio::against(baseline.ratio), interval.unwrap_or_default())
            }),
            state: match result.outcome() {
                GateOutcome::Holds if result.is_undecided() => State::plain("?", "not decided"),
                GateOutcome::Holds => State::good("holds"),
                GateOutcome::Broken if not_measured.is_some() => State::bad("not measured"),
                GateOutcome::Broken if result.value.is_none() => State::bad("not known"),
                GateOutcome::Broken if result.is_open() => State::bad("not decided"),
                GateOutcome::Broken => State::bad("broken"),
                GateOutcome::NotEnoughData => State::plain("?", "too few trials"),
            },
        }
    };
    run.explained_gates().iter().map(row).collect()
}

#[derive(Debug, Serialize)]
pub(crate) struct GateRow {
    gate: String,
    subject: String,
    phase: String,
    value: String,
    /// Why there is no value.
    not_measured: Option<&'static str>,
    limit: String,
    /// Ratio to the baseline's figure, if there is a baseline.
    ratio: Option<String>,
    state: State,
}
